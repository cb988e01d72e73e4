//! How every subcommand finds its servers and logs in.

mod address;
pub(crate) mod cluster;
mod diagnosis;
mod environment;
mod node;
pub(crate) mod node_table;
mod options;
mod shards;
mod subscription;
mod target;
mod tls;

pub(crate) use address::ALWAYS_VERIFIED;
pub(crate) use node::{Address, Connection, Mode, Node, TIMEOUT, in_parallel};
pub(crate) use options::{Defaults, Options, VISIBLE_PASSWORD};
pub(crate) use target::Target;
pub(crate) use tls::read_pem;
