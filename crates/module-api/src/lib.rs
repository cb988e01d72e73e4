//! The module API of Redis and Valkey as safe values.
//!
//! A module is a type that implements [`Module`]: its commands, its settings, what it wants to hear of and what it
//! does then. [`module!`] makes a library of it that a server can load.
//!
//! Whatever the server calls goes through `panic.rs`, so that no panic crosses the C boundary. What a module sends to
//! others, as keyspace events, is sent when no key is open and its state is not borrowed, because they may call it.

#![allow(
    missing_docs,
    reason = "a field whose name and type say it all needs no comment"
)]

mod acl;
mod alarm;
mod alloc;
mod api;
mod args;
mod blocked;
mod call;
mod client_call;
mod clock;
mod cluster;
mod command;
mod context;
mod event;
mod event_loop;
mod filter;
mod in_script;
mod incoming;
mod info;
mod key;
mod library;
mod load;
mod log;
mod main_thread;
mod module;
mod news;
mod other_modules;
mod panic;
mod precise;
mod replicas;
mod reply;
mod settings;
mod spec;
mod state;
mod string;

pub use alloc::ServerAlloc;
pub use api::is_valkey;
pub use args::{Arg, Args};
pub use blocked::Blocked;
pub use call::{Value, call};
pub use client_call::{Called, Memory};
pub use clock::{monotonic_clock, wall_clock};
pub use command::Command;
pub use context::Context;
pub use event::{Subscription, Topic};
pub use event_loop::EventLoop;
pub use filter::Filter;
pub use incoming::Incoming;
pub use info::info_numbers;
pub use key::{Key, KeyView, Kind, OpenKey, Scores, Side};
pub use module::{Entry, Event, Handle, KeyChange, Module, Setting, Stated, Wakeup};
pub use news::EventClass;
pub use other_modules::{SharedSettings, is_module_loaded};
pub use replicas::SyncRequests;
pub use reply::{Failure, Reply, send_error};
pub use spec::{ArgKind, ArgSpec, KeySpec, KeyUse, Spec};
pub use string::{Name, OwnedStr, Str};

// For `module!`.
#[doc(hidden)]
pub use lazy_static::lazy_static;
#[doc(hidden)]
pub use load::{on_load, on_unload};
#[doc(hidden)]
pub use redis_module::raw;
#[doc(hidden)]
pub use state::State;
