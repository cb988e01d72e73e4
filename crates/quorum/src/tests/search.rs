//! A bounded model checker: explores the interleavings of two clients, their rounds, the nodes and the messages.
//!
//! Rounds are the production code, and nodes come from `node.rs`. Within the limits of a `Setup`, messages are delayed,
//! lost, reordered or duplicated. A node that pauses and keeps its state is equivalent to delayed messages, so it needs
//! no separate event. Time passes in ticks. A lease can expire one tick before its `ttl`, which is the clock drift that
//! rounds allow for, or at any later time.
//!
//! Invariants:
//!
//! * Two clients never rely on the lock at the same time, unless both are readers.
//! * Unless both clients are readers, a new holder gets a higher token than the previous one, and no acquire or renewal
//!   succeeds with a lower token afterwards.
//! * Optionally: once all messages have arrived and all clients have released, no node has a hold.
//!
//! Some searches break a rule or an assumption of the protocol on purpose, and must find a violation.

use super::node::{Fault, Node, Sender};
use crate::attempt::Attempt;
use crate::round::{Member, Message, NodeReply, Nodes, Outcome, Request, Round, Stage, Step};
use lock::lease::Ttl;
use lock::time::MonotonicMicros;
use lock::token::Token;
use std::collections::HashSet;
use std::fmt;
use std::hash::{BuildHasherDefault, Hash, Hasher};
use std::rc::Rc;

/// The length of a tick in milliseconds. It equals the allowance for clock drift with a short `ttl`.
const TICK: u32 = 2;

/// One operation in a client's script. A client renews or releases only after it has been granted the lock.
#[derive(Clone, Copy, Debug)]
enum Op {
    /// Acquire with a ttl in ticks, as a new attempt.
    Acquire(u32),
    /// Renew with a ttl in ticks, with or without a token.
    Renew(u32, bool),
    /// Release, with or without a token.
    Release(bool),
}

/// The configuration of a search: the clients' scripts, the failures to explore, and an optional injected bug.
#[allow(
    clippy::struct_excessive_bools,
    reason = "each is a misfortune of its own"
)]
#[derive(Clone, Copy)]
struct Setup {
    /// The operations of each client, in order. The search varies when each operation starts.
    scripts: [&'static [Op]; 2],
    /// Whether each client acquires the lock in shared mode.
    shares: [bool; 2],
    /// For each client, the indexes of the nodes that its coordinator is configured with.
    reach: [&'static [usize]; 2],
    /// For each client, the number of ticks by which its coordinator's wall clock is behind.
    behind: [u64; 2],
    /// The highest token that each node has stored at the start. A token above [`EPOCH`] is ahead of the clocks.
    highest: &'static [u64],
    /// The tick at which time stops advancing.
    horizon: u32,
    /// How many ticks pass at once.
    step: u32,
    /// The maximum number of messages that may still be in flight when time advances. A lost message counts as in
    /// flight for as long as its delivery could have an effect.
    late: usize,
    /// The maximum number of duplicated messages.
    repeats: u8,
    /// The maximum number of times that a node loses its data, over all nodes.
    losses: u8,
    /// The maximum number of times that a node's wall clock jumps forward far enough to expire its key.
    jumps: u8,
    /// The ticks for which a node refuses to vote after losing its state.
    delay: u32,
    /// Whether a coordinator may give up waiting for a node at any time.
    times_out: bool,
    /// Whether a client may disconnect while it waits for the reply to an acquire.
    clients_go: bool,
    /// Whether replies arrive without delay.
    prompt: bool,
    /// Whether to check that no node has a hold once all clients have finished and all messages have arrived.
    tidy: bool,
    /// The bug to inject, if any. It disables one rule of the protocol.
    fault: Option<Fault>,
}

/// The wall time at tick 0. Coordinators propose their wall time as the token, so tokens start near this value.
const EPOCH: u64 = 10;

const ALL: &[usize] = &[0, 1, 2];

/// The default setup: three fresh nodes and clocks that agree.
const PLAIN: Setup = Setup {
    scripts: [&[], &[]],
    shares: [false; 2],
    reach: [ALL, ALL],
    behind: [0, 0],
    highest: &[0, 0, 0],
    horizon: 2,
    step: 1,
    late: 1,
    repeats: 0,
    losses: 0,
    jumps: 0,
    delay: 2,
    times_out: false,
    clients_go: false,
    prompt: true,
    tidy: false,
    fault: None,
};

/// A message to a node, in flight or delivered.
#[derive(Clone, Copy, Debug)]
struct Mail {
    message: Message,
    arrived: bool,
}

/// The messages between a round and one node.
#[derive(Clone, Debug, Default)]
struct Link {
    mails: Vec<Mail>,
    /// The reply in flight.
    reply: Option<NodeReply>,
}

/// A round that a client has started, with its messages to and from each node.
#[derive(Clone, Debug)]
struct Running {
    ttl: u32,
    round: Round,
    links: Vec<Link>,
    told: bool,
}

/// A client's rounds so far, and its view of the lock.
#[derive(Clone, Debug, Default)]
struct Client {
    rounds: Vec<Rc<Running>>,
    /// The token of the client's last successful acquire or renewal.
    token: Option<Token>,
    /// The client relies on its lock while the current tick is less than this value.
    until: u32,
}

/// The state of everything at one moment.
#[derive(Clone)]
struct World {
    now: u32,
    nodes: Vec<Node>,
    clients: [Client; 2],
    /// The client and token of the most recent successful acquire or renewal, to check that tokens rise. Unused if both
    /// clients are readers.
    last: Option<(usize, Token)>,
    repeats: u8,
    losses: u8,
    jumps: u8,
    /// Whether both clients use all nodes, so that states which differ only in the order of the nodes are equivalent.
    is_symmetric: bool,
    trail: Option<Rc<Trail>>,
}

/// A linked list of past events, latest first.
struct Trail {
    event: Event,
    before: Option<Rc<Trail>>,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Tick,
    Begin {
        client: usize,
    },
    Arrive {
        client: usize,
        round: usize,
        link: usize,
        mail: usize,
        expired: bool,
    },
    NodeReply {
        client: usize,
        round: usize,
        link: usize,
    },
    TimeOut {
        client: usize,
        round: usize,
        link: usize,
    },
    Gone {
        client: usize,
        round: usize,
    },
    Loss {
        node: usize,
    },
    Jump {
        node: usize,
    },
}

/// A state that must not occur, and the events that led to it.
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
        for event in events.iter().rev() {
            writeln!(f, "  {event:?}")?;
        }
        Ok(())
    }
}

