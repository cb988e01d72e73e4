//! A module for the benchmarks: its commands make the calls of the module API that a lock takes, and
//! decide nothing. What they cost is the least that a module can cost which keeps locks in keys that
//! other software can read, and replicates and tells of what it writes.
//!
//! - `FLOOR.NOTHING key` answers.
//! - `FLOOR.PUT key value milliseconds` writes a string with a deadline, as a grant does.
//! - `FLOOR.OVER key value milliseconds` reads a string and writes one of the same length over it, as a
//!   re-entry does.
//! - `FLOOR.TAKE key` reads a string and deletes it, as a release does.
//! - `FLOOR.WAIT key` blocks its client.
//! - `FLOOR.PASS key value milliseconds` does what `FLOOR.OVER` does and lets the client go on that is
//!   blocked for the longest time, as a release to somebody who waits does.
//!
//! All of them answer 1. Arguments are not checked: only the benchmarks send them.

use redis_module::raw;
use std::collections::VecDeque;
use std::ffi::{CStr, c_char, c_int, c_longlong, c_void};
use std::ptr;
use std::sync::{Mutex, PoisonError};

const OK: c_int = 0;
const ERR: c_int = 1;
const READ: c_int = raw::REDISMODULE_READ.cast_signed();
const READ_WRITE: c_int = (raw::REDISMODULE_READ | raw::REDISMODULE_WRITE).cast_signed();

/// Calls a function of the server, in an `unsafe` block and a function that returns what the server
/// takes for a failure when it has no such function.
macro_rules! api {
    ($name:ident($($argument:expr),* $(,)?)) => {
        match raw::$name {
            Some(function) => function($($argument),*),
            None => return ERR,
        }
    };
}

type Ctx = *mut raw::RedisModuleCtx;
type Words = *mut *mut raw::RedisModuleString;

/// A client that is blocked.
struct Waiting(*mut raw::RedisModuleBlockedClient);

// SAFETY: the server calls this module on one thread at a time, and nothing else has the pointer.
unsafe impl Send for Waiting {}

/// Those that are blocked, in their order.
static WAITING: Mutex<VecDeque<Waiting>> = Mutex::new(VecDeque::new());

unsafe extern "C" fn nothing(ctx: Ctx, _: Words, _: c_int) -> c_int {
    // SAFETY: the server passes a context that is alive.
    unsafe { api!(RedisModule_ReplyWithLongLong(ctx, 1)) }
}

unsafe extern "C" fn put(ctx: Ctx, words: Words, _: c_int) -> c_int {
    // SAFETY: the arity is that of three arguments, which live until the command ends. The key is
    // open for writing until it is closed.
    unsafe {
        let (name, value) = (*words.add(1), *words.add(2));
        let at = deadline(*words.add(3));
        let key = api!(RedisModule_OpenKey(ctx, name, READ_WRITE)).cast();
        api!(RedisModule_StringSet(key, value));
        api!(RedisModule_SetAbsExpire(key, at));
        if written(ctx, name, value, at) != OK {
            return ERR;
        }
        api!(RedisModule_CloseKey(key));
        api!(RedisModule_ReplyWithLongLong(ctx, 1))
    }
}

unsafe extern "C" fn over(ctx: Ctx, words: Words, _: c_int) -> c_int {
    // SAFETY: as in `put`; the benchmarks write values of one length.
    unsafe {
        let (name, value) = (*words.add(1), *words.add(2));
        let at = deadline(*words.add(3));
        let key = api!(RedisModule_OpenKey(ctx, name, READ_WRITE)).cast();
        let (mut len, mut room) = (0, 0);
        let bytes = api!(RedisModule_StringPtrLen(value, &raw mut len));
        api!(RedisModule_StringDMA(key, &raw mut room, READ));
        let start = api!(RedisModule_StringDMA(key, &raw mut room, READ_WRITE));
        if len != room {
            api!(RedisModule_CloseKey(key));
            return api!(RedisModule_ReplyWithError(
                ctx,
                c"ERR another length".as_ptr()
            ));
        }
        ptr::copy_nonoverlapping(bytes, start, len);
        api!(RedisModule_SetAbsExpire(key, at));
        if written(ctx, name, value, at) != OK {
            return ERR;
        }
        api!(RedisModule_CloseKey(key));
        api!(RedisModule_ReplyWithLongLong(ctx, 1))
    }
}

