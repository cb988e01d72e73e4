//! What each command does and replies.

mod acquire;
mod arguments;
mod guard;
mod guard_modules;
mod metadata;
mod multi_key;
mod shared;
