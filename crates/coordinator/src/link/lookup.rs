//! Looks up the addresses of a host and reads the files of TLS. That happens on a thread, because both can block.

use super::super::transport::{Tls, TlsFiles};
use super::host::Host;
use quorum::settings::Address;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::rc::Rc;
use std::thread::JoinHandle;

/// What a connection needs.
pub(super) struct Route {
    /// To be tried in this order.
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) tls: Option<Tls>,
}

/// A look-up that is under way.
pub(super) struct Lookup {
    bell: UnixStream,
    thread: Option<JoinHandle<Result<Route, String>>>,
    host: Rc<dyn Host>,
}

impl Lookup {
    pub(super) fn start(
        address: Address,
        files: Option<TlsFiles>,
        host: Rc<dyn Host>,
    ) -> io::Result<Self> {
        let (bell, ring) = UnixStream::pair()?;
        let thread = std::thread::Builder::new()
            .name("lock-resolver".to_owned())
            .spawn(move || {
                // This end is closed when the thread ends, which makes the other end readable.
                let _ring = ring;
                let tls = files.as_ref().map(Tls::read).transpose()?;
                let found = (address.host.as_str(), address.port).to_socket_addrs();
                let addresses = found.map_err(|error| error.to_string())?.collect();
                Ok(Route { addresses, tls })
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
    pub(super) fn take(&mut self) -> Option<Result<Route, String>> {
        let found = self.thread.take_if(|thread| thread.is_finished())?.join();
        // The panic hook has reported a panic.
        Some(found.unwrap_or_else(|_| Err("DNS lookup failed".to_owned())))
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
