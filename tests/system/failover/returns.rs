//! Tests in which a primary loses its replicas and gets one back. If that replica may have followed another primary
//! meanwhile, it is called *untrusted*, and the primary starts a quiet time, in which it grants no new locks.

use std::assert_matches;
use std::process::Command;
use std::time::{Duration, Instant};

use testkit::waiters::LONG;
use testkit::{
    Flavour, Proxy, Reply, Server, ServerBuilder, on_every_server, on_servers, wait_for, wait_until,
};

use super::site::ask;

const MAY_BE_REPLACED: u64 = 5;

pub(super) fn build(flavour: Flavour, max_ttl: i64) -> ServerBuilder {
    Server::build(flavour)
        .without_follower()
        .config("lock.max-ttl", &max_ttl.to_string())
        .config("min-replicas-to-write", "1")
        .config("min-replicas-max-lag", "2")
}

/// A primary that grants locks, and replicas that connect to it through the proxy `network`.
pub(super) struct Servers<const REPLICAS: usize> {
    pub(super) network: Proxy,
    pub(super) old: Server,
    pub(super) replicas: [Server; REPLICAS],
}

impl<const REPLICAS: usize> Servers<REPLICAS> {
    pub(super) fn start(build: impl Fn() -> ServerBuilder) -> Self {
        let (network, old) = (Proxy::start(), build().start().into_new_node());
        network.lead_to(old.port());
        let address = format!("127.0.0.1 {}", network.port());
        let replicas = [(); REPLICAS].map(|()| build().config("replicaof", &address).start());
        let servers = Self {
            network,
            old,
            replicas,
        };
        servers.acquire_everywhere("first");
        servers
    }

    /// Acquires `key` on the primary, and waits until all replicas have acknowledged the write.
    fn acquire_everywhere(&self, key: &str) {
        let mut connection = self.old.raw();
        wait_until("a grant", || {
            matches!(
                connection.call(("LOCK.ACQUIRE", key, "a", 1_000)),
                Reply::Int(_)
            )
        });
        wait_for_acknowledgements(&self.old, REPLICAS);
    }

    fn cut(&self) {
        self.network.cut_off_from_all_but(&[]);
        wait_until("the primary to refuse writes", || {
            !accepts_writes(&self.old)
        });
    }
}

impl Servers<2> {
    /// Promotes the first replica, and has the second follow it.
    pub(super) fn replace(&self) {
        let [new, other] = &self.replicas;
        assert_eq!(new.call("REPLICAOF NO ONE"), "OK");
        follow(other, new);
    }
}

/// Writes to `primary`, and waits until that many `replicas` have acknowledged all of its writes.
pub(super) fn wait_for_acknowledgements(primary: &Server, replicas: usize) {
    let mut connection = primary.raw();
    let all = i64::try_from(replicas).unwrap();
    // `WAIT` waits for replication up to this connection's last write, and a new connection has none. Send a
    // `PUBLISH`, which is replicated, so that `WAIT` covers everything written so far.
    connection.call("PUBLISH nobody nothing");
    wait_until("the replicas to have all", || {
        connection.call(("WAIT", all, 100)) == all
    });
    wait_for_periodic_check(primary);
}

/// Waits at least a second of the server's uptime, in which the module's periodic check of the replicas runs.
pub(super) fn wait_for_periodic_check(primary: &Server) {
    let uptime = || primary.info_number("server", "uptime_in_seconds");
    let began_at = uptime();
    wait_until("a second to pass", || uptime() > began_at + 1);
}

pub(super) fn accepts_writes(server: &Server) -> bool {
    server.call("DEL nothing").error_code() != Some("NOREPLICAS")
}

pub(super) fn follow(replica: &Server, primary: &Server) {
    assert_eq!(
        replica.call(("REPLICAOF", "127.0.0.1", i64::from(primary.port()))),
        "OK"
    );
    wait_until("a replica", || {
        replica.is_linked() && accepts_writes(primary)
    });
}

/// Sends sync requests that fail: `PSYNC` and `SYNC` without permission, and `PSYNC` with an invalid offset.
fn send_failing_sync_requests(primary: &Server) {
    assert_eq!(primary.call("ACL SETUSER stray on nopass"), "OK");
    let mut stray = primary.raw();
    assert_eq!(stray.call("AUTH stray any"), "OK");
    for _ in 0..3 {
        assert_eq!(stray.call("PSYNC ? -1").error_code(), Some("NOPERM"));
        assert_eq!(stray.call("SYNC").error_code(), Some("NOPERM"));
        assert_eq!(primary.call("PSYNC ? none").error_code(), Some("ERR"));
    }
}

