//! What the Sentinels do, or in a cluster the other primaries.

use super::super::step::{Layout, SENTINELS, SERVERS};
use super::{DOWN_AFTER, NODE_TIMEOUT, TURN, World};
use crate::time::MonotonicMillis;

const HELLO_INTERVAL: u64 = 2_000;
/// How long the leader of a failover needs to see the promotion.
const INFO_INTERVAL: u64 = 1_000;
/// Assumption: Sentinels that reach both a primary and its successor demote the first within this time.
const DEMOTION: u64 = 15_000;

#[derive(Clone, Copy)]
struct Sentinel {
    run_id: u64,
    election: u64,
    epoch: u64,
    primary: usize,
    next_hello: u64,
}

pub(super) struct Watchers {
    sentinels: [Sentinel; SENTINELS.len()],
    /// The leader of a failover, the server that it has promoted, and when it will see that.
    failover: Option<(usize, usize, u64)>,
    pub(super) supervises: bool,
    pub(super) is_tilted: bool,
    /// For how long most Sentinels have missed their primary.
    missed_ms: u64,
}

impl Watchers {
    pub(super) fn new(time: u64) -> Self {
        Self {
            sentinels: [0, 700, 1_400].map(|phase| Sentinel {
                run_id: phase,
                election: 0,
                epoch: 0,
                primary: 0,
                next_hello: time + phase,
            }),
            failover: None,
            supervises: false,
            is_tilted: false,
            missed_ms: 0,
        }
    }

    fn sentinel(&mut self, node: usize) -> &mut Sentinel {
        &mut self.sentinels[node - SERVERS]
    }

    fn latest(&self) -> Sentinel {
        *self
            .sentinels
            .iter()
            .max_by_key(|it| it.epoch)
            .expect("three")
    }

    fn last_election(&self) -> u64 {
        self.sentinels
            .iter()
            .map(|it| it.election)
            .max()
            .expect("three")
    }

    /// The primary of the latest failover.
    pub(super) fn named(&self) -> usize {
        self.latest().primary
    }

    pub(super) fn name(&mut self, primary: usize, nodes: &[usize]) {
        let epoch = self.last_election().max(self.latest().epoch + 1);
        for node in nodes {
            let sentinel = self.sentinel(*node);
            (sentinel.election, sentinel.epoch, sentinel.primary) = (epoch, epoch, primary);
        }
    }

    pub(super) fn reinstall(&mut self, node: usize, time: u64) {
        let sentinel = self.sentinel(node);
        (sentinel.run_id, sentinel.next_hello) = (time + node as u64, time);
    }

    pub(super) fn delay_hellos(&mut self, ms: u64) {
        for sentinel in &mut self.sentinels {
            sentinel.next_hello += ms;
        }
    }
}

impl World {
    pub(super) fn fail_over(&mut self, at: usize) {
        let leader = SENTINELS
            .into_iter()
            .rfind(|node| self.are_linked(*node, at));
        let election = self.watchers.last_election() + 1;
        for node in SENTINELS {
            if self.are_linked(node, at) {
                self.watchers.sentinel(node).election = election;
            }
        }
        self.promote(at, self.layout != Layout::Cluster);
        if self.layout == Layout::Cluster {
            self.watchers.name(at, &SENTINELS);
        } else {
            self.watchers.failover =
                Some((leader.expect("a leader"), at, self.time + INFO_INTERVAL));
        }
    }

    pub(super) fn watch(&mut self) {
        if self.layout == Layout::Cluster {
            return (0..SERVERS).for_each(|at| self.ping_primaries(at));
        }
        self.finish_failover();
        for node in SENTINELS {
            self.say_hello(node);
        }
        self.reconfigure_servers();
        if self.watchers.supervises {
            self.replace_missing_primary();
        }
    }

    /// The leader closes its connections as it switches, which loses its next hello.
    fn finish_failover(&mut self) {
        let time = self.time;
        let Some((leader, at, _)) = self.watchers.failover.take_if(|(.., due)| time >= *due) else {
            return;
        };
        if self.are_linked(leader, at) && self.is_primary(at) {
            self.watchers.name(at, &[leader]);
            self.watchers.sentinel(leader).next_hello = time + HELLO_INTERVAL;
            for server in 0..SERVERS {
                if self.are_linked(leader, server) {
                    self.servers[server]
                        .gate
                        .on_sentinel_connected(MonotonicMillis(time));
                }
            }
        }
    }

