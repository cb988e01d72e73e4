//! Calls server commands, and reads their replies.

use super::api::{api, is_valkey};
use super::context::Context;
use super::filter::{Filter, Listener};
use super::incoming::Incoming;
use super::key::assert_closed;
use super::string::OwnedStr;
use errno::{Errno, set_errno};
use redis_module::raw;
use std::ffi::CStr;
use std::io::{self, ErrorKind};
use std::mem::DropGuard;

/// The reply to a command that the module called.
#[derive(Debug)]
pub enum Value {
    Integer(i64),
    Text(Vec<u8>),
    List(Vec<Value>),
    /// The error's text, and `errno` after the call. If `RM_Call` refused to run the command, `errno` says why.
    Error(Vec<u8>, ErrorKind),
    /// Nil, an unsupported reply type, or no reply at all.
    Nothing,
}

impl Value {
    /// The list element at `index`, or `Nothing` if there is none.
    pub fn item(&self, index: usize) -> &Self {
        match self {
            Self::List(items) => items.get(index).unwrap_or(&Self::Nothing),
            _ => &Self::Nothing,
        }
    }

    /// The elements of a list. Empty for other types.
    pub fn items(&self) -> &[Self] {
        match self {
            Self::List(items) => items,
            _ => &[],
        }
    }

    /// The bytes of a string. Empty for other types.
    pub fn text(&self) -> &[u8] {
        match self {
            Self::Text(text) => text,
            _ => &[],
        }
    }
}

impl Context<'_> {
    /// Reads a server setting. Returns an empty string if it is unavailable.
    pub fn setting(self, name: &str) -> String {
        self.try_setting(name).unwrap_or_default()
    }

    /// Reads a server setting. Returns `None` if it is unavailable, for example because there is no such setting, or
    /// because `CONFIG` is disabled or renamed.
    pub fn try_setting(self, name: &str) -> Option<String> {
        let answer = call(self, c"CONFIG", c"", &[b"GET", name.as_bytes()]);
        String::from_utf8(answer.items().get(1)?.text().to_vec()).ok()
    }

    /// Changes a setting of the server. The calling module gets no event for that.
    pub fn set_setting(self, name: &str, value: &str) -> Result<(), String> {
        config(self, &[b"SET", name.as_bytes(), value.as_bytes()])
    }
}

/// Sends a subcommand of `CONFIG` that replies `OK`, and returns the text of any error.
pub(crate) fn config(ctx: Context<'_>, words: &[&[u8]]) -> Result<(), String> {
    match call(ctx, c"CONFIG", c"E", words) {
        Value::Text(_) => Ok(()),
        Value::Error(text, _) => Err(String::from_utf8_lossy(&text).into_owned()),
        _ => Err("CONFIG gave no reply".to_owned()),
    }
}

/// Calls a server command. No [`Key`](crate::Key) may be open. The command must cause no keyspace event, not even by
/// expiring a key: see [`probe`].
///
/// `flags` are `RM_Call` flags. For example, `!` replicates, `S` refuses commands that a script could not run, `M`
/// enforces `maxmemory`, and `E` returns refusals as error replies.
pub fn call(ctx: Context<'_>, command: &CStr, flags: &CStr, words: &[&[u8]]) -> Value {
    call_with(ctx, command, [flags.to_bytes(), b""], words)
}

fn call_with(ctx: Context<'_>, command: &CStr, flags: [&[u8]; 2], words: &[&[u8]]) -> Value {
    assert_closed();
    let words: Vec<OwnedStr> = words.iter().map(|word| OwnedStr::new(word)).collect();
    let mut raw: Vec<_> = words.iter().map(|word| word.as_str().as_raw()).collect();
    // Build the `RM_Call` format. Only its `v` consumes arguments: a pointer to the strings, and their count.
    let [flags, more_flags] = flags;
    let format = [flags, more_flags, b"v\0"].concat();
    // SAFETY: the context, `command` and `words` are valid, the format is NUL-terminated, and `v` gets its two
    // arguments. `errno` is read before any other call. The reply is copied before it is freed.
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

/// Tests whether the server would refuse a command, which must change nothing if it runs. The result is an
/// error if so. `flags` are those of [`call`], and select the checks.
///
/// On Valkey the command is not run. It could expire a key, and another module that blocks the client in that keyspace
/// event would crash the server. Redis hides the client from keyspace events, and has no dry run before 7.2.
pub fn probe(ctx: Context<'_>, command: &CStr, flags: &CStr, words: &[&[u8]]) -> Value {
    let flags = flags.to_bytes();
    if !is_valkey() {
        return call_with(ctx, command, [flags, b"E"], words);
    }
    let mut filter = Filter::default();
    if flags.contains(&b'S') {
        filter.start::<ClearErrno>(ctx);
    }
    let _stop = DropGuard::new((), |()| filter.stop(ctx));
    call_with(ctx, command, [flags, b"DE"], words)
}

/// Clears `errno` after the command filters of other modules, which run first because they were registered earlier.
///
/// Valkey 9.1 clears it before the filters, and again only if it runs the command. After a dry run with the flag `S`,
/// it takes a leftover `errno` for a refusal, and crashes because there is no message.
struct ClearErrno;

impl Listener for ClearErrno {
    fn on_command(_command: Incoming<'_>) {
        set_errno(Errno(0));
    }
}

/// Copies a reply.
///
/// # Safety
/// `reply` must be valid.
unsafe fn read(reply: *mut raw::RedisModuleCallReply, error: ErrorKind) -> Value {
    // SAFETY: the caller guarantees that `reply` is valid, and its elements live as long as it does.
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

/// Copies the bytes of a string or error reply.
///
/// # Safety
/// `reply` must be valid.
unsafe fn text(reply: *mut raw::RedisModuleCallReply) -> Vec<u8> {
    let mut len = 0;
    // SAFETY: the caller guarantees that `reply` is valid. The server returns null, or a pointer to `len` bytes.
    unsafe {
        let start = api!(RedisModule_CallReplyStringPtr(reply, &raw mut len));
        if start.is_null() {
            return Vec::new();
        }
        std::slice::from_raw_parts(start.cast::<u8>(), len).to_vec()
    }
}
