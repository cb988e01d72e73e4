//! Unit tests, random histories and exhaustive searches for rounds and nodes.

mod key;
mod late;
mod node;
mod promises;
mod rules;
mod search;
mod votes;
mod waiting;
