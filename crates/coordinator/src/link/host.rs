//! The interface to the server's event loop, and a socket that is registered with it.

use super::super::transport::Transport;
use super::peers::Peer;
use std::io;
use std::mem;
use std::net::SocketAddr;
use std::os::fd::RawFd;
use std::rc::Rc;

/// The operations that a link needs from the server's event loop.
pub(crate) trait Host {
    /// Registers a descriptor, so that [`Link::ready`](super::Link::ready) is called when it is readable. With
    /// `writes`, `ready` is also called when it is writable. Call `watch` again to change `writes`.
    fn watch(&self, fd: RawFd, writes: bool) -> io::Result<()>;

    /// Stops watching a descriptor. To be called before the descriptor is closed.
    fn forget(&self, fd: RawFd);
}

/// A connection that the event loop watches.
pub(super) struct Socket {
    pub(super) transport: Transport,
    pub(super) address: SocketAddr,
    host: Rc<dyn Host>,
    writes: bool,
    _peer: Option<Peer>,
}

impl Socket {
    pub(super) fn new(
        transport: Transport,
        address: SocketAddr,
        peer: Option<Peer>,
        host: Rc<dyn Host>,
    ) -> io::Result<Self> {
        host.watch(transport.fd(), true)?;
        Ok(Self {
            transport,
            address,
            host,
            writes: true,
            _peer: peer,
        })
    }

    /// Switches the interest in writability on or off.
    pub(super) fn watch(&mut self, writes: bool) -> io::Result<()> {
        if mem::replace(&mut self.writes, writes) != writes {
            self.host.watch(self.transport.fd(), writes)?;
        }
        Ok(())
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.host.forget(self.transport.fd());
    }
}
