//! The history of a run: the server's replication stream and each client's replies.
//!
//! The stream gives a total order of events. A grant appears as a `SET` or `ZADD` with its token and deadline. A
//! release appears as a `DEL`, `UNLINK` or `ZREM`, or as a `SET` with a lower hold count or the next holder's token.
//!
//! To locate a request in the stream, the client sends a `PUBLISH` with the request's number directly before it, in the
//! same pipeline. The server runs the two commands back to back, and replicates the `PUBLISH`. A non-blocking request
//! is followed by a second `PUBLISH`, which shows where its writes end. Further messages, the *time marks*, are
//! published on a separate connection to relate the stream to the clock.
//!
//! Each retry is recorded separately, under the same request id. That id also appears in the stream with the grant.

use testkit::random::Random;
use testkit::{Reply, Words};

/// The lock keys. The history refers to them by index.
pub(super) const KEYS: [&str; 4] = ["k0", "k1", "k2", "k3"];

/// The channels of the messages that mark the start and the end of a request in the stream.
pub(super) const BEGAN: &str = "history.began";
pub(super) const ENDED: &str = "history.ended";
/// The channel for time marks, which are messages that relate a position in the replication stream to the clock.
pub(super) const MARK: &str = "history.mark";

/// How a request wants to hold its locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Exclusive,
    /// Exclusive, with `LOCK.RACQUIRE`.
    Reentrant,
    Shared,
    /// Shared, with a `LIMIT` and a number of `PERMITS`.
    Limit(usize, usize),
}

impl Mode {
    pub(super) fn is_shared(self) -> bool {
        matches!(self, Self::Shared | Self::Limit(..))
    }

    /// The number of permits that the request asks for.
    pub(super) fn permits(self) -> usize {
        match self {
            Self::Limit(_, permits) => permits,
            _ => 1,
        }
    }

    /// Picks a limit, and a number of permits within it.
    pub(super) fn some_limit(random: &mut Random) -> Self {
        let limit = 1 + random.below(6);
        Self::Limit(limit, 1 + random.below(limit))
    }
}

/// How the server recognises duplicates of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Named {
    /// The token of the grant.
    Token(i64),
    /// The request id.
    Request(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Acquire {
        mode: Mode,
        ttl: i64,
        /// The `BLOCK` timeout in milliseconds. 0 means no timeout.
        block: Option<i64>,
        /// The `QUEUE` time in milliseconds. 0 withdraws the request.
        keep: Option<i64>,
    },
    Release,
    Renew {
        ttl: i64,
    },
    /// `DEL` of the keys.
    Delete,
    /// `CLIENT UNBLOCK` or `CLIENT KILL`.
    SendAway,
}

/// The result of a request, as seen by its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// No reply yet.
    Open,
    /// The connection closed before the client had read the replies to this request's pipeline.
    Gone,
    /// The locks were granted with this token.
    Granted(i64),
    /// The reply was 0: the `QUEUE` request is waiting in the queue.
    Queued,
    /// The reply to an acquire was nil.
    Nil,
    /// An error with this code.
    Error(String),
    /// The integer replies of a command other than an acquire. A release or renewal has 1, 0 or -1 for each key.
    Answers(Vec<i64>),
}

impl Outcome {
    /// Interprets the reply to an operation of this kind.
    pub(super) fn of(kind: Kind, reply: &Reply) -> Self {
        match (kind, reply) {
            (Kind::Acquire { .. }, Reply::Int(0)) => Self::Queued,
            (Kind::Acquire { .. }, Reply::Int(token)) => Self::Granted(*token),
            (Kind::Acquire { .. }, reply) if reply.is_nil() => Self::Nil,
            (_, Reply::Int(answer)) => Self::Answers(vec![*answer]),
            (_, Reply::Array(answers)) => {
                Self::Answers(answers.iter().map(Reply::as_int).collect())
            }
            (_, other) => Self::Error(other.error_code().unwrap_or_default().to_owned()),
        }
    }
}

