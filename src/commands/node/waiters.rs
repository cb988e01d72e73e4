//! Reports the waiters of quorum locks in the monitoring commands.

use super::DB;
use crate::clock::wall_clock;
use crate::locks::Locks;
use lock::name::Lock;
use module_api::Reply;

/// The number of requests that wait for a lock, either directly on this server or through a quorum coordinator.
pub(in crate::commands) fn waiter_count(module: &Locks, lock: Lock<'_>) -> usize {
    let of_quorum = (lock.db == DB).then(|| module.quorum_node.waiting_for(lock.key));
    module.engine.waits.waiter_count(lock) + of_quorum.unwrap_or(0)
}

/// The `LOCK.QUEUE` entries of quorum waiters. They have no client id, since their clients are connected to
/// coordinators.
pub(in crate::commands) fn queue_lines<'m>(
    module: &'m Locks,
    lock: Lock<'m>,
) -> impl Iterator<Item = Reply> + 'm {
    let now = wall_clock().as_millis();
    let queue = (lock.db == DB).then(|| module.quorum_node.queue_of(lock.key));
    queue.into_iter().flatten().map(move |request| {
        let mode = if request.is_shared {
            "shared"
        } else {
            "exclusive"
        };
        Reply::fields([
            ("owner", Reply::Bulk(request.owner.bytes().to_vec())),
            ("client-id", Reply::Nil),
            ("waited", Reply::Integer(request.since.age_ms(now))),
            ("mode", Reply::Word(mode)),
            ("limit", Reply::Nil),
            ("waits-by", Reply::Word("quorum")),
        ])
    })
}
