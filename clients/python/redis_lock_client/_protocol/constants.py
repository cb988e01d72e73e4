"""The constants of docs/contributing/clients.md. Times are in seconds."""

import random

ATTEMPT_TIMEOUT = 2.0
GRACE = 1.0
CANCELLATION_GRACE = 0.25
MIN_BACKOFF = 0.05
MAX_BACKOFF = 1.0
IN_FLIGHT = 256
CONNECTIONS = 4
# This exceeds the renewal interval of the default lease, so that a holder keeps its connection.
CONNECTION_IDLE = 12.0
QUORUM_CONNECTIONS = 64
# This many of a quorum's connections are reserved for renewals and releases.
QUORUM_RESERVE = 16
QUORUM_IDLE = 10.0
LOOKUP_INTERVAL = 1.0
SUBSCRIBER_IDLE = 10.0
REFUSED_SUBSCRIPTION = 30.0
CLAIM_DELAY = 0.1
MAX_NUMBER = 2**53 - 1

# A channel name with this suffix asks the server to include the grant in its notifications.
GRANT_SUFFIX = "+grant"


def backoff(failures: int, longest: float = MAX_BACKOFF) -> float:
    """The pause before a retry, after one or more failures in a row."""
    return min(MIN_BACKOFF * 2.0 ** min(failures - 1, 10), longest) * random.uniform(0.5, 1.0)
