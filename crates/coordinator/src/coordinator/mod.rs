//! The state machine that runs client requests as rounds. A round is one try to get a majority of the nodes to agree.
//! The state machine does no I/O, and its callers pass in the time.
//!
//! The inputs of a [`Coordinator`] are client requests, node replies and the time. Its outputs are messages for the
//! nodes and results for the clients.
//!
//! * `job.rs`: client requests and their results.
//! * `running.rs`: a round in progress.
//! * `overdue.rs`: replies that are awaited beyond the node timeout.
//! * `resend.rs`, `backlog.rs`: messages that a node missed while it was away.
//! * `retry.rs`: scheduling a request's next round.
//! * `polls.rs`, `poll_table.rs`: the periodic rounds of waiters, and their limit on slow nodes.
//! * `waiting.rs`: waiters' places in the queues of the nodes.
//! * `watch.rs`: periodic health and clock checks.
//! * `survey.rs`: `LOCK.QINFO`.

mod backlog;
mod job;
mod overdue;
mod poll_table;
mod polls;
mod resend;
mod retry;
mod running;
mod survey;
mod waiting;
mod watch;

pub(crate) use job::{Done, Finished, Job, Number, Task};
pub(crate) use watch::LogLine;

use super::link::{Outbound, Sent};
use super::requests::{command_of, may_repeat};
use backlog::Backlog;
use lock::fence::Token;
use lock::time::{MonotonicMicros, UnixMicros};
use poll_table::Polls;
use quorum::attempt::Attempt;
use quorum::clock::Clock;
use quorum::health::Health;
use quorum::node::{CHANNEL, Waiter};
use quorum::reasons::NodeFailure;
use quorum::reply_timeout::ReplyTimeout;
use quorum::round::{Counts, Message, NodeReply, Nodes, Outcome, Request, Step};
use quorum::settings::{Address, Settings};
use quorum::tie::Tie;
use quorum::turn::Turn;
use redis::Cmd;
use running::{RoundId, Running};
use std::collections::{BTreeSet, HashMap};
use std::mem;
use std::rc::Rc;
use std::time::Duration;
use survey::Survey;
use uuid::Uuid;
use watch::{Probe, status_request};

/// The longest that an acquire waits for the nodes' first clock readings, which are used to correct its token.
const CLOCK_SYNC_TIMEOUT: Duration = Duration::from_millis(500);

/// Matches a node's reply to the message that caused it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tag {
    round: RoundId,
    pub(super) node: usize,
    purpose: Purpose,
}

/// Why a message was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    Round(Message),
    /// A `STATUS` that is sent to an unresponsive node in place of the enclosed `VOTE`. Its result decides whether the
    /// `VOTE` follows: see [`Coordinator::before_vote`].
    BeforeVote(Message),
    /// A periodic `STATUS`, with the time at which it was sent.
    Probe(MonotonicMicros),
    /// The `LOCK.INFO` that is sent to each node for a client's `LOCK.QINFO`.
    Info,
    /// The `STATUS` that is sent to each node for a client's `LOCK.QINFO`, with the time at which it was sent.
    Status(MonotonicMicros),
    /// Removes a waiter from the node's queue. No request waits for the reply.
    Leave,
    /// An `UNVOTE` or `END` that the node missed earlier, resent from its [`Backlog`].
    Resent,
}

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

/// An acquire, renewal or release in progress. A granted acquire is kept until its reply is delivered, so that it can
/// be undone if the client disconnects.
pub(super) struct Pending {
    job: Rc<Job>,
    start: MonotonicMicros,
    /// The request's arrival time, by which the nodes order their queues. It is derived from the first proposed token,
    /// since tokens are timestamps.
    since: Option<Token>,
    stage: Stage,
    /// The request's latest round.
    round: RoundId,
    /// The request's place in the nodes' queues, if any.
    waiter: Option<Rc<Waiter>>,
    /// Whether the request's next periodic retry is already queued in [`Polls::postponed`]. Reset when a round starts.
    is_postponed: bool,
    turn: Turn,
    tie: Tie,
}

impl Pending {
    fn new(job: Rc<Job>, start: MonotonicMicros, since: Option<Token>) -> Self {
        Self {
            job,
            start,
            since,
            stage: Stage::Asking,
            round: RoundId::NONE,
            waiter: None,
            is_postponed: false,
            turn: Turn::default(),
            tie: Tie::default(),
        }
    }
}

