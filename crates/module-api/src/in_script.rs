//! Doing something while the server believes that a script runs.
//!
//! A command that blocks inside a module's call crashes the server. Only in a transaction or a script does the server
//! refuse to block it, and there other modules do their work at once instead of on a thread. A module cannot start a
//! transaction, but it can start a script. The script is one `PING`, and a filter does the work when that arrives, so
//! no argument and no reply passes through Lua.

use super::call::call;
use super::context::Context;
use super::filter::{Filter, Listener, is_inside_batch};
use super::incoming::Incoming;
use super::main_thread::MainThread;
use scopeguard::defer;
use std::cell::Cell;
use std::ptr::NonNull;

const SCRIPT: &[u8] = b"return redis.pcall('PING')";

/// A `&mut dyn FnMut()` on the stack of [`in_script`], until the filter has taken it.
static WORK: MainThread<Cell<Option<NonNull<()>>>> = MainThread(Cell::new(None));

/// Does `work` inside a script: the one that is running, if any. `None` if the server runs no scripts. Not for a
/// transaction outside of a script.
pub(crate) fn in_script<R>(ctx: Context<'_>, work: impl Fn() -> R) -> Option<R> {
    let mut filter = Filter::default();
    filter.start::<Script>(ctx);
    defer! { filter.stop(ctx) }
    if ctx.is_in_script() {
        return Some(work());
    }
    let mut result = None;
    let mut work: &mut dyn FnMut() = &mut || result = Some(work());
    WORK.0.set(Some(NonNull::from(&mut work).cast()));
    {
        defer! { WORK.0.set(None) }
        // Without "!", nothing that happens inside the call would be replicated.
        call(ctx, c"EVAL_RO", c"!E", &[SCRIPT, b"0"]);
    }
    result
}

struct Script;

impl Listener for Script {
    fn hear(command: Incoming<'_>) {
        if !is_inside_batch() {
            return;
        }
        if let Some(work) = WORK.0.take() {
            // SAFETY: the pointer is set only while `in_script` waits for its call, and is of this type.
            unsafe { work.cast::<&mut dyn FnMut()>().as_mut()() };
        } else if command.starts_script() {
            // A script inside a script crashes the server. An unknown command is an error that quotes its name.
            command.rename(b"(a guarded command can start a script only in a transaction)");
        }
    }
}
