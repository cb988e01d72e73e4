//! Model test of grants delivered by Pub/Sub message, using the real engine.
//!
//! Requests and messages arrive late, twice or never. Connections close, and the server crashes and loses writes that
//! were not in its AOF. No client may believe that its lease lasts longer than it does on the server.

use crate::delivery::WaitResult;
use crate::engine::{AcquireOutcome, Caller, Engine, RenewRequest, Request, Wait};
use crate::keyspace::Keyspace;
use crate::lease::{Deadline, Ttl};
use crate::memory::{MemoryKeyspace, Value};
use crate::name::Lock;
use crate::permits::Permits;
use crate::queue::{Client, WaitLimits};
use crate::record::{Owner, RequestId};
use crate::refusal::Refusal;
use crate::rules::{Acquire, Mode, ReleaseOrRenewResult, Requester};
use crate::time::{MonotonicMicros, Now, UnixMicros};
use crate::token::Token;
use crate::watchdog::ClientId;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use std::collections::BTreeMap;
use std::num::NonZeroU32;

const LOCK: Lock<'static> = Lock { db: 0, key: b"k" };
const CLIENTS: usize = 3;

/// A simulated client connection with its id. Requests in this model never block.
#[derive(Debug)]
struct Connection(u64);

impl Client for Connection {
    type Handle = u64;

    fn handle(&self) -> u64 {
        self.0
    }

    fn reply(self, _answer: WaitResult) {
        unreachable!("nobody blocks")
    }
}

impl Caller for Connection {
    type Client = Self;

    fn client_id(&self) -> ClientId {
        ClientId(self.0)
    }

    fn with_user_name<R>(&self, look: impl FnOnce(&[u8]) -> R) -> R {
        look(b"default")
    }

    fn is_user_in_acl(&self, _user: &[u8]) -> bool {
        true
    }

    fn may_publish(&self, _user: &[u8], _channel: &[u8]) -> bool {
        true
    }

    fn may_block(&self) -> bool {
        false
    }

    fn block(&self) -> Result<Self, Refusal> {
        Err(Refusal::Subscribed)
    }
}

/// A deliberately injected bug that the model must detect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mistake {
    CountingFromLastRequest,
    PublishingBeforeFile,
}

/// One attempt to acquire the lock. `number` serves as both owner and request id.
#[derive(Clone, Copy)]
struct Call {
    number: u64,
    ttl: u64,
    keep: u64,
    mode: Mode,
    first_sent: u64,
    last_sent: u64,
    /// The token and lease end that the client believes it has.
    belief: Option<(Token, u64)>,
}

struct World {
    mistake: Option<Mistake>,
    engine: Engine<Connection>,
    keys: MemoryKeyspace,
    file: BTreeMap<(i32, Vec<u8>), Value>,
    ms: u64,
    calls: [Option<Call>; CLIENTS],
    connections: [u64; CLIENTS],
    /// Every acquire request that was sent, with its client's index. A step can deliver any of the last four, to
    /// simulate a delayed or duplicated request.
    requests: Vec<(usize, Call)>,
    grants_by_message: usize,
}

fn new_engine() -> Engine<Connection> {
    let mut engine = Engine::default();
    engine.wait_limits = WaitLimits {
        total: 100,
        per_lock: 100,
        per_user: 100,
        kept_places_per_client: 100,
        blocked: 0,
    };
    engine
}

fn owner(name: &str) -> Owner<'_> {
    Owner::new(name.as_bytes()).expect("in range")
}

/// Picks one of the last four items, depending on `choice`. Returns `None` if there are too few items for that choice.
fn recent<T: Clone>(items: &[T], choice: u8) -> Option<T> {
    items.iter().rev().nth(usize::from(choice % 4)).cloned()
}

