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

/// A command that the server has received, but not yet run or queued in a transaction.
#[derive(Clone, Copy)]
pub struct Incoming<'f> {
    raw: *mut raw::RedisModuleCommandFilterCtx,
    life: PhantomData<&'f ()>,
}

impl<'f> Incoming<'f> {
    /// # Safety
    /// `raw` must be the argument of a filter callback that runs for all of `'f`.
    pub(crate) unsafe fn from_raw(raw: *mut raw::RedisModuleCommandFilterCtx) -> Self {
        let life = PhantomData;
        Self { raw, life }
    }

    /// The argument at `index`, where 0 is the command's name.
    pub fn word(self, index: i32) -> Option<&'f [u8]> {
        // SAFETY: the command and its arguments are valid until the filter returns. `replace` can free one earlier,
        // but its callers keep no slice of it. An index out of range returns null.
        unsafe {
            let word = NonNull::new(api!(RedisModule_CommandFilterArgGet(self.raw, index)))?;
            Some(Str::from_raw(word.as_ptr()).bytes())
        }
    }

    /// The number of arguments, with the command's name.
    pub(crate) fn word_count(self) -> i32 {
        // SAFETY: the command is valid until the filter returns.
        unsafe { api!(RedisModule_CommandFilterArgsCount(self.raw)) }
    }

    /// Whether the command has this name, ignoring case.
    pub fn is(self, name: &[u8]) -> bool {
        self.has(0, name)
    }

    /// Whether the argument at `index` equals `expected`, ignoring case.
    pub fn has(self, index: i32, expected: &[u8]) -> bool {
        self.word(index)
            .is_some_and(|word| word.eq_ignore_ascii_case(expected))
    }

    /// Whether the command runs a script or a function.
    pub fn starts_script(self) -> bool {
        SCRIPTS.into_iter().any(|name| self.is(name))
    }

    /// The sender's `CLIENT ID`. `None` on Redis 7.0, which lacks this API.
    pub fn client_id(self) -> Option<u64> {
        // SAFETY: the server set the function pointer at load time, and the command is valid until the filter returns.
        unsafe { raw::RedisModule_CommandFilterGetClientId.map(|id_of| id_of(self.raw)) }
    }

    /// Replaces the command's name. This invalidates any slice that `word(0)` has returned.
    pub(crate) fn rename(self, name: &[u8]) {
        self.replace(0, name);
    }

    /// Makes a command that [starts a script](Self::starts_script) run `script` instead, with the same keys and arguments.
    pub(crate) fn replace_script(self, script: &[u8]) {
        if self.word_count() > 1 {
            self.rename(b"EVAL");
            self.replace(1, script);
        }
    }

    fn replace(self, index: i32, word: &[u8]) {
        let word = ManuallyDrop::new(OwnedStr::new(word));
        // SAFETY: the command is valid, and takes ownership of the string.
        unsafe {
            api!(RedisModule_CommandFilterArgReplace(
                self.raw,
                index,
                word.as_str().as_raw()
            ))
        };
    }
}
