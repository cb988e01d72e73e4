//! `LOCK.NODE message key owner [arg ...]`: what the coordinators of a quorum send to its nodes. Each message has a file.
//!
//! It is one command, so that its key is always found at the same place, and one right is enough for a coordinator.

pub(crate) mod end;
pub(crate) mod extend;
mod part;
pub(crate) mod relock;
pub(crate) mod settle;
mod status;
pub(crate) mod unvote;
pub(crate) mod vote;
mod waiters;

use crate::error::Error;
use crate::locks::Locks;
use arguments::{Printable, required};
use module_api::{ArgKind, ArgSpec, Args, Command, Context, KeySpec, KeyUse, Reply, Spec};

pub(super) use part::note_released;
pub(super) use waiters::{queue_lines, waiting_for};

/// The database that nodes keep the locks of a quorum in: that of a connection which selects none.
pub(crate) const DB: i32 = 0;

/// Carries out a message of a coordinator.
pub(crate) struct Node;

/// What a node does with a message, the arguments being those after its name.
type Handler = fn(Context<'_>, Args<'_>, &mut Locks) -> Result<Reply, Error>;

/// All messages.
const MESSAGES: [(&str, Handler); 7] = [
    ("VOTE", vote::run),
    ("SETTLE", settle::run),
    ("UNVOTE", unvote::run),
    ("EXTEND", extend::run),
    ("RELOCK", relock::run),
    ("END", end::run),
    ("STATUS", status::run),
];

impl Command<Locks> for Node {
    /// A server that is full refuses votes by itself, and lets all else pass that frees memory.
    const SPEC: &'static Spec = &Spec {
        name: c"LOCK.NODE",
        summary: c"Internal command that a quorum's coordinator sends to its nodes",
        complexity: c"O(1), or O(log N) for a share, N being the number of holders",
        // `STATUS` has no key and no owner.
        arity: -2,
        flags: c"write fast",
        tips: None,
        keys: KeySpec::Second(KeyUse::Insert),
        args: &[
            ArgSpec::new(c"message", ArgKind::Text),
            ArgSpec::new(c"key", ArgKind::Key),
            ArgSpec::new(c"owner", ArgKind::Text),
            ArgSpec::rest(c"arg", ArgKind::Text),
        ],
    };

    fn run(ctx: Context<'_>, mut args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        let message = required(&mut args)?.bytes();
        let known = MESSAGES
            .iter()
            .find(|(name, _)| message.eq_ignore_ascii_case(name.as_bytes()));
        match known {
            Some((_, run)) => run(ctx, args, module),
            None => Err(Error::UnknownMessage(Printable::new(message))),
        }
    }
}
