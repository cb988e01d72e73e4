//! A command as a command filter sees it.

use super::api::api;
use super::string::{OwnedStr, Str};
use redis_module::raw;
use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::ptr::NonNull;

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
    /// # Safety
    /// `raw` is what the server passed to a filter, and the filter runs for `'f`.
    pub(crate) unsafe fn from_raw(raw: *mut raw::RedisModuleCommandFilterCtx) -> Self {
        let life = PhantomData;
        Self { raw, life }
    }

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
        self.has(0, name)
    }

    /// Whether it has this word at this position, in upper or lower case.
    pub(crate) fn has(self, index: i32, expected: &[u8]) -> bool {
        self.word(index)
            .is_some_and(|word| word.eq_ignore_ascii_case(expected))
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
