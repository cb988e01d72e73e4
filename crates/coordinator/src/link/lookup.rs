//! Looks up the addresses of a host on a thread, because the system's resolver blocks.

use super::host::Host;
use quorum::settings::Address;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::rc::Rc;
use std::thread::JoinHandle;

/// A look-up that is under way.
pub(super) struct Lookup {
    bell: UnixStream,
    thread: Option<JoinHandle<io::Result<Vec<SocketAddr>>>>,
    host: Rc<dyn Host>,
}

impl Lookup {
    pub(super) fn start(address: Address, host: Rc<dyn Host>) -> io::Result<Self> {
        let (bell, ring) = UnixStream::pair()?;
        let thread = std::thread::Builder::new()
            .name("lock-resolver".to_owned())
            .spawn(move || {
                // This end is closed when the thread ends, which makes the other end readable.
                let _ring = ring;
                (address.host.as_str(), address.port)
                    .to_socket_addrs()
                    .map(Iterator::collect)
            })?;
        host.watch(bell.as_raw_fd(), false)?;
        Ok(Self {
            bell,
            thread: Some(thread),
            host,
        })
    }

    /// The descriptor that is ready when the look-up is over.
    pub(super) fn fd(&self) -> RawFd {
        self.bell.as_raw_fd()
    }

    /// What was found, once the descriptor is ready.
    pub(super) fn take(&mut self) -> Option<io::Result<Vec<SocketAddr>>> {
        let found = self.thread.take_if(|thread| thread.is_finished())?.join();
        // The panic hook has reported a panic.
        Some(found.unwrap_or_else(|_| Err(ErrorKind::Other.into())))
    }
}

impl Drop for Lookup {
    fn drop(&mut self) {
        self.host.forget(self.bell.as_raw_fd());
        // The module must not be unloaded while the thread runs its code. The owner looks at `Link::can_be_dropped`
        // first, so that the server does not wait here.
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
