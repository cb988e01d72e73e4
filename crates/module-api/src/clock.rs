//! Reads the wall clock and the monotonic clock.

use super::api::api;
use redis_module::raw;
use std::time::{SystemTime, UNIX_EPOCH};

/// The wall clock, in microseconds since the Unix epoch.
///
/// The server expires keys by its cached time, which is ahead just after the system clock is set back. A short lease
/// counted from the system clock would then expire immediately. So this returns the later of the two times, if the
/// server exposes its cached time.
pub fn wall_clock() -> u64 {
    // SAFETY: these pointers are written only at load time. The functions are called only if both exist, and take no
    // arguments.
    let from_server = unsafe {
        let functions = raw::RedisModule_Microseconds.zip(raw::RedisModule_CachedMicroseconds);
        functions.map(|(now, seen)| now().max(seen()).cast_unsigned())
    };
    // Redis 7.0 has neither `Microseconds` nor `CachedMicroseconds`, so read the system clock there.
    from_server.unwrap_or_else(|| {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
        u64::try_from(since_epoch.unwrap_or_default().as_micros()).unwrap_or(u64::MAX)
    })
}

/// The monotonic clock, in microseconds since an arbitrary start.
pub fn monotonic_clock() -> u64 {
    // SAFETY: the function takes no arguments, and only reads the clock.
    unsafe { api!(RedisModule_MonotonicMicroseconds()) }
}
