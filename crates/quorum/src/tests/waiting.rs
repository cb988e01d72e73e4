//! A model checker for waiting: explores the orders in which clients can queue for a lock, acquire it and release it.
//! Small setups are searched exhaustively, and larger ones by random walks.
//!
//! The model uses the production code for `Round`, `Turn` and the nodes' decisions. Messages between a live client and
//! a live node are delivered in order, and never lost. A waiter retries only when it is notified, so a missing
//! notification shows up as a waiter that is stuck in a final state.
//!
//! Time passes only when nothing else can happen. Then the leases and queue entries of dead clients expire.
//!
//! Some searches use non-blocking clients. These retry after split votes as `Tie` decides, and never release the lock.
//!
//! Invariants:
//!
//! * Two clients never hold the lock at once, unless both are readers.
//! * With blocking clients, each one that does not die or give up gets the lock, and no hold or queue entry remains.
//! * With non-blocking clients, at least one gets the lock, and no queue entry remains.

use super::node::{Node, Sender};
use super::search::{Digest, Hashed};
use crate::attempt::Attempt;
use crate::node::{Memory, Place, Waiter};
use crate::round::{Message, NodeReply, NodeSet, Nodes, Outcome, Request, Round, Step};
use crate::tie::{Next, Tie};
use crate::turn::Turn;
use lock::lease::Ttl;
use lock::time::{MonotonicMicros, MonotonicMillis};
use lock::token::Token;
use std::collections::{HashSet, VecDeque};
use std::fmt;
use std::hash::{BuildHasherDefault, Hash, Hasher};
use std::rc::Rc;

/// The lease, in milliseconds.
const TTL: u32 = 1_000;
/// The waiters' `keep_ms`: how long a node keeps a waiter queued after notifying it. A waiter that has not been
/// notified stays queued for ten times as long, so it outlasts a lease of `TTL`.
const KEEP: u64 = 300;

/// The limit on a client's rounds. A client that needs more is reported as stuck in a retry loop.
const ATTEMPTS: u64 = 8;

#[derive(Clone, Copy)]
struct Setup {
    nodes: usize,
    /// One entry per client: true for a reader, false for a writer.
    clients: &'static [bool],
    /// How many clients may die.
    deaths: u8,
    /// How many clients may give up waiting.
    leaves: u8,
    /// Whether the clients are non-blocking.
    are_tries: bool,
    /// The number of nodes that are down.
    down: usize,
    /// The bug to inject, if any. It disables one rule of the protocol.
    fault: Option<Fault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// Nodes send no notifications.
    Silence,
    /// Each node orders its queue differently.
    Disorder,
    /// A non-blocking client gives up after its first round.
    AsksOnce,
    /// A non-blocking client ignores `Next::Listen`: it gives up without waiting for the outstanding replies.
    Hasty,
}

/// What a coordinator sends to a node.
#[derive(Clone, Copy, Debug, Hash)]
enum Mail {
    Round(usize, Message, bool),
    Leave,
}

/// What a node sends back.
#[derive(Clone, Copy, Debug, Hash)]
enum Back {
    Reply(usize, Message, NodeReply),
    Notification,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    Idle,
    /// The client's round with this index is in progress.
    Asking(usize),
    Pausing,
    Holding(Token),
    Over,
    Dead,
}

#[derive(Clone)]
struct Client {
    stage: Stage,
    waiter: Rc<Waiter>,
    turn: Turn,
    tie: Tie,
    rounds: Vec<Rc<Round>>,
    /// The messages to and from each node.
    to: Vec<VecDeque<Mail>>,
    from: Vec<VecDeque<Back>>,
}

#[derive(Clone)]
struct World {
    now: u32,
    nodes: Vec<Node>,
    clients: Vec<Client>,
    deaths: u8,
    leaves: u8,
    trail: Option<Rc<Trail>>,
}

struct Trail {
    event: Event,
    before: Option<Rc<Trail>>,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Begin(usize),
    Arrive(usize, usize),
    Return(usize, usize),
    Release(usize),
    /// A non-blocking client retries after pausing because of split votes.
    Retry(usize),
    Die(usize),
    GiveUp(usize),
    TimePasses,
}

