//! What a module says of itself, and what it hears.

use super::context::Context;
use super::incoming::Incoming;
use super::key::KeyView;
use super::reply::{Failure, Reply};
use super::spec::Spec;
use super::state::State;
use super::string::Str;
use redis_module::raw;
use std::ffi::CStr;
use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::os::fd::RawFd;

/// A module of the server. The type is what it remembers; [`module!`](crate::module) makes a library of it.
///
/// All of it happens on the server's main thread, and no key is open while a method is called. A method that says
/// whether the alarm has to be set anew may say so too often.
pub trait Module: Default + Stated {
    /// The name in `MODULE LIST`, in `INFO`, and before its settings.
    const NAME: &'static CStr;
    /// The name in the log.
    const TITLE: &'static str;
    /// The version, as `major.minor.patch`.
    const VERSION: &'static str;
    /// The ACL category of all its commands.
    const CATEGORY: &'static CStr;
    const COMMANDS: &'static [Entry<Self>];
    const SETTINGS: &'static [Setting<Self>];
    /// Commands that only programs of earlier releases use.
    const DEPRECATED_COMMANDS: &'static [Entry<Self>] = &[];
    /// Settings that only configurations of earlier releases use. The log does not list them.
    const DEPRECATED_SETTINGS: &'static [Setting<Self>] = &[];

    /// An error that a command answers with.
    type Error: Failure;
    /// What a blocked client is told, and what has to be known when it was.
    type Message;

