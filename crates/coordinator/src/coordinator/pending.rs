//! The state of a client request that lasts from one round to the next.

use super::running::RoundId;
use crate::job::Job;
use lock::time::MonotonicMicros;
use lock::token::Token;
use quorum::node::Waiter;
use quorum::tie::Tie;
use quorum::turn::Turn;
use std::rc::Rc;

/// An acquire, renewal or release in progress. A granted acquire is kept until its reply is delivered, so that it can
/// be undone if the client disconnects.
pub(crate) struct Pending {
    pub(super) job: Rc<Job>,
    pub(super) start: MonotonicMicros,
    /// The request's arrival time, by which the nodes order their queues. It is derived from the first proposed token,
    /// since tokens are timestamps.
    pub(super) since: Option<Token>,
    pub(super) stage: Stage,
    /// The request's latest round.
    pub(super) round: RoundId,
    /// The request's place in the nodes' queues, if any.
    pub(super) waiter: Option<Rc<Waiter>>,
    /// Whether the request's next periodic retry is already queued in `Polls::postponed`. Reset when a round starts.
    pub(super) is_postponed: bool,
    pub(super) turn: Turn,
    pub(super) tie: Tie,
}

impl Pending {
    pub(super) fn new(job: Rc<Job>, start: MonotonicMicros, since: Option<Token>) -> Self {
        Self {
            job,
            start,
            since,
            stage: Stage::Asking,
            round: RoundId::NONE,
            waiter: None,
            is_postponed: false,
            turn: Turn::default(),
            tie: Tie::default(),
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Stage {
    /// A round is in progress, or the reply is on its way to the client.
    Asking,
    /// The request pauses until this time.
    Pausing(MonotonicMicros),
}