struct Violation {
    what: &'static str,
    trail: Option<Rc<Trail>>,
}

impl fmt::Debug for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut events = Vec::new();
        let mut trail = self.trail.as_ref();
        while let Some(step) = trail {
            events.push(step.event);
            trail = step.before.as_ref();
        }
        writeln!(f, "{} after", self.what)?;
        events
            .iter()
            .rev()
            .try_for_each(|event| writeln!(f, "  {event:?}"))
    }
}

/// Searches the reachable states for a violation. Returns the first one found, or else the number of states.
fn search(setup: &Setup) -> Result<usize, Box<Violation>> {
    let mut seen: HashSet<u64, BuildHasherDefault<Hashed>> = HashSet::default();
    let mut open = vec![World::new(setup)];
    while let Some(world) = open.pop() {
        let events = world.next_events(setup);
        if events.is_empty() {
            let trail = world.trail.clone();
            world
                .is_well(setup)
                .map_err(|what| Box::new(Violation { what, trail }))?;
        }
        for event in events {
            let mut after = world.clone();
            let trail = Some(Rc::new(Trail {
                event,
                before: world.trail.clone(),
            }));
            if let Err(what) = after.happen(setup, event) {
                return Err(Box::new(Violation { what, trail }));
            }
            if seen.insert(after.key(setup)) {
                after.trail = trail;
                open.push(after);
            }
        }
    }
    Ok(seen.len())
}

/// Takes one random walk through the states.
fn walk(setup: &Setup, mut seed: u64) -> Result<(), Box<Violation>> {
    let mut world = World::new(setup);
    loop {
        let events = world.next_events(setup);
        seed = seed
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        let pick = usize::try_from(seed >> 33).expect("31 bits");
        let happened = match events.get(pick % events.len().max(1)) {
            None => world.is_well(setup),
            Some(event) => {
                let before = world.trail.take();
                let event = *event;
                world.trail = Some(Rc::new(Trail { event, before }));
                world.happen(setup, event)
            }
        };
        if let Err(what) = happened {
            let trail = world.trail;
            return Err(Box::new(Violation { what, trail }));
        }
        if events.is_empty() {
            return Ok(());
        }
    }
}

impl World {
    fn new(setup: &Setup) -> Self {
        let client = |number: usize| {
            let place = Place {
                since: Token::new(10 + number as u64).expect("small"),
                channel: Rc::from([u8::try_from(number).expect("a few")]),
            };
            Client {
                stage: Stage::Idle,
                waiter: Rc::new(Waiter {
                    place,
                    keep_ms: KEEP,
                }),
                turn: Turn::default(),
                tie: Tie::default(),
                rounds: Vec::new(),
                to: vec![VecDeque::new(); setup.nodes],
                from: vec![VecDeque::new(); setup.nodes],
            }
        };
        Self {
            now: 0,
            nodes: vec![Node::default(); setup.nodes],
            clients: (0..setup.clients.len()).map(client).collect(),
            deaths: setup.deaths,
            leaves: setup.leaves,
            trail: None,
        }
    }

    fn monotonic(&self) -> MonotonicMicros {
        MonotonicMillis(self.now.into()).as_micros()
    }

    /// Returns the possible next events. `Retry` and `TimePasses` are offered only when no other event is possible.
    fn next_events(&self, setup: &Setup) -> Vec<Event> {
        let mut events = self.events(setup);
        if events.is_empty() && setup.are_tries {
            let pauses = |number: &usize| self.clients[*number].stage == Stage::Pausing;
            events.extend((0..self.clients.len()).filter(pauses).map(Event::Retry));
        } else if events.is_empty() && self.next_moment().is_some() {
            events.push(Event::TimePasses);
        }
        events
    }

