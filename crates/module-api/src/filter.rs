//! Command filters, which see incoming commands before the server runs them. A filter slows down the commands of all
//! clients, so it is registered only while needed.

use super::api::api;
use super::context::Context;
use super::incoming::Incoming;
use super::module::Module;
use super::panic::guard;
use super::state::with_state;
use redis_module::raw;
use std::marker::PhantomData;
use std::ptr::{self, NonNull};

/// Whether a script or a transaction is running. Works inside a filter, which has no context.
fn is_inside_batch() -> bool {
    has_server_flag(raw::REDISMODULE_CTX_FLAGS_LUA | raw::REDISMODULE_CTX_FLAGS_MULTI)
}

/// Whether a script is running. Works inside a filter too.
pub(crate) fn is_inside_script() -> bool {
    has_server_flag(raw::REDISMODULE_CTX_FLAGS_LUA)
}

fn has_server_flag(flags: u32) -> bool {
    // SAFETY: the context may be null, in which case only server-wide flags are returned.
    unsafe { api!(RedisModule_GetContextFlags(ptr::null_mut())) & flags.cast_signed() != 0 }
}

/// A handler that a filter calls for each command.
pub(crate) trait Listener {
    fn on_command(command: Incoming<'_>);
}

/// A filter that can be switched on and off.
#[derive(Debug, Default)]
pub struct Filter(Option<NonNull<raw::RedisModuleCommandFilter>>);

impl Filter {
    /// Starts reporting incoming commands to [`Module::on_command`], whose documentation lists the exceptions.
    pub fn listen<M: Module>(&mut self, ctx: Context<'_>) {
        self.start::<ForModule<M>>(ctx);
    }

    pub(crate) fn start<L: Listener>(&mut self, ctx: Context<'_>) {
        if self.0.is_none() {
            // SAFETY: the context is valid, and the callback has the expected signature.
            self.0 = NonNull::new(unsafe {
                api!(RedisModule_RegisterCommandFilter(
                    ctx.as_raw(),
                    Some(on_command::<L>),
                    0
                ))
            });
        }
    }

    pub fn is_listening(&self) -> bool {
        self.0.is_some()
    }

    /// Unregisters the filter. Must not be called from inside a filter.
    pub fn stop(&mut self, ctx: Context<'_>) {
        if let Some(filter) = self.0.take() {
            // SAFETY: the context is valid, and the filter is this module's and still registered.
            unsafe {
                api!(RedisModule_UnregisterCommandFilter(
                    ctx.as_raw(),
                    filter.as_ptr()
                ))
            };
        }
    }
}

struct ForModule<M>(PhantomData<M>);

impl<M: Module> Listener for ForModule<M> {
    fn on_command(command: Incoming<'_>) {
        if !is_inside_batch()
            && let Some(Some(script)) =
                with_state::<M, _>(|shared| shared.module.on_command(command))
        {
            command.replace_script(script);
        }
    }
}

unsafe extern "C" fn on_command<L: Listener>(raw: *mut raw::RedisModuleCommandFilterCtx) {
    // SAFETY: the server passes a command that lives until this function returns.
    let command = unsafe { Incoming::from_raw(raw) };
    guard(|| L::on_command(command));
}
