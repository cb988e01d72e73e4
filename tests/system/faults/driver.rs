//! Drives many clients from one thread.
//!
//! Each client is one owner with at most one request in flight. When a client loses a connection or is forced to
//! disconnect, its owner is *dead* and the client continues as a new owner. An extra client, the *caretaker*, releases
//! the locks that dead owners leave behind. It also inspects holders and queues, deletes locks, and disconnects
//! clients.

use std::fmt::Write;
use std::io;
use std::mem;
use std::time::Duration;

use mio::{Events, Poll};

use super::connection::{Connection, encode};
use super::history::{Break, History, Kind, Look, MS, Mode, NEVER, Op, Outcome};
use super::stage::{LOCKS, Stage};
use testkit::Reply;
use testkit::random::Random;

/// The number of clients that compete for locks. One more client, the caretaker, inspects locks and cleans up.
const CLIENTS: usize = 48;

/// Locks from this index on are also requested in shared mode.
const FIRST_SHARED: usize = LOCKS - 4;

/// The `LIMIT` argument of requests that use a lock as a semaphore.
const LIMIT: usize = 3;

/// How long a client pauses before it reconnects, in nanoseconds.
const REST: u64 = 3 * MS;

/// How long a client backs off after `QUIET` or `NOREPLICAS`.
const LONG_REST: u64 = 500 * MS;

/// The minimum interval between two actions of the caretaker, the client that inspects locks and cleans up.
const ROUND: u64 = MS / 2;

/// How long `Driver::drain` waits for the clients to finish their requests and release their locks.
const DRAIN: u64 = 60_000 * MS;

/// The server behaviour that clients must expect in a scenario.
#[derive(Clone, Copy)]
pub(super) struct Manners {
    /// The error codes that the scenario's faults may cause.
    pub(super) errors: &'static [&'static str],
    /// Whether the locks are spread over the slots of a cluster. If so, clients send no multi-key requests.
    pub(super) is_cluster: bool,
}

/// A lock that a client believes it holds.
#[derive(Clone, Copy)]
struct Held {
    key: usize,
    token: i64,
    count: u64,
    mode: Mode,
}

enum Request {
    /// A lock command on `keys`.
    Lock {
        keys: Vec<usize>,
        kind: Kind,
    },
    /// `LOCK.INFO` followed by `LOCK.QUEUE`. `info` keeps the first reply until the second arrives.
    Look {
        key: usize,
        info: Option<Reply>,
    },
    /// Releases a lock on behalf of an owner that has disconnected.
    ReleaseFor {
        key: usize,
        owner: u32,
    },
    Delete {
        key: usize,
    },
}

impl Request {
    /// The request's first key, which is used for routing.
    fn key(&self) -> usize {
        match self {
            Self::Lock { keys, .. } => keys[0],
            Self::Look { key, .. } | Self::ReleaseFor { key, .. } | Self::Delete { key } => *key,
        }
    }
}

struct Pending {
    request: Request,
    text: String,
    sent: u64,
    connection: usize,
    /// The number of replies to skip before this request's own: 1 while the reply to a preceding `ASKING` is due.
    before: usize,
}

struct Client {
    owner: u32,
    /// Indexes into `Driver::connections`.
    connections: Vec<usize>,
    pending: Option<Pending>,
    holds: Vec<Held>,
    rests_until: u64,
}

/// The clients of a run and their recorded history.
pub(super) struct Driver<'a> {
    stage: &'a Stage,
    manners: Manners,
    random: Random,
    poll: Poll,
    events: Events,
    /// Each connection with the index of its client.
    connections: Vec<Option<(Connection, usize)>>,
    /// The competing clients, followed by the caretaker, which inspects locks and cleans up.
    clients: Vec<Client>,
    /// Whether each owner has disconnected, indexed by owner number.
    dead: Vec<bool>,
    history: History,
    /// Descriptions of unexpected replies. Any entry fails the test.
    odd: Vec<String>,
    is_draining: bool,
    /// How many locks in a row `drain` has found free while the competing clients were idle. Draining is complete when
    /// this reaches `LOCKS`.
    found_free: usize,
    /// A counter that selects the next lock to inspect, modulo `LOCKS`.
    next_look: usize,
    /// The `(lock, owner)` pairs that must be released because the owner has disconnected.
    to_release: Vec<(usize, u32)>,
}

