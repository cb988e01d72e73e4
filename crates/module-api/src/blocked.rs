//! Clients that wait for their answer.
//!
//! The server's handle of a blocked client has to be given back exactly once,
//! whatever became of the client: [`Blocked`] sees to that. The server's own time-out is not used:
//! several versions lose the answer, or crash, when it runs out in the turn of the event loop in
//! which the module unblocks the client. A module keeps the time itself.

use super::api::{OK, api};
use super::command::INTERNAL;
use super::context::Context;
use super::module::{Handle, Module};
use super::panic::guard;
use super::reply::{Reply, send, send_error, send_text};
use super::state::with_state;
use redis_module::raw;
use std::ffi::{c_int, c_void};
use std::fmt;
use std::marker::PhantomData;
use std::ptr::{self, NonNull};

/// A blocked client. Dropped without an answer, it answers that something went wrong.
pub struct Blocked<M: Module> {
    /// `None` once it is given back.
    raw: Option<NonNull<raw::RedisModuleBlockedClient>>,
    module: PhantomData<fn(M)>,
}

/// An answer on its way to a blocked client. Without one something went wrong.
struct Sent<M: Module>(Option<M::Message>);

impl<M: Module> Blocked<M> {
    /// Blocks the client of a command. `None` when the server would not, and has told the client.
    ///
    /// To be called only where the client may be blocked, see [`Context::may_block`].
    pub fn new(ctx: Context<'_>) -> Option<Self> {
        // SAFETY: the context is that of a command, and the callbacks have the signatures that the
        // server calls them with. Without a time-out, the time-out callback serves CLIENT UNBLOCK.
        unsafe {
            let raw = NonNull::new(api!(RedisModule_BlockClient(
                ctx.as_raw(),
                Some(on_reply::<M>),
                Some(on_unblock::<M>),
                Some(on_free::<M>),
                0
            )))?;
            api!(RedisModule_SetDisconnectCallback(
                raw.as_ptr(),
                Some(on_disconnect::<M>)
            ));
            Some(Self {
                raw: Some(raw),
                module: PhantomData,
            })
        }
    }

    /// What the server calls it by.
    pub fn handle(&self) -> Handle {
        Handle(self.raw.map_or(0, |raw| raw.as_ptr() as usize))
    }

    /// Answers the client.
    pub fn answer(mut self, message: M::Message) {
        self.unblock(Some(Sent(Some(message))));
    }

    /// Gives the handle back for a client that is gone or has its answer.
    pub fn release(mut self) {
        self.unblock(None);
    }

    fn unblock(&mut self, sent: Option<Sent<M>>) {
        let Some(raw) = self.raw.take() else {
            return;
        };
        let data = sent.map_or(ptr::null_mut(), |sent| Box::into_raw(Box::new(sent)));
        // SAFETY: the handle came from the server, was not given back before, and `raw` is taken so
        // that it will not be again. The message is freed by `on_free`.
        unsafe { api!(RedisModule_UnblockClient(raw.as_ptr(), data.cast())) };
    }
}

impl<M: Module> fmt::Debug for Blocked<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Blocked").field(&self.raw).finish()
    }
}

impl<M: Module> Drop for Blocked<M> {
    fn drop(&mut self) {
        self.unblock(Some(Sent(None)));
    }
}

/// The server is ready to answer a client that was unblocked.
unsafe extern "C" fn on_reply<M: Module>(
    ctx: *mut raw::RedisModuleCtx,
    _argv: *mut *mut raw::RedisModuleString,
    _argc: c_int,
) -> c_int {
    guard(|| {
        // SAFETY: the context lives until this function returns, and its private data is the
        // message that `unblock` passed, which nobody else refers to before `on_free`.
        let (ctx, sent) = unsafe {
            let data = api!(RedisModule_GetBlockedClientPrivateData(ctx)).cast::<Sent<M>>();
            (Context::from_raw(ctx)?, data.as_ref()?)
        };
        match sent.0.as_ref().map(M::reply) {
            Some(Ok(reply)) => send(ctx, reply),
            Some(Err(error)) => send_error(ctx, &error),
            None => send_text(ctx, INTERNAL),
        }
        Some(())
    });
    OK
}

/// `CLIENT UNBLOCK` without an error: the client gets what it would have got after waiting in vain.
unsafe extern "C" fn on_unblock<M: Module>(
    ctx: *mut raw::RedisModuleCtx,
    _argv: *mut *mut raw::RedisModuleString,
    _argc: c_int,
) -> c_int {
    guard(|| {
        // SAFETY: the context lives until this function returns.
        let (context, handle) = unsafe {
            (
                Context::from_raw(ctx)?,
                api!(RedisModule_GetBlockedClientHandle(ctx)),
            )
        };
        send(context, leave::<M>(context, handle));
        Some(())
    });
    OK
}

/// The client is gone: killed, disconnected, or unblocked with an error.
unsafe extern "C" fn on_disconnect<M: Module>(
    ctx: *mut raw::RedisModuleCtx,
    handle: *mut raw::RedisModuleBlockedClient,
) {
    guard(|| {
        // SAFETY: the context lives until this function returns.
        leave::<M>(unsafe { Context::from_raw(ctx)? }, handle);
        Some(())
    });
}

/// A client waits no longer. One that was answered already is not there any more.
fn leave<M: Module>(ctx: Context<'_>, handle: *mut raw::RedisModuleBlockedClient) -> Reply {
    with_state::<M, _>(|shared| {
        let reply = shared.module.on_client_gone(Handle(handle as usize));
        shared.set_alarm(ctx);
        reply
    })
    .unwrap_or(Reply::Nil)
}

/// The server is done with an answer, whether it reached its client or not.
unsafe extern "C" fn on_free<M: Module>(ctx: *mut raw::RedisModuleCtx, data: *mut c_void) {
    guard(|| {
        // SAFETY: `data` is the message that `unblock` made a pointer of; the server passes it here
        // once, after `on_reply`. The context lives until this function returns.
        let (ctx, sent) = unsafe {
            (
                Context::from_raw(ctx)?,
                Box::from_raw(data.cast::<Sent<M>>()),
            )
        };
        let message = sent.0?;
        with_state::<M, _>(|shared| {
            if shared.module.on_answered(ctx, message) {
                shared.set_alarm(ctx);
            }
        })
    });
}
