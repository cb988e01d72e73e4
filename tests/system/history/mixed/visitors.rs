//! *Visitors* are clients that share a connection pool, and whose queue positions can outlive a connection.
//!
//! A visitor wants one lock at a time. It retries the same request on random connections, with `QUEUE`, `BLOCK` or
//! both, until it gets the lock or gives up. Meanwhile connections are killed before the reply is read, requests are
//! duplicated or delayed, and messages are lost.

use super::Run;
use super::record::{BEGAN, ENDED, KEYS, Kind, Mode, Named, Outcome, id_of};
use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};
use testkit::random::Random;
use testkit::waiters::LONG;
use testkit::{Raw, Reply, Server, ToWords};

/// The number of visitors, which are the simulated clients that share the connection pool.
const VISITORS: usize = 10;

/// The number of pooled connections.
const LINES: usize = 4;

/// The `NOTIFY` channel, on which the server announces grants to queued requests.
const CHANNEL: &str = "history.grants";

/// The longest `QUEUE` time that clients use, in milliseconds. `Run::go_on` never abandons a request with this `QUEUE`
/// time, since its queue entry would hold up other waiters for too long.
const KEEP: i64 = 1_000;

/// The age at which a delayed duplicate is discarded instead of sent. It is well below the 30 seconds for which the
/// server remembers a granted `REQID`.
const OLDEST: Duration = Duration::from_secs(10);

/// A pooled connection.
struct Line {
    raw: Raw,
    id: i64,
    /// The requests that await a reply, in order.
    sent: VecDeque<Sent>,
}

struct Sent {
    op: usize,
    at: Instant,
    /// The number of replies expected, including those to the surrounding `PUBLISH` commands. The second reply is that
    /// of the lock command.
    replies: usize,
    read: usize,
}

/// A request that can be sent more than once.
#[derive(Clone)]
struct Letter {
    owner: String,
    key: usize,
    kind: Kind,
    request: usize,
    ends: Option<Named>,
    /// Extra command options, which the checker does not interpret.
    options: String,
}

/// The lock request that a [`Visitor`] is currently working on, and its progress.
#[derive(Clone, Copy)]
struct Wish {
    request: usize,
    key: usize,
    mode: Mode,
    ttl: i64,
    /// The `QUEUE` time, or `None` to wait with `BLOCK` only.
    keep: Option<i64>,
    /// The fencing token, once the client has received its grant.
    token: Option<i64>,
    /// Whether the client has started to withdraw the request with `QUEUE 0`.
    is_leaving: bool,
}

struct Visitor {
    owner: String,
    wish: Option<Wish>,
}

/// The simulated clients that share a connection pool ("visitors"), together with that pool.
pub(super) struct Visitors {
    lines: Vec<Line>,
    /// The subscriber for grant messages.
    inbox: Raw,
    all: Vec<Visitor>,
    /// Duplicates that are held back to be sent late.
    late: Vec<(Instant, Letter)>,
    /// Maps each owner to an operation that carries its latest `REQID`, as an index into `History::ops`.
    last_of: HashMap<String, usize>,
    /// A number that makes this run's owner names unique.
    run: i64,
    names: usize,
    requests: usize,
}

fn line(server: &Server) -> Line {
    let mut raw = server.raw();
    let id = raw.id();
    let sent = VecDeque::new();
    Line { raw, id, sent }
}

fn inbox(server: &Server) -> Raw {
    let mut inbox = server.raw();
    inbox.call(("SUBSCRIBE", CHANNEL));
    inbox
}

impl Visitors {
    pub(super) fn new(server: &Server) -> Self {
        let lines: Vec<Line> = (0..LINES).map(|_| line(server)).collect();
        let mut visitors = Self {
            run: lines[0].id,
            lines,
            inbox: inbox(server),
            all: Vec::new(),
            late: Vec::new(),
            last_of: HashMap::new(),
            names: 0,
            requests: 0,
        };
        for _ in 0..VISITORS {
            let owner = visitors.new_name();
            visitors.all.push(Visitor { owner, wish: None });
        }
        visitors
    }

    fn new_name(&mut self) -> String {
        self.names += 1;
        format!("visitor-{}-{}", self.run, self.names)
    }

    /// The index of an operation that belongs to the latest request of `owner`. `None` if `owner` has never used the
    /// connection pool.
    pub(super) fn op_of(&self, owner: &str) -> Option<usize> {
        self.last_of.get(owner).copied()
    }

    /// Whether one of the pooled clients still uses the name `owner`.
    pub(super) fn is_alive(&self, owner: &str) -> bool {
        self.all.iter().any(|visitor| visitor.owner == owner)
    }

    /// Whether every request on the pooled connections has got its reply.
    pub(super) fn are_idle(&self) -> bool {
        self.lines.iter().all(|line| line.sent.is_empty())
    }

