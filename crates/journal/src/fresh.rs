//! The newest short leases, which have no slot yet. Most are released before the writer's next turn, and then never
//! need one.

use crate::format::Hold;
use crate::table::Id;
use lock::lease::Deadline;
use lock::name::Lock;
use lock::record::{Owner, Record, RequestId};
use lock::time::UnixMillis;
use lock::token::Token;
use std::ops::Range;

/// Bounds the search for a release, and how long giving all their slots takes.
const MAX_HOLDS: usize = 128;
/// Bounds the bytes of keys, owners and request ids, also of holds that have been released.
const MAX_BYTES: usize = 32 << 10;

/// A [`Hold`] that is neither a tombstone nor flagged. The ranges are in [`Fresh::bytes`].
struct Lease {
    db: i32,
    is_shared: bool,
    deadline: Deadline,
    token: Token,
    hold_count: u64,
    key: Range<usize>,
    owner: Range<usize>,
    /// Empty without an id.
    request_id: Range<usize>,
    recorded_at: UnixMillis,
}

/// Holds that wait for their slots. The table has no other hold with the id of one.
#[derive(Default)]
pub(crate) struct Fresh {
    /// Apart from `leases`, so that a search reads few cache lines.
    ids: Vec<Id>,
    leases: Vec<Lease>,
    bytes: Vec<u8>,
}

impl Fresh {
    pub(crate) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Adds a hold, unless there is no room for it. The id must not be here.
    pub(crate) fn push(&mut self, id: Id, hold: &Hold<'_>, now: UnixMillis) -> bool {
        if self.ids.len() == MAX_HOLDS || self.bytes.len() + hold.lock.key.len() > MAX_BYTES {
            return false;
        }
        let mut keep = |bytes: &[u8]| {
            self.bytes.extend_from_slice(bytes);
            self.bytes.len() - bytes.len()..self.bytes.len()
        };
        let record = hold.record;
        self.leases.push(Lease {
            db: hold.lock.db,
            is_shared: hold.is_shared,
            deadline: hold.deadline,
            token: record.token,
            hold_count: record.hold_count,
            key: keep(hold.lock.key),
            owner: keep(record.owner.bytes()),
            request_id: keep(record.request_id.map(RequestId::bytes).unwrap_or_default()),
            recorded_at: now,
        });
        self.ids.push(id);
        true
    }

    /// Returns whether the hold was here.
    pub(crate) fn remove(&mut self, id: Id) -> bool {
        let Some(at) = self.ids.iter().position(|each| *each == id) else {
            return false;
        };
        self.ids.swap_remove(at);
        self.leases.swap_remove(at);
        if self.is_empty() {
            self.bytes.clear();
        }
        true
    }

    /// Removes each hold, and passes it to `put` with the time at which it was recorded.
    pub(crate) fn drain(&mut self, mut put: impl FnMut(&Hold<'_>, UnixMillis)) {
        self.ids.clear();
        let bytes = |range| self.bytes.get(range).unwrap_or_default();
        for lease in self.leases.drain(..) {
            let Some(owner) = Owner::new(bytes(lease.owner)) else {
                continue;
            };
            let hold = Hold {
                lock: Lock {
                    db: lease.db,
                    key: bytes(lease.key),
                },
                is_shared: lease.is_shared,
                lacks_data: false,
                released_at: None,
                deadline: lease.deadline,
                record: Record {
                    token: lease.token,
                    hold_count: lease.hold_count,
                    request_id: RequestId::new(bytes(lease.request_id)),
                    owner,
                },
            };
            put(&hold, lease.recorded_at);
        }
        self.bytes.clear();
    }
}
