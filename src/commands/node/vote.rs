//! `LOCK.NODE VOTE key owner ttl token attempt [SHARED] [PLACE place]`

use super::part::{NodeLock, check_vote_preconditions, waiter_of_place};
use crate::error::Error;
use crate::locks::Locks;
use arguments::{Options, Word, owner, required, token, ttl, unsigned};
use module_api::{Args, Context, Reply};
use quorum::attempt::Attempt;
use quorum::node::Ballot;

/// Votes on an attempt to acquire a quorum lock. A vote in favour grants the lock on this node.
pub(crate) fn run(
    ctx: Context<'_>,
    mut args: Args<'_>,
    module: &mut Locks,
) -> Result<Reply, Error> {
    let key = required(&mut args)?;
    let owner = owner(required(&mut args)?.bytes())?;
    let ttl = ttl(required(&mut args)?.bytes())?;
    let token = token(required(&mut args)?.bytes(), "token")?;
    let attempt = Attempt(unsigned(required(&mut args)?.bytes(), "attempt")?);
    let options = Options::parse(&mut args, &[Word::Shared, Word::Place])?;
    let waiter = options.place.map(waiter_of_place);
    check_vote_preconditions(module, (token, "token"), ttl)?;
    if ctx.is_out_of_memory() {
        return Err(Error::OutOfMemory);
    }
    let ballot = Ballot::new(owner, ttl, attempt, options.shared.is_some());

    let mut part = NodeLock::open_after_hand_overs(ctx, module, key);
    let decision = part
        .decide_and_notify(ballot.as_acquire().requester(), |node, found, fence| {
            node.vote(found, &ballot, token, waiter.as_ref(), fence)
        })?;
    part.apply_vote(&ballot, decision)
}