impl<'a> Driver<'a> {
    pub(super) fn new(stage: &'a Stage, manners: Manners, random: Random) -> io::Result<Self> {
        let mut driver = Self {
            stage,
            manners,
            random,
            poll: Poll::new()?,
            events: Events::with_capacity(CLIENTS * 2),
            connections: Vec::new(),
            clients: Vec::new(),
            dead: Vec::new(),
            history: History::default(),
            odd: Vec::new(),
            is_draining: false,
            found_free: 0,
            next_look: 0,
            to_release: Vec::new(),
        };
        for _ in 0..=CLIENTS {
            let owner = driver.new_owner();
            driver.clients.push(Client {
                owner,
                connections: Vec::new(),
                pending: None,
                holds: Vec::new(),
                rests_until: 0,
            });
        }
        Ok(driver)
    }

    /// Runs one iteration of the event loop: sends the requests that are due, and processes available replies.
    pub(super) fn turn(&mut self) {
        if self.stage.are_all_to_move() {
            (0..self.clients.len()).for_each(|index| self.die(index));
            self.stage.have_hung_up();
        }
        let now = self.stage.clock.now();
        for index in 0..self.clients.len() {
            let client = &self.clients[index];
            let rests = client.rests_until > now || self.stage.are_clients_resting();
            if client.pending.is_none() && !rests {
                self.act(index);
            }
        }
        let mut events = mem::replace(&mut self.events, Events::with_capacity(0));
        let polled = self.poll.poll(&mut events, Some(Duration::from_millis(1)));
        if let Err(error) = polled {
            assert_eq!(error.kind(), io::ErrorKind::Interrupted, "{error}");
        }
        let before = self.history.ops.len();
        for event in &events {
            self.receive(event.token().0);
        }
        self.events = events;
        self.stage.count_done(self.history.ops.len() - before);
    }

    /// The number of operations added to the history since the last `drain`.
    pub(super) fn done(&self) -> usize {
        self.history.ops.len()
    }

    /// Lets all clients finish waiting and release their locks. Requests that never finish are recorded as open.
    /// Returns the history and the unexpected replies since the previous call.
    pub(super) fn drain(&mut self) -> (History, Vec<String>) {
        self.is_draining = true;
        self.found_free = 0;
        let end = self.stage.clock.now() + DRAIN;
        while self.found_free < LOCKS && self.stage.clock.now() < end {
            self.turn();
        }
        if self.found_free < LOCKS {
            self.odd
                .push("something is left when everybody is gone".to_owned());
            for index in 0..CLIENTS {
                if let Some(pending) = self.clients[index].pending.take() {
                    self.write_down(index, &pending, NEVER, Outcome::Open);
                }
                self.die(index);
            }
        }
        self.is_draining = false;
        (mem::take(&mut self.history), mem::take(&mut self.odd))
    }

    fn new_owner(&mut self) -> u32 {
        self.dead.push(false);
        u32::try_from(self.dead.len() - 1).unwrap()
    }

    /// Sends an idle client's next request, if it has one.
    fn act(&mut self, index: usize) {
        let request = if index == CLIENTS {
            Some(self.next_care())
        } else {
            self.next_request(index)
        };
        if let Some((request, text)) = request {
            let port = self.stage.port(request.key());
            self.send(index, request, text, port, false);
        }
    }

    /// Picks the next request of the caretaker (the clean-up client). It releases the lock of a disconnected owner if
    /// there is one, and otherwise inspects the next lock. Occasionally it deletes a lock or disconnects a client.
    fn next_care(&mut self) -> (Request, String) {
        let now = self.stage.clock.now();
        self.clients[CLIENTS].rests_until = now + ROUND;
        if let Some((key, owner)) = self.to_release.pop() {
            let text = format!("LOCK.RELEASE {} {}", name(key), owner_name(owner));
            return (Request::ReleaseFor { key, owner }, text);
        }
        if !self.is_draining {
            match self.random.below(400) {
                0..3 => {
                    let key = self.random.below(LOCKS);
                    return (Request::Delete { key }, format!("DEL {}", name(key)));
                }
                3..5 => {
                    let index = self.random.below(CLIENTS);
                    self.die(index);
                }
                _ => {}
            }
        }
        let key = self.next_look % LOCKS;
        self.next_look += 1;
        let text = format!("LOCK.INFO {0}\nLOCK.QUEUE {0} COUNT 1000", name(key));
        (Request::Look { key, info: None }, text)
    }

