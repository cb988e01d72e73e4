//! What operators see of the requests that wait here for a lock of a quorum.

use super::DB;
use crate::locks::Locks;
use lock::name::Lock;

/// How many requests wait for a lock, be it of this server or of a quorum.
pub(in crate::commands) fn waiting_for(module: &Locks, lock: Lock<'_>) -> usize {
    let of_quorum = (lock.db == DB).then(|| module.node.waiting_for(lock.key));
    module.engine.waits.waiting_for(lock) + of_quorum.unwrap_or(0)
}
