//! The engine's interface to storage, implemented over the server's keys and, for tests, over a map.

use super::lease::Deadline;
use super::name::Lock;
use super::record::{Owner, OwnerBuf, RequestId};
use super::refusal::Refusal;
use super::rules::{GrantWrite, LockState, RecordWrite, Requester};
use super::time::UnixMillis;
use super::token::Token;
use super::watchdog::ClientId;

/// An event on a lock, published as a keyspace notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockEvent {
    /// The lock was granted directly, rather than handed over to a waiter.
    Acquired,
    /// The owner re-entered the lock.
    Reentered,
    /// The owner renewed the lease.
    Renewed,
    /// The owner released one hold.
    Released,
    /// The lock was granted to its first waiter.
    HandedOver,
    /// The lock is being handed to a waiter because the previous holder's lease expired.
    Expired,
    /// The watchdog stopped renewing a lease, because the owner no longer holds the lock or the server kept refusing
    /// the renewal.
    Lost,
    /// The watchdog stopped renewing because `lock.watchdog-max-hold` was reached.
    Unwatched,
    /// A request was refused because waiting would have deadlocked.
    Deadlock,
}

/// Lock storage, and the other server facilities that the engine needs. No method may call back into the engine.
pub trait Keyspace {
    /// Reads a lock's state for one requester. Fails if the key holds something other than a lock.
    ///
    /// May first remove a bounded number of expired shares. Any remaining expired shares are ignored.
    fn prune_and_read_state(
        &mut self,
        lock: Lock<'_>,
        requester: Requester<'_>,
        now: UnixMillis,
    ) -> Result<LockState<'_>, Refusal>;

    /// Fails if the key holds something other than a lock.
    fn check_type(&mut self, lock: Lock<'_>) -> Result<(), Refusal>;

    /// Whether the current command can reliably read other locks' keys. In a cluster it cannot: newer servers look only
    /// in the command's own slot.
    fn can_read_other_keys(&self) -> bool {
        true
    }

    /// Whether the key holds a string, which is the type that this module uses for exclusive locks.
    fn is_string_key(&mut self, lock: Lock<'_>) -> bool;

    /// Lists the holders of a shared lock. Gives up and returns `None` if there are more than `limit`.
    fn sharers(&mut self, lock: Lock<'_>, limit: usize, now: UnixMillis) -> Option<Vec<OwnerBuf>>;

    /// Stores a grant to `owner`. A quorum node also uses this to change the token of an existing hold.
    fn store_grant(
        &mut self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        request: Option<RequestId<'_>>,
        token: Token,
        write: &GrantWrite,
    );

    /// Overwrites the current holder's record, for example to change its hold count.
    fn put_record(&mut self, lock: Lock<'_>, put: &RecordWrite);

    /// Sets the hold count in a hash lock that other software wrote.
    fn set_hash_count(&mut self, lock: Lock<'_>, owner: Owner<'_>, holds: u64);

    /// Sets the deadline of `owner`'s lease.
    fn set_lease_deadline(&mut self, lock: Lock<'_>, owner: Owner<'_>, deadline: Deadline);

    /// Removes `owner`'s share, and deletes the key if that was the last share.
    fn remove_share(&mut self, lock: Lock<'_>, owner: Owner<'_>);

    /// Deletes the key.
    fn delete(&mut self, lock: Lock<'_>);

    /// The earliest deadline among the lock's current holders.
    fn next_expiry(&mut self, lock: Lock<'_>, now: UnixMillis) -> Option<Deadline>;

    /// Emits `event`, and logs that the watchdog has stopped renewing a lease.
    fn report_watch_ended(&mut self, lock: Lock<'_>, owner: Owner<'_>, event: LockEvent);

    /// Closes a connection to tell its client that a `WATCHDOG` lease is no longer renewed, and logs the reason.
    fn disconnect(&mut self, client: ClientId, reason: &str);

    /// Emits a keyspace notification for a lock.
    fn emit_event(&mut self, lock: Lock<'_>, event: LockEvent);

    /// Publishes a message on a `QUEUE` waiter's `NOTIFY` channel. The message is either the request id, which prompts
    /// the client to retry, or [the grant itself](crate::announcements).
    fn publish(&mut self, channel: &[u8], message: &[u8]);

    /// Whether the AOF is enabled.
    fn has_append_only_file(&self) -> bool;

    /// Returns false if the server is known to refuse writes now. The result can be true for a lock that has moved to
    /// another cluster node; [`redirection`](Self::redirection) detects that case.
    fn accepts_writes(&mut self, lock: Lock<'_>) -> bool;

    /// Whether the server has reached `maxmemory`, and cannot make room by evicting keys.
    fn is_out_of_memory(&mut self, lock: Lock<'_>) -> bool;

    /// Returns the cluster redirection for a lock that another node now serves.
    fn redirection(&mut self, lock: Lock<'_>) -> Option<Refusal>;

    /// Whether an ACL user still exists, and is not known to be disabled.
    fn is_user_enabled(&mut self, user: &[u8]) -> bool;

    /// Whether the ACL still allows `user` to read and write the lock's key.
    fn acl_allows(&mut self, user: &[u8], lock: Lock<'_>) -> bool;
}