    /// Picks a random next request for client `index`. While draining, returns only releases, or `None` if the client
    /// holds no lock.
    fn next_request(&mut self, index: usize) -> Option<(Request, String)> {
        let client = &self.clients[index];
        let owner = owner_name(client.owner);
        let held = match client.holds.len() {
            0 => None,
            count => Some(client.holds[self.random.below(count)]),
        };
        let Some(held) = held else {
            if self.is_draining {
                return None;
            }
            return Some(match self.random.below(25) {
                0 => lock_request(self.random.below(LOCKS), Kind::Release, &owner, 0),
                _ => self.acquire(index),
            });
        };
        let chance = self.random.below(100);
        let ttl = self.ttl();
        let (key, token) = (held.key, held.token);
        Some(match chance {
            _ if self.is_draining => lock_request(key, Kind::Release, &owner, token),
            0..55 => lock_request(key, Kind::Release, &owner, token),
            55..64 => lock_request(key, Kind::Renew { ttl }, &owner, token),
            64..71 => lock_request(key, Kind::Guard, &owner, token),
            71..80 if held.mode == Mode::Exclusive => {
                self.acquire_of(key, Mode::Exclusive, true, index)
            }
            71..82 => {
                let kind = Kind::Acquire {
                    mode: held.mode,
                    is_reentrant: false,
                    ttl,
                    block: None,
                };
                lock_request(key, kind, &owner, token)
            }
            _ => self.acquire(index),
        })
    }

    fn ttl(&mut self) -> u64 {
        if self.random.chance(85) {
            self.stage.ttl()
        } else {
            self.random.brief().unsigned_abs()
        }
    }

    /// Builds a random acquire request, for a lock that the client does not hold yet if there is one.
    fn acquire(&mut self, index: usize) -> (Request, String) {
        let owner = owner_name(self.clients[index].owner);
        let holds: Vec<usize> = self.clients[index]
            .holds
            .iter()
            .map(|held| held.key)
            .collect();
        let mut key = self.random.below(LOCKS);
        while holds.contains(&key) && holds.len() < LOCKS {
            key = (key + 1) % LOCKS;
        }
        let other = (key + 1) % FIRST_SHARED;
        let may_be_several = !self.manners.is_cluster && key < FIRST_SHARED;
        if may_be_several && !holds.contains(&other) && self.random.chance(5) {
            return self.acquire_several(&[key, other], &owner);
        }
        let mode = match self.random.below(5) {
            _ if key < FIRST_SHARED => Mode::Exclusive,
            0..2 => Mode::Shared,
            2 => Mode::Limit(LIMIT, 1),
            3 => Mode::Limit(LIMIT, 1 + self.random.below(LIMIT)),
            _ => Mode::Exclusive,
        };
        let is_reentrant = mode == Mode::Exclusive && self.random.chance(50);
        self.acquire_of(key, mode, is_reentrant, index)
    }

    fn block(&mut self) -> Option<u64> {
        match self.random.below(10) {
            0..5 => Some(0),
            5..7 => Some(self.random.brief().unsigned_abs()),
            _ => None,
        }
    }

    fn acquire_of(
        &mut self,
        key: usize,
        mode: Mode,
        is_reentrant: bool,
        index: usize,
    ) -> (Request, String) {
        let client = &self.clients[index];
        let owner = owner_name(client.owner);
        // Deadlock detection misses cycles that involve a wait for a `LIMIT` permit, or that span cluster nodes. So a
        // request that could be part of such a cycle needs a timeout.
        let is_bounded =
            matches!(mode, Mode::Limit(..)) || self.manners.is_cluster && !client.holds.is_empty();
        let ttl = self.ttl();
        let block = match self.block() {
            Some(0) if is_bounded => Some(self.random.brief().unsigned_abs()),
            block => block,
        };
        let kind = Kind::Acquire {
            mode,
            is_reentrant,
            ttl,
            block,
        };
        let (request, mut text) = lock_request(key, kind, &owner, 0);
        if self.random.chance(5) {
            text.push_str(" WATCHDOG");
        }
        if self.random.chance(10) {
            let _ = write!(text, " REQID r{}", self.history.ops.len());
        }
        (request, text)
    }

