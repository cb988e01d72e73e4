//! Simulates a shard with the default settings, under three Sentinels or in a cluster.
//!
//! Clients are at their worst: at every turn, each primary that may grant a lock does so.

mod watchers;

use super::server::{Ack, Server};
use super::step::{Layout, SENTINELS, SERVERS, Step, Violation};
use crate::gate::{Gate, Mark, Settings};
use crate::lease::Ttl;
use crate::models::gates::DEFAULTS;
use crate::time::{MonotonicMillis, Now, UnixMicros};
use std::mem;
use watchers::Watchers;

pub(super) const TTL: u64 = 30_000;
/// Sentinel's `down-after-milliseconds`.
pub(super) const DOWN_AFTER: u64 = 5_000;
pub(super) const NODE_TIMEOUT: u64 = 15_000;
const TURN: u64 = 100;
const ACK_INTERVAL: u64 = 1_000;
const NODES: usize = SERVERS + SENTINELS.len();

pub(super) struct World {
    time: u64,
    layout: Layout,
    servers: [Server; SERVERS],
    watchers: Watchers,
    is_running: [bool; NODES],
    cut_off: &'static [usize],
    resets: bool,
    /// The TTLs of holders and of rivals.
    ttls: [u64; 2],
    /// What the one holder keeps left of its lease, and until when it relies on that.
    holder: Option<(u64, u64)>,
}

impl World {
    /// The shard has run for ten seconds.
    pub(super) fn new(layout: Layout) -> Self {
        let time = 1_000_000;
        let mut world = Self {
            time,
            layout,
            servers: Default::default(),
            watchers: Watchers::new(time),
            is_running: [false, false, false, true, true, true],
            cut_off: &[],
            resets: false,
            ttls: [TTL; 2],
            holder: None,
        };
        if layout == Layout::Unwatched {
            world.is_running.fill(false);
        }
        world.start(0, None);
        for at in 1..if layout == Layout::Trio { 3 } else { 2 } {
            world.start(at, Some(0));
        }
        assert_eq!(world.step(Step::Serve(0, 10_000)), Ok(()));
        world
    }

    pub(super) fn step(&mut self, step: Step) -> Result<(), Violation> {
        match step {
            Step::Wait(ms) => return (0..ms / TURN).try_for_each(|_| self.turn(None)),
            Step::Serve(at, ms) => return (0..ms / TURN).try_for_each(|_| self.turn(Some(at))),
            Step::Ttls(holders, rivals) => self.ttls = [holders, rivals],
            Step::Hold(ms) => {
                self.holder = Some((ms, 0));
                self.servers[0].held_until = self.time + ms;
                return self.step(Step::Wait(1_000));
            }
            Step::Cut(nodes) => self.cut(nodes, false),
            Step::Reset(nodes) => self.cut(nodes, true),
            Step::Heal => self.cut(&[], false),
            Step::Crash(at) => self.crash(at),
            Step::Start(at, primary) => self.start(at, primary),
            Step::Reinstall(at) => self.watchers.reinstall(at, self.time),
            Step::Freeze(at) => self.servers[at].is_frozen = self.is_running[at],
            Step::Thaw(at) => {
                if mem::take(&mut self.servers[at].is_frozen) {
                    self.read_old_acks();
                }
            }
            Step::Pause(at, is_paused) => self.servers[at].is_paused = is_paused,
            Step::Promote(at) => self.fail_over(at),
            Step::Abort(at) => self.promote(at, true),
            Step::Follow(at, primary) => self.follow(at, primary),
            Step::HandOver(old, new) => {
                let vouches = self.servers[new].mark.vouches_for_successor(self.now());
                self.promote(new, false);
                self.follow(old, new);
                if vouches {
                    self.servers[new].gate.on_lossless_promotion();
                }
            }
            Step::Name(at) => self.watchers.name(at, &SENTINELS),
            Step::DelayHellos(ms) => self.watchers.delay_hellos(ms),
            Step::Tilt => self.watchers.is_tilted = true,
            Step::Supervise => self.watchers.supervises = true,
        }
        Ok(())
    }

    fn now(&self) -> Now {
        Now {
            wall: UnixMicros(self.time * 1_000),
            monotonic: MonotonicMillis(self.time).as_micros(),
        }
    }

    fn is_awake(&self, at: usize) -> bool {
        self.is_running[at] && self.servers.get(at).is_none_or(|it| !it.is_frozen)
    }

    fn is_primary(&self, at: usize) -> bool {
        self.is_running[at] && self.servers[at].follows.is_none()
    }

    fn are_on_one_side(&self, one: usize, other: usize) -> bool {
        self.cut_off.contains(&one) == self.cut_off.contains(&other)
    }

    fn are_linked(&self, one: usize, other: usize) -> bool {
        self.is_awake(one) && self.is_awake(other) && self.are_on_one_side(one, other)
    }

    fn cut(&mut self, nodes: &'static [usize], resets: bool) {
        (self.cut_off, self.resets) = (nodes, resets);
        self.read_old_acks();
    }

    /// Acknowledgements that waited in a socket make replicas look alive, even if they have left since.
    fn read_old_acks(&mut self) {
        for (primary, at) in
            (0..SERVERS).flat_map(|one| (0..SERVERS).map(move |other| (one, other)))
        {
            let is_read = self.is_awake(primary) && self.are_on_one_side(primary, at);
            if let Some(ack) = self.servers[primary].acks[at].as_mut().filter(|_| is_read)
                && mem::take(&mut ack.is_followed)
            {
                ack.time = self.time;
            }
        }
    }

