//! Resolves a host name and reads the TLS files. Both can block, so they run on a separate thread.

use super::super::transport::{Tls, TlsFiles};
use super::host::Host;
use crate::settings::Address;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::rc::Rc;
use std::thread::JoinHandle;

/// The result of a lookup.
pub(super) struct Route {
    /// The host's addresses, in the order in which to try them.
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) tls: Option<Tls>,
}

/// A lookup running on its own thread.
pub(super) struct Lookup {
    done_reader: UnixStream,
    thread: Option<JoinHandle<Result<Route, String>>>,
    host: Rc<dyn Host>,
}

impl Lookup {
    pub(super) fn start(
        address: Address,
        files: Option<TlsFiles>,
        host: Rc<dyn Host>,
    ) -> io::Result<Self> {
        let (done_reader, done_writer) = UnixStream::pair()?;
        let thread = std::thread::Builder::new()
            .name("lock-resolver".to_owned())
            .spawn(move || {
                // `done_writer` is closed when the thread ends, which makes `done_reader` readable and wakes the event
                // loop.
                let _done_writer = done_writer;
                let tls = files.as_ref().map(Tls::read).transpose()?;
                let found = (address.host.as_str(), address.port).to_socket_addrs();
                let addresses = found.map_err(|error| error.to_string())?.collect();
                Ok(Route { addresses, tls })
            })?;
        host.watch(done_reader.as_raw_fd(), false)?;
        Ok(Self {
            done_reader,
            thread: Some(thread),
            host,
        })
    }

    /// The descriptor that becomes readable when the lookup has finished.
    pub(super) fn fd(&self) -> RawFd {
        self.done_reader.as_raw_fd()
    }

    /// Takes the result, if the thread has finished.
    pub(super) fn take(&mut self) -> Option<Result<Route, String>> {
        let found = self.thread.take_if(|thread| thread.is_finished())?.join();
        // If the thread panicked, the panic hook has already logged it.
        Some(found.unwrap_or_else(|_| Err("DNS lookup failed".to_owned())))
    }
}

impl Drop for Lookup {
    fn drop(&mut self) {
        self.host.forget(self.done_reader.as_raw_fd());
        // Join, because the module must not be unloaded while the thread runs its code. Callers check
        // `Link::can_be_dropped` first, so this does not block the server.
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
