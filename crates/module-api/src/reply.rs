//! Command replies.

use super::api::api;
use super::args::Args;
use super::context::Context;
use std::ffi::{CStr, CString, c_long};
use std::fmt::Display;

/// What a command handler returns on success, usually the reply to send.
#[derive(Clone, Debug)]
pub enum Reply {
    Integer(i64),
    Nil,
    Bulk(Vec<u8>),
    Status(&'static CStr),
    /// A static string, sent as a bulk string.
    Word(&'static str),
    Array(Vec<Reply>),
    /// Pairs in order; RESP2 clients get them as one flat array.
    Map(Vec<(Reply, Reply)>),
    /// No reply is sent now: the client is blocked.
    Later,
    /// The contained function sends the reply. It runs after the module's state is released and all keys are closed, so
    /// it may call commands.
    After(fn(Context<'_>, Args<'_>)),
}

impl Reply {
    pub const OK: Self = Self::Status(c"OK");

    /// Builds a map with static field names.
    pub fn fields<const N: usize>(fields: [(&'static str, Self); N]) -> Self {
        Self::Map(fields.map(|(name, value)| (Self::Word(name), value)).into())
    }

    /// Appends a field to a map. Any other reply is returned unchanged.
    #[must_use]
    pub fn with_field(mut self, name: &'static str, value: Self) -> Self {
        if let Self::Map(fields) = &mut self {
            fields.push((Self::Word(name), value));
        }
        self
    }

    /// An integer reply, saturating at `i64::MAX`.
    pub fn count(number: usize) -> Self {
        Self::Integer(i64::try_from(number).unwrap_or(i64::MAX))
    }

    /// An integer reply, saturating at `i64::MAX`.
    pub fn unsigned(number: u64) -> Self {
        Self::Integer(i64::try_from(number).unwrap_or(i64::MAX))
    }
}

/// A command's error. The `Display` text is the reply: a single line that starts with the error code.
pub trait Failure: Display {
    /// Whether to send the server's standard arity error instead of the text.
    fn is_wrong_arity(&self) -> bool;
}

/// Sends a reply to the client of `ctx`.
pub(crate) fn send(ctx: Context<'_>, reply: Reply) {
    let raw = ctx.as_raw();
    // SAFETY: the context is valid, and buffers are passed with their lengths. Without a client, the server discards
    // the reply.
    unsafe {
        match reply {
            Reply::Integer(value) => {
                api!(RedisModule_ReplyWithLongLong(raw, value));
            }
            Reply::Later | Reply::After(_) => {}
            Reply::Status(word) => {
                api!(RedisModule_ReplyWithSimpleString(raw, word.as_ptr()));
            }
            Reply::Nil => {
                api!(RedisModule_ReplyWithNull(raw));
            }
            Reply::Bulk(bytes) => send_bytes(ctx, &bytes),
            Reply::Word(word) => send_bytes(ctx, word.as_bytes()),
            Reply::Array(items) => {
                api!(RedisModule_ReplyWithArray(raw, length(items.len())));
                for item in items {
                    send(ctx, item);
                }
            }
            Reply::Map(pairs) => {
                api!(RedisModule_ReplyWithMap(raw, length(pairs.len())));
                for (name, value) in pairs {
                    send(ctx, name);
                    send(ctx, value);
                }
            }
        }
    }
}

fn send_bytes(ctx: Context<'_>, bytes: &[u8]) {
    // SAFETY: the context is valid, and the buffer is passed with its own length.
    unsafe {
        api!(RedisModule_ReplyWithStringBuffer(
            ctx.as_raw(),
            bytes.as_ptr().cast(),
            bytes.len()
        ))
    };
}

/// Sends an error to the client of `ctx`.
pub fn send_error(ctx: Context<'_>, error: &impl Failure) {
    if error.is_wrong_arity() {
        // SAFETY: the context is valid.
        unsafe { api!(RedisModule_WrongArity(ctx.as_raw())) };
        return;
    }
    // Error texts must not contain a NUL byte. Such a text would be sent as an empty error.
    let text = CString::new(error.to_string()).unwrap_or_default();
    send_text(ctx, &text);
}

/// Sends `text` as an error reply to the client of `ctx`.
pub(crate) fn send_text(ctx: Context<'_>, text: &CStr) {
    // SAFETY: the context is valid and the text ends with a NUL.
    unsafe { api!(RedisModule_ReplyWithError(ctx.as_raw(), text.as_ptr())) };
}

fn length(items: usize) -> c_long {
    c_long::try_from(items).unwrap_or(c_long::MAX)
}
