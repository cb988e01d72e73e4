//! Tests of primary failures that lose a lock under Sentinel, and of ways to avoid the loss.
//!
//! Each failure is injected at each level. With `lock.failover-quiet 0`, the lock ends up with two holders. With the
//! defaults, and with the strict settings of `docs/operate/failures.md`, it is not granted again before the first lease
//! ends.

use std::env;
use std::thread;
use std::time::{Duration, Instant};

use super::site::{Member, Site, ask, eventually, kill_and_lose_journal};
use testkit::waiters::LONG;
use testkit::{
    Flavour, Reply, Server, ToWords, on_every_server, on_servers, wait_at_most, wait_for,
    wait_until,
};

/// The lease in milliseconds that `one_holds_the_lock` uses if it waits for the expiry. It should outlast a failover.
const WAITED_FOR: i64 = 10_000;

/// How many repetitions of a test run concurrently, to save time. They are mostly idle.
const AT_ONCE: usize = 2;

/// The longest lease that the defaults protect.
const DEFAULT_CAP: i64 = 60_000;

#[derive(Clone, Copy, PartialEq)]
enum Level {
    Unprotected,
    Default,
    Strict,
}

/// The state after a failure.
struct Aftermath {
    /// The current primary.
    next: Member,
    _others: Vec<Member>,
    /// The lock that the owner `a` acquired. `a` believes that it holds the lock until `held_until`.
    key: String,
    held_until: Instant,
}

/// A deployment into which a failure will be injected.
struct Scene {
    site: Site,
    /// The lease length in milliseconds.
    lease: i64,
    level: Level,
}

impl Scene {
    fn start(flavour: Flavour, lease: i64, level: Level) -> Self {
        let unprotected = [("lock.failover-quiet", "0".to_owned())];
        let strict = [
            ("lock.max-ttl", lease.to_string()),
            ("min-replicas-to-write", "1".to_owned()),
            ("min-replicas-max-lag", "2".to_owned()),
        ];
        let settings = match level {
            Level::Unprotected => &unprotected[..],
            Level::Default => &[],
            Level::Strict => &strict,
        };
        Self {
            site: Site::start(flavour, settings),
            lease,
            level,
        }
    }

    /// Acquires `k` for `a` on the primary, and returns the end of the lease, counted from the reply.
    fn take(&self) -> Instant {
        let request = format!("LOCK.ACQUIRE k a {}", self.lease);
        assert!(self.site.primary.server.call(request).as_int() > 0);
        self.lease_from_now()
    }

    fn lease_from_now(&self) -> Instant {
        Instant::now() + ms(self.lease)
    }

    fn all_replicas_have(&self, keys: i64) {
        for replica in &self.site.replicas {
            wait_until("the replicas to have it", || {
                replica.server.dbsize() == keys
            });
        }
    }

    /// Kills the primary, and has the Sentinels promote the first replica.
    fn crash(self, held_until: Instant) -> Aftermath {
        let Site {
            sentinels,
            primary,
            replicas: [next, other],
        } = self.site;
        let port = primary.port();
        primary.server.kill();
        assert_eq!(sentinels.replace(port), next.port());
        Aftermath {
            next,
            _others: vec![other],
            key: "k".to_owned(),
            held_until,
        }
    }
}

/// Crashes the primary after a grant that has not reached any replica.
fn lose_the_last_grant(scene: Scene) -> Aftermath {
    for replica in &scene.site.replicas {
        scene.site.primary.network.hold_back_from(replica.port());
    }
    let held_until = scene.take();
    scene.crash(held_until)
}

/// Crashes the primary after a grant that has reached only the replica that will not be promoted.
fn promote_the_wrong_replica(scene: Scene) -> Aftermath {
    let [next, other] = &scene.site.replicas;
    scene.site.primary.network.hold_back_from(next.port());
    let held_until = scene.take();
    wait_until("the other replica to have it", || {
        other.server.dbsize() == 1
    });
    scene.crash(held_until)
}

/// Restarts a primary that has lost its disk before the Sentinels notice, so that its replicas copy the empty dataset.
fn restart_empty(mut scene: Scene) -> Aftermath {
    let held_until = scene.take();
    scene.all_replicas_have(1);
    let Member { network, server } = scene.site.primary;
    let server = kill_and_lose_journal(server).start();
    scene.site.primary = Member { network, server };
    scene.all_replicas_have(0);
    Aftermath {
        next: scene.site.primary,
        _others: scene.site.replicas.into(),
        key: "k".to_owned(),
        held_until,
    }
}