    fn events(&self, setup: &Setup) -> Vec<Event> {
        let mut events = Vec::new();
        for (number, client) in self.clients.iter().enumerate() {
            match client.stage {
                Stage::Idle => events.push(Event::Begin(number)),
                Stage::Holding(_) if !setup.are_tries => events.push(Event::Release(number)),
                Stage::Pausing if self.leaves > 0 => events.push(Event::GiveUp(number)),
                _ => {}
            }
            let is_alive = !matches!(client.stage, Stage::Idle | Stage::Over | Stage::Dead);
            if self.deaths > 0 && is_alive {
                events.push(Event::Die(number));
            }
            for node in 0..self.nodes.len() {
                if !client.to[node].is_empty() {
                    events.push(Event::Arrive(number, node));
                }
                if !client.from[node].is_empty() {
                    events.push(Event::Return(number, node));
                }
            }
        }
        events
    }

    /// The time of the next expiry or timer.
    fn next_moment(&self) -> Option<u32> {
        let moments = self.nodes.iter().flat_map(|node| {
            let due = node.memory.due();
            let due = due.map(|due| u32::try_from(due.0).expect("soon"));
            due.into_iter().chain(node.until().map(|until| until + 1))
        });
        moments.min()
    }

    fn happen(&mut self, setup: &Setup, event: Event) -> Result<(), &'static str> {
        match event {
            Event::Begin(number) | Event::Retry(number) => self.begin(setup, number),
            Event::Arrive(number, node) => {
                let mail = self.clients[number].to[node].pop_front();
                self.arrive(setup, number, node, mail.expect("a message"));
                // To reduce the number of states, deliver the reply at once if nothing else is in flight from this node
                // to the client.
                let from = &mut self.clients[number].from[node];
                if from.len() == 1
                    && matches!(from.front(), Some(Back::Reply(..)))
                    && let Some(reply) = from.pop_front()
                {
                    return self.returned(setup, number, node, reply);
                }
                Ok(())
            }
            Event::Return(number, node) => {
                let back = self.clients[number].from[node]
                    .pop_front()
                    .expect("an answer");
                self.returned(setup, number, node, back)
            }
            Event::Release(number) => {
                let client = &mut self.clients[number];
                let Stage::Holding(token) = client.stage else {
                    return Ok(());
                };
                client.stage = Stage::Over;
                let token = Some(token);
                self.ask(setup, number, Request::Release { token })
            }
            Event::Die(number) => {
                self.deaths -= 1;
                let client = &mut self.clients[number];
                client.stage = Stage::Dead;
                client.to.iter_mut().for_each(VecDeque::clear);
                client.from.iter_mut().for_each(VecDeque::clear);
                Ok(())
            }
            Event::GiveUp(number) => {
                self.leaves -= 1;
                self.give_up(setup, number);
                Ok(())
            }
            Event::TimePasses => {
                self.now = self.next_moment().expect("a moment");
                for index in 0..self.nodes.len() {
                    let node = &mut self.nodes[index];
                    if node.until().is_some_and(|until| until < self.now) {
                        node.expire(self.now);
                    }
                    let now = MonotonicMillis(self.now.into());
                    if node.memory.due().is_some_and(|due| due <= now) {
                        node.memory.freed(now);
                    }
                    self.notify(setup, index);
                }
                Ok(())
            }
        }
    }

    fn give_up(&mut self, setup: &Setup, number: usize) {
        let client = &mut self.clients[number];
        client.stage = Stage::Over;
        for (node, to) in client.to.iter_mut().enumerate() {
            if !setup.are_tries || client.tie.may_have_place(node) {
                to.push_back(Mail::Leave);
            }
        }
    }

    fn begin(&mut self, setup: &Setup, number: usize) -> Result<(), &'static str> {
        let client = &mut self.clients[number];
        let attempt = client.rounds.len() as u64;
        if attempt == ATTEMPTS {
            return Err(LOOPS);
        }
        client.turn.begin();
        client.tie.begin(Nodes::new(setup.nodes).expect("a few"));
        client.stage = Stage::Asking(client.rounds.len());
        let request = Request::Acquire {
            ttl: Ttl::from_millis(TTL.into()).expect("short"),
            token: Token::new(client.waiter.place.since.get() + 10 * attempt).expect("small"),
            attempt: Attempt(number as u64 * ATTEMPTS + attempt + 1),
        };
        self.ask(setup, number, request)
    }

    fn ask(&mut self, setup: &Setup, number: usize, request: Request) -> Result<(), &'static str> {
        let nodes = Nodes::new(setup.nodes).expect("a few");
        let (round, steps) = Round::new(request, nodes, self.monotonic());
        let client = &mut self.clients[number];
        client.rounds.push(Rc::new(round));
        let index = client.rounds.len() - 1;
        self.execute_steps(setup, number, index, steps)
    }

    fn execute_steps(
        &mut self,
        setup: &Setup,
        number: usize,
        index: usize,
        steps: Vec<Step>,
    ) -> Result<(), &'static str> {
        for step in &steps {
            if let Step::Reply(outcome) = step {
                self.told(setup, number, index, *outcome)?;
            }
        }
        let client = &mut self.clients[number];
        let waits = matches!(client.stage, Stage::Asking(_) | Stage::Pausing);
        for step in steps {
            if let Step::Send { node, message } = step {
                let is_first = index == 0 && matches!(message, Message::Vote { .. });
                let has_place = waits && !(setup.are_tries && is_first);
                client.to[node].push_back(Mail::Round(index, message, has_place));
            }
        }
        Ok(())
    }

    fn told(
        &mut self,
        setup: &Setup,
        number: usize,
        index: usize,
        outcome: Outcome,
    ) -> Result<(), &'static str> {
        if self.clients[number].stage != Stage::Asking(index) {
            return Ok(());
        }
        let Outcome::Acquired { token, .. } = outcome else {
            self.clients[number].stage = Stage::Pausing;
            return Ok(());
        };
        let client = &mut self.clients[number];
        client.stage = Stage::Holding(token);
        for (node, to) in client.to.iter_mut().enumerate() {
            if !client.rounds[index].has_granted(node) {
                to.push_back(Mail::Leave);
            }
        }
        let mut others = self.clients.iter().zip(setup.clients).enumerate();
        let is_alone = others.all(|(other, (client, is_shared))| {
            other == number
                || !matches!(client.stage, Stage::Holding(_))
                || *is_shared && setup.clients[number]
        });
        if is_alone { Ok(()) } else { Err("two holders") }
    }

    /// Builds the queue entry that client `number` sends to `node`. With `Fault::Disorder`, its position differs by
    /// node.
    fn waiter(&self, setup: &Setup, number: usize, node: usize, keep_ms: u64) -> Waiter {
        let mut waiter = Waiter::clone(&self.clients[number].waiter);
        waiter.keep_ms = keep_ms;
        if setup.fault == Some(Fault::Disorder) {
            let since = 10 + (number + node) % self.clients.len();
            waiter.place.since = Token::new(since as u64).expect("small");
        }
        waiter
    }

    fn arrive(&mut self, setup: &Setup, number: usize, index: usize, mail: Mail) {
        let keep_ms = if matches!(mail, Mail::Leave) { 0 } else { KEEP };
        let waiter = self.waiter(setup, number, index, keep_ms);
        let sender = Sender {
            owner: u8::try_from(number).expect("a few"),
            ttl: TTL,
            is_shared: setup.clients[number],
            waiter: Some(&waiter),
        };
        let node = &mut self.nodes[index];
        match mail {
            Mail::Round(round, message, _) if index < setup.down => {
                let failed = Back::Reply(round, message, NodeReply::Failed);
                self.clients[number].from[index].push_back(failed);
            }
            Mail::Leave => {
                let attempt = Attempt::NONE;
                node.handle(Message::Unvote { attempt }, sender, self.now, None);
            }
            Mail::Round(round, message, waits) => {
                let sender = Sender {
                    waiter: sender.waiter.filter(|_| waits),
                    ..sender
                };
                let reply = node.handle(message, sender, self.now, None);
                let from = &mut self.clients[number].from[index];
                from.push_back(Back::Reply(round, message, reply));
            }
        }
        self.notify(setup, index);
    }

    /// Sends a node's pending notifications.
    fn notify(&mut self, setup: &Setup, node: usize) {
        for place in self.nodes[node].memory.take_notifications() {
            let client = &mut self.clients[usize::from(place.channel[0])];
            if client.stage != Stage::Dead && setup.fault != Some(Fault::Silence) {
                client.from[node].push_back(Back::Notification);
            }
        }
    }

    fn returned(
        &mut self,
        setup: &Setup,
        number: usize,
        node: usize,
        back: Back,
    ) -> Result<(), &'static str> {
        let now = self.monotonic();
        let client = &mut self.clients[number];
        match back {
            Back::Notification if !matches!(client.stage, Stage::Asking(_) | Stage::Pausing) => {
                client.to[node].push_back(Mail::Leave);
            }
            Back::Notification => client.turn.notified(node),
            Back::Reply(index, message, reply) => {
                if matches!(message, Message::Vote { .. }) {
                    client.turn.replied(node, reply);
                    if index + 1 == client.rounds.len() {
                        client.tie.replied(node, reply);
                    }
                }
                let steps = Rc::make_mut(&mut client.rounds[index]).replied(node, reply, now);
                self.execute_steps(setup, number, index, steps)?;
            }
        }
        let client = &self.clients[number];
        let nodes = Nodes::new(setup.nodes).expect("a few");
        let has_turn = client.turn.has_come(nodes);
        if client.stage != Stage::Pausing {
            return Ok(());
        }
        if !setup.are_tries {
            return if has_turn {
                self.begin(setup, number)
            } else {
                Ok(())
            };
        }
        let down: NodeSet = (0..setup.down).collect();
        match (client.tie.next(down, has_turn), setup.fault) {
            (Next::Busy, _) | (_, Some(Fault::AsksOnce)) | (Next::Listen, Some(Fault::Hasty)) => {
                self.give_up(setup, number);
            }
            (Next::Again(pause), _) if pause.is_zero() => return self.begin(setup, number),
            (Next::Again(_) | Next::Listen, _) => {}
        }
        Ok(())
    }

    /// Checks the invariants of a final state.
    fn is_well(&self, setup: &Setup) -> Result<(), &'static str> {
        let mut clients = self.clients.iter();
        if setup.are_tries {
            if !clients.any(|client| matches!(client.stage, Stage::Holding(_))) {
                return Err(NOBODY);
            }
            let has_place = self.nodes.iter().any(|node| node.memory.due().is_some());
            return if has_place { Err(PLACE) } else { Ok(()) };
        }
        if clients.any(|client| !matches!(client.stage, Stage::Over | Stage::Dead)) {
            return Err(WAITS);
        }
        if self.nodes.iter().any(Node::is_held) {
            return Err("a hold that stays behind");
        }
        if self
            .nodes
            .iter()
            .any(|node| node.memory != Memory::default())
        {
            return Err(PLACE);
        }
        Ok(())
    }

    fn key(&self, setup: &Setup) -> u64 {
        let mut digest = Digest::default();
        self.now.hash(&mut digest);
        (self.deaths, self.leaves).hash(&mut digest);
        let mut nodes: Vec<u64> = (0..self.nodes.len())
            .map(|node| self.node_key(setup, node))
            .collect();
        nodes.sort_unstable();
        nodes.hash(&mut digest);
        for client in &self.clients {
            (client.stage, client.turn.is_notified, client.rounds.len()).hash(&mut digest);
            for round in &client.rounds {
                round.stage.hash(&mut digest);
            }
        }
        digest.finish()
    }

    /// A hash of one node's state and messages. It omits the node's index, because nodes are interchangeable.
    fn node_key(&self, setup: &Setup, index: usize) -> u64 {
        let mut digest = Digest::default();
        let node = &self.nodes[index];
        (node.highest, node.ended, index < setup.down).hash(&mut digest);
        node.put_key(&mut digest);
        node.memory.hash(&mut digest);
        for client in &self.clients {
            client.turn.free.contains(index).hash(&mut digest);
            if setup.are_tries {
                let sets = [
                    client.tie.granted,
                    client.tie.refused,
                    client.tie.outstanding,
                ];
                sets.map(|set| set.contains(index)).hash(&mut digest);
            }
            client.to[index].hash(&mut digest);
            client.from[index].hash(&mut digest);
            for round in &client.rounds {
                // Leave the replies of a finished round out of the hash, since they can no longer have an effect.
                if !round.is_done() {
                    round.members[index].hash(&mut digest);
                }
            }
        }
        digest.finish()
    }
}