/// Runs `redis-cli --rdb` as a user with the ACL rules `rights`.
fn back_up(primary: &Server, rights: &str) {
    let user = format!("ACL SETUSER backup reset on >secret {rights}");
    assert_eq!(primary.call(user), "OK");
    let mut fetch = Command::new("redis-cli");
    fetch.args(["--user", "backup", "--pass", "secret"]);
    fetch.args(["-p", &primary.port().to_string(), "--rdb"]);
    let fetched = fetch.arg(primary.dir().join("copy.rdb")).output().unwrap();
    assert!(fetched.status.success(), "{fetched:?}");
}

pub(super) fn assert_pauses(server: &Server) {
    assert_eq!(
        ask(server, "LOCK.ACQUIRE k b 1000").error_code(),
        Some("QUIET")
    );
    wait_until("the reason", || {
        server.info_number("lock", "lock_quiet_reason") == MAY_BE_REPLACED
    });
    let why = "may have followed another primary meanwhile";
    assert!(format!("{:?}", server.call("LOCK.DOCTOR")).contains(why));
    wait_until("a line in the log", || server.log().contains(why));
    // `LOCK.QUIET END` would also end the quiet time of an earlier crash, which may still be running.
    assert!(!format!("{:?}", server.call("LOCK.DOCTOR")).contains("QUIET END"));
    for line in server.log().lines().filter(|line| line.contains(why)) {
        assert!(!line.contains("QUIET END"), "{line}");
    }
}

/// Asserts that `key` can be acquired soon. Retries to get past the brief pause in grants after a stall. The pause
/// after a possible failover (the quiet time) lasts over `LONG` milliseconds here, far beyond the normal timeout.
pub(super) fn assert_grants(server: &Server, key: &str) {
    wait_until("a grant", || {
        matches!(
            server.call(("LOCK.ACQUIRE", key, "b", 1_000)),
            Reply::Int(_)
        )
    });
}

fn comes_back_from_another_primary(build: impl Fn() -> ServerBuilder) {
    let servers = Servers::<2>::start(build);
    servers.cut();
    servers.replace();
    follow(&servers.replicas[1], &servers.old);
    assert_eq!(servers.old.call("CONFIG RESETSTAT"), "OK");
    assert_pauses(&servers.old);
    assert_eq!(servers.old.call("LOCK.QUIET END"), "OK");
    assert_grants(&servers.old, "k");
}

on_servers! {
    [valkey_8_1, valkey_9_0, valkey_9_1]

    /// A replica follows another primary, and then returns to its old one by dual-channel replication. The old primary
    /// must pause grants, since the other primary may have granted locks. Valkey's statistics count this kind of full
    /// sync as a partial sync too, so a module that relied on them would think that the replica had never left.
    fn grants_pause_when_replica_returns_from_another_primary_by_dual_channel_sync(flavour) needs(replicaof, plaintext, dual_channel) {
        comes_back_from_another_primary(|| build(flavour, LONG).config("dual-channel-replication-enabled", "yes"));
    }
}

// Redis 7.0 is excluded, because the module ignores `SYNC` there: that version does not tell the module's command
// filter which client sent a command.
on_servers! {
    [redis_7_2, redis_7_4, redis_8_0, redis_8_2, redis_8_8, redis_8_10, valkey_8_1, valkey_9_0, valkey_9_1]

    /// A primary loses its replicas, and one returns with `SYNC`. Unlike `PSYNC`, that command does not reveal whether
    /// the replica followed another primary meanwhile, so the primary must assume so and pause grants. The test fakes
    /// the replica, since after `SYNC` a real one acknowledges the right offset only by chance.
    fn grants_pause_when_replica_returns_with_sync_instead_of_psync(flavour) needs(replicaof, plaintext, filter_client_id) {
        let servers = Servers::<2>::start(|| build(flavour, LONG));
        servers.cut();
        let old = &servers.old;
        old.call("CLIENT KILL TYPE replica");
        let mut untrusted = old.replication_stream();
        wait_until("the primary to distrust it", || {
            untrusted.acknowledge(old.info_number("replication", "master_repl_offset"));
            let reply = old.call("LOCK.ACQUIRE k b 1000");
            assert_matches!(reply.error_code(), Some("NOREPLICAS" | "QUIET"), "{reply:?}");
            old.info_number("lock", "lock_quiet_reason") == MAY_BE_REPLACED
        });
    }
}

