//! `LOCK.WATCHED [COUNT count]`

use crate::clock::monotonic_clock;
use crate::error::Error;
use crate::locks::Locks;
use crate::reply;
use arguments::{DEFAULT_COUNT, Options, Word};
use lock::time::MonotonicMillis;
use lock::watchdog::{ClientId, Watch};
use module_api::{ArgKind, ArgSpec, Args, Command, Context, KeySpec, Reply, Spec};

/// Lists the held locks that the server renews automatically because of `WATCHDOG`.
pub(crate) struct Watched;

impl Command<Locks> for Watched {
    const SPEC: &'static Spec = &Spec {
        name: c"LOCK.WATCHED",
        summary: c"Lists this database's locks that WATCHDOG renews",
        complexity: c"O(log N + M) where N is the number of watched holds and M of those shown",
        arity: -1,
        flags: c"readonly",
        tips: Some(c"nondeterministic_output request_policy:all_shards response_policy:special"),
        keys: KeySpec::None,
        args: &[ArgSpec::option(c"COUNT", c"count", ArgKind::Integer)],
    };

    fn run(ctx: Context<'_>, mut args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        let options = Options::parse(&mut args, &[Word::Count])?;

        let now = monotonic_clock().as_millis();
        Ok(Reply::Array(
            module
                .engine
                .watches
                .in_db(ctx.db())
                .take(options.count.unwrap_or(DEFAULT_COUNT))
                .map(|(key, client, watch)| describe(key, client, watch, now))
                .collect(),
        ))
    }
}

/// Builds the reply entry for one lease that the watchdog renews.
fn describe(key: &[u8], client: ClientId, watch: &Watch, now: MonotonicMillis) -> Reply {
    let owner = watch.owner.as_owner().bytes().to_vec();
    Reply::fields([
        ("key", Reply::Bulk(key.to_vec())),
        ("owner", Reply::Bulk(owner)),
        ("token", reply::token(watch.token)),
        ("client-id", Reply::unsigned(client.0)),
        ("ttl", Reply::Integer(watch.ttl.millis().cast_signed())),
        (
            "until",
            Reply::unsigned(watch.max_hold_end.0.saturating_sub(now.0)),
        ),
    ])
}
