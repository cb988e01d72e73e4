//! A request that waits: for what, for how long, and how its client is told.

use crate::announcements::{CHANNEL_SUFFIX, MAX_TTL_PER_KEEP};
use crate::delivery::Answer;
use crate::lease::Ttl;
use crate::name::LockName;
use crate::quiet::MaxTtl;
use crate::record::{OwnerBuf, RequestIdBuf};
use crate::rules::{Acquire, Asker, Mode};
use crate::time::SteadyMillis;
use crate::unclaimed::Rank;
use crate::users::User;
use crate::watchdog::ClientId;
use std::fmt::Debug;
use std::hash::Hash;
use std::rc::Rc;

/// A place in the queues. Tickets are numbered in the order of arrival and never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub(super) u64);

impl Ticket {
    /// The lowest that there can be.
    pub(crate) const FIRST: Self = Self(0);
    /// The highest.
    pub(crate) const LAST: Self = Self(u64::MAX);

    pub(crate) fn rank(self, since: SteadyMillis) -> Rank {
        Rank {
            number: self.0,
            since,
        }
    }
}

/// A client that is blocked until it is answered.
pub trait Client {
    /// Identifies the client while it is blocked.
    type Handle: Copy + Debug + Ord;

    /// See [`Self::Handle`].
    fn handle(&self) -> Self::Handle;

    /// Tells it what becomes of its request.
    fn answer(self, answer: Answer);
}

/// How a request waits.
#[derive(Debug)]
pub enum Patience<C> {
    /// Its client is blocked, until this moment or for ever.
    Blocked(C, Option<SteadyMillis>),
    /// Its place is kept while the client asks again from time to time.
    Kept(Kept<C>),
}

/// A place that belongs to a request, not to a connection.
#[derive(Debug)]
pub struct Kept<C> {
    /// How many milliseconds it is kept after each answer.
    pub keep_ms: u64,
    /// Until when it is kept. Ignored while a client waits for an answer.
    pub until: SteadyMillis,
    /// Where the grant is published.
    pub channel: Option<Rc<[u8]>>,
    /// The client that waits for an answer, and until when.
    pub poll: Option<(C, SteadyMillis)>,
}

impl<C> Patience<C> {
    /// When the wait needs attention if nothing happens before.
    pub(super) fn ends(&self) -> Option<SteadyMillis> {
        match self {
            Self::Blocked(_, until) => *until,
            Self::Kept(kept) => Some(kept.poll.as_ref().map_or(kept.until, |(_, until)| *until)),
        }
    }

    /// Whether it is a kept place that has expired. The timer removes it, which can be a little
    /// later.
    pub(crate) fn is_abandoned(&self, now: SteadyMillis) -> bool {
        self.unattended().is_some_and(|kept| kept.until <= now)
    }

    /// The kept place, if no client is waiting for its reply.
    pub(crate) fn unattended(&self) -> Option<&Kept<C>> {
        match self {
            Self::Kept(kept) if kept.poll.is_none() => Some(kept),
            _ => None,
        }
    }

    /// The channel of a kept place whose client [listens for grants](crate::announcements).
    pub(crate) fn grant_channel(&self) -> Option<&Rc<[u8]>> {
        let Self::Kept(kept) = self else {
            return None;
        };
        kept.channel
            .as_ref()
            .filter(|name| name.ends_with(CHANNEL_SUFFIX))
    }

    /// The client that is to be answered when the wait is over.
    pub(crate) fn into_client(self) -> Option<C> {
        match self {
            Self::Blocked(client, _) => Some(client),
            Self::Kept(kept) => kept.poll.map(|(client, _)| client),
        }
    }

    /// The client that is blocked.
    pub(super) fn client(&self) -> Option<&C> {
        match self {
            Self::Blocked(client, _) => Some(client),
            Self::Kept(kept) => kept.poll.as_ref().map(|(client, _)| client),
        }
    }
}

/// What a request found in its way when it arrived, for the [monitor](crate::monitor).
#[derive(Debug)]
pub struct Obstacle {
    /// Of several locks, the first that was held.
    pub lock: LockName,
    pub holder: Option<OwnerBuf>,
}

/// A request that waits.
#[derive(Debug)]
pub struct Waiter<C> {
    pub owner: OwnerBuf,
    pub ttl: Ttl,
    pub request: Option<RequestIdBuf>,
    pub mode: Mode,
    /// For how many locks it waits.
    pub places: usize,
    /// Whether the watchdog is to renew the lease once it is granted.
    pub watch: bool,
    /// The connection that sent the last question.
    pub client_id: ClientId,
    /// The ACL user of that connection.
    pub user: Rc<User>,
    /// Whether the ACL listed the user when the request arrived. Only then can its rights be checked again, and does
    /// a missing user mean a deleted one.
    pub has_acl_user: bool,
    /// When it began to wait.
    pub since: SteadyMillis,
    /// Whether an earlier grant expired before its client asked for it.
    pub has_missed_grant: bool,
    pub obstacle: Obstacle,
    pub patience: Patience<C>,
}

impl<C> Waiter<C> {
    /// For whom the state of its lock is to be read.
    pub fn asker(&self) -> Asker<'_> {
        self.asked().asker()
    }

    /// Where its grant is announced. A client that has missed one may get no messages, and needs the time to poll.
    pub(crate) fn announces_on(&self) -> Option<&Rc<[u8]>> {
        let keep_ms = self.patience.unattended()?.keep_ms;
        if self.has_missed_grant || self.ttl.millis() > keep_ms.saturating_mul(MAX_TTL_PER_KEEP) {
            return None;
        }
        self.patience.grant_channel()
    }

    /// What it is granted. A kept place whose client is not waiting for a reply gets a
    /// [provisional lease](crate::unclaimed), unless the grant is announced.
    pub fn granted(&self, now: SteadyMillis, max_ttl: MaxTtl) -> Acquire<'_> {
        let ttl = self.patience.unattended().map_or(self.ttl, |kept| {
            let left = kept.until.0.saturating_sub(now.0);
            let ms = self.announces_on().map_or(left, |_| self.ttl.millis());
            max_ttl.clamp(Ttl::clamped(ms))
        });
        Acquire {
            ttl,
            ..self.asked()
        }
    }

    /// What it asked for.
    pub fn asked(&self) -> Acquire<'_> {
        Acquire {
            owner: self.owner.as_owner(),
            ttl: self.ttl,
            request: self.request.as_ref().map(RequestIdBuf::as_request),
            mode: self.mode,
            granted: None,
        }
    }
}

/// Limits on places in queues. A request for several locks has several places.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// On this server.
    pub total: u64,
    /// For one lock.
    pub per_lock: u64,
    /// For the clients of one user.
    pub per_user: u64,
    /// Kept places, for one connection.
    pub per_client: u64,
    /// Blocked clients. Some connections must stay available for releases.
    pub blocked: u64,
}
