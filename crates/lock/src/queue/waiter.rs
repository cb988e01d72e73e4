//! A waiting request, its timeouts, and how its client is notified.

use crate::announcements::{CHANNEL_SUFFIX, MAX_TTL_PER_KEEP};
use crate::delivery::WaitResult;
use crate::lease::Ttl;
use crate::max_ttl::MaxTtl;
use crate::name::LockName;
use crate::record::{OwnerBuf, RequestIdBuf};
use crate::rules::{Acquire, Mode, Requester};
use crate::time::MonotonicMillis;
use crate::unclaimed::QueueRank;
use crate::users::User;
use crate::watchdog::ClientId;
use std::fmt::Debug;
use std::hash::Hash;
use std::rc::Rc;

/// Identifies a waiter and orders it in its queues. Tickets rise in order of arrival, and are never reused for another
/// request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub(super) u64);

impl Ticket {
    pub(crate) const FIRST: Self = Self(0);
    pub(crate) const LAST: Self = Self(u64::MAX);

    pub(crate) fn rank(self, since: MonotonicMillis) -> QueueRank {
        QueueRank {
            arrival_number: self.0,
            queued_at: since,
        }
    }
}

/// A client that is blocked until it is answered.
pub trait Client {
    /// Identifies the client while it is blocked.
    type Handle: Copy + Debug + Ord;

    fn handle(&self) -> Self::Handle;

    /// Unblocks the client with this reply.
    fn reply(self, answer: WaitResult);
}

/// How a request waits.
#[derive(Debug)]
pub enum WaitState<C> {
    /// `BLOCK` without `QUEUE`: the client is blocked until this deadline, or indefinitely for `None`.
    Blocked(C, Option<MonotonicMillis>),
    /// `QUEUE`: the place is kept as long as the client retries periodically.
    Queued(KeptPlace<C>),
}

/// The state of a `QUEUE` waiter. Its place in the queue is tied to its request id, so it can outlive the connection.
#[derive(Debug)]
pub struct KeptPlace<C> {
    /// The keep time, which is the argument of `QUEUE`: how long after each reply the request stays queued without a
    /// retry.
    pub keep_ms: u64,
    /// When the request leaves the queue unless it is retried. Ignored while a client is blocked on it
    /// (`blocked_client` is set).
    pub expires_at: MonotonicMillis,
    /// The `NOTIFY` channel.
    pub channel: Option<Rc<[u8]>>,
    /// For `QUEUE` with `BLOCK`: the blocked client and its deadline.
    pub blocked_client: Option<(C, MonotonicMillis)>,
}

impl<C> WaitState<C> {
    /// When the wait next times out, if ever.
    pub(super) fn next_timeout(&self) -> Option<MonotonicMillis> {
        match self {
            Self::Blocked(_, until) => *until,
            Self::Queued(kept) => Some(
                kept.blocked_client
                    .as_ref()
                    .map_or(kept.expires_at, |(_, until)| *until),
            ),
        }
    }

    /// Whether this is a `QUEUE` waiter that has expired because its client did not retry in time. The timer may remove
    /// it slightly later.
    pub(crate) fn is_expired_kept_place(&self, now: MonotonicMillis) -> bool {
        self.kept_place_between_retries()
            .is_some_and(|kept| kept.expires_at <= now)
    }

    /// Returns this waiter's state if it is a `QUEUE` request between retries, with no client blocked on it.
    pub(crate) fn kept_place_between_retries(&self) -> Option<&KeptPlace<C>> {
        match self {
            Self::Queued(kept) if kept.blocked_client.is_none() => Some(kept),
            _ => None,
        }
    }

    /// The `NOTIFY` channel, if its name opts in to [grant messages](crate::announcements).
    pub(crate) fn opted_in_grant_channel(&self) -> Option<&Rc<[u8]>> {
        let Self::Queued(kept) = self else {
            return None;
        };
        kept.channel
            .as_ref()
            .filter(|name| name.ends_with(CHANNEL_SUFFIX))
    }

    /// Takes the blocked client, if there is one.
    pub(crate) fn into_client(self) -> Option<C> {
        match self {
            Self::Blocked(client, _) => Some(client),
            Self::Queued(kept) => kept.blocked_client.map(|(client, _)| client),
        }
    }

    /// The blocked client, if there is one.
    pub(super) fn client(&self) -> Option<&C> {
        match self {
            Self::Blocked(client, _) => Some(client),
            Self::Queued(kept) => kept.blocked_client.as_ref().map(|(client, _)| client),
        }
    }
}