    fn acquire_several(&mut self, keys: &[usize], owner: &str) -> (Request, String) {
        let (ttl, block) = (self.ttl(), self.block());
        let mut text = format!("LOCK.MACQUIRE {}", keys.len());
        for key in keys {
            let _ = write!(text, " {}", name(*key));
        }
        let _ = write!(text, " {owner} {ttl}");
        if let Some(timeout) = block {
            let _ = write!(text, " BLOCK {timeout}");
        }
        let kind = Kind::Acquire {
            mode: Mode::Exclusive,
            is_reentrant: false,
            ttl,
            block,
        };
        let keys = keys.to_vec();
        (Request::Lock { keys, kind }, text)
    }

    /// Sends a request from client `index` to the server at `port`, preceded by `ASKING` if `is_asking` is true.
    fn send(&mut self, index: usize, request: Request, text: String, port: u16, is_asking: bool) {
        let Some(connection) = self.connection(index, port) else {
            self.rest(index);
            return;
        };
        let mut bytes = String::with_capacity(160);
        if is_asking {
            encode("ASKING", &mut bytes);
        }
        text.lines().for_each(|line| encode(line, &mut bytes));
        let sent = self.stage.clock.now();
        self.clients[index].pending = Some(Pending {
            request,
            text,
            sent,
            connection,
            before: usize::from(is_asking),
        });
        let stream = self.connections[connection].as_mut();
        if stream.is_none_or(|(stream, _)| stream.send(bytes.as_bytes()).is_err()) {
            self.die(index);
        }
    }

    /// The index of a client's connection to `port`. Connects if there is none.
    fn connection(&mut self, index: usize, port: u16) -> Option<usize> {
        let open = self.clients[index].connections.iter().find(|place| {
            let connection = self.connections[**place].as_ref();
            connection.is_some_and(|(connection, _)| connection.port() == port)
        });
        if let Some(place) = open {
            return Some(*place);
        }
        let free = self.connections.iter().position(Option::is_none);
        let place = free.unwrap_or(self.connections.len());
        let connection = Connection::open(port, self.poll.registry(), place).ok()?;
        if place == self.connections.len() {
            self.connections.push(None);
        }
        self.connections[place] = Some((connection, index));
        self.clients[index].connections.push(place);
        Some(place)
    }

    fn rest(&mut self, index: usize) {
        self.clients[index].rests_until = self.stage.clock.now() + REST;
    }

    /// Reads and processes the available replies on a connection.
    fn receive(&mut self, place: usize) {
        let Some(Some((connection, index))) = self.connections.get_mut(place) else {
            return;
        };
        let index = *index;
        let is_open = connection.receive();
        while let Some(Some((connection, _))) = self.connections.get_mut(place) {
            let Some(reply) = connection.next_reply() else {
                break;
            };
            self.take_reply(index, reply);
        }
        if !is_open && self.connections.get(place).is_some_and(Option::is_some) {
            self.die(index);
        }
    }

    /// Closes a client's connections, marks its owner as dead without releasing its locks, and assigns a new owner.
    fn die(&mut self, index: usize) {
        if let Some(pending) = self.clients[index].pending.take() {
            self.write_down(index, &pending, NEVER, Outcome::Unknown);
        }
        for place in mem::take(&mut self.clients[index].connections) {
            self.connections[place] = None;
        }
        self.dead[self.clients[index].owner as usize] = true;
        let owner = self.new_owner();
        let client = &mut self.clients[index];
        client.owner = owner;
        client.holds.clear();
        self.rest(index);
    }

