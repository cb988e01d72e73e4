//! Reads and writes a lock's key.
//!
//! Shared locks are sorted sets, which [`super::share_set`] handles.

use super::share_set::{self, is_share_set};
use lock::lease::Deadline;
use lock::permits::Permits;
use lock::record::{MAX_OWNER_LEN, Owner, Record, RequestId};
use lock::refusal::Refusal;
use lock::rules::{ExclusiveHold, GrantWrite, Layout, LockState, RecordWrite, Requester};
use lock::time::UnixMillis;
use lock::token::Token;
use module_api::{Key, KeyView, Kind, OpenKey};

/// One holder of a lock, as `LOCK.INFO` shows it.
pub(crate) struct Holder {
    /// The owner's name, truncated to `MAX_OWNER_LEN`, since other software may write longer names.
    pub(crate) owner: Vec<u8>,
    pub(crate) holds: u64,
    pub(crate) permits: Permits,
    pub(crate) token: Option<Token>,
    pub(crate) deadline: Option<Deadline>,
}

/// A summary of a lock's holders, for `LOCK.INFO`.
#[derive(Default)]
pub(crate) struct HoldersSummary {
    pub(crate) is_held: bool,
    pub(crate) holder_count: usize,
    /// How many more permits than holders there are.
    pub(crate) extra_permits: usize,
    /// When the lock's key expires, if the lock is held and has a TTL.
    pub(crate) deadline: Option<Deadline>,
    /// The holder's token, or the highest token of a shared lock.
    pub(crate) token: Option<Token>,
    /// The holders selected by `COUNT` or `TOKEN`.
    pub(crate) listed: Vec<Holder>,
    pub(crate) is_shared: bool,
    /// The storage format: `module`, `plain` or `hash`. Empty if the key does not exist.
    pub(crate) layout: &'static str,
}

/// When a key expires.
pub(super) fn key_deadline(key: &KeyView<'_>) -> Option<Deadline> {
    key.deadline().map(Deadline)
}

/// Reads a lock's state, or fails with `WRONGTYPE`. If `drops` is true, also removes a batch of expired holders from a
/// shared lock.
pub(super) fn read_state_and_drop_expired<'k>(
    key: &'k mut Key<'_>,
    requester: Requester<'_>,
    now: UnixMillis,
    drops: bool,
) -> Result<LockState<'k>, Refusal> {
    match key.kind() {
        Some(Kind::SortedSet) => share_set::read_state_and_drop_expired(key, requester, now, drops),
        kind => read_exclusive(key, kind),
    }
}

/// Fails with `WRONGTYPE` if the key cannot be read as a lock.
pub(super) fn check_type(key: &KeyView<'_>) -> Result<(), Refusal> {
    match key.kind() {
        Some(Kind::SortedSet) => share_set::check_is_share_set(key),
        kind => read_exclusive(key, kind).map(drop),
    }
}

/// Reads an exclusive lock from a string or hash key. Other types give `WRONGTYPE`.
fn read_exclusive<'k>(key: &'k KeyView<'_>, kind: Option<Kind>) -> Result<LockState<'k>, Refusal> {
    let hold = match kind {
        None => return Ok(LockState::Free),
        Some(Kind::String) => ExclusiveHold::of_string(key.string(), key_deadline(key)),
        Some(Kind::Hash) => key
            // The field's name is the lock's owner. Read one byte more than the longest valid owner, or a longer name
            // could be truncated to a valid one and match the wrong client.
            .only_field::<{ MAX_OWNER_LEN + 1 }>()
            .and_then(|(owner, count)| ExclusiveHold::of_hash(owner, &count, key_deadline(key)))
            .ok_or(Refusal::WrongType)?,
        _ => return Err(Refusal::WrongType),
    };
    Ok(LockState::Exclusive(hold))
}