/// Explores the states of `setup` breadth first. Returns the number of states seen, or the first violation.
fn search(setup: &Setup) -> Result<usize, Box<Violation>> {
    let mut seen: HashSet<u64, BuildHasherDefault<Hashed>> = HashSet::default();
    let mut level = vec![World::new(setup)];
    while !level.is_empty() {
        let mut next = Vec::new();
        for world in level {
            world.for_each_event(setup, |event| {
                let mut after = world.clone();
                let trail = || {
                    let before = world.trail.clone();
                    Some(Rc::new(Trail { event, before }))
                };
                let happened = after.happen(setup, event);
                happened
                    .and_then(|()| after.is_tidy(setup))
                    .map_err(|what| {
                        let trail = trail();
                        Box::new(Violation { what, trail })
                    })?;
                if seen.insert(after.key()) && !after.is_settled(setup) {
                    after.trail = trail();
                    next.push(after);
                }
                Ok::<_, Box<Violation>>(())
            })?;
        }
        level = next;
    }
    Ok(seen.len())
}

/// An identity hasher, for values that are already hashes.
#[derive(Default)]
pub(super) struct Hashed(u64);

impl Hasher for Hashed {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {}

    fn write_u64(&mut self, value: u64) {
        self.0 = value;
    }
}

impl World {
    fn new(setup: &Setup) -> Self {
        Self {
            now: 0,
            nodes: setup
                .highest
                .iter()
                .map(|&highest| Node {
                    highest,
                    ..Node::default()
                })
                .collect(),
            clients: Default::default(),
            last: None,
            repeats: setup.repeats,
            losses: setup.losses,
            jumps: setup.jumps,
            is_symmetric: setup.reach == [setup.reach[0]; 2]
                && setup.reach[0].len() == setup.highest.len(),
            trail: None,
        }
    }

    fn millis(&self) -> u32 {
        self.now * TICK
    }

    fn monotonic(&self) -> MonotonicMicros {
        MonotonicMicros(u64::from(self.millis()) * 1_000)
    }

