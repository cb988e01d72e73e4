//! `LOCK.RELEASE key owner [TOKEN token] [REQID id]`

use super::node::free_released_quorum_lock;
use crate::clock::clocks;
use crate::error::Error;
use crate::keys::ServerKeyspace;
use crate::locks::Locks;
use crate::reply;
use arguments::{Options, Word, owner, required};
use lock::rules::ReleaseOrRenewResult;
use module_api::{ArgKind, ArgSpec, Args, Command, Context, KeySpec, KeyUse, Reply, Spec};

/// Releases a lock. A re-entered lock stays held until its hold count reaches zero.
pub(crate) struct Release;

impl Command<Locks> for Release {
    const SPEC: &'static Spec = &Spec {
        name: c"LOCK.RELEASE",
        summary: c"Releases a lock; a re-entered lock needs one release per acquire",
        complexity:
            c"O(1), or O(K log N) for a share of K permits, N being the number of permits in use",
        arity: -3,
        flags: c"write fast",
        tips: None,
        keys: KeySpec::First(KeyUse::Delete),
        args: &[
            ArgSpec::new(c"key", ArgKind::Key),
            ArgSpec::new(c"owner", ArgKind::Text),
            ArgSpec::option(c"TOKEN", c"token", ArgKind::Integer),
            ArgSpec::option(c"REQID", c"id", ArgKind::Text),
        ],
    };

    fn run(ctx: Context<'_>, mut args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        let key = required(&mut args)?;
        let owner = owner(required(&mut args)?.bytes())?;
        let Options { token, request, .. } =
            Options::parse(&mut args, &[Word::Token, Word::Request])?;

        let (mut keys, lock) =
            ServerKeyspace::with_key_argument(ctx, key, &module.journal, &module.eviction);
        let now = clocks();
        let engine = &mut module.engine;
        let done = engine.release(&mut keys, lock, owner, token, request, now)?;
        if done == ReleaseOrRenewResult::Applied {
            free_released_quorum_lock(ctx, module, &mut keys, lock, owner, now);
        }
        Ok(reply::hold_update(done))
    }
}
