//! Inspects the host that this command runs on: its servers' processes, and their systemd units.

mod process;
pub(crate) mod unit;

pub(crate) use process::Process;
pub(crate) use unit::Unit;

use crate::connect::Node;
use std::fs;
use std::net::UdpSocket;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Whether the server's address belongs to this host: it is a Unix socket, or we can bind a socket to its IP address.
pub(crate) fn is_local(node: &Node) -> bool {
    node.address()
        .is_none_or(|address| is_own_name(&address.host))
}

pub(crate) fn is_own_name(host: &str) -> bool {
    UdpSocket::bind((host, 0)).is_ok()
}

/// Whether two paths name the same file or directory, possibly through links. If either path cannot be looked up,
/// compares the paths themselves.
pub(crate) fn is_same_file(one: &Path, other: &Path) -> bool {
    identity(one)
        .zip(identity(other))
        .map_or(one == other, |(one, other)| one == other)
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    let metadata = fs::metadata(path).ok()?;
    Some((metadata.dev(), metadata.ino()))
}