    /// Calls `may` with each event that can happen in this state.
    fn for_each_event<E>(
        &self,
        setup: &Setup,
        mut may: impl FnMut(Event) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.now < setup.horizon && self.on_their_way() <= setup.late {
            may(Event::Tick)?;
        }
        for (node, state) in self.nodes.iter().enumerate() {
            if self.losses > 0 && *state != Node::default() {
                may(Event::Loss { node })?;
            }
            if self.jumps > 0 && state.is_held() {
                may(Event::Jump { node })?;
            }
        }
        for (client, (state, script)) in self.clients.iter().zip(setup.scripts).enumerate() {
            let is_idle = state.rounds.last().is_none_or(|running| running.told);
            let is_possible = match script.get(state.rounds.len()) {
                None => false,
                Some(Op::Acquire(_)) => state.until <= self.now,
                Some(_) => state.token.is_some(),
            };
            if is_idle && is_possible {
                may(Event::Begin { client })?;
            }
            for (round, running) in state.rounds.iter().enumerate() {
                let is_open = !running.told;
                let is_acquire = matches!(running.round.request, Request::Acquire { .. });
                if setup.clients_go && is_open && is_acquire {
                    may(Event::Gone { client, round })?;
                }
                for (link, (mails, member)) in
                    running.links.iter().zip(&running.round.members).enumerate()
                {
                    for (mail, state) in mails.mails.iter().enumerate() {
                        if self.is_dead(client, running, link, *state) {
                            continue;
                        }
                        let node = &self.nodes[setup.reach[client][link]];
                        let expired = false;
                        may(Event::Arrive {
                            client,
                            round,
                            link,
                            mail,
                            expired,
                        })?;
                        if node
                            .until()
                            .is_some_and(|until| self.millis() + TICK >= until)
                        {
                            let expired = true;
                            may(Event::Arrive {
                                client,
                                round,
                                link,
                                mail,
                                expired,
                            })?;
                        }
                    }
                    if mails.reply.is_some() {
                        may(Event::NodeReply {
                            client,
                            round,
                            link,
                        })?;
                    }
                    if setup.times_out && is_open && !matches!(member, Member::Replied(_)) {
                        may(Event::TimeOut {
                            client,
                            round,
                            link,
                        })?;
                    }
                }
            }
        }
        Ok(())
    }

