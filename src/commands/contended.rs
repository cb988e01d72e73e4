//! `LOCK.CONTENDED [COUNT count]`

use super::node::{DB, waiter_count};
use crate::error::Error;
use crate::locks::Locks;
use arguments::{DEFAULT_COUNT, Options, Word};
use lock::name::Lock;
use module_api::{ArgKind, ArgSpec, Args, Command, Context, KeySpec, Reply, Spec};
use std::rc::Rc;

/// Lists the locks with the most waiters.
pub(crate) struct Contended;

impl Command<Locks> for Contended {
    const SPEC: &'static Spec = &Spec {
        name: c"LOCK.CONTENDED",
        summary: c"Lists this database's locks that have waiters, longest queue first",
        complexity: c"O(N) where N is the number of locks shown",
        arity: -1,
        flags: c"readonly",
        tips: Some(c"nondeterministic_output request_policy:all_shards response_policy:special"),
        keys: KeySpec::None,
        args: &[ArgSpec::option(c"COUNT", c"count", ArgKind::Integer)],
    };

    fn run(ctx: Context<'_>, mut args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        let options = Options::parse(&mut args, &[Word::Count])?;

        let count = options.count.unwrap_or(DEFAULT_COUNT);
        let mut locks = module.engine.waits.most_contended_locks(ctx.db(), count);
        if ctx.db() == DB && module.quorum_node.waiters() > 0 {
            merge_quorum_queues(&mut locks, module, count);
        }
        Ok(Reply::Array(
            locks
                .into_iter()
                .map(|(key, waiters)| {
                    Reply::Array(vec![Reply::Bulk(key.to_vec()), Reply::count(waiters)])
                })
                .collect(),
        ))
    }
}

/// Merges the queues that this server keeps as a quorum node into `locks`, and keeps the `count` longest.
fn merge_quorum_queues(locks: &mut Vec<(Rc<[u8]>, usize)>, module: &Locks, count: usize) {
    let of_quorum = module.quorum_node.contended().take(count);
    locks.extend(of_quorum.map(|(key, waiters)| (Rc::clone(key), waiters)));
    // A key with both local and quorum waiters gets one entry with the total.
    for (key, waiters) in locks.iter_mut() {
        *waiters = waiter_count(module, Lock { db: DB, key });
    }
    locks.sort_by(|one, other| (other.1, &one.0).cmp(&(one.1, &other.0)));
    locks.dedup();
    locks.truncate(count);
}
