//! The network is cut between a primary and its sentinels. `a`, who holds a lock, goes on at the new primary. `b`,
//! who waits for it at the old one, gets it when the lease that is known there is over, if that still grants.

use std::thread;
use std::time::{Duration, Instant};

use super::site::{Member, Site, ask};
use testkit::waiters::LONG;
use testkit::{Flavour, Raw, Reply, on_every_server, wait_at_most, wait_until};

const RENEW: &str = "LOCK.RENEW k a 100000";

fn settings(to_write: u32, max_lag: u32) -> [(&'static str, String); 3] {
    [
        ("lock.max-ttl", LONG.to_string()),
        ("min-replicas-to-write", to_write.to_string()),
        ("min-replicas-max-lag", max_lag.to_string()),
    ]
}

/// Has a primary stand still until another one has taken its place, and the lease that it knows is over. None if the
/// holder could not renew the lock before.
///
/// Returns what `c` is answered, who asked for the lock meanwhile, and whether `b` is granted it, who waits there.
fn stand_still(flavour: Flavour, lease: u64) -> Option<(Reply, bool)> {
    let site: Site = Site::start(flavour, &settings(1, 2));
    let primary = &site.primary;
    let taken = Instant::now();
    assert!(ask(&primary.server, &format!("LOCK.ACQUIRE k a {lease}")).as_int() > 0);
    for replica in &site.replicas {
        replica.server.wait_in_sync_with(&primary.server);
    }
    let [mut waiting, mut asking] = [(); 2].map(|()| primary.server.raw());
    waiting.send("LOCK.ACQUIRE k b 100000 BLOCK 0");
    primary.server.wait_for_blocked(1);
    let paused = primary.server.pause();
    asking.send("LOCK.ACQUIRE k c 100000");
    // Nothing tells the primary that its replicas have left it.
    primary.network.cut_off_from_all_but(&[]);
    site.sentinels.replace(primary.port());
    if ask(&site.replicas[0].server, RENEW) != 1 {
        return None;
    }
    let is_over = || taken.elapsed() > Duration::from_millis(lease + 100);
    wait_at_most(Duration::from_millis(lease), || is_over().then_some(()));
    drop(paused);
    let answer = asking.read();
    wait_until("the primary to refuse writes", || {
        primary.server.call("SET other v").error_code() == Some("NOREPLICAS")
    });
    Some((answer, waiting.has_reply()))
}

/// A site with as many replicas, after the cut and after the failover.
struct Cut<const REPLICAS: usize> {
    site: Site<REPLICAS>,
    /// The connection of `b`.
    waiting: Raw,
}

impl<const REPLICAS: usize> Cut<REPLICAS> {
    /// `beside` replicas stay on the side of the old primary. `down_after` is what the sentinels are set to.
    fn make(
        flavour: Flavour,
        (to_write, max_lag): (u32, u32),
        beside: usize,
        down_after: u32,
    ) -> Self {
        let site: Site<REPLICAS> = Site::start(flavour, &settings(to_write, max_lag));
        let primary = &site.primary;
        assert!(ask(&primary.server, "LOCK.ACQUIRE k a 100000").as_int() > 0);
        for replica in &site.replicas {
            replica.server.wait_in_sync_with(&primary.server);
        }
        let mut waiting = primary.server.raw();
        waiting.send("LOCK.ACQUIRE k b 100000 BLOCK 0");
        primary.server.wait_for_blocked(1);
        site.sentinels.find_down_after(down_after);
        let beside = &site.replicas[REPLICAS - beside..];
        let ports: Vec<u16> = beside.iter().map(Member::port).collect();
        primary.network.cut_off_from_all_but(&ports);
        for replica in beside {
            replica.network.cut_off_from_all_but(&[]);
        }
        let next = site.sentinels.wait_for_successor(primary.port());
        assert_eq!(next, site.replicas[0].port());
        Self { site, waiting }
    }

    /// Whether `a` can go on at the new primary.
    fn is_renewed(&self) -> bool {
        ask(&self.site.replicas[0].server, RENEW) == 1
    }

    /// Whether the old primary grants the lock to `b` once the lease is over there.
    fn is_granted_twice(&mut self) -> bool {
        let is_over = self.site.primary.server.call("PEXPIRE k 1");
        match is_over.error_code() {
            None => self.waiting.read().as_int() > 0,
            Some("NOREPLICAS") => false,
            Some(_) => panic!("{is_over:?}"),
        }
    }
}

on_every_server! {
    /// So the lag is 2 seconds, and `down-after-milliseconds` 5000.
    fn a_primary_must_refuse_writes_before_a_replica_is_promoted(flavour) needs(replicaof, plaintext) {
        thread::scope(|scope| {
            scope.spawn(|| {
                let mut cut = Cut::<2>::make(flavour, (1, 2), 0, 5_000);
                assert!(cut.is_renewed() && !cut.is_granted_twice());
            });
            // On a slow machine the failover may take longer than the default of 10 seconds.
            let is_granted_twice = [10, 20, 40].into_iter().any(|max_lag| {
                let mut cut = Cut::<2>::make(flavour, (1, max_lag), 0, 5_000);
                cut.is_renewed() && cut.is_granted_twice()
            });
            assert!(is_granted_twice);
        });
    }

    /// Its clock has gone on, and it has not looked at its replicas yet.
    fn a_primary_that_stood_still_grants_nothing(flavour) needs(replicaof, plaintext) {
        let seen = [5_000, 10_000, 20_000, 40_000].into_iter().find_map(|lease| stand_still(flavour, lease));
        let (answer, is_granted) = seen.expect("a renewal");
        assert!(!matches!(answer, Reply::Int(_)) && !is_granted, "{answer:?}, {is_granted}");
    }

    /// Only one side of a cut has half of the replicas beside a primary.
    fn half_of_the_replicas_are_needed_to_write(flavour) needs(replicaof, plaintext) {
        thread::scope(|scope| {
            scope.spawn(|| {
                let mut cut = Cut::<2>::make(flavour, (1, 2), 1, 1_000);
                let refused = cut.site.replicas[0].server.raw().call(RENEW);
                assert_eq!(refused.error_code(), Some("NOREPLICAS"));
                assert!(cut.is_granted_twice());
            });
            scope.spawn(|| {
                let mut cut = Cut::<3>::make(flavour, (2, 2), 1, 5_000);
                assert!(!cut.is_granted_twice());
            });
            let mut cut = Cut::<3>::make(flavour, (1, 2), 1, 1_000);
            assert!(cut.is_renewed() && cut.is_granted_twice());
        });
    }
}