    fn write_down(&mut self, index: usize, pending: &Pending, returned: u64, outcome: Outcome) {
        let (keys, kind, owner, is_for_dead) = match &pending.request {
            Request::Lock { keys, kind } => (&keys[..], *kind, self.clients[index].owner, false),
            Request::ReleaseFor { key, owner } => {
                (std::slice::from_ref(key), Kind::Release, *owner, true)
            }
            Request::Delete { key } => {
                let (key, from, to) = (Some(*key), pending.sent, returned);
                self.history.breaks.push(Break { key, from, to });
                return;
            }
            Request::Look { .. } => return,
        };
        for key in keys {
            self.history.ops.push(Op {
                owner,
                key: *key,
                kind,
                sent: pending.sent,
                returned,
                outcome,
                is_for_dead,
            });
        }
    }

    fn take_reply(&mut self, index: usize, reply: Reply) {
        let returned = self.stage.clock.now();
        let Some(mut pending) = self.clients[index].pending.take() else {
            self.odd.push(format!("a reply to nothing: {reply:?}"));
            return;
        };
        if pending.before > 0 {
            pending.before -= 1;
            self.clients[index].pending = Some(pending);
            return;
        }
        if let Request::Look { key, info } = &mut pending.request
            && reply.error_code().is_none()
        {
            if let Some(info) = info.take() {
                let key = *key;
                self.look(key, pending.sent, returned, &info, &reply);
            } else {
                *info = Some(reply);
                self.clients[index].pending = Some(pending);
            }
            return;
        }
        if let Some(code) = reply.error_code() {
            let is_guard = matches!(
                &pending.request,
                Request::Lock {
                    kind: Kind::Guard,
                    ..
                }
            );
            if !(is_guard && matches!(code, "NOTHELD" | "RESTARTED")) {
                self.take_error(index, pending, returned, &reply);
                return;
            }
        }
        let outcome = match (&pending.request, &reply) {
            (
                Request::Lock {
                    kind: Kind::Acquire { .. },
                    ..
                },
                Reply::Int(token),
            ) => Outcome::Granted(*token),
            (
                Request::Lock {
                    kind: Kind::Acquire { .. },
                    ..
                },
                reply,
            ) if reply.is_nil() => Outcome::Nil,
            (
                Request::Lock {
                    kind: Kind::Guard, ..
                },
                Reply::Error(_),
            ) => Outcome::Answer(0),
            (_, Reply::Int(answer)) => Outcome::Answer(*answer),
            _ => {
                self.odd.push(format!("{}: {reply:?}", pending.text));
                Outcome::Refused
            }
        };
        self.write_down(index, &pending, returned, outcome);
        if let Request::Lock { keys, kind } = pending.request {
            self.learn(index, &keys, kind, outcome);
        }
    }

    /// Updates the client's view of its holds from a reply.
    fn learn(&mut self, index: usize, keys: &[usize], kind: Kind, outcome: Outcome) {
        let holds = &mut self.clients[index].holds;
        for key in keys {
            let held = holds.iter_mut().find(|held| held.key == *key);
            match (kind, outcome, held) {
                (Kind::Acquire { .. }, Outcome::Granted(token), Some(held))
                    if held.token == token =>
                {
                    held.count += 1;
                }
                (Kind::Acquire { mode, .. }, Outcome::Granted(token), _) => {
                    holds.retain(|held| held.key != *key);
                    let (key, count) = (*key, 1);
                    holds.push(Held {
                        key,
                        token,
                        count,
                        mode,
                    });
                }
                (Kind::Release, Outcome::Answer(1), Some(held)) if held.count > 1 => {
                    held.count -= 1;
                }
                (Kind::Release, Outcome::Answer(_), _) | (_, Outcome::Answer(0 | -1), _) => {
                    holds.retain(|held| held.key != *key);
                }
                _ => {}
            }
        }
    }

