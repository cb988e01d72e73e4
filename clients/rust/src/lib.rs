//! Distributed locks for Redis and Valkey servers with the redis-lock module.
//!
//! ```no_run
//! use redis_lock_client::{Lock, Locks};
//!
//! # async fn ship(_token: u64) {}
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = redis::Client::open("redis://127.0.0.1/")?;
//! let connection = client.get_connection_manager().await?;
//! let locks = Locks::new(client, connection);
//!
//! let lock = Lock::new("order:17").acquire(&locks).await?;
//! ship(lock.token()).await;
//! lock.release().await?;
//! # Ok(())
//! # }
//! ```

mod acquisition;
#[cfg(feature = "cluster")]
mod cluster;
mod connection;
mod error;
mod guard;
mod handle;
mod info;
mod lease;
mod lock;
mod locks;
mod protocol;
mod quorum;
mod route;
mod scheduler;
mod session;
mod subscriber;
mod sync;
mod term;
mod transport;

pub use connection::Source;
pub use error::Error;
pub use guard::LockGuard;
pub use info::{HolderInfo, LockInfo};
pub use lock::Lock;
pub use locks::Locks;
