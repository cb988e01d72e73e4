//! What the key of a lock says, and writing to it.
//!
//! Shared locks are sorted sets: what is special about those is in [`super::share_set`].

use super::share_set::{self, is_share_set};
use lock::fence::Token;
use lock::lease::Deadline;
use lock::record::{MAX_OWNER_LEN, Owner, Record, RequestId};
use lock::refusal::Refusal;
use lock::rules::{Asker, Hold, Layout, LockState, Put, Write};
use lock::time::UnixMillis;
use module_api::{Key, KeyView, Kind, OpenKey};

/// One of those who hold a lock.
pub(crate) struct Holder {
    /// Foreign layouts know no limit of its length. Then it is the beginning.
    pub(crate) owner: Vec<u8>,
    pub(crate) holds: u64,
    pub(crate) token: Option<Token>,
    pub(crate) deadline: Option<Deadline>,
}

/// All that hold a lock.
#[derive(Default)]
pub(crate) struct Holders {
    pub(crate) is_held: bool,
    pub(crate) number: usize,
    /// The longest lease.
    pub(crate) deadline: Option<Deadline>,
    /// The token of the last grant.
    pub(crate) token: Option<Token>,
    /// Some of them.
    pub(crate) some: Vec<Holder>,
    pub(crate) is_shared: bool,
    /// Who wrote the key, in a word.
    pub(crate) layout: &'static str,
}

/// When a key expires.
pub(super) fn deadline(key: &KeyView<'_>) -> Option<Deadline> {
    key.deadline().map(Deadline)
}

/// What a key says to one who asks; an error when it is no lock. If it `drops` any, it removes some of the shares whose
/// lease has expired.
pub(super) fn state<'k>(
    key: &'k mut Key<'_>,
    asker: Asker<'_>,
    now: UnixMillis,
    drops: bool,
) -> Result<LockState<'k>, Refusal> {
    match key.kind() {
        Some(Kind::SortedSet) => share_set::state(key, asker, now, drops),
        kind => exclusive(key, kind),
    }
}

/// What a key of this kind says that is not shared. A sorted set is no such lock.
fn exclusive<'k>(key: &'k KeyView<'_>, kind: Option<Kind>) -> Result<LockState<'k>, Refusal> {
    let hold = match kind {
        None => return Ok(LockState::Free),
        Some(Kind::String) => Hold::of_string(key.string(), deadline(key)),
        Some(Kind::Hash) => key
            // One byte more, and the name is nobody's.
            .only_field::<{ MAX_OWNER_LEN + 1 }>()
            .and_then(|(owner, count)| Hold::of_hash(owner, &count, deadline(key)))
            .ok_or(Refusal::WrongType)?,
        _ => return Err(Refusal::WrongType),
    };
    Ok(LockState::Exclusive(hold))
}

/// Those who hold a lock, up to `count` of them by name; an error when it is none.
pub(crate) fn holders(
    key: &mut OpenKey<'_>,
    now: UnixMillis,
    count: usize,
) -> Result<Holders, Refusal> {
    let kind = key.kind();
    if kind == Some(Kind::SortedSet) {
        return share_set::holders(key, now, count);
    }
    let LockState::Exclusive(hold) = exclusive(key, kind)? else {
        return Ok(Holders::default());
    };
    let holder = Holder {
        owner: hold.owner.iter().copied().take(MAX_OWNER_LEN).collect(),
        holds: hold.holds,
        token: hold.token(),
        deadline: hold.deadline,
    };
    Ok(Holders {
        is_held: true,
        number: 1,
        deadline: holder.deadline,
        token: holder.token,
        some: vec![holder],
        is_shared: false,
        layout: match hold.layout {
            Layout::Module { .. } => "module",
            Layout::Plain => "plain",
            Layout::Hash => "hash",
        },
    })
}

/// The same, with only the holder of a token by name.
pub(crate) fn holders_with_token(
    key: &mut OpenKey<'_>,
    now: UnixMillis,
    token: Token,
) -> Result<Holders, Refusal> {
    let mut holders = holders(key, now, 1)?;
    if holders.is_shared {
        holders.some = share_set::holders_of(key, token, now);
    } else {
        holders.some.retain(|holder| holder.token == Some(token));
    }
    Ok(holders)
}

/// Whether somebody holds a lock by a token; an error when it is no lock.
pub(super) fn is_held_by(
    key: &mut Key<'_>,
    token: Token,
    now: UnixMillis,
) -> Result<bool, Refusal> {
    let kind = key.kind();
    if kind == Some(Kind::SortedSet) {
        return share_set::is_held_by(key, token, now);
    }
    Ok(match exclusive(key, kind)? {
        LockState::Exclusive(hold) => hold.token() == Some(token),
        _ => false,
    })
}

/// When a hold of a lock expires next, if anything is known of that.
pub(super) fn next_expiry(key: &KeyView<'_>, now: UnixMillis) -> Option<Deadline> {
    match key.kind()? {
        Kind::SortedSet => share_set::next_expiry(key, now),
        Kind::String | Kind::Hash => deadline(key),
        Kind::Other => None,
    }
}

/// Writes what makes `owner` a holder.
pub(super) fn grant(
    key: &mut Key<'_>,
    owner: Owner<'_>,
    request: Option<RequestId<'_>>,
    token: Token,
    write: &Write,
) {
    match write {
        Write::Record(record) => put(key, record),
        Write::Share(deadline) => share_set::add_share(key, owner, request, token, *deadline),
    }
}

/// Writes a record.
pub(super) fn put(key: &mut Key<'_>, put: &Put) {
    key.set(&put.value, put.deadline.map(|Deadline(at)| at));
}

/// Moves the deadline of one owner's lease.
pub(super) fn renew(key: &mut Key<'_>, owner: Owner<'_>, deadline: Deadline) {
    match key.kind() {
        Some(Kind::SortedSet) => share_set::renew(key, owner, deadline),
        _ => key.expire_at(deadline.0),
    }
}

/// Whether a key holds a lock that this module granted.
pub(crate) fn is_own_lock(key: &KeyView<'_>) -> bool {
    match key.kind() {
        Some(Kind::String) => Record::parse(key.string()).is_some(),
        Some(Kind::SortedSet) => is_share_set(key),
        _ => false,
    }
}
