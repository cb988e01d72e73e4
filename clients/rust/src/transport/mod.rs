//! Sends requests with limits and retries, manages connections, and delivers notifications and
//! events.

mod backlog;
mod backoff;
mod coordinators;
mod events;
mod key_check;
mod local_queue;
mod outage;
mod pool;
mod releaser;
mod room;
mod route;
mod server;
mod session;
mod stranded;
mod subscriber;
mod ttl_limit;

pub(crate) use backoff::Backoff;
pub(crate) use coordinators::Coordinators;
pub(crate) use events::Events;
pub use events::ListenerId;
pub(crate) use key_check::KEY_CHECK_DELAY;
pub(crate) use local_queue::{Idle, LocalQueue};
pub(crate) use room::Lane;
pub(crate) use route::{CALL_TIMEOUT, Departure, Route};
pub(crate) use server::Transport;
pub(crate) use session::Session;
pub(crate) use subscriber::{Listener, Subscriber, Waiter};
