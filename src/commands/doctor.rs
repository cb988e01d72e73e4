//! `LOCK.DOCTOR [SETTINGS]`

use crate::doctor::{
    build_report, replies_before_sync_entry, reported_settings, starts_after_config_rewrite_entry,
};
use crate::error::Error;
use crate::locks::Locks;
use arguments::{Printable, end};
use module_api::{ArgSpec, Args, Command, Context, KeySpec, Reply, Spec};

/// Reports problems with the server's configuration and state.
pub(crate) struct Doctor;

impl Command<Locks> for Doctor {
    const SPEC: &'static Spec = &Spec {
        name: c"LOCK.DOCTOR",
        summary: c"Reports this server's problems with locks, and how to fix them",
        complexity: c"O(1)",
        arity: -1,
        flags: c"admin",
        tips: None,
        keys: KeySpec::None,
        args: &[ArgSpec::word(c"SETTINGS", c"settings")],
    };

    fn run(ctx: Context<'_>, mut args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        let bulk = |text: String| Reply::Bulk(text.into_bytes());
        let Some(option) = args.next() else {
            let lines = build_report(ctx, module).into_iter();
            return Ok(Reply::Array(lines.map(bulk).collect()));
        };
        if !option.bytes().eq_ignore_ascii_case(b"SETTINGS") {
            return Err(arguments::Error::UnknownOption(Printable::new(option.bytes())).into());
        }
        end(&mut args)?;
        let pairs = reported_settings(ctx, module)
            .into_iter()
            .chain(starts_after_config_rewrite_entry(ctx, module))
            .chain(replies_before_sync_entry(ctx));
        let pairs = pairs.map(|(name, value)| (Reply::Word(name), bulk(value)));
        Ok(Reply::Map(pairs.collect()))
    }
}
