//! What each command does and replies.

mod acquire;
mod arguments;
mod blocking_neighbour;
mod filtering_neighbour;
mod guard;
mod guard_modules;
mod metadata;
mod multi_key;
mod permits;
mod shared;