/// The lock and holder that blocked a request when it arrived, for the [slow log](crate::monitor).
#[derive(Debug)]
pub struct Obstacle {
    /// The requested lock. For a multi-key request, the first of its locks that had a known holder, or its first lock
    /// if none had.
    pub lock: LockName,
    pub holder: Option<OwnerBuf>,
}

/// A queued acquire request.
#[derive(Debug)]
pub struct Waiter<C> {
    pub owner: OwnerBuf,
    pub ttl: Ttl,
    pub request_id: Option<RequestIdBuf>,
    pub mode: Mode,
    /// The number of locks in the request.
    pub lock_count: usize,
    /// Whether the watchdog is to renew the lease once it is granted.
    pub wants_watchdog: bool,
    /// The connection that sent the request. A retry from another connection updates it.
    pub client_id: ClientId,
    /// The ACL user that sent the request.
    pub user: Rc<User>,
    /// Whether the user was in the server's ACL list when the request arrived. Only then are its permissions checked
    /// again before the grant. For a user that was never listed, that check would conclude that the user had been
    /// deleted, and wrongly reject the request.
    pub was_user_in_acl: bool,
    /// When the request began to wait.
    pub since: MonotonicMillis,
    /// Whether this request was granted before, but its retry could not collect the grant and got its old queue
    /// position back. Usually the lease had expired by then.
    pub has_missed_grant: bool,
    pub obstacle_on_arrival: Obstacle,
    pub wait_state: WaitState<C>,
}

impl<C> Waiter<C> {
    /// The requester to pass when reading the lock's state for this waiter.
    pub fn requester(&self) -> Requester<'_> {
        self.as_acquire().requester()
    }

    /// Returns the Pub/Sub channel on which to send this waiter its grant, or `None` if the grant must be delivered in
    /// a reply.
    ///
    /// The client must have opted in, and must not be blocked. Its TTL must be at most `MAX_TTL_PER_KEEP` times
    /// `keep_ms`. A client that missed an earlier grant is excluded, since it may not be receiving messages.
    pub(crate) fn usable_grant_channel(&self) -> Option<&Rc<[u8]>> {
        let keep_ms = self.wait_state.kept_place_between_retries()?.keep_ms;
        if self.has_missed_grant || self.ttl.millis() > keep_ms.saturating_mul(MAX_TTL_PER_KEEP) {
            return None;
        }
        self.wait_state.opted_in_grant_channel()
    }

    /// Returns the request's parameters, with the TTL that a grant at `now` would have.
    ///
    /// A client that is blocked, or will be sent a grant message, gets the requested TTL. Any other client must retry
    /// to collect the grant, and may have died. So it gets a [provisional lease](crate::unclaimed), whose TTL is at
    /// most the time left for that retry.
    pub fn as_acquire_with_grant_ttl(&self, now: MonotonicMillis, max_ttl: MaxTtl) -> Acquire<'_> {
        let ttl = self
            .wait_state
            .kept_place_between_retries()
            .map_or(self.ttl, |kept| {
                let left = kept.expires_at.0.saturating_sub(now.0);
                let ms = self
                    .usable_grant_channel()
                    .map_or(left, |_| self.ttl.millis());
                max_ttl.clamp(Ttl::clamped(ms))
            });
        Acquire {
            ttl,
            ..self.as_acquire()
        }
    }

    /// The request as the client sent it.
    pub fn as_acquire(&self) -> Acquire<'_> {
        Acquire {
            owner: self.owner.as_owner(),
            ttl: self.ttl,
            request_id: self.request_id.as_ref().map(RequestIdBuf::as_request_id),
            mode: self.mode,
            replayed_token: None,
        }
    }
}

/// Limits on the number of waiters for single-server locks. For `total` and `per_user`, a multi-key request counts once
/// per lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WaitLimits {
    /// `lock.max-waiters`: the limit for the whole server.
    pub total: u64,
    /// `lock.max-waiters-per-key`: the limit for one lock.
    pub per_lock: u64,
    /// `lock.max-waiters-per-user`: the limit for one ACL user.
    pub per_user: u64,
    /// `lock.max-waiters-per-client`: the limit on one connection's `QUEUE` waiters.
    pub kept_places_per_client: u64,
    /// The limit on blocked clients. It keeps waiters from using up `maxclients`, so that holders can still connect to
    /// release their locks.
    pub blocked: u64,
}
