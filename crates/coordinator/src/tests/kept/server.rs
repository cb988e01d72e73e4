//! A simulated server around the real node logic. Each event loop iteration reads a limited amount from each
//! connection, syncs if it wrote anything, and only then replies.

use super::key::Key;
use lock::lease::Ttl;
use lock::name::Lock;
use lock::record::Owner;
use lock::time::{MonotonicMillis, Now};
use lock::token::{Token, TokenGenerator};
use quorum::attempt::Attempt;
use quorum::node::{
    Ballot, Extended, Found, Holder, Node, Notification, PartEnded, Place, Voted, Waiter, Window,
};
use redis::Value;
use std::collections::{BTreeMap, VecDeque};

/// In each iteration, a server stops reading from a connection once it has read this many bytes.
const READ_AT_ONCE: usize = 16 * 1024;

/// A command on its way to a server.
pub(super) struct Command {
    pub(super) sent: u64,
    pub(super) words: Vec<String>,
}

pub(super) enum Output {
    /// A reply to the coordinator with this index.
    Reply(usize, Value),
    Notification(Notification),
}

#[derive(Default)]
pub(super) struct Server {
    /// The duration of an fsync, in milliseconds.
    pub(super) sync: u64,
    /// The network delay before a command reaches this server, in milliseconds.
    pub(super) distance: u64,
    /// Injects a bug: if only other readers hold the lock, a renewal gets `NotYours` instead of `NoLock`, so the
    /// coordinator does not restore the share.
    pub(super) hides_missing_shares: bool,
    pub(super) is_down: bool,
    pub(super) is_frozen: bool,
    /// The number of `VOTE`s executed.
    pub(super) votes: u64,
    pub(super) unvotes: usize,
    pub(super) node: Node,
    /// The unread commands of each coordinator.
    pub(super) inputs: BTreeMap<usize, VecDeque<Command>>,
    keys: BTreeMap<String, Key>,
    fence: TokenGenerator,
    /// Output that is held back until the fsync ends at `busy_until`.
    outputs: Vec<Output>,
    busy_until: u64,
}

impl Server {
    /// Crashes the server. Only its keys and tokens survive.
    pub(super) fn stop(&mut self) {
        self.is_down = true;
        self.is_frozen = false;
        self.node = Node::default();
        self.disconnect();
    }

    pub(super) fn disconnect(&mut self) {
        self.inputs.clear();
        self.outputs.clear();
    }

    pub(super) fn unread_unvotes(&self) -> usize {
        let unread = self.inputs.values().flatten();
        unread
            .filter(|command| command.words[1] == "UNVOTE")
            .count()
    }

    /// Runs the event loop until it would block, and returns the output to deliver now.
    pub(super) fn run(&mut self, id: usize, now: Now) -> Vec<Output> {
        let ms = now.monotonic.as_millis().0;
        let mut outputs = Vec::new();
        while !self.is_down && !self.is_frozen && self.busy_until <= ms {
            outputs.append(&mut self.outputs);
            self.node.run_timers(now, usize::MAX);
            let mut has_written = false;
            for (coordinator, words) in self.read(ms) {
                let reply = if words[1] == "STATUS" {
                    Value::Array(vec![integer(now.wall.0), text(&id.to_string())])
                } else {
                    let before = self.keys.get(&words[2]).cloned().unwrap_or_default();
                    let (reply, after) = self.execute(&words, before.clone(), now);
                    has_written |= after != before;
                    self.keys.insert(words[2].clone(), after);
                    reply
                };
                self.outputs.push(Output::Reply(coordinator, reply));
                self.publish_notifications();
            }
            self.publish_notifications();
            if self.outputs.is_empty() {
                break;
            }
            self.busy_until = if has_written { ms + self.sync } else { ms };
        }
        outputs
    }

    fn publish_notifications(&mut self) {
        let notifications = self.node.take_notifications(usize::MAX);
        self.outputs
            .extend(notifications.into_iter().map(Output::Notification));
    }

    /// Reads the commands for one iteration, each with the index of its coordinator.
    fn read(&mut self, ms: u64) -> Vec<(usize, Vec<String>)> {
        let mut commands = Vec::new();
        for (coordinator, input) in &mut self.inputs {
            let mut bytes = 0;
            while bytes < READ_AT_ONCE
                && input
                    .front()
                    .is_some_and(|first| first.sent + self.distance <= ms)
                && let Some(Command { words, .. }) = input.pop_front()
            {
                bytes += words.iter().map(|word| word.len() + 7).sum::<usize>();
                commands.push((*coordinator, words));
            }
        }
        commands
    }

