//! Blocked clients.
//!
//! A blocked client's handle must be returned to the server exactly once, even after a disconnect. [`Blocked`] ensures
//! that. The module must track timeouts itself, because the server's timeout is unsafe. Several server versions lose
//! the reply, or crash, if that timeout fires in the same event loop iteration in which the module unblocks the client.

use super::api::{OK, api};
use super::command::INTERNAL;
use super::context::Context;
use super::module::{Handle, Module};
use super::panic::guard;
use super::reply::{Reply, send, send_error, send_text};
use super::state::with_state;
use redis_module::raw;
use std::ffi::{c_int, c_void};
use std::marker::PhantomData;
use std::ptr::{self, NonNull};
use std::{fmt, mem};

/// A blocked client. If this is dropped without a call of `reply` or `release`, the client gets an internal error.
pub struct Blocked<M: Module> {
    /// `None` once the handle has been returned to the server.
    raw: Option<NonNull<raw::RedisModuleBlockedClient>>,
    module: PhantomData<fn(M)>,
}

/// Why Valkey refused to block a client. It sends no reply then, so the command must. Redis blocks such clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unblockable {
    /// The connection is not an ordinary one. The only such connection that can send our commands is a subscribed one,
    /// with RESP3.
    Subscribed,
    /// Another module has blocked the client during this command, in a keyspace event such as an expiry.
    AlreadyBlocked,
}

impl Unblockable {
    #[cold]
    fn of(ctx: Context<'_>) -> Self {
        // SAFETY: the struct consists of integers. The server fills in the version of it that `version` names, or
        // leaves it alone.
        let flags = unsafe {
            let mut info: raw::RedisModuleClientInfoV1 = mem::zeroed();
            info.version = 1;
            api!(RedisModule_GetClientInfoById(
                (&raw mut info).cast(),
                ctx.client_id()
            ));
            info.flags
        };
        if flags & u64::from(raw::REDISMODULE_CLIENTINFO_FLAG_PUBSUB) == 0 {
            Self::AlreadyBlocked
        } else {
            Self::Subscribed
        }
    }
}

/// The private data passed to `UnblockClient`. `None` produces an internal error reply.
struct Sent<M: Module>(Option<M::Message>);

impl<M: Module> Blocked<M> {
    /// Blocks the current command's client. After an error, the caller must still reply.
    ///
    /// Call it only if [`Context::may_block`] is true. In a transaction or a script, the server sends the client an
    /// error instead of blocking it, but may still return a handle.
    pub fn new(ctx: Context<'_>) -> Result<Self, Unblockable> {
        // SAFETY: this is a command's context, and the callbacks have the expected signatures. With a timeout of 0,
        // only `CLIENT UNBLOCK` invokes the timeout callback.
        unsafe {
            let raw = NonNull::new(api!(RedisModule_BlockClient(
                ctx.as_raw(),
                Some(on_reply::<M>),
                Some(on_unblock::<M>),
                Some(on_free::<M>),
                0
            )))
            .ok_or_else(|| Unblockable::of(ctx))?;
            api!(RedisModule_SetDisconnectCallback(
                raw.as_ptr(),
                Some(on_disconnect::<M>)
            ));
            Ok(Self {
                raw: Some(raw),
                module: PhantomData,
            })
        }
    }

    /// The handle that identifies this client in the server's callbacks.
    pub fn handle(&self) -> Handle {
        Handle(self.raw.map_or(0, |raw| raw.as_ptr() as usize))
    }

    /// Unblocks the client with a reply built from `message`.
    pub fn reply(mut self, message: M::Message) {
        self.unblock(Some(Sent(Some(message))));
    }

    /// Gives the handle back to the server without sending a reply. Use it for a client that has disconnected or
    /// already has its reply.
    pub fn release(mut self) {
        self.unblock(None);
    }

    fn unblock(&mut self, sent: Option<Sent<M>>) {
        let Some(raw) = self.raw.take() else {
            return;
        };
        let data = sent.map_or(ptr::null_mut(), |sent| Box::into_raw(Box::new(sent)));
        // SAFETY: the handle came from the server, and taking `raw` ensures that it is returned only once. `on_free`
        // frees the message.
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

/// The reply callback, which the server calls after the module unblocks a client.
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

/// The server's timeout callback, which here runs only for `CLIENT UNBLOCK` without `ERROR`.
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

/// The callback for a blocked client that was killed, disconnected, or unblocked with an error.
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

/// Tells the module that a blocked client has stopped waiting, and returns the reply for `on_unblock` to send.
///
/// A client can stop waiting even after `Blocked::reply`, because the server does not unblock it at once.
fn leave<M: Module>(ctx: Context<'_>, handle: *mut raw::RedisModuleBlockedClient) -> Reply {
    with_state::<M, _>(|shared| {
        let reply = shared.module.on_client_gone(Handle(handle as usize));
        shared.set_timer(ctx);
        reply
    })
    .unwrap_or(Reply::Nil)
}

/// The callback that frees the message passed to `UnblockClient`, by handing it to `Module::on_reply_freed`. The server
/// calls it whether or not the reply was sent.
unsafe extern "C" fn on_free<M: Module>(ctx: *mut raw::RedisModuleCtx, data: *mut c_void) {
    guard(|| {
        // SAFETY: the server skips this callback for a null `data`, so it is the box that `unblock` leaked. The server
        // passes it here once, after any `on_reply`. The context is valid until this function returns.
        let (ctx, sent) = unsafe {
            (
                Context::from_raw(ctx)?,
                Box::from_raw(data.cast::<Sent<M>>()),
            )
        };
        let message = sent.0?;
        with_state::<M, _>(|shared| {
            if shared.module.on_reply_freed(ctx, message) {
                shared.set_timer(ctx);
            }
        })
    });
}
