//! Dispatches a command from the server to its handler, and sends the reply.

use super::api::OK;
use super::args::Args;
use super::context::Context;
use super::module::{Entry, Module};
use super::notifications;
use super::panic::guard;
use super::reply::{Reply, send, send_error, send_text};
use super::spec::Spec;
use super::state::with_state;
use redis_module::raw;
use std::ffi::{CStr, c_int};
use std::marker::PhantomData;

/// A module command: its metadata and its handler.
pub trait Command<M: Module> {
    const SPEC: &'static Spec;

    /// Runs the command. It must validate its arguments before it writes, because an error does not undo writes.
    fn run(ctx: Context<'_>, args: Args<'_>, module: &mut M) -> Result<Reply, M::Error>;
}

impl<M: Module> Entry<M> {
    /// Creates the command table entry for `C`. `since` is the module version that introduced it.
    pub const fn of<C: Command<M>>(since: &'static CStr) -> Self {
        Self {
            spec: C::SPEC,
            since,
            handler: Some(handle::<M, C>),
            module: PhantomData,
        }
    }
}

/// The error reply for a bug in the module, such as a panic.
pub(crate) const INTERNAL: &CStr = c"ERR internal error, see the log of the server";
/// The error reply to a command that is called from inside another of the module's callbacks, while the module's state
/// is still borrowed.
const NESTED: &CStr = c"ERR lock commands can't run inside a lock keyspace notification";

/// The C entry point of a command.
unsafe extern "C" fn handle<M: Module, C: Command<M>>(
    ctx: *mut raw::RedisModuleCtx,
    argv: *mut *mut raw::RedisModuleString,
    argc: c_int,
) -> c_int {
    // SAFETY: the server passes a context and arguments that live until this function returns.
    let (ctx, args) = unsafe { (Context::from_raw(ctx), Args::of_command(argv, argc)) };
    let Some(ctx) = ctx else {
        return OK;
    };
    let mut is_answered = false;
    guard(|| {
        let outcome = with_state::<M, _>(|shared| {
            let outcome = C::run(ctx, args.clone(), &mut shared.module);
            shared.set_timer(ctx);
            outcome
        });
        // Sending a notification runs other modules' handlers, which may change keys or call our commands. So flush the
        // queue only after this command has released the state and closed its keys.
        if notifications::are_pending() && notifications::flush(ctx) {
            with_state::<M, _>(|shared| {
                shared.has_notifications = true;
                shared.set_timer(ctx);
            });
        }
        is_answered = true;
        match outcome {
            // `answer` may re-enter this module through a command or a keyspace event, so it must run here, after the
            // state has been released.
            Some(Ok(Reply::After(answer))) => answer(ctx, args),
            Some(Ok(reply)) => send(ctx, reply),
            Some(Err(error)) => send_error(ctx, &error),
            None => send_text(ctx, NESTED),
        }
    });
    if !is_answered {
        guard(|| send_text(ctx, INTERNAL));
    }
    OK
}