#[derive(Clone, Copy)]
enum Stage {
    /// A round is in progress, or the reply is on its way to the client.
    Asking,
    /// The request pauses until this time.
    Pausing(MonotonicMicros),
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

    /// Begins a request.
    pub(super) fn submit(
        &mut self,
        number: Number,
        job: Job,
        now: MonotonicMicros,
        wall: UnixMicros,
    ) {
        self.read_clocks(now, wall);
        if matches!(job.task, Task::Info) {
            return self.survey(number, &job, now);
        }
        let is_early = matches!(job.task, Task::Acquire { .. }) && self.awaits_clocks();
        let pending = Pending::new(Rc::new(job), now, None);
        self.requests.insert(number, pending);
        if is_early {
            self.early.push(number);
            self.pause(number, CLOCK_SYNC_TIMEOUT, now);
        } else {
            self.begin_round(number, now);
        }
    }

    /// Retires this coordinator after a settings change. Requests go to [`take_moved`](Self::take_moved) instead of
    /// starting another round, because a majority of the old nodes need not overlap a majority of the new ones.
    pub(super) fn retire(&mut self, now: MonotonicMicros) {
        self.is_retired = true;
        for number in self.requests.keys().copied().collect::<Vec<_>>() {
            self.recheck_pause(number, now);
        }
    }

    /// Drains the requests that this coordinator's replacement has to [`adopt`](Self::adopt) after a settings change.
    pub(super) fn take_moved(&mut self) -> Vec<(Number, Pending)> {
        mem::take(&mut self.moved)
    }

    /// Takes over a request from the coordinator that was in use before a settings change, and starts its next round.
    /// The request keeps its queue position and its timeout.
    pub(super) fn adopt(&mut self, number: Number, moved: Pending, now: MonotonicMicros) {
        let pending = Pending {
            tie: moved.tie,
            ..Pending::new(moved.job, moved.start, moved.since)
        };
        self.requests.insert(number, pending);
        self.begin_round(number, now);
    }

    /// Forgets the request of a client that stopped waiting for its reply. An acquire is cancelled, and any grant is
    /// released. A renewal or release is not undone.
    pub(super) fn client_gone(&mut self, number: Number, now: MonotonicMicros) {
        let Some(pending) = self.requests.remove(&number) else {
            return;
        };
        match pending.stage {
            Stage::Pausing(until) => {
                self.due.remove(&(until, Due::Retry(number)));
            }
            Stage::Asking => {
                let round = pending.round;
                if let Some(running) = self.rounds.get_mut(&round) {
                    running.is_settled = true;
                    running.waiter = None;
                    let steps = running.round.client_gone();
                    self.execute_steps(round, steps, now);
                }
            }
        }
        self.leave(&pending.job, pending.waiter, 0..self.nodes.count());
    }

    /// Forgets a finished request whose reply was delivered, or which has no grant to undo.
    pub(super) fn reply_delivered(&mut self, number: Number) {
        if let Some(Pending { round, .. }) = self.requests.remove(&number) {
            if let Some(running) = self.rounds.get_mut(&round) {
                running.is_settled = true;
            }
            self.reschedule(round);
        }
    }

    /// Passes the final result of a message to the round or `LOCK.QINFO` that awaits it, if any.
    fn replied(&mut self, tag: Tag, sent: Sent, is_in_time: bool, now: MonotonicMicros) {
        match tag.purpose {
            Purpose::Round(message) => {
                if let Some(reply) = self.round_replied(tag, message, sent, now)
                    && is_in_time
                    && reply.is_stored()
                    && let Some(latency) = self.health.latency(tag.node)
                {
                    latency.stored_in_time();
                }
            }
            Purpose::BeforeVote(vote) if is_in_time => self.before_vote(tag, vote, sent, now),
            Purpose::BeforeVote(vote) => {
                self.round_replied(tag, vote, sent, now);
            }
            Purpose::Info | Purpose::Status(_) => self.surveyed(tag, sent, now),
            Purpose::Probe(_) | Purpose::Leave | Purpose::Resent => {}
        }
    }

