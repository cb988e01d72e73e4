//! `LOCK.NODE END key owner [TOKEN token]`

use super::part::NodeLock;
use crate::error::Error;
use crate::locks::Locks;
use crate::reply;
use arguments::{Options, Word, owner, required};
use lock::record::RequestIdBuf;
use lock::rules::{ReleaseOrRenewResult, Requester};
use module_api::{Args, Context, Reply};
use quorum::node::{Holder, PartEnded};

/// Releases a quorum lock on this node.
///
/// On success, the reply is the id of the acquire attempt that took the lock. The coordinator can use that id to
/// release the lock on other nodes. The id is a string, since it may exceed a RESP integer. The reply is -1 if the lock
/// is free, and 0 if it is not this owner's quorum lock or `TOKEN` does not match.
pub(crate) fn run(
    ctx: Context<'_>,
    mut args: Args<'_>,
    module: &mut Locks,
) -> Result<Reply, Error> {
    let key = required(&mut args)?;
    let owner = owner(required(&mut args)?.bytes())?;
    let options = Options::parse(&mut args, &[Word::Token])?;

    let mut part = NodeLock::open_after_hand_overs(ctx, module, key);
    let of_share = part.request_id_of_share(owner);
    let holder = Holder {
        owner,
        token: options.token,
        of_share: of_share.as_ref().map(RequestIdBuf::as_request_id),
    };
    let decision = part.decide_and_notify(Requester::for_owner(owner), |node, found, _| {
        node.end(found, &holder)
    })?;
    let missed = match decision {
        PartEnded::By(token, attempt, remainder) => {
            part.release(owner, token, remainder);
            return Ok(Reply::Bulk(attempt.0.to_string().into_bytes()));
        }
        PartEnded::NotYours => ReleaseOrRenewResult::NotYours,
        PartEnded::NoLock => ReleaseOrRenewResult::NoLock,
    };
    part.module_state.engine.stats.stale_releases += 1;
    Ok(reply::hold_update(missed))
}