/// An operation sent to the server.
#[derive(Clone, Debug)]
pub(super) struct Op {
    /// The connection's `CLIENT ID`, or 0 for the test's control connection.
    pub(super) client: i64,
    pub(super) owner: String,
    pub(super) keys: Vec<usize>,
    pub(super) kind: Kind,
    /// The request id, if `owner` uses the connection pool. A release uses the id of its acquire.
    pub(super) request: Option<usize>,
    /// The token or request id that a release specifies, if any.
    pub(super) ends: Option<Named>,
    /// The time just before sending, in Unix milliseconds.
    pub(super) sent: i64,
    /// An upper bound of the round trip, in milliseconds. It stays 0 without a reply, and on the control connection.
    pub(super) took: i64,
    pub(super) outcome: Outcome,
    /// The index of the last time mark (see [`MARK`]) at which this blocking request had certainly neither timed out
    /// nor lost its connection. Not set for pooled connections.
    pub(super) stayed: Option<usize>,
    /// Set if the test unblocked or killed the client during this request. Contains the index of the operation that did
    /// so, and how: `ERROR` or `TIMEOUT` for `CLIENT UNBLOCK`, or `KILL`. Not set for pooled connections.
    pub(super) sent_away: Option<(usize, &'static str)>,
    /// Whether this operation appears in a queue of any `Snapshot`.
    pub(super) was_seen: bool,
}

impl Op {
    /// Whether the two operations have a key in common.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.keys.iter().any(|key| other.keys.contains(key))
    }

    /// Whether this operation can apply to the hold with `token`. False only for a release that names a different
    /// `TOKEN`.
    pub(super) fn is_about(&self, token: i64) -> bool {
        !matches!(self.ends, Some(Named::Token(named)) if named != token)
    }

    /// The lock mode if this operation is an acquire, and `None` otherwise.
    pub(super) fn mode(&self) -> Option<Mode> {
        match self.kind {
            Kind::Acquire { mode, .. } => Some(mode),
            _ => None,
        }
    }

    /// Whether this is an acquire without a `REQID` that may have been granted without its client receiving the token.
    pub(super) fn may_have_missed_a_grant(&self) -> bool {
        self.mode().is_some()
            && self.request.is_none()
            && match self.outcome {
                Outcome::Gone => true,
                Outcome::Nil | Outcome::Error(_) => self.sent_away.is_some(),
                _ => false,
            }
    }
}

/// An event in the replication stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum What {
    /// The server is about to execute the operation with this index.
    Began(usize),
    /// The server has finished the non-blocking operation with this index.
    Ended(usize),
    /// A time mark, by its index in `History::marks`.
    Mark(usize),
    /// An exclusive lock was written.
    Record {
        key: usize,
        token: i64,
        holds: usize,
        owner: String,
        request: Option<usize>,
        deadline: i64,
    },
    /// A share was granted.
    Share {
        key: usize,
        token: i64,
        owner: String,
        request: Option<usize>,
        deadline: i64,
        permits: usize,
    },
    /// A share's deadline changed.
    ShareDeadline {
        key: usize,
        owner: String,
        deadline: i64,
        /// How many permits got the new deadline.
        permits: usize,
    },
    /// A key's deadline changed.
    KeyDeadline { key: usize, deadline: i64 },
    /// A share was removed.
    Unshared { key: usize, owner: String },
    /// A lock's key was deleted or has expired.
    Deleted { key: usize },
}

