//! Each rule of rounds and nodes by itself, random histories, and exhaustive searches.

mod key;
mod late;
mod node;
mod rules;
mod search;
mod votes;
mod waiting;
