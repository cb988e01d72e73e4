//! Waiting for a lock.

mod blocking;
mod claims;
mod deadlock;
mod disconnects;
mod grant_messages;
mod kept_places;
mod permits;
mod shared;
mod unblockable;
mod wakeups;
