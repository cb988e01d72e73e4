//! What the module hears of: keys that somebody else changed, and connections that end.

use module_api::{Context, EventClass, KeyChange, Module, Subscription, Topic};
use std::ffi::CStr;

/// What the module listens to while it has a use for it. Each event costs every command that causes one, and each
/// that the server looks through to find who listens to another.
///
/// Servers that cannot end a subscription to events of keys keep it, and then an event that nobody waits
/// for costs a branch.
///
/// Some versions of Valkey leave a client in the database of an event that a module is told of. Then a
/// `MOVE`, or a `COPY` to another database, is replicated as if it had been sent there, which loses what
/// it did. There the module is told by other events, which say when a key goes away or is written over,
/// and not that its deadline is another one.
pub(crate) struct Listening {
    /// What happens to the keys of locks.
    locks: Subscription,
    /// Connections that end: telling it costs every connection that begins or ends.
    clients: Subscription,
    /// Each key that goes away or is written over. The server tells of it only from 7.2 on.
    changes: Subscription,
    /// Each turn of the event loop.
    sleeps: Subscription,
    /// Whether the module hears of locks by the events of keys that the server has for modules alone.
    pub(crate) has_event_db_bug: bool,
}

/// What the module has a use for.
#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Needs {
    /// It matters if somebody else changes the key of a lock.
    pub(crate) changes: bool,
    /// Holds or places depend on connections.
    pub(crate) clients: bool,
    /// Messages wait for the append-only file.
    pub(crate) sleeps: bool,
    /// Locks can be evicted.
    pub(crate) evictions: bool,
}

impl Default for Listening {
    fn default() -> Self {
        Self {
            locks: Subscription::new(&LOCKS),
            clients: Subscription::new(&[Topic::Clients]),
            changes: Subscription::new(&[Topic::Keys]),
            sleeps: Subscription::new(&[Topic::EventLoop]),
            has_event_db_bug: false,
        }
    }
}

/// What the module listens to for as long as it is loaded.
const ALWAYS: [Topic; 6] = [
    Topic::Role,
    Topic::PrimaryLink,
    Topic::Replicas,
    Topic::Settings,
    Topic::Modules,
    Topic::Loading,
];

/// What can free a lock: events of its key, and what changes many keys at once.
const LOCKS: [Topic; 4] = [
    Topic::KeyEvents(&CLASSES),
    Topic::Flushes,
    Topic::Swaps,
    Topic::Slots,
];

/// The same where only some classes are of the database that the client has selected.
const LOCKS_WITH_EVENT_DB_BUG: [Topic; 4] = [
    Topic::KeyEvents(&[EventClass::SortedSet]),
    Topic::Flushes,
    Topic::Swaps,
    Topic::Slots,
];

/// The classes of events by which a key can go away or change its deadline. The class of strings
/// is not among them, because a `SET` over a lock leaves it taken; if the `SET` has a TTL, that
/// comes with an event of the generic class. That of sorted sets is, because a `ZREM` can end a
/// share. So is a change of type, where the server tells it.
const CLASSES: [EventClass; 5] = [
    EventClass::Generic,
    EventClass::Expired,
    EventClass::Evicted,
    EventClass::SortedSet,
    EventClass::TypeChanged,
];

/// The versions of Valkey with the bug: from the first on, and before the other (valkey#4024).
const WITH_EVENT_DB_BUG: [[u32; 3]; 2] = [[8, 1, 0], [9, 1, 2]];

/// Whether a version of Valkey, as `major.minor.patch`, has it.
fn has_event_db_bug(version: &str) -> bool {
    let mut parts = version.split('.').map(|part| part.parse().unwrap_or(0));
    let version = [(); 3].map(|()| parts.next().unwrap_or(0));
    let [first, fixed] = WITH_EVENT_DB_BUG;
    (first..fixed).contains(&version)
}

impl Listening {
    /// Begins with what the module always listens to, and finds out which events this server tells rightly.
    pub(crate) fn begin<M: Module>(&mut self, ctx: Context<'_>) -> Result<(), String> {
        let version = ctx.info(c"server", c"valkey_version");
        if version.is_some_and(|version| has_event_db_bug(&version)) {
            self.has_event_db_bug = true;
            self.locks = Subscription::new(&LOCKS_WITH_EVENT_DB_BUG);
        }
        match ALWAYS.iter().find(|topic| !ctx.listen::<M>(**topic)) {
            Some(missing) => Err(format!("the server has no event {missing:?}")),
            None => Ok(()),
        }
    }

    /// Starts listening to what there is a use for.
    pub(crate) fn start<M: Module>(&mut self, ctx: Context<'_>, needs: Needs) {
        for (subscription, is_needed) in self.all(needs) {
            if is_needed {
                subscription.start::<M>(ctx);
            }
        }
    }

    /// Whether [`stop_idle`](Self::stop_idle) would do anything.
    pub(crate) fn has_idle(&mut self, needs: Needs) -> bool {
        self.idle(needs).next().is_some()
    }

    /// Stops listening to what there is no use for. Not to be called in the middle of an event.
    pub(crate) fn stop_idle<M: Module>(&mut self, ctx: Context<'_>, needs: Needs) {
        self.idle(needs).for_each(|idle| idle.stop::<M>(ctx));
    }

    fn idle(&mut self, needs: Needs) -> impl Iterator<Item = &mut Subscription> {
        let all = self.all(needs).into_iter();
        all.filter(|(subscription, is_needed)| !is_needed && subscription.can_stop())
            .map(|(subscription, _)| subscription)
    }

    /// All that the module does not always listen to, and whether there is a use for it.
    fn all(&mut self, needs: Needs) -> [(&mut Subscription, bool); 4] {
        let needs_changes = needs.evictions || needs.changes && self.has_event_db_bug;
        [
            (&mut self.locks, needs.changes),
            (&mut self.clients, needs.clients),
            (&mut self.changes, needs_changes),
            (&mut self.sleeps, needs.sleeps),
        ]
    }
}

/// What somebody else did to a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// A person or a program took it away.
    Deleted,
    /// The server took it away for want of memory, or somebody took members out.
    Lost,
    Other,
}

impl Change {
    /// What a keyspace event says.
    pub(crate) fn of_event(event: &CStr) -> Self {
        match event.to_bytes() {
            b"del" | b"rename_from" | b"move_from" => Self::Deleted,
            b"evicted" => Self::Lost,
            event if event.starts_with(b"zrem") => Self::Lost,
            _ => Self::Other,
        }
    }
}

impl From<KeyChange> for Change {
    fn from(change: KeyChange) -> Self {
        match change {
            KeyChange::Deleted => Self::Deleted,
            KeyChange::Evicted => Self::Lost,
            KeyChange::Expired | KeyChange::Overwritten => Self::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_versions_of_valkey_mislead_clients() {
        for (version, is_so) in [
            ("8.0.9", false),
            ("8.1.0", true),
            ("8.1.8", true),
            ("9.0.10", true),
            ("9.1.1", true),
            ("9.1.2", false),
            ("10.0.0", false),
        ] {
            assert_eq!(has_event_db_bug(version), is_so, "{version}");
        }
    }
}
