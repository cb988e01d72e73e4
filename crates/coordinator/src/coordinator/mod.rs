//! Carries out the requests of clients, round by round. There is no I/O here, and time is an argument.
//!
//! A [`Coordinator`] is told what clients want, what nodes answer and what time it is. It says what to send to which
//! node, and what to tell the clients.
//!
//! * `job.rs`: what a client wants, and what becomes of it.
//! * `running.rs`: a round that is under way.
//! * `waiting.rs`: clients that wait for a lock.
//! * `survey.rs`: what the nodes say of a lock, for `LOCK.QINFO`.

mod job;
mod running;
mod survey;
mod waiting;

pub(crate) use job::{Done, Finished, Job, Number, Task};

use super::link::{Outbound, Sent};
use super::requests::{command_of, info_command, may_repeat};
use lock::fence::Token;
use lock::time::{SteadyMicros, UnixMicros};
use quorum::attempt::Attempt;
use quorum::node::{CHANNEL, Waiter};
use quorum::round::{Counts, Message, Nodes, Outcome, Request, Step};
use quorum::settings::{Address, Settings};
use quorum::turn::Turn;
use redis::Cmd;
use running::Running;
use std::collections::{BTreeSet, HashMap};
use std::mem;
use std::rc::Rc;
use std::time::Duration;
use survey::Survey;
use uuid::Uuid;

/// Names a message to a node when its answer comes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tag {
    round: RoundId,
    pub(super) node: usize,
    what: What,
}

/// What a message is about.
#[derive(Clone, Copy, Debug)]
enum What {
    Round(Message),
    Info,
    /// A request no longer waits. The answer to that does not matter.
    Leave,
}

/// A round or a survey, by a number that is never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct RoundId(u64);

/// See the [module](self).
pub(super) struct Coordinator {
    nodes: Nodes,
    /// Where they listen.
    addresses: Vec<String>,
    /// The longest time to wait for a node, in milliseconds.
    node_timeout_ms: u64,
    /// What follows [`CHANNEL`] in the name of the channel in which nodes call the requests that wait here.
    channel: Rc<[u8]>,
    retry_delay: Duration,
    retry_jitter: Duration,
    /// A generator of its own: that of the thread would leave something behind when the module is unloaded.
    random: fastrand::Rng,
    /// The highest token that was proposed.
    proposed: u64,
    /// By how many microseconds the wall clock was ahead of the monotonic clock when both were last read.
    wall_ahead: u64,
    last_round: u64,
    requests: HashMap<Number, Pending>,
    /// Requests that wait for a lock, by the token that they proposed first.
    waiting: HashMap<Token, Number>,
    rounds: HashMap<RoundId, Running>,
    surveys: HashMap<RoundId, Survey>,
    due: BTreeSet<(SteadyMicros, Due)>,
    outgoing: Vec<Outbound<Tag>>,
    done: Vec<Done>,
}

/// A request whose client has not been told the outcome, as far as is known.
struct Pending {
    job: Rc<Job>,
    start: SteadyMicros,
    stage: Stage,
    /// Its place in the queues of the nodes, if it waits.
    waiter: Option<Rc<Waiter>>,
    turn: Turn,
}

#[derive(Clone, Copy)]
enum Stage {
    /// This round is under way, or its outcome is on its way to the client.
    Asking(RoundId),
    /// The next round begins at this moment.
    Pausing(SteadyMicros),
}

/// What to do at a moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    EndRound(RoundId),
    Retry(Number),
}

impl Coordinator {
    /// `None` when there are no nodes, or too many. Every token that is proposed is above `proposed`.
    pub(super) fn new(settings: &Settings, nodes: &[Address], proposed: u64) -> Option<Self> {
        Some(Self {
            nodes: Nodes::new(nodes.len())?,
            addresses: nodes.iter().map(ToString::to_string).collect(),
            retry_delay: Duration::from_millis(settings.retry_delay_ms),
            retry_jitter: Duration::from_millis(settings.retry_jitter_ms),
            node_timeout_ms: settings.node_timeout_ms,
            channel: Uuid::new_v4().simple().to_string().into_bytes().into(),
            random: fastrand::Rng::with_seed(Uuid::new_v4().as_u64_pair().0),
            proposed,
            wall_ahead: 0,
            last_round: 0,
            requests: HashMap::new(),
            waiting: HashMap::new(),
            rounds: HashMap::new(),
            surveys: HashMap::new(),
            due: BTreeSet::new(),
            outgoing: Vec::new(),
            done: Vec::new(),
        })
    }

    /// The highest token that was proposed.
    pub(super) fn proposed(&self) -> u64 {
        self.proposed
    }

    /// The channel in which nodes call the requests that wait here.
    pub(super) fn channel(&self) -> Vec<u8> {
        [CHANNEL.as_bytes(), &self.channel].concat()
    }

