//! `LOCK.DEBUG PANIC`
//!
//! Exists only in debug builds. Tests use it to check that a panic in a command does not crash the server.

use crate::error::Error;
use crate::locks::Locks;
use arguments::{Printable, required};
use module_api::{ArgKind, ArgSpec, Args, Command, Context, KeySpec, Reply, Spec};

/// Panics on purpose, so that tests can check the panic guard.
pub(crate) struct Debug;

impl Command<Locks> for Debug {
    const SPEC: &'static Spec = &Spec {
        name: c"LOCK.DEBUG",
        summary: c"Panics on purpose, in debug builds",
        complexity: c"O(1)",
        arity: 2,
        flags: c"admin",
        tips: None,
        keys: KeySpec::None,
        args: &[ArgSpec::new(c"subcommand", ArgKind::Text)],
    };

    fn run(_ctx: Context<'_>, mut args: Args<'_>, _module: &mut Locks) -> Result<Reply, Error> {
        let subcommand = required(&mut args)?.bytes();
        assert!(
            !subcommand.eq_ignore_ascii_case(b"PANIC"),
            "on purpose, with a %s and a %n"
        );
        Err(arguments::Error::UnknownOption(Printable::new(subcommand)).into())
    }
}