    fn crash(&mut self, at: usize) {
        if mem::take(&mut self.is_running[at]) && at < SERVERS {
            self.disconnect(at);
            let server = &mut self.servers[at];
            let paused_ms = server.gate.unknown_leases_ms(MonotonicMillis(self.time));
            *server = Server {
                header: (server.gate.standing(), paused_ms.min(60_000)),
                unknown_until: server.unknown_until,
                held_until: server.held_until,
                ..Server::default()
            };
        }
    }

    fn start(&mut self, at: usize, primary: Option<usize>) {
        if mem::replace(&mut self.is_running[at], true) || at >= SERVERS {
            return;
        }
        let (server, now) = (&mut self.servers[at], MonotonicMillis(self.time));
        server.gate = Gate::default();
        server.gate.configure(Settings {
            node_timeout_ms: (self.layout == Layout::Cluster).then_some(NODE_TIMEOUT),
            ..DEFAULTS
        });
        // A node takes the time of its start for that of the last answer.
        (server.follows, server.pong_at) = (primary, self.time);
        if primary.is_some() {
            server.gate.on_demotion();
        } else {
            server.gate.on_lost_leases(server.header.1, now);
        }
        server.gate.on_restart(server.header.0, now);
    }

    /// Closes the link of `at` to its primary, which notices that at once unless it is cut off or frozen.
    fn disconnect(&mut self, at: usize) {
        self.servers[at].mark = Mark::Nothing;
        if let Some(primary) = self.servers[at].follows.take()
            && self.is_awake(primary)
            && self.are_on_one_side(at, primary)
            && self.servers[primary].acks[at].take().is_some()
        {
            self.cron(primary);
        }
    }

    /// `REPLICAOF NO ONE`.
    fn promote(&mut self, at: usize, is_by_sentinel: bool) {
        let (now, was_primary) = (self.now(), self.is_primary(at));
        self.disconnect(at);
        let gate = &mut self.servers[at].gate;
        if was_primary {
            gate.on_replicaof_no_one(now);
        } else {
            gate.on_promotion(is_by_sentinel, true, now);
        }
    }

    fn follow(&mut self, at: usize, primary: usize) {
        self.disconnect(at);
        let server = &mut self.servers[at];
        (server.follows, server.acks) = (Some(primary), Default::default());
        server.gate.on_demotion();
    }

    /// Runs one turn. Clients come before the cron, so that they meet a server that has just woken.
    fn turn(&mut self, must_serve: Option<usize>) -> Result<(), Violation> {
        self.time += TURN;
        self.watch();
        self.renew();
        for at in 0..SERVERS {
            if !self.is_awake(at) {
                continue;
            }
            if self.is_primary(at) {
                if !self.servers[at].is_paused && !self.grant(at)? && must_serve == Some(at) {
                    return Err(Violation::NeedlessRefusal);
                }
                self.replicate(at);
            }
            self.cron(at);
        }
        Ok(())
    }

    /// The one holder is on the Sentinels' side of a cut.
    fn renew(&mut self) {
        let (at, now) = (self.watchers.named(), self.now());
        let is_served = self.is_primary(at) && self.are_linked(at, SENTINELS[2]);
        let server = &mut self.servers[at];
        if let Some((ms, until)) = self.holder.as_mut().filter(|_| is_served)
            && server.held_until > self.time
            && server.gate.check_renewal(Ttl::clamped(*ms), now).is_ok()
        {
            server.held_until = self.time + *ms;
            *until = server.held_until;
        }
    }

    /// Grants locks on primary `at`, and returns whether holders get theirs. Only its replicas learn of them.
    fn grant(&mut self, at: usize) -> Result<bool, Violation> {
        let (now, time, is_down) = (self.now(), self.time, self.is_cluster_down(at));
        let server = &mut self.servers[at];
        let [serves_holders, serves_rivals] = self.ttls.map(|ms| {
            server.gate.on_lease(Ttl::clamped(ms));
            server.gate.left_ms(Some(Ttl::clamped(ms)), now) == 0 && !is_down
        });
        let is_held_elsewhere =
            server.held_until <= time && self.holder.is_some_and(|(_, until)| until > time);
        if serves_rivals && (time < server.unknown_until || is_held_elsewhere) {
            return Err(Violation::TwoHolders);
        }
        if serves_holders {
            server.offset += 1;
            for other in (0..SERVERS).filter(|other| *other != at) {
                let until = &mut self.servers[other].unknown_until;
                *until = (*until).max(time + self.ttls[0]);
            }
        }
        Ok(serves_holders)
    }

    fn replicate(&mut self, primary: usize) {
        let (now, time) = (self.now(), self.time);
        for at in (0..SERVERS).filter(|at| *at != primary) {
            if self.resets && !self.are_on_one_side(at, primary) {
                self.servers[primary].acks[at] = None;
            }
            if self.servers[at].follows != Some(primary) || !self.are_linked(at, primary) {
                continue;
            }
            let [replica, source] = self.servers.get_disjoint_mut([at, primary]).expect("two");
            let is_asked = source.gate.needs_write() && !source.is_paused;
            source.offset += u64::from(is_asked);
            (replica.offset, replica.unknown_until) = (source.offset, source.unknown_until);
            (replica.held_until, replica.mark) = (source.held_until, source.gate.mark(now));
            replica.gate.on_mark(replica.mark);
            if is_asked || source.acks[at].is_none_or(|ack| time - ack.time >= ACK_INTERVAL) {
                source.acks[at] = Some(Ack {
                    time,
                    offset: source.offset,
                    is_followed: true,
                });
            }
        }
    }

    fn cron(&mut self, at: usize) {
        let (now, server) = (self.now(), &mut self.servers[at]);
        server.gate.update(&server.view(self.time), now);
    }
}