/// Summarizes a lock's holders and lists up to `count` of them, or fails with `WRONGTYPE`.
pub(crate) fn summarize_holders(
    key: &mut OpenKey<'_>,
    now: UnixMillis,
    count: usize,
) -> Result<HoldersSummary, Refusal> {
    let kind = key.kind();
    if kind == Some(Kind::SortedSet) {
        return share_set::summarize_holders(key, now, count);
    }
    let LockState::Exclusive(hold) = read_exclusive(key, kind)? else {
        return Ok(HoldersSummary::default());
    };
    let holder = Holder {
        owner: hold.owner.iter().copied().take(MAX_OWNER_LEN).collect(),
        holds: hold.hold_count,
        permits: Permits::ONE,
        token: hold.token(),
        deadline: hold.deadline,
    };
    Ok(HoldersSummary {
        is_held: true,
        holder_count: 1,
        extra_permits: 0,
        deadline: holder.deadline,
        token: holder.token,
        listed: vec![holder],
        is_shared: false,
        layout: match hold.layout {
            Layout::Module { .. } => "module",
            Layout::Plain => "plain",
            Layout::Hash => "hash",
        },
    })
}

/// Like [`summarize_holders`], but lists only holders with this token.
pub(crate) fn summarize_holders_with_token(
    key: &mut OpenKey<'_>,
    now: UnixMillis,
    token: Token,
) -> Result<HoldersSummary, Refusal> {
    let mut holders = summarize_holders(key, now, 1)?;
    if holders.is_shared {
        holders.listed = share_set::holders_with_token(key, token, now);
    } else {
        holders.listed.retain(|holder| holder.token == Some(token));
    }
    Ok(holders)
}

/// Whether the lock is held with `token`. Fails with `WRONGTYPE` if the key cannot be read as a lock.
pub(super) fn is_held_by(
    key: &mut Key<'_>,
    token: Token,
    now: UnixMillis,
) -> Result<bool, Refusal> {
    let kind = key.kind();
    if kind == Some(Kind::SortedSet) {
        return share_set::drop_expired_and_check_token(key, token, now);
    }
    Ok(match read_exclusive(key, kind)? {
        LockState::Exclusive(hold) => hold.token() == Some(token),
        _ => false,
    })
}

/// When the next of the lock's leases expires. `None` if the lock is free or has no TTL.
pub(super) fn next_expiry(key: &KeyView<'_>, now: UnixMillis) -> Option<Deadline> {
    match key.kind()? {
        Kind::SortedSet => share_set::next_expiry(key, now),
        Kind::String | Kind::Hash => key_deadline(key),
        Kind::Other => None,
    }
}

/// Stores a new grant to `owner`.
pub(super) fn store_grant(
    key: &mut Key<'_>,
    owner: Owner<'_>,
    request: Option<RequestId<'_>>,
    token: Token,
    write: &GrantWrite,
) {
    match write {
        GrantWrite::Record(record) => put_record(key, record),
        GrantWrite::Share(deadline, permits) => {
            share_set::add_share(key, owner, request, token, *deadline, *permits);
        }
    }
}

/// Writes an exclusive lock's encoded record as the key's string value, and sets the key's expiry.
pub(super) fn put_record(key: &mut Key<'_>, put: &RecordWrite) {
    key.set(&put.value, put.deadline.map(|Deadline(at)| at));
}

/// Moves the deadline of one owner's lease.
pub(super) fn renew(key: &mut Key<'_>, owner: Owner<'_>, deadline: Deadline) {
    match key.kind() {
        Some(Kind::SortedSet) => share_set::renew(key, owner, deadline),
        _ => key.expire_at(deadline.0),
    }
}

/// Whether a key contains a lock in one of this module's own formats.
pub(crate) fn has_module_format(key: &KeyView<'_>) -> bool {
    match key.kind() {
        Some(Kind::String) => Record::parse(key.string()).is_some(),
        Some(Kind::SortedSet) => is_share_set(key),
        _ => false,
    }
}