    fn happen(&mut self, setup: &Setup, event: Event) -> Result<(), &'static str> {
        let now = self.monotonic();
        match event {
            Event::Tick => self.tick(setup),
            Event::Begin { client } => self.begin(setup, client),
            Event::Arrive {
                client,
                round,
                link,
                mail,
                expired,
            } => {
                if expired {
                    let millis = self.millis();
                    self.nodes[setup.reach[client][link]].expire(millis);
                }
                self.arrive(setup, client, round, link, mail)
            }
            Event::NodeReply {
                client,
                round,
                link,
            } => {
                let running = self.running(client, round);
                let Some(reply) = running.links[link].reply.take() else {
                    return Ok(());
                };
                let steps = running.round.replied(link, reply, now);
                self.execute_steps(setup, client, round, steps)
            }
            Event::TimeOut {
                client,
                round,
                link,
            } => {
                let running = self.running(client, round);
                running.links[link].reply = None;
                let steps = running.round.replied(link, NodeReply::Unknown, now);
                self.execute_steps(setup, client, round, steps)
            }
            Event::Gone { client, round } => {
                let running = self.running(client, round);
                running.told = true;
                let steps = running.round.client_gone();
                self.execute_steps(setup, client, round, steps)
            }
            Event::Jump { node } => {
                self.jumps -= 1;
                self.nodes[node].jump();
                Ok(())
            }
            Event::Loss { node } => {
                self.losses -= 1;
                let until = self.millis() + setup.delay * TICK;
                self.nodes[node] = Node {
                    restarting_until: Some(until),
                    ..Node::default()
                };
                self.restart(node);
                Ok(())
            }
        }
    }

    fn running(&mut self, client: usize, round: usize) -> &mut Running {
        Rc::make_mut(&mut self.clients[client].rounds[round])
    }

    fn tick(&mut self, setup: &Setup) -> Result<(), &'static str> {
        self.now += setup.step;
        for client in &mut self.clients {
            if client.until <= self.now {
                client.until = 0;
            }
        }
        for node in 0..self.nodes.len() {
            self.restart(node);
        }
        let now = self.monotonic();
        for client in 0..self.clients.len() {
            for round in 0..self.clients[client].rounds.len() {
                let deadline = self.clients[client].rounds[round].round.deadline();
                if deadline.is_some_and(|deadline| deadline <= now) {
                    let steps = self.running(client, round).round.time_passed(now);
                    self.execute_steps(setup, client, round, steps)?;
                }
            }
        }
        Ok(())
    }

    /// Lets a node that lost its data vote again, if `Setup::delay` has passed. The node takes the current time as its
    /// highest token.
    fn restart(&mut self, node: usize) {
        let (now, millis) = (self.now, self.millis());
        let node = &mut self.nodes[node];
        if node
            .restarting_until
            .take_if(|until| *until <= millis)
            .is_some()
        {
            node.highest = EPOCH + u64::from(now);
        }
    }

    fn begin(&mut self, setup: &Setup, client: usize) -> Result<(), &'static str> {
        let state = &self.clients[client];
        let number = state.rounds.len();
        let ticks = |ticks: u32| {
            (
                Ttl::from_millis(i64::from(ticks * TICK)).expect("small"),
                ticks,
            )
        };
        let (request, ttl) = match setup.scripts[client][number] {
            Op::Acquire(ttl) => {
                let (ttl, length) = ticks(ttl);
                let clock = EPOCH + u64::from(self.now) - setup.behind[client];
                let request = Request::Acquire {
                    ttl,
                    token: Token::new(clock).expect("small"),
                    attempt: Attempt((client * 16 + number) as u64),
                };
                (request, length)
            }
            Op::Renew(ttl, with_token) => {
                let (ttl, length) = ticks(ttl);
                let token = state.token.filter(|_| with_token);
                (Request::Renew { ttl, token }, length)
            }
            Op::Release(with_token) => {
                let token = state.token.filter(|_| with_token);
                self.clients[client].until = 0;
                (Request::Release { token }, 0)
            }
        };
        let nodes = Nodes::new(setup.reach[client].len()).expect("a few");
        let (round, steps) = Round::new(request, nodes, self.monotonic());
        self.clients[client].rounds.push(Rc::new(Running {
            ttl: ttl * TICK,
            round,
            links: vec![Link::default(); nodes.count()],
            // Mark a release as answered from the start, so that the client can begin its next operation while the
            // release is still in flight.
            told: matches!(request, Request::Release { .. }),
        }));
        self.execute_steps(setup, client, number, steps)
    }

    fn arrive(
        &mut self,
        setup: &Setup,
        client: usize,
        round: usize,
        link: usize,
        mail: usize,
    ) -> Result<(), &'static str> {
        let millis = self.millis();
        let running = Rc::make_mut(&mut self.clients[client].rounds[round]);
        let Mail { message, arrived } = &mut running.links[link].mails[mail];
        if std::mem::replace(arrived, true) {
            self.repeats -= 1;
        }
        let sender = Sender {
            owner: u8::try_from(client).expect("two"),
            ttl: running.ttl,
            is_shared: setup.shares[client],
            waiter: None,
        };
        let node = &mut self.nodes[setup.reach[client][link]];
        let reply = node.handle(*message, sender, millis, setup.fault);
        let is_awaited = match running.round.members[link] {
            Member::Asked => mail == 0,
            Member::Settling => matches!(running.round.stage, Stage::Settling(_)) && mail == 1,
            Member::Replied(_) => false,
        };
        if !is_awaited || running.round.stage == Stage::Over {
            return Ok(());
        }
        running.links[link].reply = Some(reply);
        if setup.prompt {
            return self.happen(
                setup,
                Event::NodeReply {
                    client,
                    round,
                    link,
                },
            );
        }
        Ok(())
    }

    fn execute_steps(
        &mut self,
        setup: &Setup,
        client: usize,
        round: usize,
        steps: Vec<Step>,
    ) -> Result<(), &'static str> {
        for step in steps {
            let request = self.clients[client].rounds[round].round.request;
            match step {
                Step::Reply(outcome) => self.tell(setup, client, round, outcome)?,
                Step::Send {
                    message: Message::Unvote { .. },
                    ..
                } if setup.fault == Some(Fault::ReleasesOnce)
                    && matches!(request, Request::Release { .. }) => {}
                Step::Send {
                    node,
                    message: Message::Settle { to, .. },
                } if setup.fault == Some(Fault::SettlesNothing) => {
                    let now = self.monotonic();
                    let running = self.running(client, round);
                    let steps = running.round.replied(node, NodeReply::Granted(to), now);
                    self.execute_steps(setup, client, round, steps)?;
                }
                Step::Send { node, message } => {
                    self.running(client, round).links[node].mails.push(Mail {
                        message,
                        arrived: false,
                    });
                }
            }
        }
        // Drop the replies in flight to a finished round, since they can no longer have an effect.
        if self.clients[client].rounds[round].round.is_done() {
            for link in &mut self.running(client, round).links {
                link.reply = None;
            }
        }
        Ok(())
    }

    fn tell(
        &mut self,
        setup: &Setup,
        client: usize,
        round: usize,
        outcome: Outcome,
    ) -> Result<(), &'static str> {
        let now = self.now;
        let running = self.running(client, round);
        let is_release = matches!(running.round.request, Request::Release { .. });
        assert!(!running.told || is_release, "told twice");
        running.told = true;
        let lease = running.ttl;
        let (Outcome::Acquired { token, validity } | Outcome::Renewed { token, validity }) =
            outcome
        else {
            return Ok(());
        };
        let validity = u32::try_from(validity).expect("short");
        let valid = if setup.fault == Some(Fault::IgnoresValidity) {
            lease
        } else {
            validity
        };
        // Round up, so that a partial tick of validity is checked too.
        let until = now + valid.div_ceil(TICK);
        let state = &mut self.clients[client];
        state.until = state.until.max(until);
        state.token = Some(token);
        if setup.shares == [true; 2] {
            return Ok(());
        }
        if self.clients[1 - client].until > now {
            return Err("two holders");
        }
        if self
            .last
            .is_some_and(|(holder, last)| token < last || token == last && holder != client)
        {
            return Err("a token that does not rise");
        }
        self.last = Some((client, token));
        Ok(())
    }

    /// With `setup.tidy`, fails if a hold remains after all clients have finished and all messages have arrived.
    fn is_tidy(&self, setup: &Setup) -> Result<(), &'static str> {
        let is_over = |(state, script): (&Client, &[Op])| {
            // A client has finished when it has run its whole script. It also finishes early if its acquire failed,
            // because it then has nothing to renew or release.
            let is_through = state.rounds.len() == script.len()
                || state.token.is_none() && !state.rounds.is_empty();
            is_through
                && state.rounds.iter().all(|running| {
                    let has_answers = running.links.iter().any(|link| link.reply.is_some());
                    running.round.is_done() && running.told && !has_answers
                })
        };
        let is_checked = setup.tidy
            && self.on_their_way() == 0
            && self.clients.iter().zip(setup.scripts).all(is_over);
        if is_checked && self.nodes.iter().any(Node::is_held) {
            return Err("a hold that stays behind");
        }
        Ok(())
    }

    /// Whether the search can stop at this state, because all clients have finished their scripts. Always false with
    /// `setup.tidy`, which needs the remaining messages to be delivered.
    fn is_settled(&self, setup: &Setup) -> bool {
        if setup.tidy {
            return false;
        }
        self.clients
            .iter()
            .zip(setup.scripts)
            .all(|(state, script)| {
                state.rounds.len() == script.len()
                    && state.rounds.last().is_none_or(|running| running.told)
            })
    }

    /// Whether delivering `mail` is known to have no further effect, so that the search can skip it.
    fn is_dead(&self, client: usize, running: &Running, link: usize, mail: Mail) -> bool {
        if self.repeats > 0 {
            return false;
        }
        if mail.arrived {
            return true;
        }
        let is_awaited =
            !running.round.is_done() && !matches!(running.round.members[link], Member::Replied(_));
        let grants = |message| matches!(message, Message::Vote { .. } | Message::Relock { .. });
        let may_be_granted = || {
            let rounds = self.clients[client].rounds.iter();
            let mut mails = rounds.flat_map(|running| &running.links[link].mails);
            mails.any(|mail| !mail.arrived && grants(mail.message))
        };
        let holds = || {
            let node = &self.nodes[link];
            // A node whose key is gone may still reserve the lock in memory. Count that as a hold, because the message
            // could end the reservation, and so still has an effect.
            node.hold().map_or(node.until().is_some(), |hold| {
                usize::from(hold.owner) == client
            })
        };
        // `holds` uses `link` as a node index, which is correct when both clients use all nodes (`is_symmetric`). In
        // other setups, assume that the message can still have an effect.
        self.is_symmetric && !is_awaited && !grants(mail.message) && !holds() && !may_be_granted()
    }

    /// The number of undelivered messages to nodes, not counting those that `is_dead` lets the search skip.
    fn on_their_way(&self) -> usize {
        let mut count = 0;
        for (client, state) in self.clients.iter().enumerate() {
            for running in &state.rounds {
                for (index, link) in running.links.iter().enumerate() {
                    let mails = link.mails.iter().filter(|mail| !mail.arrived);
                    count += mails
                        .filter(|mail| !self.is_dead(client, running, index, **mail))
                        .count();
                }
            }
        }
        count
    }

    /// A hash of the state, for deduplication. It ignores the order of the nodes if they are interchangeable.
    fn key(&self) -> u64 {
        let mut nodes: Vec<u64> = Vec::new();
        for (index, node) in self.nodes.iter().enumerate() {
            let mut hash = Digest::default();
            hash.put(node.highest);
            hash.put(node.restarting_until.map_or(0, u64::from));
            hash.put(node.ended);
            if let Some(hold) = node.hold() {
                hash.put(hold.owner.into());
                hash.put(hold.attempt.0);
                hash.put(hold.token.get());
                hash.put(hold.until.into());
            } else {
                node.put_key(&mut hash);
            }
            node.memory.hash(&mut hash);
            for (client, state) in self.clients.iter().enumerate() {
                for running in &state.rounds {
                    self.put_link(&mut hash, client, running, index);
                }
            }
            nodes.push(hash.0);
        }
        if self.is_symmetric {
            nodes.sort_unstable();
        }
        let mut hash = Digest::default();
        for node in nodes {
            hash.put(node);
        }
        hash.put(self.now.into());
        hash.put(self.repeats.into());
        hash.put(self.losses.into());
        hash.put(self.jumps.into());
        let token = |token: Option<Token>| token.map_or(0, Token::get);
        hash.put(self.last.map_or(0, |(client, _)| client as u64));
        hash.put(token(self.last.map(|(_, token)| token)));
        for state in &self.clients {
            hash.put(state.until.into());
            hash.put(token(state.token));
            hash.put(state.rounds.len() as u64);
            for Running { round, told, .. } in state.rounds.iter().map(Rc::as_ref) {
                hash.put(u64::from(*told));
                hash.put(round.start.0);
                match round.stage {
                    Stage::Open => hash.put(1),
                    Stage::Settling(token) => hash.put(token.get()),
                    Stage::Held(token, attempt) => {
                        hash.put(token.get());
                        hash.put(attempt.0);
                    }
                    Stage::Ended(attempt) => {
                        hash.put(3);
                        hash.put(attempt.0);
                    }
                    Stage::Over => hash.put(2),
                }
            }
        }
        hash.0
    }

    fn put_link(&self, hash: &mut Digest, client: usize, running: &Running, index: usize) {
        hash.put(LINK);
        let Some(link) = running.links.get(index) else {
            return;
        };
        // Leave the replies of a finished round out of the hash, since they can no longer have an effect.
        if !running.round.is_done() {
            match running.round.members[index] {
                Member::Asked => hash.put(1),
                Member::Settling => hash.put(2),
                Member::Replied(reply) => hash.reply(reply),
            }
            match link.reply {
                None => hash.put(3),
                Some(reply) => hash.reply(reply),
            }
        }
        for mail in &link.mails {
            if self.is_dead(client, running, index, *mail) {
                continue;
            }
            hash.put(u64::from(mail.arrived));
            match mail.message {
                Message::Vote { .. } => hash.put(1),
                Message::Settle { from, to, .. } => {
                    hash.put(2);
                    hash.put(from.get());
                    hash.put(to.get());
                }
                Message::Unvote { .. } => hash.put(3),
                Message::Renew { .. } => hash.put(4),
                Message::Relock {
                    token, at, within, ..
                } => {
                    hash.put(5);
                    hash.put(token.get());
                    hash.put(at.0);
                    hash.put(within);
                }
                Message::Release { .. } => hash.put(6),
            }
        }
    }
}

