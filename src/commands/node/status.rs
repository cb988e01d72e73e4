//! `LOCK.NODE STATUS`

use crate::clock::wall_clock;
use crate::error::Error;
use crate::locks::Locks;
use crate::quiet::admit_quorum_request;
use module_api::{Args, Context, Reply};

/// A health check that fails if this node cannot vote. It has no key, so it needs no key permission.
///
/// The reply is `[time, id]`: the wall clock in microseconds, and the server's `run_id`.
pub(crate) fn run(
    ctx: Context<'_>,
    mut args: Args<'_>,
    module: &mut Locks,
) -> Result<Reply, Error> {
    if args.next().is_some() {
        return Err(arguments::Error::WrongArity.into());
    }
    admit_quorum_request(module)?;
    if ctx.is_out_of_memory() {
        return Err(Error::OutOfMemory);
    }
    let id = ctx.info(c"server", c"run_id").unwrap_or_default();
    Ok(Reply::Array(vec![
        Reply::unsigned(wall_clock().0),
        Reply::Bulk(id.into_bytes()),
    ]))
}