on_every_server! {
    fn grants_pause_when_replica_returns_from_another_primary(flavour) needs(replicaof, plaintext) {
        comes_back_from_another_primary(|| build(flavour, LONG));
    }

    fn replaced_primary_grants_waiter_only_after_waiting_out_max_ttl(flavour) needs(replicaof, plaintext) {
        let servers = Servers::<2>::start(|| build(flavour, 3_000));
        servers.cut();
        servers.replace();
        let left_other_primary = Instant::now();
        follow(&servers.replicas[1], &servers.old);
        assert!(ask(&servers.old, "LOCK.ACQUIRE k b 1000 BLOCK 0").as_int() > 0);
        assert!(left_other_primary.elapsed() > Duration::from_secs(3 + 4));
    }

    /// A replica saves a snapshot, and later follows another primary. It then restarts from the snapshot and returns to
    /// the old primary, which gives it a partial resync as if it had never left. The old primary must still pause
    /// grants, since the other primary may have granted locks.
    fn grants_pause_when_replica_returns_by_partial_resync_from_old_snapshot(flavour) needs(replicaof, plaintext) {
        let servers = Servers::<2>::start(|| build(flavour, LONG));
        assert_eq!(servers.replicas[1].call("SAVE"), "OK");
        servers.acquire_everywhere("later");
        servers.cut();
        servers.replace();
        let Servers { network, old, replicas: [_new, other] } = servers;
        let stopped = other.kill();
        old.call("CLIENT KILL TYPE replica");
        network.heal();
        let _other = stopped.start();
        assert_pauses(&old);
        assert_eq!(old.info_number("stats", "sync_partial_ok"), 1);
    }

    fn replaced_primary_has_quiet_time_after_restart_despite_complete_aof(flavour) needs(replicaof, plaintext) {
        let servers = Servers::<2>::start(|| build(flavour, LONG).trusted_aof());
        servers.cut();
        servers.replace();
        let old = servers.old.kill().start();
        follow(&servers.replicas[1], &old);
        assert_eq!(old.call("LOCK.ACQUIRE k b 1000").error_code(), Some("QUIET"));
    }

    /// A fake replica falls silent until the primary refuses writes, and then acknowledges an old offset. The server
    /// counts the replica as healthy again, and accepts writes. The module must still refuse grants and renewals,
    /// because such an acknowledgement could be a delayed one from a replica that now follows another primary.
    fn stale_replica_acknowledgements_allow_no_grant_or_renewal(flavour) needs(replicaof, plaintext) {
        let old = build(flavour, LONG).start().into_new_node();
        let [mut replica, _other] = [(); 2].map(|()| old.replication_stream());
        let acknowledged = old.info_number("replication", "master_repl_offset");
        let mut acknowledge = || replica.acknowledge(acknowledged);
        wait_until("a grant", || {
            acknowledge();
            matches!(old.call(("LOCK.ACQUIRE", "held", "a", LONG)), Reply::Int(_))
        });
        wait_until("the primary to refuse writes", || !accepts_writes(&old));
        let requests = ["DEL nothing", "LOCK.ACQUIRE k b 1000", "LOCK.RENEW held a 1000"];
        let replies = wait_for("the server to accept writes", || {
            acknowledge();
            Some(old.raw().pipeline(requests)).filter(|replies| replies[0] == 0)
        });
        assert_matches!(replies[1].error_code(), Some("NOREPLICAS" | "QUIET"), "{replies:?}");
        assert_eq!(replies[2].error_code(), Some("NOREPLICAS"));
    }

    /// While both replicas are disconnected, other clients send sync requests that are refused, and take backups with
    /// `redis-cli --rdb`. When the replicas return, the primary must grant locks again without a long pause. If the
    /// module counted those clients as replicas that return from another primary, it would suspect a failover and
    /// pause. The `costs` module tests other routine events.
    fn refused_sync_requests_and_rdb_backups_start_no_quiet_time(flavour) needs(replicaof, plaintext) {
        let servers = Servers::<2>::start(|| build(flavour, LONG));
        servers.cut();
        servers.old.call("CLIENT KILL TYPE replica");
        send_failing_sync_requests(&servers.old);
        for rights in ["+sync +replconf", "+sync"].repeat(2) {
            back_up(&servers.old, rights);
        }
        servers.network.heal();
        assert_grants(&servers.old, "k");
    }

    /// One replica is promoted and the other follows it. Both then return to the old primary, which must pause grants.
    /// The module has to notice that both were away, or it would trust one of them. The test makes that hard: the
    /// replicas arrive among refused sync requests, announce the same address, and on Redis 8 open two connections
    /// each.
    fn old_primary_pauses_grants_when_two_replicas_return_even_if_other_syncs_are_refused(flavour) needs(replicaof, plaintext) {
        let servers = Servers::<2>::start(|| build(flavour, LONG).config("replica-announce-port", "6379"));
        servers.cut();
        servers.replace();
        servers.old.call("CLIENT KILL TYPE replica");
        for replica in servers.replicas.iter().rev() {
            send_failing_sync_requests(&servers.old);
            follow(replica, &servers.old);
        }
        send_failing_sync_requests(&servers.old);
        wait_for_acknowledgements(&servers.old, 2);
        assert_pauses(&servers.old);
    }
}
