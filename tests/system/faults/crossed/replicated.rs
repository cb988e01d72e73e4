//! Failovers and partitions of a primary with two replicas, outside a cluster. Instead of running Sentinel, the test
//! changes the roles itself, to control the timing.

use std::collections::HashMap;

use testkit::random::Random;
use testkit::{Flavour, Proxy, Server};

use super::shard::{Shard, good_replicas, is_primary, member, ok};
use super::stage::{Layout, Stage, eventually};
use crate::faults::history::MS;

/// The maximum number of attempts per topology change. On a slow machine, the old leases can expire before the new
/// primary accepts writes. Such an attempt cannot reveal a second holder, so the change is repeated. The history of
/// every attempt is checked.
const ATTEMPTS: usize = 3;

#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    PlannedFailover,
    /// The primary crashes, and its last releases and grants are lost.
    Crash,
    /// Like `Crash`, but the new primary also restarts while its grants are still paused (the quiet time).
    CrashAndRestart,
    /// A partition leaves the old primary with one replica, while the other is promoted. The old primary keeps granting
    /// locks for longer than the new primary's usual pause in grants (the quiet time).
    LongPartition,
    /// The primary loses all replicas but stays reachable for clients, whose writes it refuses.
    Isolation,
}

pub(super) struct Replicated {
    shard: Shard,
    /// The proxy through which replicas reach each server, keyed by the server's port.
    proxies: HashMap<u16, Proxy>,
}

impl Layout for Replicated {
    type Change = Change;
    const NAME: &str = "replicas";
    const CHANGES: &[Change] = &[
        Change::PlannedFailover,
        Change::Crash,
        Change::CrashAndRestart,
        Change::LongPartition,
        Change::Isolation,
    ];

    fn port(&self) -> u16 {
        self.shard.primary().port()
    }

    fn make(&mut self, change: Change, stage: &Stage, random: &mut Random) {
        for _ in 0..ATTEMPTS {
            let is_in_time = match change {
                Change::PlannedFailover => return self.fail_over(stage),
                Change::Isolation => return self.isolate(stage),
                Change::Crash => self.crash(false, stage, random),
                Change::CrashAndRestart => self.crash(true, stage, random),
                Change::LongPartition => self.partition(stage),
            };
            if is_in_time {
                break;
            }
        }
    }
}

impl Replicated {
    pub(super) fn start(flavour: Flavour) -> Self {
        let mut layout = Self {
            shard: Shard(Vec::new()),
            proxies: HashMap::new(),
        };
        for _ in 0..3 {
            let proxy = Proxy::start();
            let server = member(flavour)
                .config("replica-announce-port", &proxy.port().to_string())
                .start();
            proxy.lead_to(server.port());
            layout.proxies.insert(server.port(), proxy);
            layout.shard.0.push(server);
        }
        layout.attach(1);
        layout.attach(2);
        layout.shard.wait_for_replicas();
        ok(layout.shard.primary(), "LOCK.QUIET END");
        layout
    }

    fn proxy(&self, server: &Server) -> &Proxy {
        &self.proxies[&server.port()]
    }

    /// Makes a server a replica of the primary.
    fn attach(&self, index: usize) {
        let port = self.proxy(self.shard.primary()).port();
        ok(&self.shard.0[index], &format!("REPLICAOF 127.0.0.1 {port}"));
    }

    fn wait_until_writable(&self) {
        eventually("a replica", || good_replicas(self.shard.primary()) > 0);
    }

    /// Makes the former primary a replica, and ends all partitions.
    fn rejoin(&self) {
        self.attach(2);
        self.proxies.values().for_each(Proxy::heal);
    }

    fn fail_over(&mut self, stage: &Stage) {
        stage.begin_change();
        let (old, new) = (self.shard.primary(), self.shard.successor());
        ok(
            old,
            &format!("FAILOVER TO 127.0.0.1 {}", self.proxy(new).port()),
        );
        eventually("the failover", || is_primary(new) && old.is_linked());
        self.shard.0.rotate_left(1);
        stage.send_all_to(self.port());
        self.attach(1);
        self.shard.wait_for_replicas();
        // Resume grants at once. `LOCK.QUIET END` checks nothing, but is safe here because `FAILOVER` lost no writes.
        ok(self.shard.primary(), "LOCK.QUIET END");
        stage.end_change();
    }

