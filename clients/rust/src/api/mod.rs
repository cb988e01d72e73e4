//! What applications call: settings, guards and closing.

mod guard;
mod lock;
mod locks;

pub use guard::LockGuard;
pub use lock::Lock;
pub use locks::Locks;
