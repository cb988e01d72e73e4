//! What the server tells a module: keys that somebody else changed, and changes of the server
//! itself.
//!
//! Nothing may be written inside of these callbacks. A module remembers what it has to look at, and has the alarm go
//! off as soon as the server is done with what it is doing.

use super::api::{OK, api, is_valkey};
use super::context::Context;
use super::key::{KeyView, while_open};
use super::main_thread::MainThread;
use super::module::{Event, KeyChange, Module};
use super::news::{EventClass, is_own};
use super::panic::guard;
use super::state::with_state;
use super::string::Str;
use redis_module::raw;
use std::cell::RefCell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::mem;

/// What a module can listen to. Each costs the server whenever it happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// Connections that end.
    Clients,
    /// The server's cron, ten times a second or as `hz` says. Every module listens to it.
    Cron,
    /// Each turn of the event loop.
    EventLoop,
    /// `FLUSHDB` and `FLUSHALL`.
    Flushes,
    /// Keyspace events of these classes.
    KeyEvents(&'static [EventClass]),
    /// Keys that go away or are written over, from Redis 7.2 on.
    Keys,
    /// Files that the server reads.
    Loading,
    /// Modules that are loaded.
    Modules,
    /// This replica's link to its primary.
    PrimaryLink,
    /// Replicas that come and go.
    Replicas,
    /// Whether the server is a replica.
    Role,
    /// `CONFIG SET`.
    Settings,
    /// Slots of a cluster that have moved away at once, from Redis 8.4 on. No event tells which keys they had.
    Slots,
    /// `SWAPDB`.
    Swaps,
}

impl Topic {
    /// Whether the server lets a module stop listening to it.
    fn can_be_ignored(self) -> bool {
        // SAFETY: reading a pointer that the server set while loading the module.
        let unsubscribe = unsafe { raw::RedisModule_UnsubscribeFromKeyspaceEvents };
        unsubscribe.is_some() || !matches!(self, Self::KeyEvents(_))
    }

    /// The server's number of it. `None` where it has none, or means another by that number.
    fn id(self) -> Option<u64> {
        Some(match self {
            Self::Clients => raw::REDISMODULE_EVENT_CLIENT_CHANGE,
            Self::Cron => raw::REDISMODULE_EVENT_CRON_LOOP,
            Self::EventLoop => raw::REDISMODULE_EVENT_EVENTLOOP,
            Self::Flushes => raw::REDISMODULE_EVENT_FLUSHDB,
            Self::Keys => raw::REDISMODULE_EVENT_KEY,
            Self::Loading => raw::REDISMODULE_EVENT_LOADING,
            Self::Modules => raw::REDISMODULE_EVENT_MODULE_CHANGE,
            Self::PrimaryLink => raw::REDISMODULE_EVENT_MASTER_LINK_CHANGE,
            Self::Replicas => raw::REDISMODULE_EVENT_REPLICA_CHANGE,
            Self::Role => raw::REDISMODULE_EVENT_REPLICATION_ROLE_CHANGED,
            Self::Settings => raw::REDISMODULE_EVENT_CONFIG,
            // Valkey tells of each key that goes away with its slot.
            Self::Slots if is_valkey() => return None,
            Self::KeyEvents(_) => return None,
            Self::Slots => raw::REDISMODULE_EVENT_CLUSTER_SLOT_MIGRATION_TRIM,
            Self::Swaps => raw::REDISMODULE_EVENT_SWAPDB,
        })
    }
}

