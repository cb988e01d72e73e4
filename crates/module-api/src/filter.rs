//! Command filters, which see each command before the server looks it up. That costs every command of the server, so a
//! filter is on only while it is needed.

use super::api::api;
use super::context::Context;
use super::module::Module;
use super::panic::guard;
use super::state::with_state;
use super::string::{OwnedStr, Str};
use redis_module::raw;
use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::ptr::{self, NonNull};

/// The commands that start a script.
const SCRIPTS: [&[u8]; 6] = [
    b"EVAL",
    b"EVALSHA",
    b"FCALL",
    b"EVAL_RO",
    b"EVALSHA_RO",
    b"FCALL_RO",
];

/// A command that is about to be run, or to be queued in a transaction.
#[derive(Clone, Copy)]
pub struct Incoming<'f> {
    raw: *mut raw::RedisModuleCommandFilterCtx,
    life: PhantomData<&'f ()>,
}

impl<'f> Incoming<'f> {
    /// One of its words, of which the name is the first.
    pub fn word(self, index: i32) -> Option<&'f [u8]> {
        // SAFETY: the command and its words live until the filter returns. Beyond the last one there is null.
        unsafe {
            let word = NonNull::new(api!(RedisModule_CommandFilterArgGet(self.raw, index)))?;
            Some(Str::from_raw(word.as_ptr()).bytes())
        }
    }

    /// Whether it has this name.
    pub fn is(self, name: &[u8]) -> bool {
        self.word(0)
            .is_some_and(|word| word.eq_ignore_ascii_case(name))
    }

    /// Whether it starts a script or a function.
    pub fn starts_script(self) -> bool {
        SCRIPTS.into_iter().any(|name| self.is(name))
    }

    /// The number of its client, as in `CLIENT ID`. Redis 7.0 does not tell.
    pub fn client_id(self) -> Option<u64> {
        // SAFETY: reading a pointer that the server set while loading the module, and calling it with a command that
        // lives until the filter returns.
        unsafe { raw::RedisModule_CommandFilterGetClientId.map(|id_of| id_of(self.raw)) }
    }

    /// Gives it another name. Whatever [`word`](Self::word) has returned for the name must not be used afterwards.
    pub(crate) fn rename(self, name: &[u8]) {
        let name = ManuallyDrop::new(OwnedStr::new(name));
        // SAFETY: the command is alive, and takes over the string.
        unsafe {
            api!(RedisModule_CommandFilterArgReplace(
                self.raw,
                0,
                name.as_str().as_raw()
            ))
        };
    }
}

/// Whether a script or a transaction is running. A filter has no context to ask with.
pub(crate) fn is_inside_batch() -> bool {
    let batch = raw::REDISMODULE_CTX_FLAGS_LUA | raw::REDISMODULE_CTX_FLAGS_MULTI;
    // SAFETY: without a context the server reports the flags that concern no client.
    unsafe { api!(RedisModule_GetContextFlags(ptr::null_mut())) & batch.cast_signed() != 0 }
}

/// What a filter does with each command.
pub(crate) trait Listener {
    fn hear(command: Incoming<'_>);
}

/// A filter that can be switched on and off.
#[derive(Debug, Default)]
pub struct Filter(Option<NonNull<raw::RedisModuleCommandFilter>>);

impl Filter {
    /// Reports commands to [`Module::on_command`], except while a script or a transaction is running.
    pub fn listen<M: Module>(&mut self, ctx: Context<'_>) {
        self.start::<ForModule<M>>(ctx);
    }

    pub(crate) fn start<L: Listener>(&mut self, ctx: Context<'_>) {
        if self.0.is_none() {
            // SAFETY: the context is alive, and the callback has the signature that the server calls it with.
            self.0 = NonNull::new(unsafe {
                api!(RedisModule_RegisterCommandFilter(
                    ctx.as_raw(),
                    Some(on_command::<L>),
                    0
                ))
            });
        }
    }

    /// Switches it off. Not to be called from a filter.
    pub fn stop(&mut self, ctx: Context<'_>) {
        if let Some(filter) = self.0.take() {
            // SAFETY: the context is alive, and the filter is this module's and still registered.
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
    fn hear(command: Incoming<'_>) {
        if !is_inside_batch() {
            with_state::<M, _>(|shared| shared.module.on_command(command));
        }
    }
}

unsafe extern "C" fn on_command<L: Listener>(raw: *mut raw::RedisModuleCommandFilterCtx) {
    let life = PhantomData;
    guard(|| L::hear(Incoming { raw, life }));
}
