//! Lets only one stop hook of a host start a cluster election at a time.
//!
//! A host that reboots runs the hooks of all its nodes at once. Two replicas that then ask for votes in the same epoch
//! can both lose, and Redis lets neither try again for four times `cluster-node-timeout`.

use std::io::{self, ErrorKind};
use std::os::unix::net::UnixListener;

/// This hook's exclusive right to start an election on this host. Dropping the value releases it.
pub(super) struct Turn {
    _name: Option<UnixListener>,
}

impl Turn {
    /// Returns `None` while another hook has the turn. If binding the socket fails for any other reason, takes the turn
    /// anyway.
    pub(super) fn take() -> Option<Self> {
        match bind() {
            Err(error) if error.kind() == ErrorKind::AddrInUse => None,
            outcome => Some(Self {
                _name: outcome.ok(),
            }),
        }
    }
}

/// Binds the socket that serves as a host-wide mutex. Unlike a lock file, an abstract socket needs no directory that
/// all hooks can write to. The kernel frees its name even if the hook is killed.
#[cfg(target_os = "linux")]
fn bind() -> io::Result<UnixListener> {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::SocketAddr;

    UnixListener::bind_addr(&SocketAddr::from_abstract_name("redis-lock-election")?)
}

#[cfg(not(target_os = "linux"))]
fn bind() -> io::Result<UnixListener> {
    Err(ErrorKind::Unsupported.into())
}