impl Context<'_> {
    /// Starts listening. False when the server does not tell of it.
    pub fn listen<M: Module>(self, topic: Topic) -> bool {
        let Topic::KeyEvents(classes) = topic else {
            return self.subscribe(topic, Some(on_event::<M>));
        };
        // SAFETY: the context is alive and the callback has the signature that the server
        // calls it with.
        unsafe {
            api!(RedisModule_SubscribeToKeyspaceEvents(
                self.as_raw(),
                flags_of(classes),
                Some(on_keyspace_event::<M>)
            )) == OK
        }
    }

    /// Stops listening.
    fn ignore<M: Module>(self, topic: Topic) {
        let Topic::KeyEvents(classes) = topic else {
            self.subscribe(topic, None);
            return;
        };
        // SAFETY: reading a pointer that the server set while loading the module, and calling it
        // with what `listen` passed. The server refuses only what is no subscription.
        unsafe {
            if let Some(unsubscribe) = raw::RedisModule_UnsubscribeFromKeyspaceEvents {
                let callback = on_keyspace_event::<M>;
                unsubscribe(self.as_raw(), flags_of(classes), Some(callback));
            }
        }
    }

    fn subscribe(self, topic: Topic, callback: raw::RedisModuleEventCallback) -> bool {
        let Some(id) = topic.id() else {
            return false;
        };
        let event = raw::RedisModuleEvent { id, dataver: 1 };
        // SAFETY: the context is alive, and the callback has the signature that the server calls it
        // with. Without a callback the subscription ends.
        unsafe {
            api!(RedisModule_SubscribeToServerEvent(
                self.as_raw(),
                event,
                callback
            )) == OK
        }
    }

    /// A key that the server deleted because the module looked at it when it had expired. The module hears of it in no
    /// other way, since its state is borrowed then. One that listens to [`Topic::Keys`] has to ask for all of them after each
    /// command, because they take memory until then.
    pub fn next_expired(self) -> Option<KeyName> {
        EXPIRED.0.borrow_mut().pop()
    }
}

/// The classes that this server knows.
fn flags_of(classes: &[EventClass]) -> c_int {
    // SAFETY: reading a pointer that the server set while loading the module, and calling it.
    let known = unsafe { raw::RedisModule_GetKeyspaceNotificationFlagsAll.map_or(0, |all| all()) };
    let flags = classes.iter().map(|class| match class {
        EventClass::TypeChanged => class.flag() & known,
        class => class.flag(),
    });
    flags.fold(0, |all, flag| all | flag)
}

/// A key, by its database and its name.
type KeyName = (i32, Box<[u8]>);

/// See [`Context::next_expired`].
static EXPIRED: MainThread<RefCell<Vec<KeyName>>> = MainThread(RefCell::new(Vec::new()));

/// A key was changed.
unsafe extern "C" fn on_keyspace_event<M: Module>(
    ctx: *mut raw::RedisModuleCtx,
    _class: c_int,
    event: *const c_char,
    key: *mut raw::RedisModuleString,
) -> c_int {
    guard(|| {
        // While the state is borrowed, it is this module that writes, and knows.
        with_state::<M, _>(|shared| {
            // SAFETY: context, key and name live until this function returns; names end with a NUL.
            let (ctx, key, event) = unsafe {
                (
                    Context::from_raw(ctx),
                    Str::from_raw(key),
                    CStr::from_ptr(event),
                )
            };
            // This module knows what it has done itself.
            if let Some(ctx) = ctx.filter(|_| !is_own(event))
                && shared.module.on_key_event(ctx, event, key)
            {
                shared.set_alarm(ctx);
            }
        });
    });
    OK
}

