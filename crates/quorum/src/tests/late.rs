//! Random histories with slow nodes, in which rounds wait for late replies as a coordinator does.
//!
//! Rounds and reply timeouts are the production code, and nodes come from `node.rs`. Each client has its own
//! coordinator. A client acquires the lock, may renew it, and releases it or lets it expire. Messages stay in order.
//! The delay in each direction changes at random, and can exceed both the node timeout and the lease.

use super::node::{Fault, Node, Sender};
use crate::attempt::Attempt;
use crate::health::{Contact, Health};
use crate::latency::LONGEST_WAIT;
use crate::reply_timeout::ReplyTimeout;
use crate::round::{Message, NodeReply, NodeSet, Outcome, Request, Round, Step};
use lock::lease::Ttl;
use lock::time::MonotonicMicros;
use lock::token::Token;
use proptest::prelude::RngExt;
use proptest::test_runner::{RngAlgorithm, TestRng};
use std::collections::VecDeque;

/// The step by which simulated time advances. It is in milliseconds, as are `TIMEOUT`, `TTL` and `DELAYS`.
const TICK: u32 = 10;
const TIMEOUT: u32 = 100;
const TTL: u32 = 3_000;
const DELAYS: [u32; 8] = [0, 0, 30, 150, 250, 500, 900, 3_500];

/// The number of acquire rounds per history. Each round needs its own bit in the 64-bit set `Node::ended`.
const ATTEMPTS: u64 = 63;
const CLIENTS: usize = 2;

/// A message in flight, and later its reply.
struct Mail {
    round: usize,
    message: Message,
    sent: u32,
    arrives: u32,
    reply: Option<(NodeReply, u32)>,
}

struct Running {
    round: Round,
    reply_timeout: ReplyTimeout,
    overdue: NodeSet,
}

struct Client {
    health: Health,
    rounds: Vec<Running>,
    /// For each node, the messages in flight and the delay in each direction.
    links: Vec<(VecDeque<Mail>, [u32; 2])>,
    /// The time of the client's next request. `None` while it waits for a reply.
    next: Option<u32>,
    /// The client's latest token, and the time until which it may rely on the lock. Cleared when it starts a release.
    hold: Option<(Token, u32)>,
}

struct World {
    now: u32,
    random: TestRng,
    nodes: Vec<Node>,
    clients: Vec<Client>,
    fault: Option<Fault>,
    attempts: u64,
    highest: Option<Token>,
    /// The number of grants and renewals whose deciding reply was overdue.
    late_grants: usize,
}

fn micros(ms: u32) -> MonotonicMicros {
    MonotonicMicros(u64::from(ms) * 1_000)
}

