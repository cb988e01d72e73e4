//! The public types with which applications configure, acquire and release locks.

mod guard;
mod lock;
mod locks;
mod multi_guard;
mod multi_lock;
mod report;

pub use guard::LockGuard;
pub use lock::Lock;
pub use locks::Locks;
pub use multi_guard::MultiLockGuard;
pub use multi_lock::MultiLock;