impl World {
    fn new(mistake: Option<Mistake>) -> Self {
        let mut keys = MemoryKeyspace::default();
        keys.has_append_only_file = mistake != Some(Mistake::PublishingBeforeFile);
        Self {
            mistake,
            engine: new_engine(),
            keys,
            file: BTreeMap::new(),
            ms: 1_000,
            calls: [None; CLIENTS],
            connections: [0, 1, 2],
            requests: Vec::new(),
            grants_by_message: 0,
        }
    }

    fn now(&self) -> Now {
        Now {
            wall: UnixMicros(self.ms * 1_000),
            monotonic: MonotonicMicros(self.ms * 1_000),
        }
    }

    fn step(&mut self, [kind, who, choice]: [u8; 3]) {
        let client = usize::from(who) % CLIENTS;
        match kind % 32 {
            0..7 => self.send(client, choice),
            7..9 => {
                if let Some((client, copy)) = recent(&self.requests, choice) {
                    // Send a duplicate of a recent request, sometimes with half the TTL. If a Pub/Sub message has
                    // already promised the client the original TTL, the duplicate must not shorten the lease.
                    let ttl = copy.ttl >> (who % 2);
                    self.acquire(client, Call { ttl, ..copy });
                }
            }
            9..17 => self.read_message(choice),
            17..21 => self.release(client),
            21 => self.renew(client),
            22..26 => self.write_file(),
            26..30 => self.ms += u64::from(choice).pow(3) / 16_000,
            30 if choice < 64 => {
                let (closed, now) = (ClientId(self.connections[client]), self.now());
                self.engine
                    .waits
                    .orphans
                    .connection_closed(closed, now.monotonic.as_millis());
                self.connections[client] += CLIENTS as u64;
            }
            31 if choice < 64 => (self.engine, self.keys.keys) = (new_engine(), self.file.clone()),
            _ => self.read_message(0),
        }
        self.ms += 1;
        let now = self.now();
        self.keys.expire(now.wall.as_millis());
        self.engine.time_out_waiters(now);
        assert!(self.engine.run_timers(&mut self.keys, now));
    }

    /// Writes the AOF, as the server does in each event loop iteration before it sends replies.
    fn write_file(&mut self) {
        self.engine.grant_messages.mark_persisted();
        self.file.clone_from(&self.keys.keys);
    }

    fn send(&mut self, client: usize, choice: u8) {
        let call = self.calls[client].get_or_insert(Call {
            number: self.ms,
            ttl: [300, 900, 3_000][usize::from(choice % 3)],
            keep: [600, 2_000][usize::from(choice / 3 % 2)],
            mode: match choice / 6 % 4 {
                0 => Mode::Shared {
                    limit: NonZeroU32::new(2),
                    permits: Permits::ONE,
                },
                other => Mode::Exclusive {
                    reentrant: other == 1,
                },
            },
            first_sent: self.ms,
            last_sent: self.ms,
            belief: None,
        });
        if call.belief.is_some() {
            return;
        }
        call.last_sent = self.ms;
        let call = *call;
        self.requests.push((client, call));
        let is_delayed = choice > 220;
        if !is_delayed && let Some(token) = self.acquire(client, call) {
            self.believe_reply(client, call, token);
        }
    }

    fn believe_reply(&mut self, client: usize, call: Call, token: Token) {
        self.write_file();
        let belief = Some((token, self.ms + call.ttl));
        self.calls[client] = Some(Call { belief, ..call });
    }

    fn acquire(&mut self, client: usize, call: Call) -> Option<Token> {
        let (name, now) = (call.number.to_string(), self.now());
        let request = Request {
            acquire: Acquire {
                owner: owner(&name),
                ttl: Ttl::clamped(call.ttl),
                request_id: RequestId::new(name.as_bytes()),
                mode: call.mode,
                replayed_token: None,
            },
            wait: Wait::Queue {
                keep_ms: call.keep,
                channel: Some(b"inbox+grant"),
                poll: None,
            },
            wants_watchdog: false,
            reentry_token: None,
            is_out_of_memory: false,
        };
        let caller = Connection(self.connections[client]);
        match self
            .engine
            .acquire(&mut self.keys, LOCK, &request, now, &caller)
        {
            Ok(AcquireOutcome::Granted(token)) => Some(token),
            _ => None,
        }
    }