impl What {
    /// How many permits a grant or a renewal wrote. An exclusive lock counts as one.
    pub(super) fn permits(&self) -> usize {
        match self {
            Self::Share { permits, .. } | Self::ShareDeadline { permits, .. } => *permits,
            _ => 1,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Event {
    /// A number shared by all events of one replicated transaction.
    pub(super) unit: usize,
    pub(super) what: What,
}

/// The queue of each lock, read in the same transaction that published the time mark `mark` (see [`MARK`]).
#[derive(Clone, Debug)]
pub(super) struct Snapshot {
    pub(super) mark: usize,
    pub(super) queues: [Vec<usize>; KEYS.len()],
    /// Whether `Run::rest` took this snapshot and found that the server had settled. If so, every waiter that could get
    /// its lock must already have been granted it.
    pub(super) is_quiet: bool,
}

/// Everything that was recorded during one run.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    pub(super) ops: Vec<Op>,
    pub(super) events: Vec<Event>,
    pub(super) snapshots: Vec<Snapshot>,
    /// For each time mark (see [`MARK`]), the Unix milliseconds just before it was sent and just after its reply.
    pub(super) marks: Vec<(i64, i64)>,
    /// How many milliseconds the server's clock can be ahead of the test's. See
    /// [`Flavour::clock_ahead_ms`](testkit::Flavour::clock_ahead_ms).
    pub(super) clock_ahead_ms: i64,
}

/// Reads the replication stream.
#[derive(Default)]
pub(super) struct StreamReader {
    unit: usize,
    is_in_transaction: bool,
}

impl StreamReader {
    /// Parses the next replicated commands into events.
    pub(super) fn read(&mut self, commands: &[Words]) -> Vec<Event> {
        let mut events = Vec::new();
        for command in commands {
            let name = command.text(0).to_ascii_uppercase();
            match name.as_str() {
                "MULTI" => self.is_in_transaction = true,
                "EXEC" => self.is_in_transaction = false,
                _ => {
                    let unit = self.unit;
                    let what = read_command(&name, command);
                    events.extend(what.into_iter().map(|what| Event { unit, what }));
                }
            }
            self.unit += usize::from(!self.is_in_transaction);
        }
        events
    }
}

/// Formats a request number as a `REQID`.
pub(super) fn id_of(request: usize) -> String {
    format!("r{request}")
}

/// Parses a `REQID` into a request number.
fn number_of(id: &str) -> usize {
    let number = id.strip_prefix('r').and_then(|number| number.parse().ok());
    number.unwrap_or_else(|| panic!("not one of these tests' requests: {id}"))
}

/// Parses one replicated command into events.
fn read_command(name: &str, command: &Words) -> Vec<What> {
    let key = || {
        KEYS.iter()
            .position(|key| *key == command.text(1))
            .unwrap_or_else(|| panic!("not one of the keys: {command}"))
    };
    let number = || usize::try_from(command.int(2)).unwrap();
    match name {
        "SELECT" | "PING" => vec![],
        "PUBLISH" => vec![match command.text(1) {
            BEGAN => What::Began(number()),
            ENDED => What::Ended(number()),
            MARK => What::Mark(number()),
            _ => panic!("not a message of these tests: {command}"),
        }],
        "SET" => {
            assert!(command.len() == 5 && command.text(3) == "PXAT", "{command}");
            let parts: Vec<&str> = command.text(2).split(':').collect();
            let (token, holds, request, owner) = match parts[..] {
                ["lk1", token, holds, owner] => (token, holds, None, owner),
                ["lk1r", token, holds, _, request, owner] => {
                    (token, holds, Some(number_of(request)), owner)
                }
                _ => panic!("not a record: {command}"),
            };
            vec![What::Record {
                key: key(),
                token: token.parse().unwrap(),
                holds: holds.parse().unwrap(),
                owner: owner.to_owned(),
                request,
                deadline: command.int(4),
            }]
        }
        "ZADD" => vec![read_shares(key(), command)],
        "PEXPIREAT" => vec![What::KeyDeadline {
            key: key(),
            deadline: command.int(2),
        }],
        "ZREM" => read_members(key(), command),
        "DEL" | "UNLINK" => {
            assert_eq!(command.len(), 2, "{command}");
            vec![What::Deleted { key: key() }]
        }
        _ => panic!("nobody should write this: {command}"),
    }
}

/// Parses a `ZADD` as a new or renewed share.
fn read_shares(key: usize, command: &Words) -> What {
    let (mut token, mut holder, mut request) = (None, None, None);
    // The deadlines of the `p:` members.
    let mut several = Vec::new();
    for index in (2..command.len()).step_by(2) {
        let member = command.text(index + 1);
        if let Some(owner) = member.strip_prefix("o:") {
            holder = Some((owner.to_owned(), index));
        } else if member.starts_with("p:") {
            several.push(command.int(index));
        } else if let Some(owner) = member.strip_prefix("t:") {
            token = Some((owner.to_owned(), -command.int(index)));
        } else if let Some(of) = member.strip_prefix("r:") {
            request = of.split(':').nth(1).map(number_of);
        } else {
            assert!(member == "lk1s" && command.int(index) == 0, "{command}");
        }
    }
    let (owner, index) = holder.unwrap_or_else(|| panic!("nobody's share: {command}"));
    let deadline = several
        .first()
        .copied()
        .unwrap_or_else(|| command.int(index));
    assert!(several.iter().all(|other| *other == deadline), "{command}");
    let permits = several.len().max(1);
    match token {
        Some((other, token)) => {
            assert_eq!(other, owner, "{command}");
            What::Share {
                key,
                token,
                owner,
                request,
                deadline,
                permits,
            }
        }
        None => What::ShareDeadline {
            key,
            owner,
            deadline,
            permits,
        },
    }
}

/// Parses a `ZREM` into removed shares, and asserts that each share's token is removed with it.
fn read_members(key: usize, command: &Words) -> Vec<What> {
    let members: Vec<&str> = (2..command.len())
        .map(|index| command.text(index))
        .filter(|member| !member.starts_with("r:") && !member.starts_with("p:"))
        .collect();
    let owners: Vec<&str> = members
        .iter()
        .filter_map(|member| member.strip_prefix("o:"))
        .collect();
    for owner in &owners {
        let token = format!("t:{owner}");
        assert!(members.iter().any(|member| *member == token), "{command}");
    }
    assert_eq!(members.len(), 2 * owners.len(), "{command}");
    owners
        .into_iter()
        .map(|owner| What::Unshared {
            key,
            owner: owner.to_owned(),
        })
        .collect()
}
