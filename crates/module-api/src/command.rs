//! The way of a command from the server to its handler and back.

use super::api::OK;
use super::args::Args;
use super::context::Context;
use super::module::{Entry, Module};
use super::news;
use super::panic::guard;
use super::reply::{Reply, send, send_error, send_text};
use super::spec::Spec;
use super::state::with_state;
use redis_module::raw;
use std::ffi::{CStr, c_int};
use std::marker::PhantomData;

/// A command of a module: what it says of itself, and what it does.
pub trait Command<M: Module> {
    const SPEC: &'static Spec;

    /// Checks all arguments, decides, writes. An error is answered with nothing written.
    fn run(ctx: Context<'_>, args: Args<'_>, module: &mut M) -> Result<Reply, M::Error>;
}

impl<M: Module> Entry<M> {
    /// The line of one command, and the version of the module that had it first.
    pub const fn of<C: Command<M>>(since: &'static CStr) -> Self {
        Self {
            spec: C::SPEC,
            since,
            handler: Some(handle::<M, C>),
            module: PhantomData,
        }
    }
}

/// The answer when a panic ended a command or a request.
pub(crate) const INTERNAL: &CStr = c"ERR internal error, see the log of the server";
/// The answer to a command that is called while the state is borrowed.
const NESTED: &CStr = c"ERR lock commands can't run inside a lock keyspace notification";

/// What the server calls.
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
            shared.set_alarm(ctx);
            outcome
        });
        // The state is no longer borrowed, and no key is open.
        if news::are_pending() && news::tell(ctx) {
            with_state::<M, _>(|shared| {
                shared.has_news = true;
                shared.set_alarm(ctx);
            });
        }
        is_answered = true;
        match outcome {
            // This may call a command of this module, and cause events that come here.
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
