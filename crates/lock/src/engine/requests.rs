//! What clients ask of the engine, and what they are answered.

use crate::fence::Token;
use crate::lease::Ttl;
use crate::queue::Client;
use crate::record::Owner;
use crate::rules::Acquire;
use crate::time::SteadyMillis;
use crate::watchdog::ClientId;
use std::num::NonZeroU64;

/// The client whose command is carried out.
pub trait Caller {
    type Client: Client;

    /// Its connection.
    fn client_id(&self) -> ClientId;

    /// Runs `look` with the name of its ACL user.
    fn with_user<R>(&self, look: impl FnOnce(&[u8]) -> R) -> R;

    /// Whether the ACL lists that user. It does not list one that an authentication module has created.
    fn is_in_acl(&self, user: &[u8]) -> bool;

    /// Whether that user may publish to a channel.
    fn may_publish(&self, user: &[u8], channel: &[u8]) -> bool;

    /// Whether it can be blocked: not in a transaction or a script.
    fn may_block(&self) -> bool;

    /// Blocks it. `None` when the server would not, and has told it so.
    fn block(&self) -> Option<Self::Client>;
}

/// How long a client waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timeout {
    Forever,
    Millis(NonZeroU64),
}

impl Timeout {
    /// The moment at which it is over.
    pub(super) fn end(self, now: SteadyMillis) -> Option<SteadyMillis> {
        match self {
            Self::Forever => None,
            Self::Millis(ms) => Some(SteadyMillis(now.0.saturating_add(ms.get()))),
        }
    }
}

/// What a request wants if it cannot have the lock at once.
#[derive(Clone, Copy, Debug)]
pub enum Wait<'a> {
    /// To be told so.
    No,
    /// To wait with a client that is blocked.
    Block(Timeout),
    /// To keep a place while it asks again, and to wait for the answer to this question for as long as
    /// `poll` says.
    Keep {
        keep_ms: u64,
        channel: Option<&'a [u8]>,
        poll: Option<Timeout>,
    },
    /// To give up the place that it has.
    GiveUp,
}

/// A request for a lock.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub asked: Acquire<'a>,
    pub wait: Wait<'a>,
    /// Whether the watchdog is to renew the lease for as long as the connection lives.
    pub watch: bool,
    /// The token of the hold to re-enter. With it the request is never a new grant, and never waits.
    pub held_by: Option<Token>,
    /// Whether the server's memory is full. Then only a request that has a place or a grant already goes on.
    pub is_out_of_memory: bool,
}

impl Request<'_> {
    /// Whether the request is over if it cannot have the lock at once.
    pub(super) fn is_over(&self, caller: &impl Caller) -> bool {
        match self.wait {
            _ if self.held_by.is_some() => true,
            Wait::No => true,
            Wait::Block(_) => !caller.may_block(),
            Wait::Keep { .. } | Wait::GiveUp => false,
        }
    }
}

/// What came of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Granted(Token),
    /// Somebody else has the lock, or waits for it.
    Busy,
    /// The request has a place in the queue.
    Queued,
    /// The client is blocked, or was told something by the server.
    Waits,
}

/// The lease that a renewal asks for.
#[derive(Clone, Copy, Debug)]
pub struct Lease<'a> {
    pub owner: Owner<'a>,
    pub ttl: Ttl,
    /// The grant that it is for, if not just any of the owner's.
    pub token: Option<Token>,
    pub watch: bool,
}