    /// Abandons all requests and discards the delayed duplicates.
    pub(super) fn dismiss(&mut self) {
        self.late.clear();
        for index in 0..self.all.len() {
            self.go_away(index);
        }
    }

    /// Makes the client at `index` forget its request without telling the server, and gives it a new owner name.
    fn go_away(&mut self, index: usize) {
        let owner = self.new_name();
        self.all[index] = Visitor { owner, wish: None };
    }

    /// Picks a random new request.
    fn new_wish(&mut self, random: &mut Random) -> Wish {
        self.requests += 1;
        Wish {
            request: self.requests,
            key: random.below(KEYS.len()),
            mode: match random.below(10) {
                0..4 => Mode::Exclusive,
                4 => Mode::Reentrant,
                5..8 => Mode::Shared,
                _ => Mode::some_limit(random),
            },
            ttl: if random.chance(80) {
                LONG
            } else {
                random.brief()
            },
            keep: match random.below(10) {
                0..2 => None,
                2..5 => Some(random.brief()),
                _ => Some(KEEP),
            },
            token: None,
            is_leaving: false,
        }
    }
}

impl Wish {
    /// Builds an acquire attempt. If a visitor that uses `QUEUE` is leaving, this is a withdrawal with `QUEUE 0`.
    fn question(&self, owner: &str, random: &mut Random) -> Letter {
        let keep = self.keep.map(|keep| if self.is_leaving { 0 } else { keep });
        let waits = keep.is_none() || keep != Some(0) && random.chance(30);
        let kind = Kind::Acquire {
            mode: self.mode,
            ttl: self.ttl,
            block: waits.then(|| random.brief()),
            keep,
        };
        let notify = if keep.is_some_and(|keep| keep > 0) {
            format!("NOTIFY {CHANNEL}")
        } else {
            String::new()
        };
        self.letter(
            owner,
            kind,
            format!("REQID {} {notify}", id_of(self.request)),
        )
    }

    /// Builds the release, identified by either `REQID` or `TOKEN`.
    fn release(&self, owner: &str, token: i64) -> Letter {
        let (ends, options) = if self.request.is_multiple_of(2) {
            let options = format!("REQID {}", id_of(self.request));
            (Named::Request(self.request), options)
        } else {
            (Named::Token(token), format!("TOKEN {token}"))
        };
        Letter {
            ends: Some(ends),
            ..self.letter(owner, Kind::Release, options)
        }
    }

    fn letter(&self, owner: &str, kind: Kind, options: String) -> Letter {
        Letter {
            owner: owner.to_owned(),
            key: self.key,
            kind,
            request: self.request,
            ends: None,
            options,
        }
    }
}