/// Partitions the primary from its replicas and Sentinels, which replace it. The holder can still reach the old
/// primary, and renews its lease there.
fn cut_the_primary_off(scene: Scene) -> Aftermath {
    let primary = &scene.site.primary;
    let renew = format!("LOCK.RENEW k a {}", scene.lease);
    // Replicate a short lease, start the partition, and then renew, so that the replicas miss the renewal. Retry if the
    // short lease expires first.
    let mut held_until = wait_for("a renewal that the replicas lack", || {
        primary.network.heal();
        assert!(ask(&primary.server, "LOCK.ACQUIRE k a 1000").as_int() > 0);
        for replica in &scene.site.replicas {
            replica.server.wait_in_sync_with(&primary.server);
        }
        primary.network.cut_off_from_all_but(&[]);
        (primary.server.call(&renew) == 1).then(|| scene.lease_from_now())
    });
    if scene.level != Level::Unprotected {
        eventually("the primary to refuse renewals", || {
            let reply = primary.server.call(&renew);
            if reply == 1 {
                held_until = scene.lease_from_now();
            }
            reply.error_code() == Some("NOREPLICAS")
        });
    }
    let next = scene.site.sentinels.replace(primary.port());
    let Site {
        primary,
        replicas: [first, other],
        ..
    } = scene.site;
    assert_eq!(next, first.port());
    Aftermath {
        next: first,
        _others: vec![primary, other],
        key: "k".to_owned(),
        held_until,
    }
}

/// Runs `SENTINEL FAILOVER` while a client keeps acquiring locks on the old primary. Sentinel does not demote that
/// server until several seconds after the promotion, so its last grants can be lost.
fn plan_a_failover(scene: Scene) -> Aftermath {
    let Site {
        sentinels,
        primary,
        replicas: [next, other],
    } = scene.site;
    let (locks, last) = take_meanwhile(&primary.server, scene.lease, || {
        assert_eq!(sentinels.fail_over(primary.port()), next.port());
    });
    Aftermath {
        next,
        _others: vec![primary, other],
        key: format!("k{}", locks - 1),
        held_until: last + ms(scene.lease),
    }
}

/// Acquires `k0`, `k1` and so on while `replace` runs, until `primary` stops granting. Returns the number of grants and
/// the time of the last one.
fn take_meanwhile(primary: &Server, lease: i64, replace: impl FnOnce() + Send) -> (i64, Instant) {
    let mut holder = primary.raw();
    let mut take = |number| {
        let request = format!("LOCK.ACQUIRE k{number} a {lease}");
        holder.try_send(&request.to_words()).ok()?;
        matches!(holder.try_read(), Ok(Reply::Int(_))).then(Instant::now)
    };
    let mut last = take(0).expect("a lock");
    let mut locks = 1;
    thread::scope(|scope| {
        scope.spawn(replace);
        let told = wait_at_most(Duration::from_secs(60), || match take(locks) {
            Some(taken) => {
                (last, locks) = (taken, locks + 1);
                None
            }
            None => Some(()),
        });
        assert!(told.is_some(), "the old primary goes on granting");
    });
    (locks, last)
}

/// Replaces a healthy primary with `replace`, and asserts that the new one has every lock.
fn fail_over_without_loss(flavour: Flavour, replace: impl FnOnce(&Site) + Send) {
    let site = Site::start(flavour, &[]);
    let (locks, _) = take_meanwhile(&site.primary.server, LONG, || replace(&site));
    assert_eq!(ask(&site.replicas[0].server, "DBSIZE"), locks);
}

/// Asserts that the failure causes two holders without any protection.
fn two_hold_the_lock(flavour: Flavour, fail: fn(Scene) -> Aftermath) {
    let after = fail(Scene::start(flavour, LONG, Level::Unprotected));
    let request = format!("LOCK.ACQUIRE {} b {LONG}", after.key);
    wait_until("a grant", || match ask(&after.next.server, &request) {
        Reply::Int(_) => true,
        // Retry, since the first holder's lease has not expired on this server yet.
        reply if reply.is_nil() => false,
        reply => panic!("{reply:?}"),
    });
    assert!(Instant::now() < after.held_until);
}

/// Asserts that `level` prevents a second holder. If `waits` is true, waits for the next
/// grant, which must come after the first lease has ended. Otherwise checks that the pause in grants (`lock_quiet_ms`)
/// outlasts that lease.
fn one_holds_the_lock(flavour: Flavour, fail: fn(Scene) -> Aftermath, level: Level, waits: bool) {
    let lease = match level {
        _ if waits => WAITED_FOR,
        Level::Strict => LONG,
        _ => DEFAULT_CAP,
    };
    let after = fail(Scene::start(flavour, lease, level));
    let server = &after.next.server;
    let request = format!("LOCK.ACQUIRE {} b {lease}", after.key);
    let reply = ask(server, &request);
    assert!(
        reply.is_nil() || reply.error_code() == Some("QUIET"),
        "{reply:?}"
    );
    if waits {
        // Block in short steps to stay within the client's read timeout.
        while !matches!(ask(server, &format!("{request} BLOCK 5000")), Reply::Int(_)) {}
        assert!(
            Instant::now() > after.held_until,
            "`a` and `b` hold the lock"
        );
    } else {
        let now = Instant::now();
        let info = ask(server, "INFO lock");
        let quiet = info
            .as_text()
            .split_once("lock_quiet_ms:")
            .expect("a figure")
            .1;
        let left = quiet.lines().next().unwrap().parse().unwrap();
        assert!(now + ms(left) > after.held_until, "{left} ms are too few");
    }
}