    /// Whether nothing is under way.
    pub(super) fn is_idle(&self) -> bool {
        self.requests.is_empty() && self.rounds.is_empty() && self.surveys.is_empty()
    }

    /// The messages to send since the last call.
    pub(super) fn take_outgoing(&mut self) -> Vec<Outbound<Tag>> {
        mem::take(&mut self.outgoing)
    }

    /// What to tell clients since the last call.
    pub(super) fn take_done(&mut self) -> Vec<Done> {
        mem::take(&mut self.done)
    }

    /// When to call [`run_timers`](Self::run_timers).
    pub(super) fn next_wakeup(&self) -> Option<SteadyMicros> {
        self.due.first().map(|(at, _)| *at)
    }

    /// Begins a request.
    pub(super) fn ask(&mut self, number: Number, job: Job, now: SteadyMicros, wall: UnixMicros) {
        self.read_clocks(now, wall);
        if matches!(job.task, Task::Info) {
            return self.survey(number, &job, now);
        }
        let pending = Pending {
            job: Rc::new(job),
            start: now,
            stage: Stage::Pausing(now),
            waiter: None,
            turn: Turn::default(),
        };
        self.requests.insert(number, pending);
        self.begin_round(number, now);
    }

    /// Releases what a request was granted whose client has gone before it was told.
    pub(super) fn client_gone(&mut self, number: Number, now: SteadyMicros) {
        let Some(pending) = self.requests.remove(&number) else {
            return;
        };
        match pending.stage {
            Stage::Pausing(until) => {
                self.due.remove(&(until, Due::Retry(number)));
            }
            Stage::Asking(round) => {
                if let Some(running) = self.rounds.get_mut(&round) {
                    running.is_settled = true;
                    running.waiter = None;
                    let steps = running.round.client_gone();
                    self.follow(round, steps, now);
                }
            }
        }
        self.leave(&pending.job, pending.waiter, 0..self.nodes.count());
    }

    /// Notes that a client was told what became of its request.
    pub(super) fn client_told(&mut self, number: Number) {
        if let Some(Stage::Asking(round)) =
            self.requests.remove(&number).map(|pending| pending.stage)
        {
            if let Some(running) = self.rounds.get_mut(&round) {
                running.is_settled = true;
            }
            self.reschedule(round);
        }
    }

    /// Notes what came of a message. To be called once for each that [`take_outgoing`](Self::take_outgoing) returned.
    pub(super) fn answered(&mut self, tag: Tag, sent: Sent, now: SteadyMicros) {
        match tag.what {
            What::Round(message) => {
                let Some(running) = self.rounds.get_mut(&tag.round) else {
                    return;
                };
                let number = running.number;
                let (answer, steps) = running.answered((tag.node, message), sent, now);
                if matches!(message, Message::Vote { .. })
                    && let Some(pending) = self.requests.get_mut(&number)
                {
                    pending.turn.answered(tag.node, answer);
                }
                self.follow(tag.round, steps, now);
                self.take_turn(number, now);
            }
            What::Info => self.surveyed(tag, sent, now),
            What::Leave => {}
        }
    }

    /// Does what is due by now.
    pub(super) fn run_timers(&mut self, now: SteadyMicros, wall: UnixMicros) {
        self.read_clocks(now, wall);
        while let Some((at, due)) = self.due.first().copied()
            && at <= now
        {
            self.due.pop_first();
            match due {
                Due::Retry(number) => self.begin_round(number, now),
                Due::EndRound(round) => {
                    let Some(running) = self.rounds.get_mut(&round) else {
                        continue;
                    };
                    running.deadline = None;
                    let steps = running.round.time_passed(now);
                    self.follow(round, steps, now);
                }
            }
        }
    }

    /// Begins a round of a request.
    fn begin_round(&mut self, number: Number, now: SteadyMicros) {
        let Some(pending) = self.requests.get(&number) else {
            return;
        };
        let job = Rc::clone(&pending.job);
        let has_place = pending.waiter.is_some();
        let proposal = self.propose(now);
        let request = match (job.task, proposal) {
            (Task::Acquire { ttl, .. }, Some(token)) => Request::Acquire {
                ttl,
                token,
                attempt: Attempt(self.random.u64(1..)),
            },
            (Task::Renew { ttl, token }, _) => Request::Renew { ttl, token },
            (Task::Release { token }, _) => Request::Release { token },
            // The clock stands beyond the last token, so nobody can be asked.
            (Task::Acquire { .. } | Task::Info, _) => {
                self.requests.remove(&number);
                let nobody = Outcome::NoQuorum(Counts::default());
                return self.done.push(Done {
                    number,
                    owner: None,
                    result: Finished::Round(nobody, Vec::new()),
                });
            }
        };
        let place = proposal
            .filter(|_| !has_place && job.task.is_patient())
            .map(|since| self.queue(number, since));
        let round = self.next_round();
        let Some(pending) = self.requests.get_mut(&number) else {
            return;
        };
        pending.waiter = pending.waiter.take().or(place);
        pending.turn.begin();
        pending.stage = Stage::Asking(round);
        let of = (number, job, pending.waiter.clone());
        let (running, steps) = Running::begin(of, request, self.nodes, now);
        self.rounds.insert(round, running);
        self.follow(round, steps, now);
    }