unsafe extern "C" fn take(ctx: Ctx, words: Words, _: c_int) -> c_int {
    // SAFETY: as in `put`.
    unsafe {
        let name = *words.add(1);
        let key = api!(RedisModule_OpenKey(ctx, name, READ_WRITE)).cast();
        let mut len = 0;
        api!(RedisModule_StringDMA(key, &raw mut len, READ));
        api!(RedisModule_DeleteKey(key));
        api!(RedisModule_Replicate(
            ctx,
            c"DEL".as_ptr(),
            c"s".as_ptr(),
            name
        ));
        api!(RedisModule_SignalModifiedKey(ctx, name));
        let generic = raw::REDISMODULE_NOTIFY_GENERIC;
        api!(RedisModule_NotifyKeyspaceEvent(
            ctx,
            generic,
            c"del".as_ptr(),
            name
        ));
        api!(RedisModule_CloseKey(key));
        api!(RedisModule_ReplyWithLongLong(ctx, 1))
    }
}

unsafe extern "C" fn wait(ctx: Ctx, _: Words, _: c_int) -> c_int {
    // SAFETY: the context is that of a command, and the callback has the signature that the server
    // calls it with.
    let client = unsafe { api!(RedisModule_BlockClient(ctx, Some(nothing), None, None, 0)) };
    let mut waiting = WAITING.lock().unwrap_or_else(PoisonError::into_inner);
    waiting.push_back(Waiting(client));
    OK
}

unsafe extern "C" fn pass(ctx: Ctx, words: Words, count: c_int) -> c_int {
    let first = WAITING
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .pop_front();
    if let Some(Waiting(client)) = first {
        // SAFETY: the client was blocked by `wait`, and is given back once.
        unsafe { api!(RedisModule_UnblockClient(client, ptr::null_mut())) };
    }
    // SAFETY: these are the arguments of a command.
    unsafe { over(ctx, words, count) }
}

/// A deadline, in unix milliseconds; the server's own clock is not asked.
///
/// # Safety
/// `word` is an argument of a command that runs.
unsafe fn deadline(word: *mut raw::RedisModuleString) -> i64 {
    let mut value: c_longlong = 0;
    // SAFETY: passed on to the caller.
    unsafe {
        if let Some(function) = raw::RedisModule_StringToLongLong {
            function(word, &raw mut value);
        }
    }
    value
}

/// What is to be done after a string was written.
///
/// # Safety
/// These are the context and arguments of a command that runs.
unsafe fn written(
    ctx: Ctx,
    name: *mut raw::RedisModuleString,
    value: *mut raw::RedisModuleString,
    at: i64,
) -> c_int {
    // SAFETY: passed on to the caller; each letter of the format has its argument.
    unsafe {
        api!(RedisModule_Replicate(
            ctx,
            c"SET".as_ptr(),
            c"sscl".as_ptr(),
            name,
            value,
            c"PXAT".as_ptr(),
            c_longlong::from(at)
        ));
        api!(RedisModule_SignalModifiedKey(ctx, name));
        for (class, event) in [
            (raw::REDISMODULE_NOTIFY_STRING, c"set"),
            (raw::REDISMODULE_NOTIFY_GENERIC, c"expire"),
        ] {
            api!(RedisModule_NotifyKeyspaceEvent(
                ctx,
                class,
                event.as_ptr(),
                name
            ));
        }
    }
    OK
}

/// The commands: name, what it does, flags.
const COMMANDS: [(&CStr, raw::RedisModuleCmdFunc, &CStr); 6] = [
    (c"floor.nothing", Some(nothing), c"write fast"),
    (c"floor.put", Some(put), c"write fast deny-oom"),
    (c"floor.over", Some(over), c"write fast deny-oom"),
    (c"floor.take", Some(take), c"write fast"),
    (c"floor.wait", Some(wait), c"write fast"),
    (c"floor.pass", Some(pass), c"write fast deny-oom"),
];

/// The server calls this first.
///
/// # Safety
/// Called by the server only, with the context of a module being loaded.
#[unsafe(no_mangle)]
unsafe extern "C" fn RedisModule_OnLoad(ctx: Ctx, _: *mut c_void, _: c_int) -> c_int {
    let version = raw::REDISMODULE_APIVER_1.cast_signed();
    let name: *const c_char = c"floor".as_ptr();
    // SAFETY: the context is the one that the server passed for this purpose.
    if unsafe { raw::Export_RedisModule_Init(ctx, name, 1, version) } != OK {
        return ERR;
    }
    // Each command tells by itself of the keys that it writes.
    let options = raw::REDISMODULE_OPTION_NO_IMPLICIT_SIGNAL_MODIFIED.cast_signed();
    // SAFETY: the context is the one that the server passed for this purpose.
    unsafe {
        match raw::RedisModule_SetModuleOptions {
            Some(function) => function(ctx, options),
            None => return ERR,
        }
    }
    for (name, command, flags) in COMMANDS {
        // SAFETY: names and flags end with a NUL, and each function has a command's signature.
        let outcome = unsafe {
            api!(RedisModule_CreateCommand(
                ctx,
                name.as_ptr(),
                command,
                flags.as_ptr(),
                1,
                1,
                1
            ))
        };
        if outcome != OK {
            return ERR;
        }
    }
    OK
}
