//! Calling commands of the server, and reading what they answer.

use super::api::api;
use super::context::Context;
use super::key::assert_closed;
use super::string::OwnedStr;
use redis_module::raw;
use std::ffi::CStr;
use std::io::{self, ErrorKind};

/// An answer to a command that this module called.
#[derive(Debug)]
pub enum Value {
    Integer(i64),
    Text(Vec<u8>),
    List(Vec<Value>),
    /// The text, and the kind that the server has for modules, see `RM_Call`.
    Error(Vec<u8>, ErrorKind),
    /// Nil, or no answer at all.
    Nothing,
}

impl Value {
    /// An element of a list.
    pub fn item(&self, index: usize) -> &Self {
        match self {
            Self::List(items) => items.get(index).unwrap_or(&Self::Nothing),
            _ => &Self::Nothing,
        }
    }

    /// The elements of a list.
    pub fn items(&self) -> &[Self] {
        match self {
            Self::List(items) => items,
            _ => &[],
        }
    }

    /// The bytes of a text.
    pub fn text(&self) -> &[u8] {
        match self {
            Self::Text(text) => text,
            _ => &[],
        }
    }
}

impl Context<'_> {
    /// A setting of the server; empty if it does not tell.
    pub fn setting(self, name: &str) -> String {
        self.try_setting(name).unwrap_or_default()
    }

    /// A setting of the server. `None` if there is no such setting, or if `CONFIG` is disabled or renamed.
    pub fn try_setting(self, name: &str) -> Option<String> {
        let answer = call(self, c"CONFIG", c"", &[b"GET", name.as_bytes()]);
        String::from_utf8(answer.items().get(1)?.text().to_vec()).ok()
    }
}

/// Calls a command. No key of this module may be open, see [`Key`](crate::Key).
///
/// `flags` are letters of `RM_Call`: "!" replicates, "S" and "M" have the server check what it checks of
/// commands in scripts, and "E" makes refusals answers.
pub fn call(ctx: Context<'_>, command: &CStr, flags: &CStr, words: &[&[u8]]) -> Value {
    assert_closed();
    let words: Vec<OwnedStr> = words.iter().map(|word| OwnedStr::new(word)).collect();
    let mut raw: Vec<_> = words.iter().map(|word| word.as_str().as_raw()).collect();
    // All letters but the last stand for no argument.
    let format = [flags.to_bytes(), b"v\0"].concat();
    // SAFETY: the context, the name and the words are alive, and the format ends with a NUL; its vector has its
    // two arguments. The error is read before anything else is called. The reply is read before it is freed,
    // both by the one who got it.
    unsafe {
        let reply = api!(RedisModule_Call(
            ctx.as_raw(),
            command.as_ptr(),
            format.as_ptr().cast(),
            raw.as_mut_ptr(),
            raw.len()
        ));
        let error = io::Error::last_os_error().kind();
        if reply.is_null() {
            return Value::Nothing;
        }
        let value = read(reply, error);
        api!(RedisModule_FreeCallReply(reply));
        value
    }
}

/// Copies a reply.
///
/// # Safety
/// `reply` is alive.
unsafe fn read(reply: *mut raw::RedisModuleCallReply, error: ErrorKind) -> Value {
    // SAFETY: passed on to the caller. Elements belong to the reply.
    unsafe {
        match api!(RedisModule_CallReplyType(reply)).try_into() {
            Ok(raw::REDISMODULE_REPLY_INTEGER) => {
                Value::Integer(api!(RedisModule_CallReplyInteger(reply)))
            }
            Ok(raw::REDISMODULE_REPLY_STRING) => Value::Text(text(reply)),
            Ok(raw::REDISMODULE_REPLY_ERROR) => Value::Error(text(reply), error),
            Ok(kind @ (raw::REDISMODULE_REPLY_ARRAY | raw::REDISMODULE_REPLY_SET)) => {
                let item = |index| match kind {
                    raw::REDISMODULE_REPLY_SET => {
                        api!(RedisModule_CallReplySetElement(reply, index))
                    }
                    _ => api!(RedisModule_CallReplyArrayElement(reply, index)),
                };
                let indices = 0..api!(RedisModule_CallReplyLength(reply));
                Value::List(indices.map(|index| read(item(index), error)).collect())
            }
            _ => Value::Nothing,
        }
    }
}

/// The bytes of a reply that is a text or an error.
///
/// # Safety
/// `reply` is alive.
unsafe fn text(reply: *mut raw::RedisModuleCallReply) -> Vec<u8> {
    let mut len = 0;
    // SAFETY: passed on to the caller. The server answers with a pointer to as many bytes as it says, or
    // with null.
    unsafe {
        let start = api!(RedisModule_CallReplyStringPtr(reply, &raw mut len));
        if start.is_null() {
            return Vec::new();
        }
        std::slice::from_raw_parts(start.cast::<u8>(), len).to_vec()
    }
}
