//! Runs a command on a client's behalf, as `LOCK.GUARD` does.

use super::api::{OK, api};
use super::args::{Arg, Args};
use super::call::{Value, call};
use super::context::Context;
use super::in_script::in_script;
use super::key::assert_closed;
use super::main_thread::MainThread;
use redis_module::raw;
use std::cell::Cell;
use std::ffi::{CStr, c_int};
use std::mem::DropGuard;
use std::ptr;

/// The result of [`Context::call_and_reply`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Called {
    /// The command's reply, which may be an error, was forwarded to the client.
    Answered,
    /// The command failed with this error. The caller must still reply.
    Failed(String),
    /// The command failed without an error message. The caller must still reply.
    Unanswered,
    /// The command was not run, because it might block. Running it inside a script would have prevented blocking, but
    /// no script could be started. The caller must still reply.
    MayBlock,
}

/// Whether to enforce `maxmemory` for a called command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Memory {
    Checked,
    Ignored,
}

impl<'c> Context<'c> {
    /// Whether the command comes from a script or a function.
    pub fn is_in_script(self) -> bool {
        self.has_flag(raw::REDISMODULE_CTX_FLAGS_LUA)
    }

    /// Whether the command appears to come directly from a connection. Scripts and other modules use an internal
    /// client, and the server does not reveal the connection behind it.
    pub fn has_connection(self) -> bool {
        // Some servers list internal clients among the connections, so the lookup by id below is not enough.
        // `DENY_BLOCKING` reveals a call from another module, but only outside a transaction, since `EXEC` sets it too.
        let is_internal = self.is_in_script()
            || IS_RUNNING.0.get()
            || self.has_flag(raw::REDISMODULE_CTX_FLAGS_DENY_BLOCKING) && !self.is_in_transaction();
        // SAFETY: with a null output pointer, the server only checks whether a client with this id exists.
        let exists = unsafe {
            let id = self.client_id();
            api!(RedisModule_GetClientInfoById(ptr::null_mut(), id)) == OK
        };
        !is_internal && exists
    }

    /// Returns the key arguments of a command. `args` starts with the command's name.
    pub fn keys_of(self, args: &Args<'c>) -> Vec<Arg<'c>> {
        let (words, count) = args.as_raw();
        let mut number = 0;
        // SAFETY: `words` are arguments of the running command. The server returns null, or an array of `number`
        // positions, which is copied and then freed.
        let positions = unsafe {
            let found = api!(RedisModule_GetCommandKeysWithFlags(
                self.as_raw(),
                words,
                c_int::try_from(count).unwrap_or(c_int::MAX),
                &raw mut number,
                ptr::null_mut()
            ));
            if found.is_null() {
                return Vec::new();
            }
            let number = usize::try_from(number).unwrap_or(0);
            let positions = std::slice::from_raw_parts(found, number).to_vec();
            api!(RedisModule_Free(found.cast()));
            positions
        };
        let args: Vec<Arg<'c>> = args.clone().collect();
        let key_at = |position: c_int| args.get(usize::try_from(position).ok()?).copied();
        positions.into_iter().filter_map(key_at).collect()
    }

    /// Runs a command as the client's ACL user, replicates it, and forwards its reply. The module's state must not be
    /// borrowed, because the command may be one of the module's own. See [`Reply::After`](crate::Reply::After).
    pub fn call_and_reply(self, command: &CStr, args: &Args<'_>, memory: Memory) -> Called {
        assert_closed();
        let format = match memory {
            Memory::Checked => c"!0CSMEv",
            Memory::Ignored => c"!0CSEv",
        };
        let (words, count) = args.as_raw();
        let before = IS_RUNNING.0.replace(true);
        let _restore = DropGuard::new((), |()| IS_RUNNING.0.set(before));
        // SAFETY: this is a command's context. The `v` in `format` expects an array of strings and its length, and
        // `words` and `count` are that command's remaining arguments. The reply is sent before it is freed.
        //
        // Flags: `!` replicates, `0` uses the client's protocol, `C` checks its ACL, `S` refuses commands that a script
        // could not run, `M` enforces `maxmemory`, and `E` returns refusals as error replies.
        unsafe {
            let reply = api!(RedisModule_Call(
                self.as_raw(),
                command.as_ptr(),
                format.as_ptr(),
                words,
                count
            ));
            if reply.is_null() {
                return Called::Unanswered;
            }
            // While a module subscribes to keyspace events, Valkey defers the errors of some commands and returns an
            // empty reply. Forwarding that would send nothing, and shift all of the client's later replies by one.
            let mut len = 0;
            api!(RedisModule_CallReplyProto(reply, &raw mut len));
            let called = if len == 0 {
                self.deferred_error()
                    .map_or(Called::Unanswered, Called::Failed)
            } else {
                api!(RedisModule_ReplyWithCallReply(self.as_raw(), reply));
                Called::Answered
            };
            api!(RedisModule_FreeCallReply(reply));
            called
        }
    }

    /// Like [`call_and_reply`](Self::call_and_reply), but for another module's command, which may try to block
    /// regardless of its flags. Outside a transaction the command is run inside a script, where the server forbids
    /// blocking.
    pub fn call_and_reply_foreign(self, command: &CStr, args: &Args<'_>, memory: Memory) -> Called {
        let answer = || self.call_and_reply(command, args, memory);
        if self.is_in_transaction() && !self.is_in_script() {
            return answer();
        }
        in_script(self, answer).unwrap_or(Called::MayBlock)
    }

    /// Like [`call_and_reply`](Self::call_and_reply), but beside a module that may block the client in a keyspace
    /// event. Outside a transaction the command is run inside a script, where the server forbids that. If no script can
    /// be started it is run all the same, since most modules never block there.
    pub fn call_and_reply_observed(
        self,
        command: &CStr,
        args: &Args<'_>,
        memory: Memory,
    ) -> Called {
        let answer = || self.call_and_reply(command, args, memory);
        if self.is_in_transaction() || self.is_in_script() {
            return answer();
        }
        in_script(self, answer).unwrap_or_else(answer)
    }

    /// Retrieves an error that Valkey deferred in the previous call. The error stays buffered in the internal client
    /// that `RM_Call` uses, and would leak into that client's next reply. A `PING` reuses the same client, and so
    /// returns the error.
    fn deferred_error(self) -> Option<String> {
        match call(self, c"PING", c"0", &[]) {
            Value::Error(text, _) => Some(String::from_utf8_lossy(&text).into_owned()),
            _ => None,
        }
    }
}

/// Whether a command started by `call_and_reply` is running.
pub(crate) static IS_RUNNING: MainThread<Cell<bool>> = MainThread(Cell::new(false));
