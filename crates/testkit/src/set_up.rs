//! Tells a test that failed while it started its servers from one that failed in its checks.
//!
//! The gate repeats a `system` test only if all its panics were in the set-up. See `tools/testkit/repeats.py`.

use std::cell::Cell;
use std::thread;

thread_local! {
    /// Guards nest, and the runner expects one line for each panic.
    static IS_REPORTED: Cell<bool> = const { Cell::new(false) };
}

/// Prints a line if the thread panics while this guard exists. Only for new servers: a restart is part of the test.
pub(super) struct SetUp;

impl Drop for SetUp {
    #[allow(
        clippy::print_stderr,
        reason = "the test harness adds it to the test's output"
    )]
    fn drop(&mut self) {
        if thread::panicking() && !IS_REPORTED.replace(true) {
            eprintln!("the test's set-up failed");
        }
    }
}