/// What an event of the server says.
///
/// # Safety
/// `data` is what this event comes with.
unsafe fn read<'e>(id: u64, step: u64, data: *mut c_void) -> Option<Event<'e>> {
    Some(match id {
        raw::REDISMODULE_EVENT_SWAPDB => Event::DatabasesSwapped,
        raw::REDISMODULE_EVENT_CLUSTER_SLOT_MIGRATION_TRIM => Event::SlotsMoved,
        raw::REDISMODULE_EVENT_FLUSHDB if step == raw::REDISMODULE_SUBEVENT_FLUSHDB_END => {
            // SAFETY: passed on to the caller.
            let db = unsafe { data.cast::<raw::RedisModuleFlushInfoV1>().as_ref()?.dbnum };
            Event::Flushed(Some(db).filter(|db| *db >= 0))
        }
        raw::REDISMODULE_EVENT_LOADING => Event::Loading {
            begins_aof: step == raw::REDISMODULE_SUBEVENT_LOADING_AOF_START,
        },
        raw::REDISMODULE_EVENT_REPLICATION_ROLE_CHANGED
            if step == raw::REDISMODULE_EVENT_REPLROLECHANGED_NOW_REPLICA =>
        {
            Event::BecameReplica
        }
        raw::REDISMODULE_EVENT_REPLICATION_ROLE_CHANGED => Event::BecamePrimary,
        raw::REDISMODULE_EVENT_CLIENT_CHANGE
            if step == raw::REDISMODULE_SUBEVENT_CLIENT_CHANGE_DISCONNECTED =>
        {
            // SAFETY: passed on to the caller.
            Event::ClientGone(unsafe { data.cast::<raw::RedisModuleClientInfoV1>().as_ref()?.id })
        }
        raw::REDISMODULE_EVENT_CRON_LOOP => Event::Cron,
        raw::REDISMODULE_EVENT_EVENTLOOP
            if step == raw::REDISMODULE_SUBEVENT_EVENTLOOP_BEFORE_SLEEP =>
        {
            Event::BeforeSleep
        }
        raw::REDISMODULE_EVENT_MODULE_CHANGE if step == raw::REDISMODULE_SUBEVENT_MODULE_LOADED => {
            Event::ModuleLoaded
        }
        raw::REDISMODULE_EVENT_MASTER_LINK_CHANGE
            if step == raw::REDISMODULE_SUBEVENT_MASTER_LINK_UP =>
        {
            Event::PrimaryLinkUp
        }
        raw::REDISMODULE_EVENT_CONFIG => Event::SettingsChanged,
        raw::REDISMODULE_EVENT_REPLICA_CHANGE => Event::ReplicasChanged,
        raw::REDISMODULE_EVENT_KEY => {
            let change = match step {
                raw::REDISMODULE_SUBEVENT_KEY_DELETED => KeyChange::Deleted,
                raw::REDISMODULE_SUBEVENT_KEY_EVICTED => KeyChange::Evicted,
                raw::REDISMODULE_SUBEVENT_KEY_EXPIRED => KeyChange::Expired,
                _ => KeyChange::Overwritten,
            };
            // SAFETY: passed on to the caller. The server keeps the key open until it has told of it, and its name as
            // long.
            unsafe {
                let key = data.cast::<raw::RedisModuleKeyInfoV1>().as_ref()?.key;
                let name = api!(RedisModule_GetKeyNameFromModuleKey(key)).cast_mut();
                Event::Key(change, Str::from_raw(name), KeyView::from_raw(key))
            }
        }
        _ => return None,
    })
}

/// Something happened to the server.
unsafe extern "C" fn on_event<M: Module>(
    ctx: *mut raw::RedisModuleCtx,
    event: raw::RedisModuleEvent,
    step: u64,
    data: *mut c_void,
) {
    guard(|| {
        // SAFETY: the context and the data live until this function returns.
        let (ctx, event) = unsafe { (Context::from_raw(ctx)?, read(event.id, step, data)?) };
        let expired = match &event {
            Event::Key(KeyChange::Expired, name, _) => Some(*name),
            _ => None,
        };
        let is_cron = matches!(event, Event::Cron);
        let told = with_state::<M, _>(|shared| {
            let is_about_key = matches!(event, Event::Key(..));
            let tell = || shared.module.on_event(ctx, event);
            let may_be_due = if is_about_key {
                while_open(tell)
            } else {
                tell()
            };
            if is_cron {
                shared.review_alarm(ctx);
            } else if may_be_due {
                shared.set_alarm(ctx);
            }
        });
        if let (None, Some(key)) = (told, expired) {
            let key = (ctx.db(), key.bytes().into());
            EXPIRED.0.borrow_mut().push(key);
        }
        Some(())
    });
}

/// What to listen to only while there is a use for it. Not every server has all of it.
#[derive(Debug)]
pub struct Subscription {
    topics: &'static [Topic],
    is_active: bool,
}

impl Subscription {
    /// One that has not begun.
    pub const fn new(topics: &'static [Topic]) -> Self {
        Self {
            topics,
            is_active: false,
        }
    }

    /// Starts listening.
    pub fn start<M: Module>(&mut self, ctx: Context<'_>) {
        if !mem::replace(&mut self.is_active, true) {
            for topic in self.topics {
                ctx.listen::<M>(*topic);
            }
        }
    }

    /// Whether [`Subscription::stop`] may be called: it has begun, and the server lets it end.
    pub fn can_stop(&self) -> bool {
        self.is_active && self.topics.iter().all(|topic| topic.can_be_ignored())
    }

    /// Stops listening. Not to be called from [`Module::on_event`]: the server walks the list of those who listen.
    pub fn stop<M: Module>(&mut self, ctx: Context<'_>) {
        self.is_active = false;
        for topic in self.topics {
            ctx.ignore::<M>(*topic);
        }
    }
}