    fn say_hello(&mut self, node: usize) {
        let Sentinel {
            run_id,
            election,
            epoch,
            primary,
            next_hello,
        } = *self.watchers.sentinel(node);
        let is_due = self.is_running[node] && self.time >= next_hello;
        for at in 0..SERVERS {
            let is_closed = !self.is_running[at] || self.resets && !self.are_on_one_side(node, at);
            let is_read = self.are_linked(node, at) && !self.servers[at].is_paused;
            let server = &mut self.servers[at];
            let unread = &mut server.unread_hellos[node - SERVERS];
            if is_closed {
                *unread = None;
            } else if is_due {
                unread.get_or_insert_with(|| {
                    format!("10.0.1.{node},26379,{run_id},{election},main,host,6379,{epoch}")
                });
            }
            if let Some(hello) = unread.take_if(|_| is_read) {
                server
                    .gate
                    .on_hello(hello.as_bytes(), MonotonicMillis(self.time));
            }
        }
        if is_due {
            self.watchers.sentinel(node).next_hello = self.time + HELLO_INTERVAL;
            for other in SENTINELS {
                if self.are_linked(node, other) && self.watchers.sentinel(other).epoch < epoch {
                    let other = self.watchers.sentinel(other);
                    (other.epoch, other.primary) = (epoch, primary);
                    other.election = other.election.max(election);
                }
            }
        }
    }

    fn is_seen_by_most(&self, at: usize) -> bool {
        SENTINELS
            .iter()
            .filter(|node| self.are_linked(**node, at))
            .count()
            >= 2
    }

    fn reconfigure_servers(&mut self) {
        let named = self.watchers.named();
        let is_sane =
            !self.watchers.is_tilted && self.is_primary(named) && self.is_seen_by_most(named);
        for at in 0..SERVERS {
            let is_astray =
                at != named && self.servers[at].follows != Some(named) && self.is_seen_by_most(at);
            let astray_ms = &mut self.servers[at].astray_ms;
            *astray_ms = if is_astray && is_sane {
                *astray_ms + TURN
            } else {
                0
            };
            if *astray_ms >= DEMOTION {
                self.follow(at, named);
            }
        }
    }

    /// Any server that the Sentinels reach can be promoted, also a former primary that they have not demoted yet.
    fn replace_missing_primary(&mut self) {
        let named = self.watchers.named();
        let answers =
            self.is_primary(named) && self.is_seen_by_most(named) && !self.servers[named].is_paused;
        let is_missed = !answers && self.watchers.failover.is_none();
        self.watchers.missed_ms = if is_missed {
            self.watchers.missed_ms + TURN
        } else {
            0
        };
        let is_fit =
            |at: &usize| *at != named && self.is_seen_by_most(*at) && !self.servers[*at].is_paused;
        if let Some(at) = (0..SERVERS)
            .find(is_fit)
            .filter(|_| self.watchers.missed_ms >= DOWN_AFTER)
        {
            self.fail_over(at);
        }
    }

    /// A node pings once its last answer is half a timeout old, and at its start. An answer demotes a replaced primary.
    fn ping_primaries(&mut self, at: usize) {
        if !self.is_awake(at) {
            return;
        }
        let (time, is_linked, named) = (self.time, self.is_seen_by_most(at), self.watchers.named());
        let server = &mut self.servers[at];
        let is_new = server.acks.iter().all(Option::is_none) && server.gate.doubt().is_some();
        if server.ping_at.take_if(|_| is_linked).is_some() {
            server.pong_at = time;
            if at != named && server.follows != Some(named) {
                self.follow(at, named);
            }
        } else if time - server.pong_at >= NODE_TIMEOUT / 2 || is_new {
            server.ping_at.get_or_insert(time);
        }
    }

    /// Whether the server itself refuses writes.
    pub(super) fn is_cluster_down(&self, at: usize) -> bool {
        (self.servers[at].ping_at).is_some_and(|sent| self.time - sent > NODE_TIMEOUT)
    }
}
