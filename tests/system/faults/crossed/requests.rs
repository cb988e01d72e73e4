//! Sends the requests of one client, and records them in the history.

use std::collections::BTreeSet;

use testkit::{Raw, Reply};

use super::inbox::Inbox;
use super::lanes::{Lane, MAX_TTL, Style, TTL, Upkeep, counter_name, lock_name};
use super::router::{Router, try_call};
use super::stage::{Stage, eventually};
use crate::faults::history::{Kind, MS, Mode, NEVER, Op, Outcome};

/// The error codes that any request may get while the topology changes.
const TRANSIENT: &[&str] = &[
    "ASK",
    "CLUSTERDOWN",
    "LOADING",
    "MOVED",
    "NOREPLICAS",
    "READONLY",
    "TRYAGAIN",
    "UNBLOCKED",
    "UNREACHABLE",
];

/// One acquire call, whose request is retried until it is granted.
#[derive(Default)]
pub(super) struct Acquire {
    pub(super) id: u32,
    pub(super) block: Option<u64>,
    pub(super) keep: Option<u64>,
    pub(super) inbox: Option<Inbox>,
    /// The send time of the first attempt that may have been granted without the client's knowledge.
    pub(super) pending_since: Option<u64>,
    /// The ports of the servers that may have granted the request: those where an attempt did not end in a nil reply.
    pub(super) ports: BTreeSet<u16>,
}

pub(super) struct Requests<'a> {
    stage: &'a Stage,
    lane: Lane,
    seat: usize,
    owner: u32,
    port: u16,
    router: Router,
}

impl<'a> Requests<'a> {
    pub(super) fn new(stage: &'a Stage, lane: Lane, seat: usize) -> Self {
        Self {
            stage,
            lane,
            seat,
            owner: stage.next_id(),
            port: 0,
            router: Router::default(),
        }
    }

    /// Switches to a new owner name, and lets the old owner's holds expire.
    pub(super) fn change_owner(&mut self) {
        self.owner = self.stage.next_id();
    }

    /// The port to which the last request was sent, before any redirect.
    pub(super) fn port(&self) -> u16 {
        self.port
    }

    pub(super) fn take_connection(&mut self) -> Raw {
        self.router.take_last()
    }

    /// Sends an acquire once, and returns the token if it is granted.
    pub(super) fn acquire(&mut self, acquire: &mut Acquire) -> Option<i64> {
        let request = self.acquire_request(acquire);
        let (sent, reply) = self.call(&request);
        if !reply.as_ref().is_some_and(Reply::is_nil) {
            acquire.pending_since.get_or_insert(sent);
            acquire.ports.insert(self.router.last_port());
        }
        match reply {
            Some(Reply::Int(0)) if acquire.keep.is_some() => {}
            Some(Reply::Int(token)) => {
                let kind = Kind::Acquire {
                    mode: self.lane.mode(self.seat),
                    is_reentrant: self.lane.style == Style::Reentrant,
                    ttl: TTL,
                    block: acquire.block,
                };
                let first = acquire.pending_since.unwrap_or(sent);
                for key in self.lane.locks(self.seat) {
                    self.record(key, kind, first, Outcome::Granted(token));
                    // An earlier attempt may already have been granted, so the grant above is dated from `first`. If
                    // this attempt is a later retry, record it too, because a retry restarts the lease.
                    if first < sent {
                        let is_inherited = acquire.ports.len() > 1;
                        let claim = Kind::Claim {
                            ttl: TTL,
                            is_inherited,
                        };
                        self.record(key, claim, sent, Outcome::Answer(1));
                    }
                }
                return Some(token);
            }
            Some(reply) if reply.is_nil() || reply.error_code() == Some("QUIET") => {}
            Some(reply) if reply.error_code() == Some("ENDED") => acquire.id = self.stage.next_id(),
            reply => {
                self.failure(&request, reply.as_ref());
                // Switch to a new owner. `LOCK.MACQUIRE` has no request id, so if the failed attempt was granted, a
                // retry would conflict with the owner's own locks.
                if self.lane.style == Style::Several {
                    self.change_owner();
                }
            }
        }
        None
    }

    pub(super) fn subscribe(&self) -> Option<Inbox> {
        let port = self.stage.state().ports[self.seat];
        Inbox::subscribe(port, self.stage.next_id())
    }

