//! Doing something while the server believes that a script runs.
//!
//! A command that blocks inside a module's call crashes the server. Only in a transaction or a script does the server
//! refuse to block it, and there other modules do their work at once instead of on a thread. A module cannot start a
//! transaction, but it can start a script. The script is one `PING`, and a filter does the work when that arrives, so
//! no argument and no reply passes through Lua.

use super::api::is_valkey;
use super::call::call;
use super::context::Context;
use super::filter::{Filter, Listener, is_inside_batch};
use super::incoming::Incoming;
use super::main_thread::MainThread;
use super::other_modules::is_module_loaded;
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
        } else if breaks_script(command) {
            command.rename(b"(a guarded command can send this one only in a transaction)");
        }
    }
}

/// Whether this server crashes if a module sends the command while a script runs. Commands that it survives are let
/// through, even those that a script itself may not send.
fn breaks_script(command: Incoming<'_>) -> bool {
    let is = |name: &[u8], subcommands: &[&[u8]]| {
        command.is(name) && subcommands.iter().any(|word| command.has(1, word))
    };
    let has_lua_module = || is_valkey() && is_module_loaded(c"lua");

    // Both free the interpreter that is running.
    if is(b"SCRIPT", &[b"FLUSH"]) {
        return true;
    }
    if is(b"CONFIG", &[b"SET"]) {
        let mut names = (2..).step_by(2).map_while(|index| command.word(index));
        return is_valkey()
            && names.any(|name| name.eq_ignore_ascii_case(b"lua-enable-insecure-api"));
    }
    // Before 9.1, Valkey asserts that these come from the script's own client.
    if command.is(b"WAIT") || command.is(b"WAITAOF") {
        return is_valkey() && !has_lua_module();
    }
    // From Valkey 9.1 on, Lua is a module. Each call into it frees the one context that the running script uses too.
    let calls_lua = is(b"SCRIPT", &[b"LOAD"])
        || is(b"SCRIPT", &[b"DEBUG"]) && !command.has(2, b"NO")
        || is(b"FUNCTION", &[b"LOAD", b"DELETE", b"FLUSH", b"RESTORE"])
        || is(b"DEBUG", &[b"RELOAD", b"LOADAOF"])
        || is(b"MODULE", &[b"UNLOAD"]) && command.has(2, b"lua");
    calls_lua && has_lua_module()
}
