//! Statics that need no mutex, because the server serializes its callbacks.

/// A wrapper for a static that is accessed only while the server's global lock is held.
pub(crate) struct MainThread<T>(pub(crate) T);

// SAFETY: the server calls a module from one thread at a time, with its global lock held, and this crate shares the
// value with no other thread. A crash report can run on any thread, but its `INFO` callback returns without touching
// any state.
unsafe impl<T> Sync for MainThread<T> {}
