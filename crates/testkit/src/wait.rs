//! Waiting for a condition, with a deadline.

use std::thread;
use std::time::{Duration, Instant};

use super::valgrind;

/// The default timeout for waiting for a condition or a reply.
const DEADLINE: Duration = Duration::from_secs(10);

/// How many times longer a test waits under Valgrind.
const SLOWDOWN: u32 = 12;

/// The polling interval is 1% of the time waited so far, within these bounds. Always polling every millisecond would
/// let a few idle tests occupy a core.
const SHORTEST_REST: Duration = Duration::from_millis(1);
const LONGEST_REST: Duration = Duration::from_millis(5);

/// The default timeout, which is longer under Valgrind.
pub fn deadline() -> Duration {
    scaled(DEADLINE)
}

/// Lengthens `time` if the servers run under Valgrind.
pub(super) fn scaled(time: Duration) -> Duration {
    if valgrind::is_on() {
        time * SLOWDOWN
    } else {
        time
    }
}

/// Lengthens a short lease under Valgrind, where the first run of a command can take longer than `ms`.
pub fn scaled_ms(ms: i64) -> i64 {
    if valgrind::is_on() {
        ms * i64::from(SLOWDOWN)
    } else {
        ms
    }
}

/// Polls until `done` returns true. Panics after [`deadline`], with `what` in the message.
pub fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    wait_for(what, || done().then_some(()));
}

/// Polls until `look` returns a value. Panics after [`deadline`], with `what` in the message.
pub fn wait_for<T>(what: &str, look: impl FnMut() -> Option<T>) -> T {
    let limit = deadline();
    wait_at_most(limit, look)
        .unwrap_or_else(|| panic!("timed out after {limit:?} waiting for {what}"))
}

/// Polls until `look` returns a value. Returns `None` after `limit`.
pub fn wait_at_most<T>(limit: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        if let Some(found) = look() {
            return Some(found);
        }
        if start.elapsed() > limit {
            return None;
        }
        // `park_timeout` is used as a sleep. An early wakeup is harmless.
        thread::park_timeout((start.elapsed() / 100).clamp(SHORTEST_REST, LONGEST_REST));
    }
}
