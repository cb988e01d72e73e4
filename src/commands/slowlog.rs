//! `LOCK.SLOWLOG [KEY name] [COUNT count]`

use crate::error::Error;
use crate::locks::Locks;
use crate::reply;
use arguments::{DEFAULT_COUNT, Options, Word};
use lock::monitor::{Entry, Event};
use lock::record::OwnerBuf;
use module_api::{ArgKind, ArgSpec, Args, Command, Context, KeySpec, Reply, Spec};

/// Shows recent long holds, long waits, expired leases and deadlocks.
pub(crate) struct SlowLog;

impl Command<Locks> for SlowLog {
    const SPEC: &'static Spec = &Spec {
        name: c"LOCK.SLOWLOG",
        summary: c"Shows recent long holds, long waits, expired leases and deadlocks, newest first",
        complexity: c"O(N) where N is the length of the log",
        arity: -1,
        flags: c"readonly",
        tips: Some(c"nondeterministic_output request_policy:all_shards response_policy:special"),
        // `KEY` is not declared as a key argument, so a cluster does not redirect the command. Log entries stay on this
        // node even when their key's slot moves.
        keys: KeySpec::None,
        args: &[
            ArgSpec::option(c"KEY", c"name", ArgKind::Text),
            ArgSpec::option(c"COUNT", c"count", ArgKind::Integer),
        ],
    };

    fn run(ctx: Context<'_>, mut args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        let options = Options::parse(&mut args, &[Word::Key, Word::Count])?;

        let db = ctx.db();
        let entries = module.engine.monitor.slow_log.entries();
        Ok(Reply::Array(ctx.with_user(|user| {
            entries
                .filter(|entry| entry.lock.db == db)
                .filter(|entry| options.key.is_none_or(|key| *key == *entry.lock.key))
                .filter(|entry| ctx.may_read(user, &entry.lock.key, c"LOCK.INFO"))
                .take(options.count.unwrap_or(DEFAULT_COUNT))
                .map(describe)
                .collect()
        })))
    }
}

fn describe(entry: &Entry) -> Reply {
    let event = match entry.event {
        Event::Hold => "hold",
        Event::Wait => "wait",
        Event::Timeout => "timeout",
        Event::Expired => "expired",
        Event::Deadlock => "deadlock",
    };
    let name = |owner: &OwnerBuf| Reply::Bulk(owner.as_owner().bytes().to_vec());
    Reply::fields([
        ("id", Reply::unsigned(entry.id)),
        ("time", Reply::Integer(entry.time.0)),
        ("event", Reply::Word(event)),
        ("key", Reply::Bulk(entry.lock.key.to_vec())),
        ("owner", entry.owner.as_ref().map_or(Reply::Nil, name)),
        ("token", entry.token.map_or(Reply::Nil, reply::token)),
        (
            "duration",
            entry.duration_ms.map_or(Reply::Nil, Reply::unsigned),
        ),
        (
            "holder",
            entry.holder_at_request.as_ref().map_or(Reply::Nil, name),
        ),
    ])
}