impl World {
    fn new(seed: u8, fault: Option<Fault>) -> Self {
        let count = if seed.is_multiple_of(3) { 5 } else { 3 };
        let addresses = || (0..count).map(|node| node.to_string()).collect();
        let client = |_| Client {
            health: Health::new(addresses(), None).expect("a few"),
            rounds: Vec::new(),
            links: (0..count).map(|_| Default::default()).collect(),
            next: Some(0),
            hold: None,
        };
        let mut nodes = vec![Node::default(); count];
        // Make node 0 grant higher tokens than the coordinators propose. The nodes then disagree on the token, so the
        // history also exercises `SETTLE`.
        nodes[0].highest = 1 << 30;
        Self {
            now: 0,
            random: TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]),
            nodes,
            clients: (0..CLIENTS).map(client).collect(),
            fault,
            attempts: 0,
            highest: None,
            late_grants: 0,
        }
    }

    /// Runs the history. Returns the number of grants and renewals whose deciding reply was overdue, or the violated
    /// invariant.
    fn run(mut self) -> Result<usize, &'static str> {
        while self.attempts < ATTEMPTS {
            self.now += TICK;
            for node in &mut self.nodes {
                if node.until().is_some_and(|until| until < self.now) {
                    node.expire(self.now);
                }
            }
            for client in 0..CLIENTS {
                self.begin(client)?;
                for node in 0..self.nodes.len() {
                    self.carry(client, node)?;
                }
                self.give_up(client)?;
            }
        }
        Ok(self.late_grants)
    }

    fn begin(&mut self, client: usize) -> Result<(), &'static str> {
        let (state, now) = (&mut self.clients[client], self.now);
        if self.attempts == ATTEMPTS || state.next.take_if(|next| *next <= now).is_none() {
            return Ok(());
        }
        let ttl = Ttl::from_millis(TTL.into()).expect("short");
        let request = match state.hold.filter(|(_, until)| *until > now) {
            Some((token, _)) if self.random.random_ratio(2, 3) => Request::Renew {
                ttl,
                token: Some(token),
            },
            Some((token, _)) => {
                state.hold = None;
                Request::Release { token: Some(token) }
            }
            None => {
                self.attempts += 1;
                let token = Token::new(now.into()).expect("small");
                Request::Acquire {
                    ttl,
                    token,
                    attempt: Attempt(self.attempts),
                }
            }
        };
        let (round, steps) = Round::new(request, state.health.nodes(), micros(now));
        state.rounds.push(Running {
            round,
            reply_timeout: ReplyTimeout::new(&state.health, micros(TIMEOUT).0, micros(now)),
            overdue: NodeSet::default(),
        });
        let round = state.rounds.len() - 1;
        self.execute_steps(client, round, steps)
    }

    /// Delivers the due messages and replies between a client and a node, and reports timeouts.
    fn carry(&mut self, client: usize, node: usize) -> Result<(), &'static str> {
        let (state, now) = (&mut self.clients[client], self.now);
        let (mails, delays) = &mut state.links[node];
        if self.random.random_ratio(1, 300) {
            *delays = [(); 2].map(|()| DELAYS[self.random.random_range(0..DELAYS.len())]);
        }
        let sender = Sender {
            owner: u8::try_from(client).expect("a few"),
            ttl: TTL,
            is_shared: false,
            waiter: None,
        };
        let unanswered = mails.iter_mut().filter(|mail| mail.reply.is_none());
        for mail in unanswered.take_while(|mail| mail.arrives <= now) {
            let reply = self.nodes[node].handle(mail.message, sender, now, self.fault);
            mail.reply = Some((reply, now + delays[1]));
        }
        for mail in mails.iter().filter(|mail| mail.sent + TIMEOUT == now) {
            state.rounds[mail.round].overdue.insert(node);
            state.health.contacted(node, Contact::Late);
            state
                .health
                .latency(node)
                .expect("a node")
                .missed(micros(now));
        }
        while let state = &mut self.clients[client]
            && let Some(&Mail {
                round,
                sent,
                reply: Some((reply, back)),
                ..
            }) = state.links[node].0.front()
            && back <= now
        {
            state.links[node].0.pop_front();
            let took = (now >= sent + TIMEOUT).then(|| micros(now - sent).0);
            let latency = state.health.latency(node).expect("a node");
            latency.record(took, micros(now));
            if let Some(took) = took {
                latency.voted_late(took, micros(now));
            } else {
                latency.stored_in_time();
                state.health.contacted(node, Contact::Replied);
            }
            let running = &mut state.rounds[round];
            running.overdue.remove(node);
            running
                .reply_timeout
                .replied(node, &state.health, micros(now));
            let steps = running.round.replied(node, reply, micros(now));
            let is_grant = |step: &Step| {
                matches!(
                    step,
                    Step::Reply(Outcome::Acquired { .. } | Outcome::Renewed { .. })
                )
            };
            self.late_grants += usize::from(took.is_some() && steps.iter().any(is_grant));
            self.execute_steps(client, round, steps)?;
        }
        Ok(())
    }

    fn give_up(&mut self, client: usize) -> Result<(), &'static str> {
        let (state, now) = (&mut self.clients[client], micros(self.now));
        let (round, Some(running)) = (
            state.rounds.len().saturating_sub(1),
            state.rounds.last_mut(),
        ) else {
            return Ok(());
        };
        let mut steps = Vec::new();
        for node in 0..self.nodes.len() {
            let stake = running.round.stake();
            if running.overdue.contains(node)
                && running.reply_timeout.until(node, stake, &state.health, now) <= now
            {
                running.overdue.remove(node);
                steps.extend(running.round.replied(node, NodeReply::Unknown, now));
            }
        }
        let longest = LONGEST_WAIT + micros(TIMEOUT).0;
        if running.round.is_undecided() && now.0 >= running.round.start.0 + longest {
            return Err("a round that takes too long");
        }
        self.execute_steps(client, round, steps)
    }

    fn execute_steps(
        &mut self,
        client: usize,
        round: usize,
        steps: Vec<Step>,
    ) -> Result<(), &'static str> {
        for step in steps {
            match step {
                Step::Reply(outcome) => self.tell(client, outcome)?,
                Step::Send { node, message } => {
                    let (mails, delays) = &mut self.clients[client].links[node];
                    let (sent, arrives) = (self.now, self.now + delays[0]);
                    mails.push_back(Mail {
                        round,
                        message,
                        sent,
                        arrives,
                        reply: None,
                    });
                }
            }
        }
        Ok(())
    }

    fn tell(&mut self, client: usize, outcome: Outcome) -> Result<(), &'static str> {
        // Choose the pause before the client's next request. One time in four it may exceed the lease, so that some
        // locks expire.
        let longest = if self.random.random_ratio(1, 4) {
            2 * TTL
        } else {
            TTL / 6
        };
        self.clients[client].next = Some(self.now + self.random.random_range(0..longest));
        let (Outcome::Acquired { token, validity } | Outcome::Renewed { token, validity }) =
            outcome
        else {
            return Ok(());
        };
        let is_trusting = self.fault == Some(Fault::IgnoresValidity);
        let validity = if is_trusting {
            TTL
        } else {
            u32::try_from(validity).expect("short")
        };
        self.clients[client].hold = Some((token, self.now + validity));
        let holds = self.clients.iter().filter_map(|client| client.hold);
        if holds.filter(|(_, until)| *until > self.now).count() > 1 {
            return Err("two holders");
        }
        let last = self.highest.replace(token);
        let is_new = matches!(outcome, Outcome::Acquired { .. });
        if Some(token) < last || is_new && Some(token) == last {
            return Err("a token that does not rise");
        }
        Ok(())
    }
}

const SEEDS: u8 = 30;

#[test]
fn late_replies_preserve_mutual_exclusion_and_rising_tokens() {
    let run = |seed| {
        World::new(seed, None)
            .run()
            .unwrap_or_else(|what| panic!("{what}, seed {seed}"))
    };
    let late_grants: usize = (0..SEEDS).map(run).sum();
    assert!(late_grants > 5 * usize::from(SEEDS), "{late_grants}");
}

#[test]
fn two_holders_occur_if_reply_time_is_not_subtracted_from_validity() {
    let run = |seed| World::new(seed, Some(Fault::IgnoresValidity)).run();
    assert!((0..SEEDS).any(|seed| run(seed) == Err("two holders")));
}
