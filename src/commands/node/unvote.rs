//! `LOCK.NODE UNVOTE key owner attempt [PLACE place]`

use super::part::{NodeLock, waiter_of_place};
use crate::error::Error;
use crate::locks::Locks;
use crate::reply;
use arguments::{Options, Word, owner, required, unsigned};
use lock::rules::{ReleaseOrRenewResult, Requester};
use module_api::{Args, Context, Reply};
use quorum::attempt::Attempt;

/// Undoes this node's vote for an acquire attempt that failed or has ended, by releasing the lock that the vote
/// granted.
pub(crate) fn run(
    ctx: Context<'_>,
    mut args: Args<'_>,
    module: &mut Locks,
) -> Result<Reply, Error> {
    let key = required(&mut args)?;
    let owner = owner(required(&mut args)?.bytes())?;
    let attempt = Attempt(unsigned(required(&mut args)?.bytes(), "attempt")?);
    let options = Options::parse(&mut args, &[Word::Place])?;
    let waiter = options.place.map(waiter_of_place);

    let id = attempt.id();
    let requester = Requester {
        request_id: id.as_request(),
        ..Requester::for_owner(owner)
    };
    let mut part = NodeLock::open_after_hand_overs(ctx, module, key);
    let decision = part.decide_and_notify(requester, |node, found, _| {
        node.unvote(found, owner, attempt, waiter.as_ref())
    })?;
    Ok(match decision {
        Some((token, remainder)) => {
            part.remove_hold(owner, token, remainder);
            reply::hold_update(ReleaseOrRenewResult::Applied)
        }
        None => reply::hold_update(ReleaseOrRenewResult::NotYours),
    })
}