/// Separates the data of different rounds in a hash.
const LINK: u64 = 1 << 40;

/// A fast, non-cryptographic hasher for sequences of integers.
#[derive(Default)]
pub(super) struct Digest(u64);

impl Hasher for Digest {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.put(u64::from(*byte));
        }
    }

    fn write_u32(&mut self, value: u32) {
        self.put(value.into());
    }

    fn write_u64(&mut self, value: u64) {
        self.put(value);
    }

    fn write_usize(&mut self, value: usize) {
        self.put(value as u64);
    }
}

impl Digest {
    fn put(&mut self, value: u64) {
        let mixed = (self.0 ^ value.wrapping_add(0x9E37_79B9_7F4A_7C15))
            .wrapping_mul(0xD6E8_FEB8_6659_FD93);
        self.0 = mixed ^ (mixed >> 32);
    }

    fn reply(&mut self, reply: NodeReply) {
        match reply {
            NodeReply::Granted(token) => {
                self.put(10);
                self.put(token.get());
            }
            NodeReply::Renewed { token, attempt } => {
                self.put(11);
                self.put(token.get());
                self.put(attempt.0);
            }
            NodeReply::NoLock { at } => {
                self.put(12);
                self.put(at.0);
            }
            NodeReply::Refused => self.put(13),
            NodeReply::Released(attempt) => {
                self.put(14);
                self.put(attempt.0);
            }
            NodeReply::NotYours => self.put(15),
            NodeReply::Failed => self.put(16),
            NodeReply::Unknown => self.put(17),
        }
    }
}