    /// Crashes the primary while it has unreplicated grants, and promotes a replica. Returns false if the attempt
    /// should be repeated, because old leases may have expired before the new primary accepted writes.
    fn crash(&mut self, restarts: bool, stage: &Stage, random: &mut Random) -> bool {
        stage.pin_holders();
        let replicated = self.shard.replicate(stage);
        for replica in self.shard.0[1..].iter().rev() {
            self.proxy(self.shard.primary())
                .hold_back_from(self.proxy(replica).port());
        }
        stage.replace_holders(random);
        let began = stage.begin_change();
        let crashed = self.shard.0.remove(0).kill();
        stage.may_lose_writes_since(replicated);
        ok(self.shard.primary(), "REPLICAOF NO ONE");
        stage.send_all_to(self.port());
        self.attach(1);
        if restarts {
            // The new primary has paused grants, and the pause starts to count down only when a replica connects and
            // makes the server writable. Randomly wait for that, to test restarts both before and during the countdown.
            if random.chance(50) {
                self.wait_until_writable();
            }
            self.shard.restart_primary(stage, random);
        }
        self.wait_until_writable();
        // The test can detect a second holder only while the old leases are running. The leases that the new primary
        // missed started at about `began`. The replicated leases are older, and started at about `replicated`. Require
        // those to be running too, unless the new primary was restarted.
        let is_in_time = stage.leases_still_run(if restarts { began } else { replicated });
        self.shard.0.push(crashed.start());
        self.rejoin();
        stage.end_change();
        self.shard.wait_for_replicas();
        is_in_time
    }

    /// Partitions the primary and one replica from the other replica, which is promoted. Returns false if the attempt
    /// should be repeated, because old leases may have expired before the new primary accepted writes.
    fn partition(&mut self, stage: &Stage) -> bool {
        let replicated = self.shard.replicate(stage);
        let (old, new) = (self.shard.primary(), self.shard.successor());
        self.proxy(old)
            .cut_off_from_all_but(&[self.proxy(&self.shard.0[2]).port()]);
        ok(new, "REPLICAOF NO ONE");
        stage.send_some_to(new.port());
        let end = stage.clock.now() + new.info_number("lock", "lock_quiet_ms") * MS;
        eventually("the length of a quiet time", || stage.clock.now() > end);
        let began = stage.begin_change();
        // Move the remaining replica to the new primary. The old primary does not notice at once, so both primaries
        // accept writes for a while.
        self.proxy(old).cut_off_from_all_but(&[]);
        self.shard.0.rotate_left(1);
        self.attach(1);
        self.wait_until_writable();
        let is_in_time = stage.leases_still_run(began);
        stage.let_clients_work();
        self.rejoin();
        stage.may_lose_writes_since(replicated);
        stage.send_all_to(self.port());
        stage.end_change();
        self.shard.wait_for_replicas();
        is_in_time
    }

    fn isolate(&mut self, stage: &Stage) {
        stage.begin_change();
        let replicated = self.shard.replicate(stage);
        let (old, old_port) = (self.shard.primary(), self.port());
        self.proxy(old).cut_off_from_all_but(&[]);
        // Wait until the old primary refuses writes before promoting a replica. Sentinel would wait at least that long
        // with the timeout that `docs/operate/failures.md` recommends.
        eventually("the primary to refuse writes", || good_replicas(old) == 0);
        stage.may_lose_writes_since(replicated);
        self.shard.0.rotate_left(1);
        ok(self.shard.primary(), "REPLICAOF NO ONE");
        self.attach(1);
        stage.send_all_to(self.port());
        stage.send_some_to(old_port);
        stage.end_change();
        self.rejoin();
        stage.send_all_to(self.port());
        self.shard.wait_for_replicas();
    }
}
