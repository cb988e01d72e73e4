//! Replies that several lock commands share.

use lock::permits::Permits;
use lock::record::Owner;
use lock::rules::ReleaseOrRenewResult;
use lock::token::Token;
use module_api::Reply;

/// The reply to a `QUEUE` request that is still waiting.
pub(crate) const QUEUED: Reply = Reply::Integer(0);

/// The reply to a release or renewal: 1 on success, 0 if the owner or token does not match, and -1 if the lock is free.
pub(crate) fn hold_update(done: ReleaseOrRenewResult) -> Reply {
    Reply::Integer((done as i8).into())
}

/// A fencing token as an integer reply.
pub(crate) fn token(token: Token) -> Reply {
    Reply::unsigned(token.get())
}

/// The reply to a grant: the token, or `[token, owner]` if the server generated the owner.
pub(crate) fn grant(grant: Token, generated_owner: Option<Owner<'_>>) -> Reply {
    match generated_owner {
        None => token(grant),
        Some(owner) => Reply::Array(vec![token(grant), Reply::Bulk(owner.bytes().to_vec())]),
    }
}

/// Appends the field `permits` to the description of a holder or a waiter, if it has or wants several.
pub(crate) fn with_permits(fields: Reply, permits: Permits) -> Reply {
    if permits.are_several() {
        fields.with_field("permits", Reply::Integer(permits.get().into()))
    } else {
        fields
    }
}