    /// Handles an error reply, and follows the redirect or backs off as needed.
    fn take_error(&mut self, index: usize, pending: Pending, returned: u64, reply: &Reply) {
        let code = reply.error_code().unwrap_or_default();
        let is_known = matches!(code, "DEADLOCK") || self.manners.errors.contains(&code);
        if !is_known {
            self.odd.push(format!("{}: {reply:?}", pending.text));
        }
        self.write_down(index, &pending, returned, Outcome::Refused);
        let Pending {
            request,
            text,
            connection,
            ..
        } = pending;
        match code {
            "MOVED" | "ASK" | "TRYAGAIN" => {
                let address = reply.as_text().rsplit(':').next();
                let named = address.and_then(|port| port.parse().ok());
                let key = request.key();
                if let (Some(port), "MOVED") = (named, code) {
                    self.stage.send_to(key, port);
                }
                let port = named.unwrap_or_else(|| self.stage.port(key));
                let is_look = matches!(request, Request::Look { .. });
                if is_look {
                    // A `Look` pipelines `LOCK.INFO` and `LOCK.QUEUE`. Close the connection, so that a pending reply to
                    // `LOCK.QUEUE` is not mistaken for the reply to the next request.
                    self.close(index, connection);
                } else if code == "MOVED" && named.is_none() {
                    self.rest(index);
                } else {
                    self.send(index, request, text, port, code == "ASK");
                }
            }
            // The server aborted the blocked request. Continue as a new owner.
            "UNBLOCKED" => self.die(index),
            "DEADLOCK" | "OOM" | "QUEUEFULL" => {}
            "QUIET" | "NOREPLICAS" => self.clients[index].rests_until = returned + LONG_REST,
            _ => {
                // Reconnect after a pause, since the server may have been demoted or may not be ready yet.
                self.close(index, connection);
                self.rest(index);
            }
        }
    }

    /// Closes one connection of an idle client.
    fn close(&mut self, index: usize, place: usize) {
        self.connections[place] = None;
        self.clients[index]
            .connections
            .retain(|other| *other != place);
    }

    /// Processes the replies to `LOCK.INFO` and `LOCK.QUEUE`: schedules releases for holders that have disconnected,
    /// and records the queue for the order check. An empty queue is not recorded, and a queue with one waiter only 20%
    /// of the time.
    fn look(&mut self, key: usize, sent: u64, returned: u64, info: &Reply, queue: &Reply) {
        let owners = info.field("owners").items();
        let names = owners.chunks(2).map(|owner| &owner[0]);
        let holders: Vec<u32> = names.filter_map(owner_of).collect();
        for owner in &holders {
            if self.dead[*owner as usize] {
                self.to_release.push((key, *owner));
            }
        }
        let queue: Vec<u32> = queue
            .items()
            .iter()
            .filter_map(|line| owner_of(line.field("owner")))
            .collect();
        let is_idle = |client: &Client| client.pending.is_none() && client.holds.is_empty();
        let is_free = holders.is_empty() && queue.is_empty();
        if is_free && self.is_draining && self.clients[..CLIENTS].iter().all(is_idle) {
            self.found_free += 1;
        } else {
            self.found_free = 0;
        }
        if queue.len() > 1 || !queue.is_empty() && self.random.chance(20) {
            self.history.looks.push(Look {
                key,
                sent,
                returned,
                queue,
            });
        }
    }
}

/// Builds a request for one lock, and its command text.
fn lock_request(key: usize, kind: Kind, owner: &str, token: i64) -> (Request, String) {
    let lock = name(key);
    let text = match kind {
        Kind::Acquire {
            mode,
            is_reentrant,
            ttl,
            block,
        } => {
            let command = if is_reentrant { "RACQUIRE" } else { "ACQUIRE" };
            let mut text = format!("LOCK.{command} {lock} {owner} {ttl}");
            if let Some(timeout) = block {
                let _ = write!(text, " BLOCK {timeout}");
            }
            match mode {
                Mode::Exclusive => {}
                Mode::Shared => text.push_str(" SHARED"),
                Mode::Limit(limit, permits) => {
                    let _ = write!(text, " LIMIT {limit} PERMITS {permits}");
                }
            }
            text
        }
        Kind::Release => format!("LOCK.RELEASE {lock} {owner}"),
        Kind::Renew { ttl } => format!("LOCK.RENEW {lock} {owner} {ttl}"),
        Kind::Guard => format!("LOCK.GUARD {lock} {token} EXISTS {lock}"),
        _ => unreachable!("these clients send no {kind:?}"),
    };
    let keys = vec![key];
    (Request::Lock { keys, kind }, text)
}

fn name(key: usize) -> String {
    format!("k{key}")
}

fn owner_name(owner: u32) -> String {
    format!("o{owner}")
}

/// Parses an owner name such as `o7` into its number.
fn owner_of(reply: &Reply) -> Option<u32> {
    reply.as_text().strip_prefix('o')?.parse().ok()
}
