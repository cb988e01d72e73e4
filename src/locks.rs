//! What the module remembers. Everything else is in the keyspace.

use super::deprecated::state::Deprecated;
use super::events::Listening;
use super::eviction::Eviction;
use super::guardable::Guardable;
use super::memory::FullServer;
use super::quiet::QuietTimes;
use super::waiter::Waiter;
use lock::engine::Engine;
use lock::time::Now;
use module_api::Context;
use quorum::node::Node;

/// The module's state.
#[derive(Default)]
pub(crate) struct Locks {
    /// Locks, and everybody who waits for one.
    pub(crate) engine: Engine<Waiter>,
    /// The longest ttl, in milliseconds; 0 for any. The engine keeps the former one too.
    pub(crate) max_ttl_ms: u64,
    /// The most bytes for remembering requests. The engine gets less where `maxmemory` is small.
    pub(crate) max_request_bytes: u64,
    /// The most keys that one command may name.
    pub(crate) max_keys: u64,
    /// The longest time, in milliseconds, for which a place in a queue is kept.
    pub(crate) max_keep_ms: u64,
    /// The longest ttl, in milliseconds, that a lock over a quorum can have here.
    pub(crate) quorum_max_ttl_ms: u64,
    /// How many entries of each kind the slow log keeps.
    pub(crate) slowlog_max_len: u64,
    /// The patterns of locks that are waited for on purpose, as they were set. The engine has them parsed.
    pub(crate) long_held_keys: String,
    pub(crate) quiet: QuietTimes,
    /// What this server remembers as a node of a quorum.
    pub(crate) node: Node,
    /// Whether more of the node's promises are over than the cron had time to forget.
    pub(crate) has_expired_promises: bool,
    pub(crate) deprecated: Deprecated,
    pub(crate) guardable: Guardable,
    pub(crate) listening: Listening,
    /// Whether the alarm is to end subscriptions that there is no use for, because that cannot be done in the middle of
    /// an event.
    pub(crate) has_idle_subscriptions: bool,
    pub(crate) eviction: Eviction,
    pub(crate) full: FullServer<Self>,
    /// When the module was loaded.
    pub(crate) loaded_at: Now,
}

impl Locks {
    /// Whether this is a replica that must not change locks, even if it accepts writes: `lock.max-ttl` promises one
    /// holder across a primary and its replicas.
    pub(crate) fn leaves_locks_to_primary(&self, ctx: Context<'_>) -> bool {
        self.max_ttl_ms > 0 && ctx.is_replica()
    }
}
