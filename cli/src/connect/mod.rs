//! How every subcommand finds its servers and logs in.

pub(crate) mod cluster;
mod node;
mod options;
mod target;

pub(crate) use node::{Address, Connection, Mode, Node, TIMEOUT, in_parallel};
pub(crate) use options::Options;
pub(crate) use target::Target;