    /// Executes a message on a key. Returns the reply and the key's new state.
    fn execute(&mut self, words: &[String], mut key: Key, now: Now) -> (Value, Key) {
        let name = words[1].as_str();
        let number = |index: usize| words[index].parse::<u64>().expect("a number");
        let token = |index| Token::new(number(index)).expect("a token");
        let ttl = || Ttl::from_millis(number(4).cast_signed()).expect("a ttl");
        let option = |name| words.iter().position(|word| word == name);
        let owner = Owner::new(words[3].as_bytes()).expect("an owner");
        let initial = owner.bytes()[0];
        let attempt = match name {
            "UNVOTE" => Attempt(number(4)),
            "SETTLE" => Attempt(number(5)),
            "VOTE" | "RELOCK" => Attempt(number(6)),
            _ => Attempt::NONE,
        };
        let id = attempt.id();
        let waiter = option("PLACE").map(|index| waiter_of(&words[index + 1]));

        key.expire(now.wall.as_millis());
        let before = key.clone();
        let state = before.state(initial, id.as_request());
        let found = Found {
            lock: Lock {
                db: 0,
                key: words[2].as_bytes(),
            },
            state: &state,
            is_queued: false,
            now,
        };
        let holder = Holder {
            owner,
            token: option("TOKEN").map(|index| token(index + 1)),
            of_share: before.request_of_share(initial),
        };
        let ballot = || Ballot::new(owner, ttl(), attempt, option("SHARED").is_some());
        let mut write = |voted| match voted {
            Voted::Granted(token, write) | Voted::Settled(token, write) => {
                key.grant(initial, id.as_request().expect("an id"), token, &write);
                integer(token.get())
            }
            Voted::Kept(token, deadline) => {
                key.move_deadline(initial, deadline);
                integer(token.get())
            }
            Voted::Refused | Voted::NoTokenLeft => Value::Nil,
        };
        let (node, fence) = (&mut self.node, &mut self.fence);
        let reply = match name {
            "VOTE" => {
                self.votes += 1;
                write(node.vote(&found, &ballot(), token(5), waiter.as_ref(), fence))
            }
            "SETTLE" => write(node.settle(&found, &ballot(), (token(6), token(7)), fence)),
            "RELOCK" => {
                let (at, within) = (MonotonicMillis(number(7)), number(8));
                write(node.relock(&found, &ballot(), token(5), Window { at, within }, fence))
            }
            "UNVOTE" => {
                // Do not count an `UNVOTE` without an attempt, which only removes a waiter from the queue.
                self.unvotes += usize::from(attempt != Attempt::NONE);
                let ended = node.unvote(&found, owner, attempt, waiter.as_ref());
                if let Some((_, remainder)) = &ended {
                    key.end(initial, remainder);
                }
                Value::Int(ended.is_some().into())
            }
            "EXTEND" => match node.extend(&found, &holder, ttl()) {
                Extended::Until(token, attempt, deadline) => {
                    key.move_deadline(initial, deadline);
                    let mode = if state.is_shared() {
                        "shared"
                    } else {
                        "exclusive"
                    };
                    let attempt = text(&attempt.0.to_string());
                    Value::Array(vec![integer(token.get()), attempt, text(mode)])
                }
                Extended::NoLock(at) if !(self.hides_missing_shares && state.is_shared()) => {
                    Value::Array(vec![Value::Int(-1), integer(at.0)])
                }
                Extended::NoLock(_) | Extended::NotYours => Value::Int(0),
            },
            _ => match node.end(&found, &holder) {
                PartEnded::By(_, attempt, remainder) => {
                    key.end(initial, &remainder);
                    text(&attempt.0.to_string())
                }
                PartEnded::NotYours => Value::Int(0),
                PartEnded::NoLock => Value::Int(-1),
            },
        };
        (reply, key)
    }
}

/// Parses the argument of the `PLACE` option, `keep_ms:since:channel`.
fn waiter_of(place: &str) -> Waiter {
    let parts: Vec<&str> = place.split(':').collect();
    let number = |index: usize| parts[index].parse().expect("a number");
    Waiter {
        keep_ms: number(0),
        place: Place {
            since: Token::new(number(1)).expect("a token"),
            channel: parts[2].as_bytes().into(),
        },
    }
}

fn integer(number: u64) -> Value {
    Value::Int(number.cast_signed())
}

fn text(text: &str) -> Value {
    Value::BulkString(text.into())
}
