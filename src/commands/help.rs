//! `LOCK.HELP`

use super::COMMANDS;
use crate::error::Error;
use crate::locks::Locks;
use module_api::{Args, Command, Context, KeySpec, Reply, Spec, is_module_loaded};

/// The help lines for the quorum coordinator module's commands. The two modules do not link to each other, so the lines
/// are copied here. A test compares their summaries with `COMMAND DOCS`.
const QUORUM_LINES: &[&str] = &[
    "LOCK.QACQUIRE key owner ttl [BLOCK timeout] [SHARED]: \
     Acquires a lock on a quorum, optionally waiting for it; times are in milliseconds",
    "LOCK.QRENEW key owner ttl [TOKEN token]: Renews a lock on a quorum; ttl is in milliseconds",
    "LOCK.QRELEASE key owner [TOKEN token]: Releases a lock on a quorum",
    "LOCK.QINFO key: Shows a lock's owners on a quorum, and each node's view of it",
];

/// Lists the commands.
pub(crate) struct Help;

impl Command<Locks> for Help {
    const SPEC: &'static Spec = &Spec {
        name: c"LOCK.HELP",
        summary: c"Shows one line for each lock command",
        complexity: c"O(N) where N is the number of lock commands",
        arity: 1,
        flags: c"readonly fast allow-loading allow-stale",
        tips: None,
        keys: KeySpec::None,
        args: &[],
    };

    fn run(_ctx: Context<'_>, _args: Args<'_>, _module: &mut Locks) -> Result<Reply, Error> {
        let line = |spec: &Spec| {
            Reply::Bulk(format!("{spec}: {}", spec.summary.to_string_lossy()).into_bytes())
        };
        let mut lines: Vec<Reply> = COMMANDS.iter().map(|entry| line(entry.spec)).collect();
        if is_module_loaded(c"quorum") {
            lines.extend(QUORUM_LINES.iter().map(|&text| Reply::Bulk(text.into())));
        }
        Ok(Reply::Array(lines))
    }
}
