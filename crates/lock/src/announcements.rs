//! Messages that carry a grant: `id token span`.
//!
//! The lease lasts until `span` milliseconds after the request got its place. That stays true however late the
//! message arrives, and the client knows that no place is older than its first request.
//!
//! A client acts on such a message as on a reply, so it must not leave before the grant is in the append-only file.
//! The server holds back replies until then, but not the cluster bus or the backlog of a slow subscriber.

use crate::fence::Token;
use crate::keyspace::Keyspace;
use crate::record::RequestId;
use crate::time::SteadyMicros;
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::rc::Rc;

/// A client asks for these messages by a channel whose name ends so. An older module sends it the plain id.
pub(crate) const CHANNEL_SUFFIX: &[u8] = b"+grant";

/// The longest lease that is announced, in keep times. A message grants the whole ttl, since work that blocks an event
/// loop cannot renew a part of it. This limits for how long a waiter whose host has vanished leaves the lock idle.
pub(crate) const MAX_TTL_PER_KEEP: u64 = 3;

/// When the timer looks again whether a grant is stored, in microseconds. At once would be in the same turn of the
/// event loop, before the file is written.
const RETRY_US: u64 = 20;

type Message = SmallVec<[u8; 64]>;

/// The messages that wait for the append-only file.
#[derive(Debug, Default)]
pub struct Announcements {
    held: VecDeque<(Rc<[u8]>, Message)>,
    /// How many of the first may leave.
    stored: usize,
    due: Option<SteadyMicros>,
}

impl Announcements {
    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Notes that all grants so far will be in the file before the timer goes off next.
    pub fn mark_stored(&mut self) {
        self.stored = self.held.len();
    }

    pub(crate) fn has_stored(&self) -> bool {
        self.stored > 0
    }

    /// When the timer has to go off, in a later turn of the event loop.
    pub fn next_due(&self) -> Option<SteadyMicros> {
        self.due
    }

    /// Publishes a message as soon as its grant is stored.
    pub(crate) fn send(
        &mut self,
        keys: &mut impl Keyspace,
        channel: &Rc<[u8]>,
        message: Message,
        now: SteadyMicros,
    ) {
        if keys.has_append_only_file() {
            self.held.push_back((Rc::clone(channel), message));
            self.due.get_or_insert(SteadyMicros(now.0 + RETRY_US));
        } else {
            keys.publish(channel, &message);
        }
    }

    /// Publishes up to `count` messages whose grants are stored.
    pub(crate) fn send_stored(
        &mut self,
        keys: &mut impl Keyspace,
        count: usize,
        now: SteadyMicros,
    ) {
        let count = count.min(self.stored);
        self.stored -= count;
        for (channel, message) in self.held.drain(..count) {
            keys.publish(&channel, &message);
        }
        self.due = (!self.held.is_empty()).then_some(SteadyMicros(now.0 + RETRY_US));
    }
}

/// See the [module](self).
pub(crate) fn message(id: RequestId<'_>, token: Token, span_ms: u64) -> Message {
    let mut message = Message::from_slice(id.bytes());
    for number in [token.get(), span_ms] {
        message.push(b' ');
        message.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    }
    message
}
