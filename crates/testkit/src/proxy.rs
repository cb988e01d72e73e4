//! A TCP proxy in front of a server, for simulating partitions and replication lag.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::iter;
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;

use super::builder::free_port;

/// The bytes that identify `REPLCONF listening-port` in a replica's handshake. The port's length and value follow.
const LISTENING_PORT: &[u8] = b"listening-port\r\n$";

/// A TCP proxy that forwards connections to a server, and can be told to delay traffic. Delayed data may be lost if the
/// server exits or the connection closes.
pub struct Proxy {
    port: u16,
    network: Arc<Network>,
}

#[derive(Default)]
struct Network {
    /// The port of the server behind the proxy.
    server: AtomicU16,
    is_over: AtomicBool,
    accepted: AtomicUsize,
    held: Mutex<Held>,
    changed: Condvar,
}

#[derive(Default)]
struct Held {
    /// The replicas to which no data is forwarded, identified by the listening ports that they announce.
    replicas: BTreeSet<u16>,
    /// If set, traffic is held back in both directions on all connections, except those of the replicas with these
    /// ports.
    all_but: Option<BTreeSet<u16>>,
}

impl Held {
    /// Whether a connection's traffic in the given direction is being held back. `replica` is the client's announced
    /// port if it is a replica, and otherwise 0.
    fn holds(&self, replica: u16, is_from_client: bool) -> bool {
        let is_cut_off = |others: &BTreeSet<u16>| !others.contains(&replica);
        self.all_but.as_ref().is_some_and(is_cut_off)
            || !is_from_client && self.replicas.contains(&replica)
    }
}

impl Proxy {
    /// Listens on a free port. Call [`Self::lead_to`] to set the server.
    pub fn start() -> Self {
        // Retry, since another process can take a free port before we bind it.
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
                accepting.accepted.fetch_add(1, Ordering::Relaxed);
                // On failure the client's connection is dropped, so the error needs no other handling.
                let _ = accepting.connect(client);
            }
        });
        Self { port, network }
    }

    /// The port on which the proxy listens.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// How many connections the proxy has accepted so far.
    pub fn accepted(&self) -> usize {
        self.network.accepted.load(Ordering::Relaxed)
    }

    /// Sets the port of the server behind the proxy.
    pub fn lead_to(&self, server: u16) {
        self.network.server.store(server, Ordering::Relaxed);
    }

    /// Holds back all data to the replica that announces `replica` as its port. The replica's acknowledgements still
    /// arrive, so the primary counts it as healthy.
    pub fn hold_back_from(&self, replica: u16) {
        self.change(|held| {
            held.replicas.insert(replica);
        });
    }

    /// Holds back all traffic through the proxy, except that of the replicas that announce these ports.
    pub fn cut_off_from_all_but(&self, replicas: &[u16]) {
        let replicas = replicas.iter().copied().collect();
        self.change(|held| held.all_but = Some(replicas));
    }

    /// Resumes all traffic, starting with the data that was held back.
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
        // Connect once to wake the thread that is blocked in `accept`, so that it sees `is_over` and exits.
        let _ = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port));
    }
}

impl Network {
    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts forwarding between `client` and the server. Closes the client's connection if the server is down.
    fn connect(self: &Arc<Self>, client: TcpStream) -> io::Result<()> {
        let port = self.server.load(Ordering::Relaxed);
        let server = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (to_client, from_server) = (client.try_clone()?, server.try_clone()?);
        // The client's announced port, once it has identified itself as a replica.
        let replica = Arc::new(AtomicU16::new(0));
        let (network, named) = (Arc::clone(self), Arc::clone(&replica));
        thread::spawn(move || network.pass(&client, &server, &named, true));
        let network = Arc::clone(self);
        thread::spawn(move || network.pass(&from_server, &to_client, &replica, false));
        Ok(())
    }

    /// Forwards one direction until either side closes.
    fn pass(&self, from: &TcpStream, to: &TcpStream, replica: &AtomicU16, is_from_client: bool) {
        // Treat an I/O error like a normal end of the stream: close both sockets.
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
            // Wait here while this connection's traffic is held back. Do so even if the sender has closed the
            // connection, because a real partition would hide the close from the receiver too.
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

/// Extracts the port from a replica's `REPLCONF listening-port` command, if `bytes` contains one. Assumes that the
/// command arrives in one read, since the replica sends only a short handshake before it waits for the reply.
fn listening_port(bytes: &[u8]) -> Option<u16> {
    let start = bytes
        .windows(LISTENING_PORT.len())
        .position(|part| part == LISTENING_PORT)?;
    let text = str::from_utf8(&bytes[start..]).ok()?;
    text.split("\r\n").nth(2)?.parse().ok()
}