const BASE: Setup = Setup {
    nodes: 3,
    clients: &[false, false],
    deaths: 0,
    leaves: 0,
    are_tries: false,
    down: 0,
    fault: None,
};

#[track_caller]
fn holds(setup: Setup) {
    let states = search(&setup).expect("what must be true");
    assert!(states > 10, "only {states} states");
}

#[track_caller]
fn fails(setup: Setup, what: &str) {
    let violation = search(&setup).expect_err("a rule that nothing depends on");
    assert_eq!(violation.what, what, "{violation:?}");
}

#[track_caller]
fn holds_by_chance(setup: Setup) {
    for seed in 0..WALKS {
        walk(&setup, seed).expect("what must be true");
    }
}

/// The number of random walks for setups that are too large to search exhaustively.
const WALKS: u64 = 300;

const WAITS: &str = "somebody who waits for a free lock";
const NOBODY: &str = "a free lock that is busy for all";
const PLACE: &str = "a place that stays behind";
const LOOPS: &str = "a request that is tried again and again";

#[test]
fn waiter_gets_freed_lock_only_if_nodes_notify_it() {
    holds(BASE);
    let fault = Some(Fault::Silence);
    fails(Setup { fault, ..BASE }, WAITS);
}

#[test]
fn crashed_or_cancelled_client_does_not_block_other_waiters() {
    holds(Setup { deaths: 1, ..BASE });
    holds(Setup { leaves: 1, ..BASE });
}