    /// The module is being loaded, and its settings are set.
    fn loaded(&mut self, ctx: Context<'_>) -> Result<(), String>;

    /// Whether its code may go away now.
    fn can_unload(&self) -> bool {
        true
    }

    /// When there is something to do next. It is asked after all that can change it, and may begin to listen to events.
    fn next_wakeup(&mut self, ctx: Context<'_>) -> Wakeup;

    /// Does what is due. False if the server does not let the module write what it has to write: then it is tried
    /// again soon.
    fn on_timer(&mut self, ctx: Context<'_>) -> bool;

    /// Something happened to the server that the module listens to. Nothing may be written here. Says whether the
    /// alarm has to be set anew.
    fn on_event(&mut self, ctx: Context<'_>, event: Event<'_>) -> bool;

    /// Somebody else changed a key. As [`on_event`](Self::on_event).
    fn on_key_event(&mut self, _ctx: Context<'_>, _event: &CStr, _key: Str<'_>) -> bool {
        false
    }

    /// A replica asks to go on with this history from this offset. Both are empty if it has sent `SYNC`.
    /// See [`SyncRequests`](crate::SyncRequests).
    fn on_sync_request(&mut self, _id: &[u8], _offset: &[u8]) {}

    /// A client has sent a command. See [`Filter`](crate::Filter).
    fn on_command(&mut self, _command: Incoming<'_>) {}

    /// A descriptor is ready that [`EventLoop::watch`](crate::EventLoop::watch) was told of.
    fn on_ready(&mut self, _fd: RawFd) {}

    /// What a blocked client is answered. It is being told now.
    fn reply(message: &Self::Message) -> Result<Reply, Self::Error>;

    /// The server is done with an answer, whether it reached its client or not. Says whether the alarm has to be set
    /// anew.
    fn on_answered(&mut self, ctx: Context<'_>, message: Self::Message) -> bool;

    /// A blocked client waits no longer. With `CLIENT UNBLOCK` it is still there, and gets this answer.
    fn on_client_gone(&mut self, handle: Handle) -> Reply;

    /// The fields of its section in `INFO`, with the name of the module put before each.
    fn info(&self) -> Vec<(&'static CStr, u64)>;
}

/// Where the state of a module is; [`module!`](crate::module) implements it.
pub trait Stated: Sized + 'static {
    #[doc(hidden)]
    fn state() -> &'static State<Self>
    where
        Self: Module;
}

/// When there is something to do next: at the first of these moments. As long as they are the same as before, no clock
/// is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wakeup {
    pub at_once: bool,
    /// By the wall clock, in microseconds since the Unix epoch.
    pub wall: Option<u64>,
    /// By the monotonic clock, in microseconds.
    pub monotonic: Option<u64>,
}

/// A line in the table of commands.
pub struct Entry<M> {
    pub spec: &'static Spec,
    pub(crate) since: &'static CStr,
    pub(crate) handler: raw::RedisModuleCmdFunc,
    pub(crate) module: PhantomData<fn(M)>,
}

/// A setting of a module.
pub struct Setting<M> {
    pub(crate) name: &'static CStr,
    pub(crate) value: SettingValue<M>,
}

/// What a setting is, and where the module has it.
pub(crate) enum SettingValue<M> {
    Number {
        default: i64,
        min: i64,
        max: i64,
        field: fn(&mut M) -> &mut u64,
    },
    /// Empty by default.
    Text {
        flags: u32,
        read: fn(&str) -> Result<String, String>,
        field: fn(&mut M) -> &mut String,
    },
    /// `no` by default.
    Switch(fn(&mut M) -> &mut bool),
}

impl<M> Setting<M> {
    /// A number in a range that has no negative ones.
    pub const fn number(
        name: &'static CStr,
        default: i64,
        range: RangeInclusive<i64>,
        field: fn(&mut M) -> &mut u64,
    ) -> Self {
        let value = SettingValue::Number {
            default,
            min: *range.start(),
            max: *range.end(),
            field,
        };
        Self { name, value }
    }

    /// Any text.
    pub const fn text(name: &'static CStr, field: fn(&mut M) -> &mut String) -> Self {
        Self::text_by(name, |text| Ok(text.to_owned()), field)
    }

    /// A text that is kept as `read` returns it. The error says what is wrong with it.
    pub const fn text_by(
        name: &'static CStr,
        read: fn(&str) -> Result<String, String>,
        field: fn(&mut M) -> &mut String,
    ) -> Self {
        let flags = raw::REDISMODULE_CONFIG_DEFAULT;
        let value = SettingValue::Text { flags, read, field };
        Self { name, value }
    }

    /// Any text. It is kept out of logs, and shown only to who asks for it by its whole name.
    pub const fn secret(name: &'static CStr, field: fn(&mut M) -> &mut String) -> Self {
        let flags = raw::REDISMODULE_CONFIG_SENSITIVE | raw::REDISMODULE_CONFIG_HIDDEN;
        let read = |text: &str| Ok(text.to_owned());
        let value = SettingValue::Text { flags, read, field };
        Self { name, value }
    }

    /// `yes` or `no`.
    pub const fn switch(name: &'static CStr, field: fn(&mut M) -> &mut bool) -> Self {
        let value = SettingValue::Switch(field);
        Self { name, value }
    }
}

/// What has happened. See [`Topic`](crate::Topic).
pub enum Event<'e> {
    /// The connection with this number has ended.
    ClientGone(u64),
    /// See [`Context::listen_to_cluster`].
    ClusterMessage(&'e [u8]),
    Cron,
    /// The event loop is about to wait for something to happen.
    BeforeSleep,
    /// A database was emptied, or all of them.
    Flushed(Option<i32>),
    /// A key of the selected database is about to go, or to be written over.
    Key(KeyChange, Str<'e>, KeyView<'e>),
    /// The server begins to read a file, or has read it.
    Loading {
        /// Whether it begins with an append only file.
        begins_aof: bool,
    },
    /// Another module was loaded.
    ModuleLoaded,
    /// This replica is in sync with its primary.
    PrimaryLinkUp,
    /// A replica of this server is in sync, or one that was has left.
    ReplicasChanged,
    BecameReplica,
    BecamePrimary,
    SettingsChanged,
    SlotsMoved,
    DatabasesSwapped,
}

/// What happens to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyChange {
    Deleted,
    Evicted,
    Expired,
    Overwritten,
}

/// What the server calls a client by while it is blocked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Handle(pub(crate) usize);
