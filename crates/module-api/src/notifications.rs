//! Deferred keyspace notifications and Pub/Sub messages.
//!
//! Another module's event handler may read or write keys, or call our commands. So notifications are queued here, and
//! sent only when all keys are closed and this module's state is no longer borrowed.

use super::api::api;
use super::context::Context;
use super::main_thread::MainThread;
use super::string::{OwnedStr, Str};
use redis_module::raw;
use smallvec::SmallVec;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ffi::{CStr, c_char, c_int};
use std::ptr;

/// Classes of keyspace events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventClass {
    Generic,
    String,
    Hash,
    SortedSet,
    /// Keys that have expired.
    Expired,
    /// Keys that were evicted to free memory.
    Evicted,
    /// A value was overwritten by one of another type. Only newer servers report this.
    TypeChanged,
    /// Module-specific events.
    Module,
}

impl EventClass {
    pub(crate) fn flag(self) -> c_int {
        match self {
            Self::Generic => raw::REDISMODULE_NOTIFY_GENERIC,
            Self::String => raw::REDISMODULE_NOTIFY_STRING,
            Self::Hash => raw::REDISMODULE_NOTIFY_HASH,
            Self::SortedSet => raw::REDISMODULE_NOTIFY_ZSET,
            Self::Expired => raw::REDISMODULE_NOTIFY_EXPIRED,
            Self::Evicted => raw::REDISMODULE_NOTIFY_EVICTED,
            Self::TypeChanged => raw::REDISMODULE_NOTIFY_TYPE_CHANGED,
            Self::Module => raw::REDISMODULE_NOTIFY_MODULE,
        }
    }
}

/// Events of one key, in order.
type Events = SmallVec<(EventClass, &'static CStr), 4>;

/// A queued batch of keyspace events, or a Pub/Sub message.
enum Notification {
    Events(i32, OwnedStr, Events),
    Message(OwnedStr, OwnedStr),
}

static PENDING: MainThread<RefCell<VecDeque<Notification>>> =
    MainThread(RefCell::new(VecDeque::new()));

/// The name of the keyspace event that is being sent, or null. `is_own` uses it to recognize this module's events.
static SENDING: MainThread<Cell<*const c_char>> = MainThread(Cell::new(ptr::null()));

/// Queues a keyspace notification.
pub(crate) fn queue_event(db: i32, key: Str<'_>, class: EventClass, event: &'static CStr) {
    let mut pending = PENDING.0.borrow_mut();
    match pending.back_mut() {
        Some(Notification::Events(last_db, last, events))
            if *last_db == db && last.as_str().is(key) =>
        {
            events.push((class, event));
        }
        _ => {
            let events = Events::from_iter([(class, event)]);
            pending.push_back(Notification::Events(db, key.hold(), events));
        }
    }
}

impl Context<'_> {
    /// Queues a module-specific keyspace notification, to be sent at the end of the module's current or next command or
    /// timer callback.
    pub fn notify_later(self, db: i32, key: &[u8], event: &'static CStr) {
        queue_event(db, OwnedStr::new(key).as_str(), EventClass::Module, event);
    }

    /// Queues a Pub/Sub message, to be published at the end of the module's current or next command or timer callback.
    /// Before Redis 7.2, a message queued in a transaction waits until the transaction is over.
    pub fn publish_later(self, channel: &[u8], message: &[u8]) {
        let notification = Notification::Message(OwnedStr::new(channel), OwnedStr::new(message));
        PENDING.0.borrow_mut().push_back(notification);
    }
}

/// Frees the queue. Called before the server unloads the module.
pub(crate) fn free_pending() {
    PENDING.0.take();
}

/// Whether any notification is queued.
pub(crate) fn are_pending() -> bool {
    !PENDING.0.borrow().is_empty()
}

/// Sends the queued notifications. No key may be open, and the state must not be borrowed. Returns whether some remain
/// for the timer to send.
///
/// If a subscriber calls one of our commands, that nested command sends the rest of the queue, followed by its own
/// notifications.
pub(crate) fn flush(ctx: Context<'_>) -> bool {
    let count = PENDING.0.borrow().len();
    for _ in 0..count {
        let Some(notification) = take_first() else {
            return false;
        };
        match notification {
            Notification::Events(db, key, events) if db == ctx.db() => send(ctx, &key, &events),
            Notification::Events(db, key, events) => ctx.in_db(db, || send(ctx, &key, &events)),
            // Requeue the message for the timer to publish. Before Redis 7.2, publishing it now could put it inside the
            // transaction's reply (redis#12326).
            Notification::Message(..) if ctx.is_in_transaction() && !defers_messages() => {
                PENDING.0.borrow_mut().push_back(notification);
            }
            Notification::Message(channel, message) => {
                publish(ctx, channel.as_str(), message.as_str());
            }
        }
    }
    count > 0 && are_pending()
}

fn take_first() -> Option<Notification> {
    PENDING.0.borrow_mut().pop_front()
}

fn send(ctx: Context<'_>, key: &OwnedStr, events: &Events) {
    for (class, event) in events {
        let before = SENDING.0.replace(event.as_ptr());
        // SAFETY: the context and key are valid, and `event` is NUL-terminated. The call fails only for a context
        // without a client, which has no database to notify about.
        unsafe {
            api!(RedisModule_NotifyKeyspaceEvent(
                ctx.as_raw(),
                class.flag(),
                event.as_ptr(),
                key.as_str().as_raw()
            ));
        }
        SENDING.0.set(before);
    }
}

/// Whether the server keeps Pub/Sub messages out of the reply of the transaction that publishes them. Redis does so
/// since 7.2, so this checks for an API function that was added in that version.
fn defers_messages() -> bool {
    // SAFETY: the server writes this function pointer only at load time.
    unsafe { raw::RedisModule_AddPostNotificationJob }.is_some()
}

fn publish(ctx: Context<'_>, channel: Str<'_>, message: Str<'_>) {
    // SAFETY: the context and both strings are valid.
    unsafe {
        api!(RedisModule_PublishMessage(
            ctx.as_raw(),
            channel.as_raw(),
            message.as_raw()
        ));
    }
}

/// Whether a received event is the one that this module is currently sending. The event names are compared by address,
/// since other senders use their own copies of a name.
pub(crate) fn is_own(event: &CStr) -> bool {
    SENDING.0.get() == event.as_ptr()
}