    /// Takes the steps of a round.
    fn follow(&mut self, round: RoundId, steps: Vec<Step>, now: SteadyMicros) {
        let outcome = steps.iter().find_map(|step| match step {
            Step::Answer(outcome) => Some(*outcome),
            Step::Send { .. } => None,
        });
        // This comes first, because the messages say whether the request goes on waiting.
        if let Some(outcome) = outcome {
            self.conclude(round, outcome, now);
        }
        if let Some(running) = self.rounds.get_mut(&round) {
            let mut last: Option<(Message, Rc<Cmd>)> = None;
            for step in steps {
                let Step::Send { node, message } = step else {
                    continue;
                };
                // Most messages are the same for all nodes.
                let command = match &last {
                    Some((same, command)) if *same == message => Rc::clone(command),
                    _ => Rc::new(command_of(&running.job, message, running.waiter.as_deref())),
                };
                running.unanswered += 1;
                last = Some((message, Rc::clone(&command)));
                self.outgoing.push(Outbound {
                    tag: Tag {
                        round,
                        node,
                        what: What::Round(message),
                    },
                    command,
                    may_repeat: may_repeat(message),
                });
            }
        }
        self.reschedule(round);
    }

    /// Tells the client the outcome of a round, or schedules the next round.
    fn conclude(&mut self, round: RoundId, outcome: Outcome, now: SteadyMicros) {
        let delay = self.retry_delay + self.retry_jitter.mul_f64(self.random.f64());
        let Some(running) = self.rounds.get_mut(&round) else {
            return;
        };
        let number = running.number;
        let Some(pending) = self.requests.get_mut(&number) else {
            return;
        };
        let elapsed = Duration::from_micros(now.0.saturating_sub(pending.start.0));
        let pause = running.job.task.pause_after(&outcome, elapsed, delay);
        if let Some(pause) = pause.filter(|_| !running.is_hopeless()) {
            running.is_settled = true;
            let pause = u64::try_from(pause.as_micros()).unwrap_or(u64::MAX);
            let until = SteadyMicros(now.0.saturating_add(pause));
            pending.stage = Stage::Pausing(until);
            self.due.insert((until, Due::Retry(number)));
            return;
        }
        running.waiter = None;
        let failures = match outcome {
            Outcome::NoQuorum(_) => running.failures(&self.addresses),
            _ => Vec::new(),
        };
        self.done.push(Done {
            number,
            owner: (running.job.tells_owner).then(|| running.job.owner.clone()),
            result: Finished::Round(outcome, failures),
        });
        // A node that has granted the lock knows that the request no longer waits.
        let is_acquired = matches!(outcome, Outcome::Acquired { .. });
        let nodes: Vec<usize> = (0..self.nodes.count())
            .filter(|node| !is_acquired || !running.round.has_granted(*node))
            .collect();
        let (job, waiter) = (Rc::clone(&running.job), pending.waiter.take());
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
        if is_over {
            self.rounds.remove(&round);
        }
    }

    /// Asks all nodes at once what they say of a lock.
    fn survey(&mut self, number: Number, job: &Job, now: SteadyMicros) {
        let round = self.next_round();
        let command = Rc::new(info_command(job));
        for node in 0..self.nodes.count() {
            self.outgoing.push(Outbound {
                tag: Tag {
                    round,
                    node,
                    what: What::Info,
                },
                command: Rc::clone(&command),
                may_repeat: true,
            });
        }
        let survey = Survey::begin(number, self.nodes, now);
        self.surveys.insert(round, survey);
    }

    /// Notes what a node says of a lock.
    fn surveyed(&mut self, tag: Tag, sent: Sent, now: SteadyMicros) {
        let Some(survey) = self.surveys.get_mut(&tag.round) else {
            return;
        };
        let address = self.addresses.get(tag.node).cloned().unwrap_or_default();
        survey.answered(tag.node, address, sent, now);
        if survey.is_over()
            && let Some(survey) = self.surveys.remove(&tag.round)
        {
            self.done.push(survey.done(self.nodes));
        }
    }

    fn next_round(&mut self) -> RoundId {
        self.last_round += 1;
        RoundId(self.last_round)
    }

    /// A token as this server would mint it.
    fn propose(&mut self, now: SteadyMicros) -> Option<Token> {
        let wall = now.0.saturating_add(self.wall_ahead);
        self.proposed = wall.max(self.proposed.saturating_add(1));
        Token::new(self.proposed)
    }

    fn read_clocks(&mut self, now: SteadyMicros, wall: UnixMicros) {
        self.wall_ahead = wall.0.saturating_sub(now.0);
    }
}