    /// Passes the result of a message to its round, and returns the parsed reply.
    fn round_replied(
        &mut self,
        tag: Tag,
        message: Message,
        sent: Sent,
        now: MonotonicMicros,
    ) -> Option<NodeReply> {
        let running = self.rounds.get_mut(&tag.round)?;
        let number = running.number;
        let (reply, steps) = running.replied((tag.node, message), sent, now);
        if !matches!(reply, NodeReply::Failed | NodeReply::Unknown) {
            running.reply_timeout.replied(tag.node, &self.health, now);
        }
        let is_vote = matches!(message, Message::Vote { .. });
        if is_vote && let Some(pending) = self.requests.get_mut(&number) {
            pending.turn.replied(tag.node, reply);
            if pending.round == tag.round {
                pending.tie.replied(tag.node, reply);
            }
        }
        self.end_if_rejected(tag.round);
        self.execute_steps(tag.round, steps, now);
        if is_vote {
            self.skip_nodes_that_are_down(number, now);
        }
        self.recheck_pause(number, now);
        Some(reply)
    }

    /// Continues a `vote` that was held back because its node was unresponsive. The node was sent `STATUS` first, and
    /// `sent` is the result. If `sent` is `Unknown` or the round is already decided, the vote counts as failed.
    /// Otherwise the vote is passed to `execute_steps` again.
    fn before_vote(&mut self, tag: Tag, vote: Message, sent: Sent, now: MonotonicMicros) {
        let open = self.rounds.get_mut(&tag.round);
        match (open.filter(|running| running.round.is_undecided()), sent) {
            (Some(running), Sent::Replied(_) | Sent::Failed(_)) => {
                running.unanswered = running.unanswered.saturating_sub(1);
                let (node, message) = (tag.node, vote);
                self.execute_steps(tag.round, vec![Step::Send { node, message }], now);
            }
            (_, Sent::Failed(reason) | Sent::Unknown(reason)) => {
                self.round_replied(tag, vote, Sent::Failed(reason), now);
            }
            (None, Sent::Replied(_)) => {
                self.round_replied(tag, vote, Sent::Failed("timed out".to_owned()), now);
            }
        }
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

    fn begin_round(&mut self, number: Number, now: MonotonicMicros) {
        if let Some((round, steps)) = self.open_round(number, now) {
            self.execute_steps(round, steps, now);
        }
    }

    /// Creates a request's next round, and returns its first steps. Returns `None` if the request is gone, has to move
    /// to a newer coordinator, or fails because no token can be proposed.
    fn open_round(&mut self, number: Number, now: MonotonicMicros) -> Option<(RoundId, Vec<Step>)> {
        if self.is_retired {
            let pending = self.requests.remove(&number);
            self.moved.extend(pending.map(|pending| (number, pending)));
            return None;
        }
        let round = self.next_round();
        let pending = self.requests.get_mut(&number)?;
        let job = Rc::clone(&pending.job);
        let proposal = self.clock.propose(now);
        let request = match (job.task, proposal) {
            (Task::Acquire { ttl, .. }, Some(token)) => Request::Acquire {
                ttl,
                token,
                attempt: Attempt(self.random.u64(1..)),
            },
            (Task::Renew { ttl, token }, _) => Request::Renew { ttl, token },
            (Task::Release { token }, _) => Request::Release { token },
            // The clock is past the largest token, so there is no token to propose.
            (Task::Acquire { .. } | Task::Info, _) => {
                self.finish(number, Outcome::NoQuorum(Counts::default()), Vec::new());
                return None;
            }
        };
        pending.since = pending.since.or(proposal);
        pending.turn.begin();
        pending.tie.begin(self.nodes);
        pending.stage = Stage::Asking;
        pending.round = round;
        pending.is_postponed = false;
        let has_place = job.task.is_blocking() || pending.tie.is_repeated();
        let of = (
            number,
            job,
            has_place.then(|| self.queue(number, now)).flatten(),
        );
        let (running, steps) =
            Running::begin(of, request, self.nodes, self.reply_timeout(now), now);
        self.rounds.insert(round, running);
        Some((round, steps))
    }

    /// Executes the steps that a round has returned.
    fn execute_steps(&mut self, round: RoundId, steps: Vec<Step>, now: MonotonicMicros) {
        let outcome = steps.iter().find_map(|step| match step {
            Step::Reply(outcome) => Some(*outcome),
            Step::Send { .. } => None,
        });
        // Handle the outcome before encoding the messages. The outcome decides whether the request keeps waiting, and
        // each `UNVOTE` below has to tell its node whether to keep the request queued.
        if let Some(outcome) = outcome {
            self.conclude(round, outcome, now);
        }
        if let Some(running) = self.rounds.get_mut(&round) {
            let mut last: Option<(Message, Rc<Cmd>)> = None;
            for step in steps {
                let Step::Send { node, message } = step else {
                    continue;
                };
                if running.left_out.contains(node) {
                    continue;
                }
                running.unanswered += 1;
                if matches!(message, Message::Vote { .. }) && self.health.is_vote_futile(node, now)
                {
                    let purpose = Purpose::BeforeVote(message);
                    self.outgoing.push(status_request(round, node, purpose));
                    continue;
                }
                // Reuse the encoded command if possible, since most messages are the same for all nodes.
                let command = match &last {
                    Some((same, command)) if *same == message => Rc::clone(command),
                    _ => Rc::new(command_of(&running.job, message, running.waiter.as_deref())),
                };
                last = Some((message, Rc::clone(&command)));
                self.outgoing.push(Outbound {
                    tag: Tag {
                        round,
                        node,
                        purpose: Purpose::Round(message),
                    },
                    command,
                    may_repeat: may_repeat(message),
                });
            }
        }
        self.reschedule(round);
    }

    /// Tells the client the outcome of a round, or schedules the next round.
    fn conclude(&mut self, round: RoundId, outcome: Outcome, now: MonotonicMicros) {
        let goes_on = self.pause_after(round, outcome, now);
        let Some(running) = self.rounds.get_mut(&round) else {
            return;
        };
        running.outcome = Some(outcome);
        if goes_on {
            return;
        }
        running.waiter = None;
        let number = running.number;
        let failures = match outcome {
            Outcome::NoQuorum(_) => self.failures(round),
            _ => Vec::new(),
        };
        self.finish(number, outcome, failures);
    }

    /// Queues the outcome of a request for its client, and removes the request from the nodes' queues.
    fn finish(&mut self, number: Number, outcome: Outcome, failures: Vec<NodeFailure>) {
        let Some(pending) = self.requests.get_mut(&number) else {
            return;
        };
        pending.stage = Stage::Asking;
        let (job, waiter, tie) = (Rc::clone(&pending.job), pending.waiter.take(), pending.tie);
        self.done.push(Done {
            number,
            owner: job.returns_owner.then(|| job.owner.clone()),
            result: Finished::Round(outcome, failures),
        });
        if waiter.is_none() {
            return;
        }
        // Remove the request from the nodes' queues. If it acquired the lock, skip the nodes that voted for it, because
        // a grant already removes the queue entry.
        let is_acquired = matches!(outcome, Outcome::Acquired { .. });
        let winner = self.rounds.get(&pending.round).filter(|_| is_acquired);
        let nodes: Vec<usize> = (0..self.nodes.count())
            .filter(|node| !winner.is_some_and(|running| running.round.has_granted(*node)))
            .filter(|node| job.task.is_blocking() || tie.may_have_place(*node))
            .collect();
        self.leave(&job, waiter, nodes.into_iter());
    }

    /// Sets the timer of a round to its deadline, and forgets a round that is over.
    fn reschedule(&mut self, round: RoundId) {
        let Some(running) = self.rounds.get_mut(&round) else {
            return;
        };
        let is_over = running.is_over();
        let deadline = running.round.deadline().filter(|_| !is_over);
        let before = mem::replace(&mut running.deadline, deadline);
        if before != deadline {
            if let Some(before) = before {
                self.due.remove(&(before, Due::EndRound(round)));
            }
            if let Some(deadline) = deadline {
                self.due.insert((deadline, Due::EndRound(round)));
            }
        }
        if is_over && let Some(running) = self.rounds.remove(&round) {
            self.queue_missed_release(round, &running);
        }
    }

    /// Creates the state that decides how long a round or `LOCK.QINFO` starting now waits for late replies.
    fn reply_timeout(&self, now: MonotonicMicros) -> ReplyTimeout {
        ReplyTimeout::new(
            &self.health,
            self.node_timeout_ms.saturating_mul(1_000),
            now,
        )
    }

    fn next_round(&mut self) -> RoundId {
        self.last_round += 1;
        RoundId(self.last_round)
    }
}
