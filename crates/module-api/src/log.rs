//! Logging to the server's log.

use super::context::Context;
use redis_module::raw;
use std::ffi::{CStr, c_int};
use std::ptr;

impl Context<'_> {
    /// Logs at level `notice`.
    pub fn log(self, text: &str) {
        write(self.as_raw(), c"notice", text);
    }

    /// Logs at level `warning`.
    pub fn warn(self, text: &str) {
        write(self.as_raw(), c"warning", text);
    }
}

/// Logs a warning without a context. The server labels it "module" instead of the module's name.
pub(crate) fn warn(text: &str) {
    write(ptr::null_mut(), c"warning", text);
}

fn write(ctx: *mut raw::RedisModuleCtx, level: &CStr, text: &str) {
    let len = c_int::try_from(text.len()).unwrap_or(c_int::MAX);
    // SAFETY: the server set the function pointer at load time. `%.*s` gets a length and a pointer to that many bytes,
    // so `text` is never interpreted as a format.
    unsafe {
        if let Some(log) = raw::RedisModule_Log {
            log(ctx, level.as_ptr(), c"%.*s".as_ptr(), len, text.as_ptr());
        }
    }
}
