//! The state machine that runs client requests as rounds. A round is one try to get a majority of the nodes to agree.
//! The state machine does no I/O, and its callers pass in the time.
//!
//! The inputs of a [`Coordinator`] are client requests, node replies and the time. Its outputs are messages for the
//! nodes and results for the clients.
//!
//! * `lifecycle.rs`, `pending.rs`: a client request, from its arrival to its result.
//! * `rounds.rs`, `running.rs`: a round, from its start to its outcome.
//! * `node_replies.rs`, `tag.rs`: matching the nodes' replies to rounds.
//! * `overdue.rs`: replies that are awaited beyond the node timeout.
//! * `resend.rs`, `backlog.rs`: messages that a node missed while it was away.
//! * `retry.rs`: scheduling a request's next round.
//! * `polls.rs`, `poll_table.rs`: the periodic rounds of waiters, and their limit on slow nodes.
//! * `waiting.rs`: waiters' places in the queues of the nodes.
//! * `watch.rs`: periodic health and clock checks.
//! * `survey.rs`, `survey_replies.rs`: `LOCK.QINFO`.

mod backlog;
mod lifecycle;
mod node_replies;
mod overdue;
mod pending;
mod poll_table;
mod polls;
mod resend;
mod retry;
mod rounds;
mod running;
mod survey;
mod survey_replies;
mod tag;
mod waiting;
mod watch;

pub(crate) use pending::Pending;
pub(crate) use tag::Tag;

use super::job::{Done, Number};
use super::link::{Outbound, Sent};
use crate::settings::{Address, Settings};
use backlog::Backlog;
use lock::time::{MonotonicMicros, UnixMicros};
use lock::token::Token;
use poll_table::Polls;
use quorum::clock::Clock;
use quorum::health::Health;
use quorum::node::CHANNEL;
use quorum::round::Nodes;
use running::{RoundId, Running};
use std::collections::{BTreeSet, HashMap};
use std::mem;
use std::rc::Rc;
use std::time::Duration;
use survey_replies::Survey;
use uuid::Uuid;

/// The state machine that executes clients' quorum commands: it produces the messages for the nodes, and decides each
/// result from their replies. Its list of nodes is fixed, so a settings change creates a new `Coordinator`.
pub(super) struct Coordinator {
    nodes: Nodes,
    /// The `host:port` of each node.
    addresses: Vec<String>,
    /// The value of `quorum.node-timeout`.
    node_timeout_ms: u64,
    /// This coordinator's random id. Nodes notify its waiters on the Pub/Sub channel named [`CHANNEL`] plus this id.
    channel: Rc<[u8]>,
    retry_delay: Duration,
    retry_jitter: Duration,
    /// Generates attempt ids and jitter. The thread-local generator is avoided, because its state would outlive
    /// `MODULE UNLOAD`.
    random: fastrand::Rng,
    clock: Clock,
    /// Whether the log last said that this server's own clock is wrong.
    is_clock_wrong: bool,
    health: Health,
    probes: Vec<Probe>,
    /// Whether, at the last periodic check, all connected nodes could send notifications to this coordinator.
    pub(super) gets_notifications: bool,
    /// Set when the settings have changed. Rounds in progress finish, but no new ones start.
    is_retired: bool,
    last_round: u64,
    requests: HashMap<Number, Pending>,
    /// The requests that wait for a lock, keyed by `Pending::since`, which identifies them in the nodes' notifications.
    waiting: HashMap<Token, Number>,
    polls: Polls,
    /// The `UNVOTE` and `END` messages to resend to each node.
    backlogs: Vec<Backlog>,
    /// Acquires to wake once the nodes have reported their clocks. Each waits at most `CLOCK_SYNC_TIMEOUT` for that.
    early: Vec<Number>,
    /// Requests to hand to the coordinator that replaces this one.
    moved: Vec<(Number, Pending)>,
    rounds: HashMap<RoundId, Running>,
    surveys: HashMap<RoundId, Survey>,
    overdue: HashMap<RoundId, Overdue>,
    /// The number of late replies still to be added to the `slow_votes` counter of `INFO`.
    slow_votes: u64,
    due: BTreeSet<(MonotonicMicros, Due)>,
    outgoing: Vec<Outbound<Tag>>,
    done: Vec<Done>,
    log_lines: Vec<LogLine>,
}

/// The messages of one round or `LOCK.QINFO` that have passed the node timeout, but whose replies are still awaited.
#[derive(Default)]
struct Overdue {
    /// Each message with the result to assume if its reply never comes.
    messages: Vec<(Tag, Sent)>,
    /// The time of this round's [`Due::GiveUp`] timer.
    timer: Option<MonotonicMicros>,
}

/// The action of a timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    EndRound(RoundId),
    GiveUp(RoundId),
    Retry(Number),
}

/// When to probe a node next.
#[derive(Clone, Copy)]
enum Probe {
    From(MonotonicMicros),
    /// A probe is in flight.
    UnderWay,
}

