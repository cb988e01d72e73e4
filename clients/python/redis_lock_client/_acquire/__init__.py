"""One call's wait for a lock: on a server, or over a quorum."""
