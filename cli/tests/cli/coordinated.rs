//! Tests `redis-lock failover` under Sentinels that offer a coordinated failover, when the primary would refuse it.

use crate::support::{Expect, redis_lock};
use testkit::{Flavour, Sentinels, Server, cli, on_servers};

/// Starts a primary, a replica that announces `host`, and Sentinels that announce IP addresses.
fn watched_pair(flavour: Flavour, host: &str) -> (Server, Server, Sentinels) {
    let build = || Server::build(flavour).without_follower();
    let old = build().start();
    let new = build().config("replica-announce-ip", host);
    let new = new.replica_of(&old).start();
    let sentinels = Sentinels::watch(flavour, old.port(), &[new.port()]);
    // Sentinel pauses the primary's writes for this long.
    sentinels.set("failover-timeout", 600_000);
    (old, new, sentinels)
}

on_servers! {
    [valkey_9_1]

    fn failover_and_stop_hook_promote_a_replica_whose_name_sentinel_resolves(flavour) needs(replicaof, own_config, coordinated_failover) {
        for is_hook in [false, true] {
            let (old, new, _sentinels) = watched_pair(flavour, "localhost");
            let token = old.call("LOCK.ACQUIRE held alice 600000").as_int();
            let mut command = redis_lock(&old, "failover --timeout 20s");
            if is_hook {
                command.args(["--before-stop", "--url", &cli::url(&old)]);
            }
            command.succeeds();
            let mut client = new.raw();
            assert_eq!(client.call("LOCK.RENEW held alice 600000"), 1);
            assert!(client.call("LOCK.ACQUIRE free bob 600000").as_int() > token);
        }
    }

    fn cancelled_coordinated_failover_does_not_leave_writes_paused(flavour) needs(replicaof, own_config, coordinated_failover) {
        let (old, _new, sentinels) = watched_pair(flavour, "127.0.0.1");
        // Like a refused FAILOVER, this fails only when Sentinel's transaction runs, after its CLIENT PAUSE.
        sentinels.rename_command("FAILOVER", "PING");
        redis_lock(&old, "failover --timeout 5s").fails(1, "the failover was cancelled");
        assert!(old.info("commandstats").contains_key("cmdstat_client|pause"));
        assert_eq!(old.info("clients")["paused_actions"], "none");
        assert!(old.call("LOCK.ACQUIRE free bob 600000").as_int() > 0);
    }
}