impl Probe {
    const DUE: Self = Self::From(MonotonicMicros(0));
}

/// A line for the log.
pub(crate) enum LogLine {
    Warning(String),
    Notice(String),
}

impl Coordinator {
    /// Creates a coordinator, or returns `None` if there are no nodes or too many. After a settings change, it inherits
    /// state from `former`, such as node health and the messages to resend.
    pub(super) fn new(
        settings: &Settings,
        nodes: &[Address],
        former: Option<&Self>,
    ) -> Option<Self> {
        let addresses: Vec<String> = nodes.iter().map(ToString::to_string).collect();
        let health = Health::new(addresses.clone(), former.map(|former| &former.health))?;
        let backlogs = addresses
            .iter()
            .map(|address| former?.backlog_for(address))
            .map(Option::unwrap_or_default)
            .collect();
        Some(Self {
            nodes: health.nodes(),
            addresses,
            retry_delay: Duration::from_millis(settings.retry_delay_ms),
            retry_jitter: Duration::from_millis(settings.retry_jitter_ms),
            node_timeout_ms: settings.node_timeout_ms,
            // Reuse the previous coordinator's channel. It is part of each waiter's identity, so waiters keep their
            // queue positions on the nodes that are still configured.
            channel: former.map_or_else(
                || Uuid::new_v4().simple().to_string().into_bytes().into(),
                |former| Rc::clone(&former.channel),
            ),
            random: fastrand::Rng::with_seed(Uuid::new_v4().as_u64_pair().0),
            clock: former.map(|former| former.clock).unwrap_or_default(),
            is_clock_wrong: former.is_some_and(|former| former.is_clock_wrong),
            health,
            probes: vec![Probe::DUE; nodes.len()],
            gets_notifications: false,
            is_retired: false,
            // Continue the previous coordinator's round ids, because the inherited backlogs use them as keys.
            last_round: former.map_or(0, |former| former.last_round),
            requests: HashMap::new(),
            waiting: HashMap::new(),
            polls: Polls::new(nodes.len()),
            backlogs,
            early: Vec::new(),
            moved: Vec::new(),
            rounds: HashMap::new(),
            surveys: HashMap::new(),
            overdue: HashMap::new(),
            slow_votes: 0,
            due: BTreeSet::new(),
            outgoing: Vec::new(),
            done: Vec::new(),
            log_lines: Vec::new(),
        })
    }

    /// Makes the random generator and the channel name deterministic.
    #[cfg(test)]
    pub(super) fn seed(&mut self, seed: u64) {
        self.random.seed(seed);
        self.channel = format!("{seed:032}").into_bytes().into();
    }

    pub(super) fn health(&self) -> &Health {
        &self.health
    }

    /// Records a reading of this server's monotonic and wall clocks.
    pub(super) fn read_clocks(&mut self, now: MonotonicMicros, wall: UnixMicros) {
        self.clock.read(now, wall);
    }

    /// The Pub/Sub channel on which nodes notify this coordinator's waiters.
    pub(super) fn channel(&self) -> Vec<u8> {
        [CHANNEL.as_bytes(), &self.channel].concat()
    }

    /// Whether no client request or round is in progress.
    pub(super) fn is_idle(&self) -> bool {
        self.requests.is_empty()
            && self.moved.is_empty()
            && self.rounds.is_empty()
            && self.surveys.is_empty()
    }

    /// Drains the messages to send.
    pub(super) fn take_outgoing(&mut self) -> Vec<Outbound<Tag>> {
        mem::take(&mut self.outgoing)
    }

    /// Drains the finished requests.
    pub(super) fn take_done(&mut self) -> Vec<Done> {
        mem::take(&mut self.done)
    }

    /// Returns and resets the amount to add to the `slow_votes` counter of `INFO`.
    pub(super) fn take_slow_votes(&mut self) -> u64 {
        mem::take(&mut self.slow_votes)
    }

    /// When to call [`run_timers`](Self::run_timers).
    pub(super) fn next_wakeup(&self) -> Option<MonotonicMicros> {
        self.due.first().map(|(at, _)| *at)
    }

    /// Fires the timers that are due.
    pub(super) fn run_timers(&mut self, now: MonotonicMicros, wall: UnixMicros) {
        self.read_clocks(now, wall);
        while let Some((at, due)) = self.due.first().copied()
            && at <= now
        {
            self.due.pop_first();
            match due {
                Due::Retry(number) => self.wake(number, now),
                Due::GiveUp(round) => self.give_up_overdue(round, now),
                Due::EndRound(round) => {
                    let Some(running) = self.rounds.get_mut(&round) else {
                        continue;
                    };
                    running.deadline = None;
                    let (number, steps) = (running.number, running.round.time_passed(now));
                    self.execute_steps(round, steps, now);
                    self.recheck_pause(number, now);
                }
            }
        }
    }
}