#[test]
fn five_competing_waiters_are_served_on_three_to_five_nodes() {
    for nodes in [3, 4, 5] {
        let clients = &[false; 5];
        let crowd = Setup {
            nodes,
            clients,
            ..BASE
        };
        holds_by_chance(crowd);
        holds_by_chance(Setup {
            deaths: 2,
            leaves: 1,
            ..crowd
        });
        holds_by_chance(Setup {
            clients: &[false, true, true, false, true],
            deaths: 1,
            leaves: 1,
            ..crowd
        });
    }
}

const TIE: Setup = Setup {
    are_tries: true,
    down: 1,
    ..BASE
};

#[test]
fn one_of_several_tied_nonblocking_acquires_gets_the_lock() {
    holds(TIE);
    let fault = Some(Fault::AsksOnce);
    fails(Setup { fault, ..TIE }, NOBODY);
    for (nodes, down) in [(3, 0), (3, 1), (4, 0), (5, 0), (5, 2)] {
        for clients in [&[false; 3][..], &[false, true, false, true, false]] {
            holds_by_chance(Setup {
                nodes,
                clients,
                down,
                ..TIE
            });
        }
    }
}

#[test]
fn nobody_wins_a_tie_if_clients_give_up_before_the_last_reply() {
    let setup = Setup {
        clients: &[false; 3],
        down: 0,
        fault: Some(Fault::Hasty),
        ..TIE
    };
    fails(setup, NOBODY);
}

#[test]
fn waiters_livelock_if_nodes_order_their_queues_differently() {
    let setup = Setup {
        nodes: 4,
        clients: &[false; 5],
        fault: Some(Fault::Disorder),
        ..BASE
    };
    let violation = (0..100 * WALKS).find_map(|seed| walk(&setup, seed).err());
    let violation = violation.expect("clients that hinder each other");
    assert_eq!(violation.what, LOOPS, "{violation:?}");
}
