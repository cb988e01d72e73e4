//! Keeps panics from unwinding into C.
//!
//! A panic that reached the server's C code would crash the server. [`guard`] catches the panic, and a custom hook logs
//! its location. The default hook is replaced because it may print a backtrace, for which libc allocates memory that
//! some server builds cannot free.

use super::log::warn;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};

/// Runs `callback`, and returns `None` if it panicked.
///
/// The module keeps using its state after a panic, so updates to its tables must not be able to fail halfway.
pub(crate) fn guard<R>(callback: impl FnOnce() -> R) -> Option<R> {
    catch_unwind(AssertUnwindSafe(callback)).ok()
}

/// Installs a panic hook that writes the panic's message and location to the server's log.
pub(crate) fn install_hook(title: &'static str) {
    set_hook(Box::new(move |panic| {
        let line = format!("{title}: a bug, the command is given up: {panic}");
        warn(&line.replace('\n', " "));
    }));
}

/// Removes the hook before the module's code is unloaded.
pub(crate) fn remove_hook() {
    drop(take_hook());
}