fn ms(ms: i64) -> Duration {
    Duration::from_millis(ms.unsigned_abs())
}

/// Tests the failure `fail` without protection and, concurrently, at each of `levels`. Runs once, or
/// `REDIS_LOCK_FAILOVERS` times.
fn check(flavour: Flavour, fail: fn(Scene) -> Aftermath, levels: &[Level]) {
    let wanted = env::var("REDIS_LOCK_FAILOVERS");
    let waits = wanted.is_ok();
    let mut left = wanted.map_or(1, |runs| runs.parse().expect("a number"));
    while left > 0 {
        let runs = AT_ONCE.min(left);
        left -= runs;
        thread::scope(|scope| {
            for _ in 0..runs {
                scope.spawn(|| two_hold_the_lock(flavour, fail));
                for level in levels {
                    scope.spawn(move || one_holds_the_lock(flavour, fail, *level, waits));
                }
            }
        });
    }
}

on_every_server! {
    fn both_levels_prevent_second_holder_when_last_grant_reached_no_replica(flavour) needs(replicaof, plaintext) {
        check(flavour, lose_the_last_grant, &[Level::Default, Level::Strict]);
    }

    fn both_levels_prevent_second_holder_when_lagging_replica_is_promoted(flavour) needs(replicaof, plaintext) {
        check(flavour, promote_the_wrong_replica, &[Level::Default, Level::Strict]);
    }

    fn strict_settings_prevent_second_holder_when_primary_restarts_empty(flavour) needs(replicaof, plaintext) {
        check(flavour, restart_empty, &[Level::Strict]);
    }

    fn both_levels_prevent_second_holder_when_partitioned_primary_gets_renewals(flavour) needs(replicaof, plaintext) {
        check(flavour, cut_the_primary_off, &[Level::Default, Level::Strict]);
    }

    fn both_levels_prevent_second_holder_in_manual_sentinel_failover(flavour) needs(replicaof, plaintext) {
        check(flavour, plan_a_failover, &[Level::Default, Level::Strict]);
    }
}

on_servers! {
    [redis_8_8, redis_8_10]

    /// No lock is lost if `CLIENT PAUSE WRITE` lets the replicas catch up before `SENTINEL FAILOVER` promotes one. This
    /// depends on the server's pause rather than on the module, so the test runs on just two server versions.
    fn sentinel_failover_after_client_pause_write_loses_no_lock(flavour) needs(replicaof, plaintext) {
        fail_over_without_loss(flavour, |site| {
            let paused = site.primary.server.call("CLIENT PAUSE 15000 WRITE");
            assert_eq!(paused, "OK");
            site.sentinels.fail_over(site.primary.port());
        });
    }
}

on_servers! {
    [redis_8_8, redis_8_10, valkey_9_1]

    /// A client acquires a lock, retries the same request on a new connection, and sends `WAIT` there. The replicas
    /// have not received the grant, so `WAIT` must return 0. `WAIT` is only guaranteed to cover the calling
    /// connection's writes, so this relies on the retry being a write too: it restarts the lease.
    fn wait_command_returns_0_for_an_unreplicated_grant_retried_on_a_new_connection(flavour) needs(replicaof, plaintext) {
        let site: Site = Site::start(flavour, &[]);
        let Member { network, server } = &site.primary;
        for replica in &site.replicas {
            network.hold_back_from(replica.port());
        }
        let mut connections = [(); 2].map(|()| server.raw());
        let confirmed = connections.each_mut().map(|connection| {
            assert!(connection.call("LOCK.ACQUIRE k a 100000 REQID r").as_int() > 0);
            connection.call("WAIT 1 100").as_int()
        });
        assert_eq!(confirmed, [0, 0]);
    }
}

on_servers! {
    [valkey_9_1]

    fn coordinated_sentinel_failover_loses_no_lock(flavour) needs(replicaof, plaintext, coordinated_failover) {
        fail_over_without_loss(flavour, |site| {
            site.sentinels.fail_over_coordinated(site.primary.port());
        });
    }
}
