//! The engine's request and result types.

use crate::lease::Ttl;
use crate::queue::Client;
use crate::record::Owner;
use crate::refusal::Refusal;
use crate::rules::Acquire;
use crate::time::MonotonicMillis;
use crate::token::Token;
use crate::watchdog::ClientId;
use std::num::NonZeroU64;

/// The client that sent the current command.
pub trait Caller {
    type Client: Client;

    /// The id of the client's connection.
    fn client_id(&self) -> ClientId;

    /// Calls `look` with the name of the client's ACL user.
    fn with_user_name<R>(&self, look: impl FnOnce(&[u8]) -> R) -> R;

    /// Whether the ACL lists `user`. Users that an authentication module creates are not listed.
    fn is_user_in_acl(&self, user: &[u8]) -> bool;

    /// Whether the ACL channel patterns of `user` allow `channel`. Permission to run `PUBLISH` is not required.
    fn may_publish(&self, user: &[u8], channel: &[u8]) -> bool;

    /// Whether the client can be blocked, which is not possible in a transaction or script.
    fn may_block(&self) -> bool;

    /// Blocks the client. Call it only if `may_block` is true. Fails if the server refuses all the same.
    fn block(&self) -> Result<Self::Client, Refusal>;
}

/// How long a client waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timeout {
    Forever,
    Millis(NonZeroU64),
}

impl Timeout {
    /// When the timeout expires, or `None` if it never does.
    pub(super) fn deadline(self, now: MonotonicMillis) -> Option<MonotonicMillis> {
        match self {
            Self::Forever => None,
            Self::Millis(ms) => Some(MonotonicMillis(now.0.saturating_add(ms.get()))),
        }
    }
}

/// How a request behaves if the lock is busy.
#[derive(Clone, Copy, Debug)]
pub enum Wait<'a> {
    /// Fail immediately.
    No,
    /// `BLOCK`: block the client until the lock is granted or the timeout expires.
    Block(Timeout),
    /// `QUEUE`: keep the request in the queue for as long as the client retries it at least every `keep_ms`. If `BLOCK`
    /// was given too, `poll` is its timeout, and the client is also blocked for up to that long.
    Queue {
        keep_ms: u64,
        channel: Option<&'a [u8]>,
        poll: Option<Timeout>,
    },
    /// `QUEUE 0`: leave the queue.
    LeaveQueue,
}

/// A request for a lock.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub acquire: Acquire<'a>,
    pub wait: Wait<'a>,
    /// `WATCHDOG`: whether the server should renew the lease on the client's behalf.
    pub wants_watchdog: bool,
    /// `TOKEN`: re-enter only the hold with this token. Such a request never makes a new grant, and never waits.
    pub reentry_token: Option<Token>,
    /// Whether the engine should refuse new requests and re-entries with `OOM`, because the server's memory is full.
    pub is_out_of_memory: bool,
}

impl Request<'_> {
    /// Whether the request fails immediately, without touching the queue, if the lock is busy. False for `QUEUE 0`,
    /// which still has to leave the queue.
    pub(super) fn fails_if_busy(&self, caller: &impl Caller) -> bool {
        match self.wait {
            _ if self.reentry_token.is_some() => true,
            Wait::No => true,
            Wait::Block(_) => !caller.may_block(),
            Wait::Queue { .. } | Wait::LeaveQueue => false,
        }
    }
}

/// The result of an acquire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireOutcome {
    Granted(Token),
    /// The request was neither granted nor queued. The lock is held, other requests are ahead in its queue, `TOKEN`
    /// matched no hold, or the request withdrew with `QUEUE 0`.
    Busy,
    /// The request has a place in the queue.
    Queued,
    /// No reply is due now: the client is blocked.
    Blocked,
}

/// The lease that a renewal asks for.
#[derive(Clone, Copy, Debug)]
pub struct RenewRequest<'a> {
    pub owner: Owner<'a>,
    pub ttl: Ttl,
    /// If set, renew only the grant with this token.
    pub token: Option<Token>,
    pub wants_watchdog: bool,
}
