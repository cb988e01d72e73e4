//! The network between a server and the others, as a port in front of it.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::iter;
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;

use super::builder::free_port;

/// What a replica says of itself before anything else that is long.
const LISTENING_PORT: &[u8] = b"listening-port\r\n$";

/// Passes everything on to a server, but what it is told to hold back. What it holds back is lost if the
/// server or the connection ends.
pub struct Proxy {
    port: u16,
    network: Arc<Network>,
}

#[derive(Default)]
struct Network {
    /// Where the server listens.
    server: AtomicU16,
    is_over: AtomicBool,
    held: Mutex<Held>,
    changed: Condvar,
}

#[derive(Default)]
struct Held {
    /// The replicas that get nothing, by the ports that they name.
    replicas: BTreeSet<u16>,
    /// Whether nothing passes, in neither direction, but what is of these replicas.
    all_but: Option<BTreeSet<u16>>,
}

impl Held {
    /// Whether what a client sends, or is sent, does not pass. A client that is no replica has port 0.
    fn holds(&self, replica: u16, is_from_client: bool) -> bool {
        let is_cut_off = |others: &BTreeSet<u16>| !others.contains(&replica);
        self.all_but.as_ref().is_some_and(is_cut_off)
            || !is_from_client && self.replicas.contains(&replica)
    }
}

impl Proxy {
    /// Listens on a port of its own. The server is not known yet.
    pub fn start() -> Self {
        // Another process can take a port that was free.
        let (port, listener) = iter::repeat_with(free_port)
            .find_map(|port| Some((port, TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok()?)))
            .expect("a free port");
        let network = Arc::new(Network::default());
        let accepting = Arc::clone(&network);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                if accepting.is_over.load(Ordering::Relaxed) {
                    return;
                }
                // A client that cannot be connected sees that.
                let _ = accepting.connect(client);
            }
        });
        Self { port, network }
    }

    /// Where the server is reached.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Says where the server listens.
    pub fn lead_to(&self, server: u16) {
        self.network.server.store(server, Ordering::Relaxed);
    }

    /// From now on nothing comes to this replica. What it sends arrives, so that the primary takes it
    /// for one that follows.
    pub fn hold_back_from(&self, replica: u16) {
        self.change(|held| {
            held.replicas.insert(replica);
        });
    }

    /// Cuts the server off from everybody who reaches it by this port, but from these replicas.
    pub fn cut_off_from_all_but(&self, replicas: &[u16]) {
        let replicas = replicas.iter().copied().collect();
        self.change(|held| held.all_but = Some(replicas));
    }

    /// Everything passes again, and what was held back comes first.
    pub fn heal(&self) {
        self.change(|held| *held = Held::default());
    }

    fn change(&self, change: impl FnOnce(&mut Held)) {
        change(&mut self.network.held());
        self.network.changed.notify_all();
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.network.is_over.store(true, Ordering::Relaxed);
        self.heal();
        // Wakes the thread that accepts.
        let _ = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port));
    }
}

impl Network {
    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Connects a client to the server, or hangs up if that is not there.
    fn connect(self: &Arc<Self>, client: TcpStream) -> io::Result<()> {
        let port = self.server.load(Ordering::Relaxed);
        let server = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (to_client, from_server) = (client.try_clone()?, server.try_clone()?);
        // Which replica the client is, once it has said so.
        let replica = Arc::new(AtomicU16::new(0));
        let (network, named) = (Arc::clone(self), Arc::clone(&replica));
        thread::spawn(move || network.pass(&client, &server, &named, true));
        let network = Arc::clone(self);
        thread::spawn(move || network.pass(&from_server, &to_client, &replica, false));
        Ok(())
    }

    /// Passes on what comes in one direction, until one of the ends hangs up.
    fn pass(&self, from: &TcpStream, to: &TcpStream, replica: &AtomicU16, is_from_client: bool) {
        // An error is the end of the connection, too.
        let _ = self.copy(from, to, replica, is_from_client);
        for stream in [from, to] {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    fn copy(
        &self,
        mut from: &TcpStream,
        mut to: &TcpStream,
        replica: &AtomicU16,
        is_from_client: bool,
    ) -> io::Result<()> {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let read = from.read(&mut buffer);
            let bytes = &buffer[..*read.as_ref().unwrap_or(&0)];
            if is_from_client && let Some(port) = listening_port(bytes) {
                replica.store(port, Ordering::Relaxed);
            }
            // The end of a connection does not pass either.
            let is_held =
                |held: &mut Held| held.holds(replica.load(Ordering::Relaxed), is_from_client);
            drop(self.changed.wait_while(self.held(), is_held));
            if read? == 0 {
                return Ok(());
            }
            to.write_all(bytes)?;
        }
    }
}

/// The port that a replica names when it introduces itself. It waits for the answer, so this comes in one
/// piece.
fn listening_port(bytes: &[u8]) -> Option<u16> {
    let start = bytes
        .windows(LISTENING_PORT.len())
        .position(|part| part == LISTENING_PORT)?;
    let text = str::from_utf8(&bytes[start..]).ok()?;
    text.split("\r\n").nth(2)?.parse().ok()
}