    fn read_message(&mut self, choice: u8) {
        let (_, message) = recent(&self.keys.published, choice).unwrap_or_default();
        let message = String::from_utf8(message).expect("text");
        let words: Vec<u64> = message.split(' ').flat_map(str::parse).collect();
        let [number, token, span] = words[..] else {
            return;
        };
        for call in self.calls.iter_mut().flatten() {
            let start = match self.mistake {
                Some(Mistake::CountingFromLastRequest) => call.last_sent,
                _ => call.first_sent,
            };
            if call.number == number && call.belief.is_none() && start + span > self.ms {
                call.belief = Token::new(token).map(|token| (token, start + span));
                self.grants_by_message += 1;
            }
        }
    }

    fn renew(&mut self, client: usize) {
        if let Some(call) = self.calls[client]
            && let Some((token, _)) = call.belief
        {
            let (name, now) = (call.number.to_string(), self.now());
            let lease = RenewRequest {
                owner: owner(&name),
                ttl: Ttl::clamped(call.ttl),
                token: Some(token),
                wants_watchdog: false,
            };
            let caller = Connection(self.connections[client]);
            if self
                .engine
                .renew(&mut self.keys, LOCK, &lease, now, &caller)
                == Ok(ReleaseOrRenewResult::Applied)
            {
                self.believe_reply(client, call, token);
            }
        }
    }

    fn release(&mut self, client: usize) {
        if let Some(call) = self.calls[client].take_if(|call| call.belief.is_some()) {
            let (name, now) = (call.number.to_string(), self.now());
            let token = call.belief.map(|(token, _)| token);
            self.engine
                .release(&mut self.keys, LOCK, owner(&name), token, None, now)
                .expect("it is a lock");
        }
    }

    /// Whether the server keeps each lease for as long as its client believes.
    fn is_sound(&mut self) -> bool {
        let now = self.now().wall.as_millis();
        self.calls.iter().flatten().all(|call| {
            let Some((token, end)) = call.belief.filter(|(_, end)| *end > self.ms) else {
                return true;
            };
            let name = call.number.to_string();
            let state =
                self.keys
                    .prune_and_read_state(LOCK, Requester::for_owner(owner(&name)), now);
            let own = state.expect("it is a lock").hold_of(owner(&name));
            own.is_some_and(|own| {
                own.matches_token_if_given(Some(token))
                    && own.deadline >= Some(Deadline(end.cast_signed()))
            })
        })
    }
}

/// Runs a fixed set of random histories. Returns the number of grants delivered by message, or a history in which a
/// client overestimates its lease.
fn search(mistake: Option<Mistake>) -> Result<usize, Vec<[u8; 3]>> {
    let mut runner = TestRunner::deterministic();
    let histories = prop::collection::vec(any::<[u8; 3]>(), 200);
    let mut grants = 0;
    for _ in 0..1_000 {
        let history = histories
            .new_tree(&mut runner)
            .expect("any bytes")
            .current();
        let mut world = World::new(mistake);
        for (index, step) in history.iter().enumerate() {
            world.step(*step);
            if !world.is_sound() {
                return Err(history[..=index].to_vec());
            }
        }
        grants += world.grants_by_message;
        while world.engine.waits.take_oldest().is_some() {}
        assert!(world.engine.waits.are_all_indexes_empty());
    }
    Ok(grants)
}

#[test]
fn no_client_overestimates_its_lease_in_random_histories() {
    let grants = search(None).expect("no false belief");
    assert!(grants > 1_000, "only {grants} grants came by message");
}

#[test]
fn model_fails_if_a_client_counts_its_lease_from_its_last_request() {
    assert!(search(Some(Mistake::CountingFromLastRequest)).is_err());
}

#[test]
fn model_fails_if_a_grant_is_published_before_the_aof_is_written() {
    assert!(search(Some(Mistake::PublishingBeforeFile)).is_err());
}
