//! Runs code while the server considers a script to be running.
//!
//! The server crashes if the client of a plain `RM_Call` is blocked: by the command, or on Valkey by another module in
//! a keyspace event. In a transaction or a script the server refuses to block, and well-behaved modules then work
//! synchronously instead of on a thread. A module cannot start a transaction, but it can start a script. Our script
//! sends one `PING`, and a command filter runs the work when it sees that command. So no argument or reply passes
//! through Lua.

use super::api::is_valkey;
use super::call::call;
use super::context::Context;
use super::filter::{Filter, Listener, is_inside_script};
use super::incoming::Incoming;
use super::main_thread::MainThread;
use super::other_modules::is_module_loaded;
use std::cell::Cell;
use std::mem::DropGuard;
use std::ptr::NonNull;

const SCRIPT: &[u8] = b"return redis.pcall('PING')";

/// Points to the closure that the command filter should run: a `&mut dyn FnMut()` on the stack of [`in_script`]. The
/// filter clears the pointer when it runs the closure.
static WORK: MainThread<Cell<Option<NonNull<()>>>> = MainThread(Cell::new(None));

/// Runs `work` inside the current script, or inside a new one. Returns `None` if no script can be started.
pub(crate) fn in_script<R>(ctx: Context<'_>, work: impl Fn() -> R) -> Option<R> {
    let mut filter = Filter::default();
    filter.start::<Script>(ctx);
    let _stop = DropGuard::new((), |()| filter.stop(ctx));
    if ctx.is_in_script() {
        return Some(work());
    }
    let mut result = None;
    let mut work: &mut dyn FnMut() = &mut || result = Some(work());
    WORK.0.set(Some(NonNull::from(&mut work).cast()));
    {
        let _restore = DropGuard::new((), |()| WORK.0.set(None));
        // The `!` flag is needed so that the writes made by `work` are replicated.
        call(ctx, c"EVAL_RO", c"!E", &[SCRIPT, b"0"]);
    }
    result
}

impl Context<'_> {
    /// Whether a script can run. It cannot if `EVAL_RO` is renamed or disabled, or if the server has no Lua.
    pub fn can_run_script(self) -> bool {
        in_script(self, || ()).is_some()
    }
}

struct Script;

impl Listener for Script {
    fn on_command(command: Incoming<'_>) {
        if !is_inside_script() {
            return;
        }
        if let Some(work) = WORK.0.take() {
            // SAFETY: `in_script` stored a pointer of this type, and clears it before the closure goes out of scope.
            unsafe { work.cast::<&mut dyn FnMut()>().as_mut()() };
        } else if command.starts_script() {
            // A nested script would crash the server. A filter cannot reject a command, so replace the command's name
            // with an explanation, which the server then quotes in its "unknown command" error.
            command.rename(b"(a guarded command can start a script only in a transaction)");
        } else if breaks_script(command) {
            command.rename(b"(a guarded command can send this one only in a transaction)");
        }
    }
}

/// Whether `command` is known to crash this server when a module calls it while a script is running. Nested scripts are
/// checked separately, with `Incoming::starts_script`.
fn breaks_script(command: Incoming<'_>) -> bool {
    let is = |name: &[u8], subcommands: &[&[u8]]| {
        command.is(name) && subcommands.iter().any(|word| command.has(1, word))
    };
    let has_lua_module = || is_valkey() && is_module_loaded(c"lua");

    // `SCRIPT FLUSH` and the `CONFIG SET` below both free the running Lua interpreter.
    if is(b"SCRIPT", &[b"FLUSH"]) {
        return true;
    }
    if is(b"CONFIG", &[b"SET"]) {
        let mut names = (2..).step_by(2).map_while(|index| command.word(index));
        return is_valkey()
            && names.any(|name| name.eq_ignore_ascii_case(b"lua-enable-insecure-api"));
    }
    // Before 9.1, Valkey fails an assertion if `WAIT` or `WAITAOF` comes from any client but the running script's own.
    // Those versions are recognized by having no Lua module.
    if command.is(b"WAIT") || command.is(b"WAITAOF") {
        return is_valkey() && !has_lua_module();
    }
    // Since Valkey 9.1, Lua is a module. These commands call into it, which can free the context that the running
    // script is using.
    let calls_lua = is(b"SCRIPT", &[b"LOAD"])
        || is(b"SCRIPT", &[b"DEBUG"]) && !command.has(2, b"NO")
        || is(b"FUNCTION", &[b"LOAD", b"DELETE", b"FLUSH", b"RESTORE"])
        || is(b"DEBUG", &[b"RELOAD", b"LOADAOF"])
        || is(b"MODULE", &[b"UNLOAD"]) && command.has(2, b"lua");
    calls_lua && has_lua_module()
}
