//! Waiting for a lock.

mod blocking;
mod claims;
mod deadlock;
mod disconnects;
mod kept_places;
mod shared;
mod wakeups;