    /// Accepts a grant that was announced by a `NOTIFY` message, and returns its token and the end of its lease.
    /// Returns `None` if there is no message, or if the client should confirm the grant with a retry instead.
    pub(super) fn take_message(&self, acquire: &mut Acquire) -> Option<(i64, u64)> {
        let (token, span) = acquire.inbox.as_mut()?.grant(&format!("r{}", acquire.id))?;
        let first = acquire.pending_since?;
        // Subtract 3 ms for the server's rounding. No margin for clock drift is needed, since everything runs on one
        // machine.
        let ttl = (span - 3).max(TTL);
        let deadline = first + ttl * MS;
        // If attempts went to several servers, the request may still be queued on one of them, and be granted there
        // later. A reentrant client keeps its owner name, so it would gain a hold that it does not know of. Such a
        // client therefore ignores the message and retries.
        let leaves_place = acquire.ports.len() > 1 && self.lane.style == Style::Reentrant;
        if leaves_place || deadline < self.stage.clock.now() + TTL / 2 * MS {
            return None;
        }
        let kind = Kind::Acquire {
            mode: self.lane.mode(self.seat),
            is_reentrant: self.lane.style == Style::Reentrant,
            ttl,
            block: acquire.block,
        };
        self.record(self.lane.index, kind, first, Outcome::Granted(token));
        self.stage.state().grants_by_message += 1;
        Some((token, deadline))
    }

    fn acquire_request(&self, acquire: &Acquire) -> String {
        let (target, id) = (self.target(), acquire.id);
        let mut words = vec![match self.lane.style {
            Style::Several => format!("LOCK.MACQUIRE {target} {TTL}"),
            Style::Reentrant => format!("LOCK.RACQUIRE {target} {TTL} REQID r{id}"),
            _ => format!("LOCK.ACQUIRE {target} {TTL} REQID r{id}"),
        }];
        words.extend(match self.lane.mode(self.seat) {
            Mode::Exclusive => None,
            Mode::Shared => Some("SHARED".to_owned()),
            Mode::Limit(limit, permits) => Some(format!("LIMIT {limit} PERMITS {permits}")),
        });
        words.extend(acquire.block.map(|timeout| format!("BLOCK {timeout}")));
        words.extend(acquire.keep.map(|keep| format!("QUEUE {keep}")));
        words.extend(
            acquire
                .inbox
                .as_ref()
                .map(|inbox| format!("NOTIFY {}", inbox.channel)),
        );
        if self.lane.upkeep == Upkeep::Watchdog && acquire.keep.is_none() {
            words.push("WATCHDOG".to_owned());
        }
        words.join(" ")
    }

    pub(super) fn reenter(&mut self, token: i64) -> Outcome {
        let request = format!("LOCK.RACQUIRE {} {TTL} TOKEN {token}", self.target());
        let (sent, reply) = self.call(&request);
        let outcome = match reply {
            Some(Reply::Int(token)) => Outcome::Granted(token),
            Some(reply) if reply.is_nil() => Outcome::Answer(0),
            reply => self.failure(&request, reply.as_ref()),
        };
        self.record(self.lane.index, Kind::Reenter { ttl: TTL }, sent, outcome)
    }

    pub(super) fn renew(&mut self, token: i64) -> Outcome {
        let request = match self.lane.style {
            Style::Several => format!("LOCK.MRENEW {} {MAX_TTL}", self.target()),
            _ => format!("LOCK.RENEW {} {MAX_TTL} TOKEN {token}", self.target()),
        };
        self.call_for_each_lock(&request, Kind::Renew { ttl: MAX_TTL })
    }

    pub(super) fn watch(&mut self, token: i64) -> Outcome {
        let request = format!("LOCK.RENEW {} {TTL} TOKEN {token} WATCHDOG", self.target());
        self.call_for_each_lock(&request, Kind::Renew { ttl: TTL })
    }

    pub(super) fn release(&mut self, token: i64) -> Outcome {
        let request = match self.lane.style {
            Style::Several => format!("LOCK.MRELEASE {}", self.target()),
            _ => format!("LOCK.RELEASE {} TOKEN {token}", self.target()),
        };
        self.call_for_each_lock(&request, Kind::Release)
    }

    pub(super) fn increment(&mut self, token: i64) -> Outcome {
        let key = self.lane.index;
        let request = format!(
            "LOCK.GUARD {} {token} INCR {}",
            lock_name(key),
            counter_name(key)
        );
        let (sent, reply) = self.call(&request);
        let outcome = match reply {
            Some(Reply::Int(value)) => Outcome::Value(value),
            Some(reply) if matches!(reply.error_code(), Some("NOTHELD" | "RESTARTED")) => {
                Outcome::Answer(0)
            }
            reply => self.failure(&request, reply.as_ref()),
        };
        self.record(key, Kind::Increment, sent, outcome)
    }

