//! Refuses the module's write commands on a replica where `lock.max-ttl` is set, even with `replica-read-only no`.

use crate::error::Error;
use crate::locks::Locks;
use module_api::{Args, Command, Context, Reply, Spec};
use std::marker::PhantomData;

/// Wraps a write command, so that it fails with `READONLY` on a replica where `lock.max-ttl` is set.
pub(crate) struct PrimaryOnly<C>(PhantomData<C>);

impl<C: Command<Locks>> Command<Locks> for PrimaryOnly<C> {
    const SPEC: &'static Spec = C::SPEC;

    fn run(ctx: Context<'_>, args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        if module.is_replica_with_max_ttl(ctx) {
            return Err(Error::ReadOnly);
        }
        C::run(ctx, args, module)
    }
}
