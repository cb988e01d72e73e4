//! `LOCK.QUEUE key [COUNT count]`

use super::node::queue_lines;
use crate::clock::monotonic_clock;
use crate::error::Error;
use crate::locks::Locks;
use crate::reply;
use crate::waiter::BlockedClient;
use arguments::{DEFAULT_COUNT, Options, Word, required};
use lock::name::Lock;
use lock::queue::{WaitState, Waiter};
use lock::rules::Mode;
use lock::time::MonotonicMillis;
use module_api::{ArgKind, ArgSpec, Args, Command, Context, KeySpec, KeyUse, Reply, Spec};

/// Lists a lock's waiters in queue order.
pub(crate) struct Queue;

impl Command<Locks> for Queue {
    const SPEC: &'static Spec = &Spec {
        name: c"LOCK.QUEUE",
        summary: c"Lists a lock's waiters in queue order",
        complexity: c"O(N) where N is the number of waiters shown",
        arity: -2,
        flags: c"readonly",
        tips: Some(c"nondeterministic_output"),
        keys: KeySpec::First(KeyUse::Read),
        args: &[
            ArgSpec::new(c"key", ArgKind::Key),
            ArgSpec::option(c"COUNT", c"count", ArgKind::Integer),
        ],
    };

    fn run(ctx: Context<'_>, mut args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        let lock = Lock {
            db: ctx.db(),
            key: required(&mut args)?.bytes(),
        };
        let options = Options::parse(&mut args, &[Word::Count])?;

        let now = monotonic_clock().as_millis();
        let own = module.engine.waits.waiters_for(lock);
        let own = own.map(|waiter| describe(waiter, now));
        // List this server's own waiters before quorum waiters, which is the order of service: a node does not grant a
        // lock to a new quorum request while its own clients are waiting for it.
        let lines = own.chain(queue_lines(module, lock));
        let count = options.count.unwrap_or(DEFAULT_COUNT);
        Ok(Reply::Array(lines.take(count).collect()))
    }
}

/// Builds the reply entry for one waiter.
fn describe(waiter: &Waiter<BlockedClient>, now: MonotonicMillis) -> Reply {
    let owner = waiter.owner.as_owner().bytes().to_vec();
    let waited = now.0.saturating_sub(waiter.since.0);
    let (mode, limit) = match waiter.mode {
        Mode::Exclusive { .. } => ("exclusive", None),
        Mode::Shared { limit: None, .. } => ("shared", None),
        Mode::Shared { limit, .. } => ("limit", limit),
    };
    let way = match &waiter.wait_state {
        WaitState::Blocked(..) => "block",
        WaitState::Queued(_) => "queue",
    };
    let limit = limit.map_or(Reply::Nil, |limit| Reply::Integer(limit.get().into()));
    let entry = Reply::fields([
        ("owner", Reply::Bulk(owner)),
        ("client-id", Reply::unsigned(waiter.client_id.0)),
        ("waited", Reply::unsigned(waited)),
        ("mode", Reply::Word(mode)),
        ("limit", limit),
        ("waits-by", Reply::Word(way)),
    ]);
    reply::with_permits(entry, waiter.mode.permits())
}
