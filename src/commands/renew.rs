//! `LOCK.RENEW key owner ttl [TOKEN token] [WATCHDOG]`

use crate::clock::clocks;
use crate::error::Error;
use crate::keys::ServerKeyspace;
use crate::locks::Locks;
use crate::reply;
use crate::waiter::CommandCaller;
use arguments::{Options, Word, owner, required, ttl};
use lock::engine::RenewRequest;
use module_api::{ArgKind, ArgSpec, Args, Command, Context, KeySpec, KeyUse, Reply, Spec};

/// Resets the TTL of a lock.
pub(crate) struct Renew;

impl Command<Locks> for Renew {
    const SPEC: &'static Spec = &Spec {
        name: c"LOCK.RENEW",
        summary: c"Renews a lock by resetting its TTL; ttl is in milliseconds",
        complexity:
            c"O(1), or O(K log N) for a share of K permits, N being the number of permits in use",
        arity: -4,
        flags: c"write fast",
        tips: None,
        keys: KeySpec::First(KeyUse::Update),
        args: &[
            ArgSpec::new(c"key", ArgKind::Key),
            ArgSpec::new(c"owner", ArgKind::Text),
            ArgSpec::new(c"ttl", ArgKind::Integer),
            ArgSpec::option(c"TOKEN", c"token", ArgKind::Integer),
            ArgSpec::word(c"WATCHDOG", c"watchdog"),
        ],
    };

    fn run(ctx: Context<'_>, mut args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        let key = required(&mut args)?;
        let owner = owner(required(&mut args)?.bytes())?;
        let ttl = ttl(required(&mut args)?.bytes())?;
        let Options {
            token, watchdog, ..
        } = Options::parse(&mut args, &[Word::Token, Word::Watchdog])?;
        if watchdog && !ctx.has_connection() {
            return Err(Error::WatchWithoutConnection);
        }

        let lease = RenewRequest {
            owner,
            ttl,
            token,
            wants_watchdog: watchdog,
        };
        let (mut keys, lock) =
            ServerKeyspace::with_key_argument(ctx, key, &module.journal, &module.eviction);
        let caller = CommandCaller::new(ctx, false);
        let engine = &mut module.engine;
        let done = engine.renew(&mut keys, lock, &lease, clocks(), &caller)?;
        Ok(reply::hold_update(done))
    }
}
