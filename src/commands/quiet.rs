//! `LOCK.QUIET END`

use crate::error::Error;
use crate::locks::Locks;
use crate::quiet::end_quiet;
use arguments::{Printable, required};
use module_api::{ArgSpec, Args, Command, Context, KeySpec, Reply, Spec};

/// Ends the time in which a server that was started or promoted grants nothing.
pub(crate) struct Quiet;

impl Command<Locks> for Quiet {
    const SPEC: &'static Spec = &Spec {
        name: c"LOCK.QUIET",
        summary: c"Lets a server grant locks at once that was started or promoted",
        complexity: c"O(1)",
        arity: 2,
        flags: c"admin fast",
        tips: None,
        keys: KeySpec::None,
        args: &[ArgSpec::word(c"END", c"end").choice()],
    };

    fn run(ctx: Context<'_>, mut args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        let subcommand = required(&mut args)?.bytes();
        if !subcommand.eq_ignore_ascii_case(b"END") {
            return Err(arguments::Error::UnknownOption(Printable::new(subcommand)).into());
        }
        end_quiet(ctx, module);
        Ok(Reply::OK)
    }
}
