//! What a primary can hear from its replicas, and ask them.

use super::api::api;
use super::context::Context;
use super::module::Module;
use super::panic::guard;
use super::state::with_state;
use super::string::Str;
use redis_module::raw;
use std::ptr::NonNull;

impl Context<'_> {
    /// Has each replica acknowledge its offset at once. The request itself advances the offset, and stays out of the
    /// append-only file. It is left out while the server is paused, which promises its replicas a fixed offset.
    pub fn ask_replicas_to_acknowledge(self) {
        if self.is_paused() {
            return;
        }
        // SAFETY: the context is alive, and each `c` of the format has its text, which ends with a NUL.
        unsafe {
            api!(RedisModule_Replicate(
                self.as_raw(),
                c"REPLCONF".as_ptr(),
                c"Acc".as_ptr(),
                c"GETACK".as_ptr(),
                c"*".as_ptr()
            ));
        }
    }
}

/// Reports `PSYNC` to [`Module::on_sync_request`]. No event and no statistic says where a replica wants to go on, so
/// this is a command filter. That costs every command of the server, and is meant to be on only briefly.
#[derive(Debug, Default)]
pub struct SyncRequests(Option<NonNull<raw::RedisModuleCommandFilter>>);

impl SyncRequests {
    /// Starts or stops listening. Not to be called from [`Module::on_sync_request`].
    pub fn listen<M: Module>(&mut self, ctx: Context<'_>, is_wanted: bool) {
        if !is_wanted {
            if let Some(filter) = self.0.take() {
                // SAFETY: the context is alive, and the filter is this module's and still registered.
                unsafe {
                    api!(RedisModule_UnregisterCommandFilter(
                        ctx.as_raw(),
                        filter.as_ptr()
                    ))
                };
            }
        } else if self.0.is_none() {
            // SAFETY: the context is alive, and the callback has the signature that the server calls it with.
            self.0 = NonNull::new(unsafe {
                api!(RedisModule_RegisterCommandFilter(
                    ctx.as_raw(),
                    Some(on_command::<M>),
                    0
                ))
            });
        }
    }
}

unsafe extern "C" fn on_command<M: Module>(command: *mut raw::RedisModuleCommandFilterCtx) {
    guard(|| {
        let word = |index| {
            // SAFETY: the command and its words live until this function returns. Beyond the last one there is null.
            unsafe {
                let word = NonNull::new(api!(RedisModule_CommandFilterArgGet(command, index)))?;
                Some(Str::from_raw(word.as_ptr()).bytes())
            }
        };
        word(0).filter(|name| name.eq_ignore_ascii_case(b"PSYNC"))?;
        let (id, offset) = (word(1)?, word(2)?);
        with_state::<M, _>(|shared| shared.module.on_sync_request(id, offset))
    });
}
