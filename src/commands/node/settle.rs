//! `LOCK.NODE SETTLE key owner ttl attempt from to [SHARED]`

use super::part::{NodeLock, check_vote_preconditions};
use crate::error::Error;
use crate::locks::Locks;
use arguments::{Options, Word, owner, required, token, ttl, unsigned};
use module_api::{Args, Context, Reply};
use quorum::attempt::Attempt;
use quorum::node::Ballot;

/// Replaces this node's token for a quorum lock with the one that the quorum agreed on.
pub(crate) fn run(
    ctx: Context<'_>,
    mut args: Args<'_>,
    module: &mut Locks,
) -> Result<Reply, Error> {
    let key = required(&mut args)?;
    let owner = owner(required(&mut args)?.bytes())?;
    let ttl = ttl(required(&mut args)?.bytes())?;
    let attempt = Attempt(unsigned(required(&mut args)?.bytes(), "attempt")?);
    let from = token(required(&mut args)?.bytes(), "from")?;
    let to = token(required(&mut args)?.bytes(), "to")?;
    let options = Options::parse(&mut args, &[Word::Shared])?;
    check_vote_preconditions(module, (to, "to"), ttl)?;
    let ballot = Ballot::new(owner, ttl, attempt, options.shared.is_some());

    let mut part = NodeLock::open_after_hand_overs(ctx, module, key);
    let decision = part
        .decide_and_notify(ballot.as_acquire().requester(), |node, found, fence| {
            node.settle(found, &ballot, (from, to), fence)
        })?;
    part.apply_vote(&ballot, decision)
}
