"""What `redis-lock failover` finds before it changes anything, and its remedies."""

import contextlib

from support import deployed, is_primary, redis_lock

from testkit import wait_until
from testkit.deployments import Monitored, Replicated


def repeated_lines(options, flavour):
    """CONFIG REWRITE would copy these into the main file, and no server starts with two."""
    with deployed(Replicated, flavour) as deployment:
        primary, *replicas = deployment.servers
        server = replicas[0]
        file, included = server.home / "server.conf", server.home / "more.conf"
        whole = file.read_text()
        (load,) = (line for line in whole.splitlines() if line.startswith("loadmodule"))
        bare = whole.replace(load, "")
        include = f"include {server.home}/m*.conf\n"
        for text, more, arguments, cause in [
            (whole + include, "user app on nopass", [], "the user app"),
            (bare + include, load, [], "in an included file"),
            (bare, "", ["--loadmodule", deployment.module], "on the command line"),
        ]:
            server.shut_down()
            file.write_text(text)
            included.write_text(more)
            server.options = arguments
            server.start_again()
            deployment.wait_for_replicas()
            wait_until("no quiet time", lambda: primary.info("lock")["lock_quiet_ms"] == "0")
            status, output = redis_lock(options, deployment, primary, "failover")
            assert (status, file.read_text(), deployment.primary()) == (1, text, primary), output
            assert f"{server}: CONFIG REWRITE would keep" in output, output
            assert cause in output, output

        server.add_line(load)
        server.options = ()
        status, output = redis_lock(options, deployment, primary, "failover", "--timeout", "60")
        assert status == 0, output
        for server in deployment.servers:
            server.shut_down()
            server.start_again()


def fail_over(options, deployment, *arguments):
    sentinel = deployment.sentinels[0]
    return redis_lock(options, deployment, sentinel, "--sentinel", "main", "failover", *arguments)


def set_rules(deployment, user, rules):
    for server in deployment.servers:
        server.call("ACL", "SETUSER", user, *rules.split())


def sentinel_logins(options, flavour):
    with deployed(Monitored, flavour, is_secured=True) as deployment:
        old, leader, peer = deployment.primary(), *deployment.sentinels[:2]

        def wait_for(status, text):
            def says_so():
                outcome = fail_over(options, deployment, "--dry-run")
                return outcome[0] == status and text in outcome[1]

            wait_until(f"the dry run says {text!r}", says_so)

        peer.call("SENTINEL", "SET", "main", "auth-pass", "stale")
        wait_for(1, f"{peer}: {old} turns this Sentinel away")
        peer.call("SENTINEL", "SET", "main", "auth-pass", "sentinel")
        peer.call("SENTINEL", "CONFIG", "SET", "sentinel-pass", "stale")
        wait_for(1, f"The Sentinel {leader} turns this one away")
        peer.call("SENTINEL", "CONFIG", "SET", "sentinel-pass", leader.password)
        leader.call("ACL", "SETUSER", "keeper", "-sentinel|failover")
        wait_for(77, "ACL SETUSER keeper +sentinel|failover")
        leader.call("ACL", "SETUSER", "keeper", "+sentinel|failover")
        set_rules(deployment, "sentinel", "-slaveof")
        wait_for(1, "ACL SETUSER sentinel +slaveof")

        # These are the rules that Sentinel's manual gave before Valkey 9.
        set_rules(deployment, "sentinel", "+slaveof -failover -client|pause -client|unpause")
        wait_for(0, "can take over")
        status, output = fail_over(options, deployment, "--timeout", "60")
        assert status == 0, output
        assert deployment.primary() is not old


def hanging_sentinel(options, flavour):
    """No check is allowed to find the missing right, so the failover has to be cancelled."""
    with deployed(Monitored, flavour, is_secured=True) as deployment:
        old, *replicas = deployment.servers
        version = deployment.sentinels[0].info("server").get("valkey_version", "0")
        is_coordinated = int(version.split(".")[0]) >= 9
        # Only a coordinated failover is left to a maintainer who may not pause.
        for rules in ["-acl|dryrun", *["-client|pause"] * is_coordinated]:
            set_rules(deployment, "maintainer", rules)
            set_rules(deployment, "sentinel", "-slaveof -failover")
            status, output = fail_over(options, deployment, "--timeout", "5")
            assert status == 1, output
            assert "the failover was cancelled" in output, output
            assert old.call("SET", "a", 1) == b"OK"

        set_rules(deployment, "sentinel", "+slaveof +failover")
        old.crash()
        # Only one notices the crash. An attempt or a vote that it remembered would hold it back for
        # twice its failover-timeout, which is longer than this test waits.
        watchful = deployment.sentinels[1 if is_coordinated else 0]
        for sentinel in deployment.sentinels:
            down_after = 3000 if sentinel is watchful else 600000
            settings = ("down-after-milliseconds", down_after, "failover-timeout", 180000)
            sentinel.call("SENTINEL", "SET", "main", *settings, "quorum", 1)

        def has_successor():
            with contextlib.suppress(ConnectionError):
                return any(map(is_primary, replicas))
            return False

        wait_until("a replica is promoted", has_successor)