impl Run<'_> {
    /// Performs one random action on the pooled clients: drops a connection, replaces the subscriber, sends a delayed
    /// duplicate, or lets one client take its next step.
    pub(super) fn visit(&mut self) {
        match self.random.below(100) {
            0..4 => self.cut_line(),
            4..6 => self.visitors.inbox = inbox(self.server),
            6..20 if !self.visitors.late.is_empty() => {
                let index = self.random.below(self.visitors.late.len());
                let (written, letter) = self.visitors.late.swap_remove(index);
                if written.elapsed() < OLDEST {
                    self.post(&letter);
                }
            }
            _ => {
                let index = self.random.below(VISITORS);
                self.go_on(index);
            }
        }
    }

    /// Lets the pooled client at `index` take a random next step: acquire, retry, withdraw, abandon its request or
    /// release.
    fn go_on(&mut self, index: usize) {
        let wish = self.visitors.all[index].wish;
        let has_asked = wish.is_some();
        let mut wish = wish.unwrap_or_else(|| self.visitors.new_wish(self.random));
        let owner = self.visitors.all[index].owner.clone();
        let letter = match (wish.token, self.random.below(100)) {
            (Some(token), 0..70) => wish.release(&owner, token),
            // Occasionally abandon the request without telling the server. Its queue entry then holds up other waiters
            // until it expires, so never do this with the long `QUEUE` time, `KEEP`.
            (None, 0..6) if wish.keep != Some(KEEP) => return self.visitors.go_away(index),
            (None, 6..12) if wish.keep.is_some() => {
                wish.is_leaving = true;
                wish.question(&owner, self.random)
            }
            // Usually keep waiting instead of retrying.
            (None, 12..70) if has_asked => return,
            (None, _) => wish.question(&owner, self.random),
            (Some(_), _) => return,
        };
        self.visitors.all[index].wish = Some(wish);
        if self.random.chance(15) {
            self.visitors.late.push((Instant::now(), letter.clone()));
        }
        for _ in 0..=usize::from(self.random.chance(10)) {
            self.post(&letter);
        }
    }

    /// Sends a request on a random pooled connection.
    fn post(&mut self, letter: &Letter) {
        let Letter {
            owner, key, kind, ..
        } = letter;
        let index = self.random.below(LINES);
        let id = self.visitors.lines[index].id;
        let op = self.note(id, owner, &[*key], *kind);
        self.history.ops[op].request = Some(letter.request);
        self.history.ops[op].ends = letter.ends;
        // A late duplicate of an older request must not replace the owner's latest one.
        let last = self.visitors.last_of.entry(owner.clone()).or_insert(op);
        if self.history.ops[*last].request <= Some(letter.request) {
            *last = op;
        }
        // A `QUEUE` request can hold a lock before its client fetches the token. Tell `Run::rest` not to wait for this
        // owner to receive its token.
        self.unsure.insert(owner.clone());
        let command = format!(
            "{} {}",
            Self::command(owner, &[*key], *kind),
            letter.options
        );
        let waits = matches!(kind, Kind::Acquire { block: Some(_), .. });
        let mut commands = vec![("PUBLISH", BEGAN, op).to_words(), command.to_words()];
        if !waits {
            commands.push(("PUBLISH", ENDED, op).to_words());
        }
        let line = &mut self.visitors.lines[index];
        line.sent.push_back(Sent {
            op,
            at: Instant::now(),
            replies: commands.len(),
            read: 0,
        });
        line.raw.send_all(commands);
    }

    /// Closes or kills a pooled connection, losing its pending replies.
    fn cut_line(&mut self) {
        let index = self.random.below(LINES);
        let line = std::mem::replace(&mut self.visitors.lines[index], line(self.server));
        for sent in &line.sent {
            self.history.ops[sent.op].outcome = Outcome::Gone;
        }
        if self.random.chance(50) {
            self.kill(line.id);
        } else {
            line.raw.close();
        }
    }

    /// Reads all available replies and messages.
    pub(super) fn read_lines(&mut self) {
        for index in 0..LINES {
            loop {
                let line = &mut self.visitors.lines[index];
                let Some(sent) = line.sent.front_mut() else {
                    break;
                };
                if !line.raw.has_reply() {
                    break;
                }
                let reply = line.raw.read();
                sent.read += 1;
                let (op, is_own) = (sent.op, sent.read == 2);
                let took = sent.at.elapsed();
                if sent.read == sent.replies {
                    line.sent.pop_front();
                }
                if is_own {
                    self.history.ops[op].took = i64::try_from(took.as_millis()).unwrap() + 1;
                    self.history.ops[op].outcome = Outcome::of(self.history.ops[op].kind, &reply);
                    self.visitor_told(op);
                }
            }
        }
        while self.visitors.inbox.has_reply() {
            let message = self.visitors.inbox.read();
            if self.random.chance(70) {
                self.heard(&message);
            }
        }
    }

    /// Handles a `NOTIFY` message, which contains the id of a request to retry. If a client is still waiting for that
    /// request, it sends the acquire again.
    fn heard(&mut self, message: &Reply) {
        let id = message.items()[2].as_text();
        let is_meant = |visitor: &Visitor| {
            visitor
                .wish
                .is_some_and(|wish| id_of(wish.request) == id && wish.token.is_none())
        };
        if let Some(visitor) = self.visitors.all.iter().find(|visitor| is_meant(visitor))
            && let Some(wish) = visitor.wish
        {
            let letter = wish.question(&visitor.owner, self.random);
            self.post(&letter);
        }
    }

    /// Handles the reply to operation `op`: stores the granted token in the sender's current request (`Visitor::wish`),
    /// or clears that request if it has ended. Ignores replies to the sender's earlier requests.
    fn visitor_told(&mut self, op: usize) {
        let asked = &self.history.ops[op];
        let is_present = |visitor: &Visitor| {
            visitor.owner == asked.owner && visitor.wish.map(|wish| wish.request) == asked.request
        };
        let present = self.visitors.all.iter().position(is_present);
        let visitor = present.map(|index| &mut self.visitors.all[index]);
        match (&asked.outcome, visitor) {
            (Outcome::Granted(token), Some(visitor)) => {
                if let Some(wish) = &mut visitor.wish {
                    wish.token = Some(*token);
                }
            }
            // The request was withdrawn, rejected or released, so the client can start a new one.
            (Outcome::Nil, Some(visitor)) if is_last(asked.kind) => visitor.wish = None,
            (Outcome::Error(_), Some(visitor)) => visitor.wish = None,
            (Outcome::Answers(answers), Some(visitor)) if *answers == [1] => visitor.wish = None,
            // The release failed, so the lock was already lost. Switch to a new owner name, since a delayed duplicate
            // of the acquire could still get the lock under the old name.
            (Outcome::Answers(_), Some(_)) => {
                self.visitors.go_away(present.unwrap_or_default());
            }
            _ => {}
        }
    }
}

fn is_last(kind: Kind) -> bool {
    matches!(kind, Kind::Acquire { keep: Some(0), .. })
}