    /// Reads the owner's remaining lease with `LOCK.INFO` and records it, if the owner holds the lock.
    pub(super) fn read_lease(&mut self) {
        let key = self.lane.index;
        let request = format!("LOCK.INFO {}", lock_name(key));
        match self.call(&request) {
            (sent, Some(info)) if info.error_code().is_none() => {
                let owner = format!("o{}", self.owner);
                let mut grants = info.field("grants").items().iter();
                if let Some(own) = grants.find(|grant| grant.field("owner").as_text() == owner) {
                    let left = Outcome::Value(own.field("ttl").as_int());
                    self.record(key, Kind::ReadLease { max_ttl: MAX_TTL }, sent, left);
                }
            }
            (_, reply) => {
                self.failure(&request, reply.as_ref());
            }
        }
    }

    /// Finds out whether the connection that asked for `WATCHDOG` is still open.
    pub(super) fn ping(&self, connection: &mut Raw) -> Outcome {
        let sent = self.stage.clock.now();
        let outcome = try_call(connection, "PING").map_or(Outcome::Unknown, |_| Outcome::Answer(1));
        for key in self.lane.locks(self.seat) {
            self.record(key, Kind::Ping, sent, outcome);
        }
        outcome
    }

    /// The arguments that name the locks and the owner.
    fn target(&self) -> String {
        let names: Vec<_> = self
            .lane
            .locks(self.seat)
            .into_iter()
            .map(lock_name)
            .collect();
        match &names[..] {
            [name] => format!("{name} o{}", self.owner),
            _ => format!("{} {} o{}", names.len(), names.join(" "), self.owner),
        }
    }

    /// Sends a release or renewal, and records the reply (1, 0 or -1) for each lock. Returns `Answer(1)` if it
    /// succeeded for all locks, and otherwise the outcome of the last lock that failed.
    fn call_for_each_lock(&mut self, request: &str, kind: Kind) -> Outcome {
        let (sent, reply) = self.call(request);
        let mut result = Outcome::Answer(1);
        for (index, key) in self.lane.locks(self.seat).into_iter().enumerate() {
            let outcome = match &reply {
                Some(Reply::Int(answer)) => Outcome::Answer(*answer),
                Some(Reply::Array(answers)) => Outcome::Answer(answers[index].as_int()),
                reply => self.failure(request, reply.as_ref()),
            };
            if self.record(key, kind, sent, outcome) != Outcome::Answer(1) {
                result = outcome;
            }
        }
        result
    }

    /// Sends a request, and returns its send time and reply.
    fn call(&mut self, request: &str) -> (u64, Option<Reply>) {
        let port = self.stage.state().ports[self.seat];
        if port != self.port {
            // Close the connections to the old server. Otherwise `WATCHDOG` could keep renewing a lock that this client
            // has abandoned there.
            (self.port, self.router) = (port, Router::default());
        }
        (self.stage.clock.now(), self.router.call(port, request))
    }

    fn failure(&self, request: &str, reply: Option<&Reply>) -> Outcome {
        let Some(reply) = reply else {
            return Outcome::Unknown;
        };
        if !reply
            .error_code()
            .is_some_and(|code| TRANSIENT.contains(&code))
        {
            let line = format!("{} ms: {request}: {reply:?}", self.stage.clock.now() / MS);
            self.stage.state().unexpected.push(line);
        }
        Outcome::Refused
    }

    fn record(&self, key: usize, kind: Kind, sent: u64, outcome: Outcome) -> Outcome {
        let returned = match outcome {
            Outcome::Unknown => NEVER,
            _ => self.stage.clock.now(),
        };
        let op = Op {
            owner: self.owner,
            key,
            kind,
            sent,
            returned,
            outcome,
            is_for_dead: false,
        };
        self.stage.state().history.ops.push(op);
        outcome
    }
}

/// Records the final value of each counter, and asserts that each was incremented at least once.
pub(super) fn read_counters(stage: &Stage) {
    for lane in Lane::all() {
        let mut requests = Requests::new(stage, lane, 0);
        let request = format!("INCRBY {} 0", counter_name(lane.index));
        eventually("the value of a counter", || {
            let (sent, Some(Reply::Int(value))) = requests.call(&request) else {
                return false;
            };
            assert!(value > 0, "no guarded write in {lane:?}");
            requests.record(lane.index, Kind::ReadCounter, sent, Outcome::Value(value));
            true
        });
    }
}
