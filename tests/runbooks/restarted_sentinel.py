"""Follows "If the primary crashes while a replica's host reboots" in stop-hook.md."""

import contextlib
import re
from argparse import Namespace

from hold_back import assert_held_back, refusal
from stops import Systemd
from support import deployed, has_data, is_primary, store_data

from testkit import ReplyError, guide, wait_until
from testkit.deployments import Installed, Monitored

DOWN_AFTER_S = 1


def sees_broken_link(sentinel: Installed, replica: Installed) -> bool:
    """Whether the Sentinel reaches the replica, and knows that it has lost its primary."""
    replies = sentinel.call("SENTINEL", "REPLICAS", "main")
    replicas = (dict(zip(reply[::2], reply[1::2], strict=True)) for reply in replies)
    (seen,) = (fields for fields in replicas if int(fields[b"port"]) == replica.port)
    return seen[b"flags"] == b"slave" and int(seen[b"master-link-down-time"]) != 0


def failover_by_an_older_sentinel_promotes_the_replica_in_sync(
    options: Namespace, flavour: str
) -> None:
    steps = guide.text("stop-hook.md").split("**To recover, ")[1].split("\n#")[0]
    steps = steps.replace("NAME", "main").replace("VALUE", "30000")
    widen, fail_over, restore = map(str.split, re.findall(r"Send `(.*?)`", steps))
    with deployed(Monitored, flavour) as shard:
        primary, stale, in_sync = shard.servers
        crashed, restarted, older = shard.sentinels
        Systemd(options.program, None, shard, has_hook=True).stop(stale)
        store_data(primary)
        wait_until("the replica has the data", lambda: has_data(in_sync))
        crashed.crash()
        # Two Sentinels cannot reach a quorum of 3, so only the test's command starts a failover.
        settings = ("quorum", 3, "down-after-milliseconds", DOWN_AFTER_S * 1000)
        for sentinel in (restarted, older):
            sentinel.call("SENTINEL", "SET", "main", *settings)
        restarted.crash()
        primary.crash()

        def is_link_too_old() -> bool:
            # Sentinel's limit is ten times down-after-milliseconds. Its INFO can be seconds old.
            down_s = in_sync.info("replication").get("master_link_down_since_seconds", 0)
            return int(down_s) > 13 * DOWN_AFTER_S

        wait_until("the link has been down for too long", is_link_too_old, 60, interval=0.5)
        stale.start_again()
        restarted.start_again()
        assert_held_back(stale)
        wait_until(
            "the Sentinel sees both replicas",
            lambda: sees_broken_link(restarted, stale) and sees_broken_link(restarted, in_sync),
            interval=0.1,
        )
        assert "NOGOODSLAVE" in refusal(restarted, *fail_over)

        def is_accepted() -> bool:
            try:
                older.call(*fail_over)
            except ReplyError as error:
                if "NOGOODSLAVE" not in str(error):
                    raise
                return False
            return True

        def is_promoted() -> bool:
            # Sentinel closes the connections of the server that it promotes.
            with contextlib.suppress(ConnectionError):
                return bool(is_primary(in_sync))
            return False

        def has_synced() -> bool:
            with contextlib.suppress(ConnectionError):
                return stale.info("replication")["master_link_status"] == "up"
            return False

        older.call(*widen)
        wait_until("the Sentinel begins a failover", is_accepted, interval=0.2)
        wait_until("the replica in sync is the primary", is_promoted, interval=0.2)
        older.call(*restore)
        wait_until("the stale replica follows it", has_synced, interval=0.2)
        assert has_data(in_sync)
        assert has_data(stale)