const ONCE: &[Op] = &[Op::Acquire(3)];
const RELEASES: &[Op] = &[Op::Acquire(3), Op::Release(true)];

/// The environment variable that increases [`Setup::late`] in the searches that must pass.
const MORE_LATE: &str = "REDIS_LOCK_SEARCH_LATE";

/// Two clients acquire once each. One node's highest token is ahead of all clocks, and the second client's coordinator
/// has a clock that is behind.
const BASE: Setup = Setup {
    scripts: [ONCE, ONCE],
    highest: &[EPOCH + 3, 0, 0],
    behind: [0, 1],
    ..PLAIN
};

/// Asserts that the search finds no violation.
#[track_caller]
fn holds(setup: Setup) {
    let more = std::env::var(MORE_LATE).map_or(0, |more| more.parse().expect("a number"));
    let late = setup.late + more;
    let states = search(&Setup { late, ..setup }).expect("what must be true");

    assert!(states > 10, "only {states} states");
}

#[track_caller]
fn fails(setup: Setup, what: &str) {
    let violation = search(&setup).expect_err("a rule that nothing depends on");
    assert_eq!(violation.what, what, "{violation:?}");
}

const TWO_HOLDERS: &str = "two holders";
const NO_RISE: &str = "a token that does not rise";
const LEFT: &str = "a hold that stays behind";

