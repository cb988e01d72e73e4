//! `LOCK.RACQUIRE key owner ttl [BLOCK timeout] [QUEUE keep] [NOTIFY channel] [WATCHDOG] [REQID id]
//! [TOKEN token]`

use super::acquire::acquire;
use crate::error::Error;
use crate::locks::Locks;
use arguments::Word;
use module_api::{ArgKind, ArgSpec, Args, Command, Context, KeySpec, KeyUse, Reply, Spec};

/// Acquires or re-enters an exclusive lock.
pub(crate) struct ReentrantAcquire;

impl Command<Locks> for ReentrantAcquire {
    const SPEC: &'static Spec = &Spec {
        name: c"LOCK.RACQUIRE",
        summary: c"Acquires a lock, or re-enters it if the owner already holds it; times are in milliseconds",
        complexity: c"O(1)",
        arity: -4,
        flags: c"write fast blocking",
        tips: None,
        keys: KeySpec::First(KeyUse::Insert),
        args: &[
            ArgSpec::new(c"key", ArgKind::Key),
            ArgSpec::new(c"owner", ArgKind::Text),
            ArgSpec::new(c"ttl", ArgKind::Integer),
            ArgSpec::option(c"BLOCK", c"timeout", ArgKind::Integer),
            ArgSpec::option(c"QUEUE", c"keep", ArgKind::Integer),
            ArgSpec::option(c"NOTIFY", c"channel", ArgKind::Text),
            ArgSpec::word(c"WATCHDOG", c"watchdog"),
            ArgSpec::option(c"REQID", c"id", ArgKind::Text),
            ArgSpec::option(c"TOKEN", c"token", ArgKind::Integer),
        ],
    };

    fn run(ctx: Context<'_>, args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        let words = [
            Word::Block,
            Word::Queue,
            Word::Notify,
            Word::Watchdog,
            Word::Request,
            Word::Token,
        ];
        acquire(ctx, args, module, &words, true)
    }
}
