//! Commands that a client names in its arguments, and that are run in its name.

use super::api::{OK, api};
use super::args::{Arg, Args};
use super::call::{Value, call};
use super::context::Context;
use super::in_script::in_script;
use super::key::assert_closed;
use super::main_thread::MainThread;
use redis_module::raw;
use scopeguard::defer;
use std::cell::Cell;
use std::ffi::{CStr, c_int};
use std::ptr;

/// What came of [`Context::answer_by`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Called {
    /// The client was answered what the command answers.
    Answered,
    /// The command failed with this error, of which the client was told nothing.
    Failed(String),
    /// The command failed, and the server does not say why. The client was told nothing.
    Unanswered,
    /// The command was not run, because nothing would keep it from blocking. The client was told nothing.
    MayBlock,
}

/// Whether a full server refuses a command that needs memory.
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

    /// Whether the command comes from a connection. One in a script does not, nor one of another module: then the
    /// server makes up a client, and does not tell for which connection it runs.
    pub fn has_connection(self) -> bool {
        // Some servers keep the clients of scripts and of modules among the connections, so a number
        // alone does not tell. A connection may be blocked except in a transaction.
        let is_made_up = self.is_in_script()
            || IS_RUNNING.0.get()
            || self.has_flag(raw::REDISMODULE_CTX_FLAGS_DENY_BLOCKING) && !self.is_in_transaction();
        // SAFETY: without a struct to fill in, the server only says whether a connection with this number exists.
        let exists = unsafe {
            let id = self.client_id();
            api!(RedisModule_GetClientInfoById(ptr::null_mut(), id)) == OK
        };
        !is_made_up && exists
    }

    /// Which of these arguments, which begin with a command, are its keys.
    pub fn keys_of(self, args: &Args<'c>) -> Vec<Arg<'c>> {
        let (words, count) = args.as_raw();
        let mut number = 0;
        // SAFETY: the words are arguments of the command that runs. The server answers with a list of as many
        // positions as it says, which is freed here, or with null.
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

    /// Runs a command with these arguments, as the user that the client has, and answers with what it answers. Its
    /// effects are replicated as those of the command itself. The state of the module must not be borrowed, because the
    /// command can be one of its own: see [`Reply::After`](crate::Reply::After).
    pub fn answer_by(self, command: &CStr, args: &Args<'_>, memory: Memory) -> Called {
        assert_closed();
        let format = match memory {
            Memory::Checked => c"!0CSMEv",
            Memory::Ignored => c"!0CSEv",
        };
        let (words, count) = args.as_raw();
        let before = IS_RUNNING.0.replace(true);
        defer! { IS_RUNNING.0.set(before) }
        // SAFETY: the context is that of a command, and the format's vector is the rest of its
        // arguments. The reply is sent before it is freed, both by the one who got it.
        //
        // "!" replicates, "0" answers by the client's protocol, "C" checks the rights of its user, "S"
        // and "M" check all that the server checks of a command in a script, and "E" makes errors
        // replies.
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
            // Valkey keeps the error of some commands back while a module listens to events: such a reply
            // has no bytes. To pass it on would leave the client without an answer, and each answer after
            // that would be taken for that of the command before.
            let mut len = 0;
            api!(RedisModule_CallReplyProto(reply, &raw mut len));
            let called = if len == 0 {
                self.kept_back().map_or(Called::Unanswered, Called::Failed)
            } else {
                api!(RedisModule_ReplyWithCallReply(self.as_raw(), reply));
                Called::Answered
            };
            api!(RedisModule_FreeCallReply(reply));
            called
        }
    }

    /// As [`answer_by`](Self::answer_by), for a command of another module, which may block whatever its flags say.
    pub fn answer_by_foreign(self, command: &CStr, args: &Args<'_>, memory: Memory) -> Called {
        let answer = || self.answer_by(command, args, memory);
        if self.is_in_transaction() && !self.is_in_script() {
            return answer();
        }
        in_script(self, answer).unwrap_or(Called::MayBlock)
    }

    /// The error that the server kept back from the last command that was called. It stays in the client
    /// that the server made up for the call, and would come out with whatever that client serves next: the
    /// answer of another command, or that of somebody who is blocked. The next call is served by the
    /// same one, and its reply begins with the error. `None` if it does not.
    fn kept_back(self) -> Option<String> {
        match call(self, c"PING", c"0", &[]) {
            Value::Error(text, _) => Some(String::from_utf8_lossy(&text).into_owned()),
            _ => None,
        }
    }
}

/// Whether such a command runs.
pub(crate) static IS_RUNNING: MainThread<Cell<bool>> = MainThread(Cell::new(false));