#[test]
fn competing_acquires_are_safe_with_delayed_replies() {
    let prompt = false;
    holds(Setup { prompt, ..BASE });
}

#[test]
fn competing_acquires_are_safe_with_node_timeouts() {
    let times_out = true;
    holds(Setup { times_out, ..BASE });
}

#[test]
fn competing_acquires_are_safe_with_client_disconnects() {
    let clients_go = true;
    let late = 2;
    holds(Setup {
        late,
        clients_go,
        ..BASE
    });
}

#[test]
fn competing_acquires_are_safe_with_a_duplicated_message() {
    let late = 2;
    holds(Setup {
        repeats: 1,
        late,
        ..BASE
    });
}

#[test]
fn competing_acquires_are_safe_when_one_is_retried() {
    let scripts = [&[Op::Acquire(3), Op::Acquire(3)], ONCE];
    holds(Setup { scripts, ..BASE });
}

#[test]
fn competing_acquires_are_safe_on_five_nodes() {
    const FIVE: &[usize] = &[0, 1, 2, 3, 4];
    holds(Setup {
        reach: [FIVE, FIVE],
        highest: &[EPOCH + 3, 0, 0, 0, 0],
        late: 2,
        ..BASE
    });
}

#[test]
fn two_holders_occur_if_coordinators_have_disjoint_node_lists() {
    let reach: [&[usize]; 2] = [&[0], &[1, 2]];
    fails(Setup { reach, ..BASE }, TWO_HOLDERS);
}

#[test]
fn two_holders_occur_if_client_ignores_lease_validity() {
    let fault = Some(Fault::IgnoresValidity);
    fails(Setup { fault, ..BASE }, TWO_HOLDERS);
}

#[test]
fn tokens_fail_to_rise_if_not_written_back_to_a_majority() {
    let fault = Some(Fault::SettlesNothing);
    fails(Setup { fault, ..BASE }, NO_RISE);
}

#[test]
fn tokens_fail_to_rise_if_a_faulty_node_ignores_written_back_tokens() {
    let scripts = [RELEASES, ONCE];
    let late = 2;
    let right = Setup {
        scripts,
        late,
        ..BASE
    };
    holds(right);
    let fault = Some(Fault::SeesOnlyOwn);
    fails(Setup { fault, ..right }, NO_RISE);
}

#[test]
fn late_release_ends_the_owners_next_hold_unless_it_has_a_token() {
    const WITH: &[Op] = &[Op::Acquire(3), Op::Release(true), Op::Acquire(3)];
    const WITHOUT: &[Op] = &[Op::Acquire(3), Op::Release(false), Op::Acquire(3)];
    let right = Setup {
        scripts: [WITH, ONCE],
        highest: &[0, 0, 0],
        step: 2,
        late: 0,
        ..BASE
    };
    holds(right);
    fails(
        Setup {
            scripts: [WITHOUT, ONCE],
            ..right
        },
        TWO_HOLDERS,
    );
}

#[test]
fn tokens_fail_to_rise_if_token_write_back_can_grant_a_lock() {
    let right = Setup {
        scripts: [&[Op::Acquire(3), Op::Renew(3, true)], RELEASES],
        step: 2,
        late: 0,
        repeats: 1,
        ..BASE
    };
    holds(right);
    let fault = Some(Fault::SettlesAnything);
    fails(Setup { fault, ..right }, NO_RISE);
}

