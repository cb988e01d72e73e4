//! Where locks are kept, as the engine sees it: the server's keys, or a map in memory.

use super::fence::Token;
use super::lease::Deadline;
use super::name::Lock;
use super::record::{Owner, OwnerBuf, RequestId};
use super::refusal::Refusal;
use super::rules::{Asker, LockState, Put, Write};
use super::time::UnixMillis;
use super::watchdog::ClientId;

/// What can happen to a lock, as told to those who listen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockEvent {
    /// It was free, and was granted to who asked for it.
    Acquired,
    /// Its owner re-entered it.
    Reentered,
    /// Its owner renewed the lease.
    Renewed,
    /// Its owner ended a hold.
    Released,
    /// It passed to the first of those who waited for it.
    HandedOver,
    /// The lease expired while somebody waited for it.
    Expired,
    /// A hold that the watchdog renews was found to be gone.
    Lost,
    /// The watchdog renews a hold no longer, because it has done so for as long as it may.
    Unwatched,
    /// A request for it was refused because it would have closed a cycle of waits.
    Deadlock,
}

/// The locks as they are stored. Nothing that is written here may call back into the engine.
pub trait Keyspace {
    /// What the key of a lock says to one who asks; an error when it is no lock.
    ///
    /// Shares whose lease has expired are removed first, a limited number at a time. Those that are left do
    /// not count.
    fn state(
        &mut self,
        lock: Lock<'_>,
        asker: Asker<'_>,
        now: UnixMillis,
    ) -> Result<LockState<'_>, Refusal>;

    /// Whether a command can read the keys of other locks. In a cluster, newer servers look for them in the slot of
    /// the command, and find none.
    fn has_others_in_reach(&self) -> bool {
        true
    }

    /// Whether the key holds a string: then one owner has the lock alone.
    fn is_exclusive(&mut self, lock: Lock<'_>) -> bool;

    /// The owners that share a lock whose state is shared. `None` if they are more than `limit`.
    fn sharers(&mut self, lock: Lock<'_>, limit: usize, now: UnixMillis) -> Option<Vec<OwnerBuf>>;

    /// Writes what makes `owner` a holder.
    fn grant(
        &mut self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        request: Option<RequestId<'_>>,
        token: Token,
        write: &Write,
    );

    /// Writes a record over that of the same owner.
    fn put(&mut self, lock: Lock<'_>, put: &Put);

    /// Writes the count of a hash of other software.
    fn set_hash_count(&mut self, lock: Lock<'_>, owner: Owner<'_>, holds: u64);

    /// Moves the end of an owner's lease.
    fn renew(&mut self, lock: Lock<'_>, owner: Owner<'_>, deadline: Deadline);

    /// Removes the share of an owner; the key goes with the last one.
    fn remove_share(&mut self, lock: Lock<'_>, owner: Owner<'_>);

    /// Deletes the key.
    fn delete(&mut self, lock: Lock<'_>);

    /// When a present hold of a lock expires next.
    fn next_expiry(&mut self, lock: Lock<'_>, now: UnixMillis) -> Option<Deadline>;

    /// Tells those who listen, and the log, that a lease is not renewed any more.
    fn watch_ended(&mut self, lock: Lock<'_>, owner: Owner<'_>, event: LockEvent);

    /// Closes a connection whose leases cannot be renewed any more, and logs the reason.
    fn disconnect(&mut self, client: ClientId, reason: &str);

    /// Tells those who listen what happened to a lock.
    fn notify(&mut self, lock: Lock<'_>, event: LockEvent);

    /// Publishes the id of a request whose client should ask again, or [its grant](crate::announcements).
    fn publish(&mut self, channel: &[u8], message: &[u8]);

    /// Whether replies wait until what was written is in a file.
    fn has_append_only_file(&self) -> bool;

    /// Whether the server accepts writes for a lock now.
    fn accepts_writes(&mut self, lock: Lock<'_>) -> bool;

    /// Where a lock is if it is another server's, as an error for those who wait for it here.
    fn redirection(&mut self, lock: Lock<'_>) -> Option<Refusal>;

    /// Whether a user can still log in.
    fn is_enabled(&mut self, user: &[u8]) -> bool;

    /// Whether a user may still use a lock that it was allowed to wait for.
    fn permits(&mut self, user: &[u8], lock: Lock<'_>) -> bool;
}