#[test]
fn tokens_fail_to_rise_if_a_node_restores_a_missing_hold_after_the_deadline() {
    let right = Setup {
        scripts: [
            &[Op::Acquire(3), Op::Renew(3, true), Op::Renew(3, true)],
            RELEASES,
        ],
        highest: &[0, 0, 0],
        step: 2,
        ..BASE
    };
    holds(right);
    let fault = Some(Fault::RelocksAtAnyTime);
    fails(Setup { fault, ..right }, NO_RISE);
}

#[test]
fn two_holders_occur_if_renewal_can_shorten_a_lease() {
    let right = Setup {
        scripts: [&[Op::Acquire(6), Op::Renew(2, true)], ONCE],
        late: 2,
        ..BASE
    };
    holds(right);
    let fault = Some(Fault::Shortens);
    fails(Setup { fault, ..right }, TWO_HOLDERS);
}

#[test]
fn two_holders_occur_if_node_votes_at_once_after_data_loss() {
    let right = Setup {
        highest: &[0, 0, 0],
        horizon: 4,
        late: 2,
        losses: 1,
        ..BASE
    };
    holds(right);
    fails(Setup { delay: 0, ..right }, TWO_HOLDERS);
}

/// Checks that a forward jump of one node's wall clock, at any moment, never leads to two holders. A second search lets
/// the nodes rely on key expiry alone, and must find two holders.
#[test]
fn wall_clock_jump_gives_two_holders_only_if_nodes_trust_key_expiry() {
    let right = Setup {
        jumps: 1,
        late: 2,
        ..BASE
    };
    holds(right);
    let fault = Some(Fault::TrustsClock);
    fails(Setup { fault, ..right }, TWO_HOLDERS);
    let renews = &[Op::Acquire(3), Op::Renew(3, true)];
    holds(Setup {
        scripts: [renews, RELEASES],
        late: 1,
        ..right
    });
}

/// Shows a known limit. A node grants a token that is far ahead of the clocks, and then loses its data. After a delay
/// it votes again, taking its clock as its highest token. If the clock has not reached the forgotten token by then, the
/// next holder can get a lower token.
#[test]
fn tokens_can_fall_when_node_loses_a_token_far_ahead_of_its_clock() {
    fails(
        Setup {
            horizon: 4,
            losses: 1,
            ..BASE
        },
        NO_RISE,
    );
}

/// A setup that checks for leftover holds. Both clients acquire and release, and time stands still, so no lease
/// expires.
const TIDY: Setup = Setup {
    scripts: [RELEASES, RELEASES],
    horizon: 0,
    tidy: true,
    ..BASE
};

#[test]
fn no_node_keeps_a_released_hold_once_all_messages_arrive() {
    holds(Setup {
        clients_go: true,
        ..TIDY
    });
    let renews = &[Op::Acquire(3), Op::Renew(3, true), Op::Release(true)];
    holds(Setup {
        scripts: [renews, RELEASES],
        highest: &[0, 0, 0],
        ..TIDY
    });
    // Disable the `UNVOTE`s that follow a release. The search must then find a leftover hold, on a node that had stored
    // another token or that got the `VOTE` after the release.
    let fault = Some(Fault::ReleasesOnce);
    fails(Setup { fault, ..TIDY }, LEFT);
}

#[test]
fn delayed_renewal_does_not_restore_a_shared_lock_that_its_owner_has_released() {
    let right = Setup {
        scripts: [
            &[Op::Acquire(3), Op::Renew(3, true), Op::Release(true)],
            RELEASES,
        ],
        shares: [true; 2],
        highest: &[0, 0, 0],
        behind: [0, 0],
        ..TIDY
    };
    holds(right);
    let fault = Some(Fault::ForgetsEnds);
    fails(Setup { fault, ..right }, LEFT);
}

#[test]
fn restoring_a_missing_hold_never_lets_a_reader_and_a_writer_hold_together() {
    for shares in [[true, false], [false, true]] {
        holds(Setup {
            scripts: [&[Op::Acquire(3), Op::Renew(3, true)], ONCE],
            shares,
            highest: &[0, 0, 0],
            step: 2,
            ..BASE
        });
    }
}

#[test]
fn late_vote_leaves_a_stale_hold_if_node_forgets_ended_attempts() {
    let right = Setup { repeats: 1, ..TIDY };
    holds(right);
    let fault = Some(Fault::ForgetsEnds);
    fails(Setup { fault, ..right }, LEFT);
}
