//! A TCP relay that simulates network latency between a coordinator and a node.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// Forwards connections from a loopback address to a port, with an adjustable delay.
pub(super) struct Relay {
    pub(super) address: SocketAddr,
    round_trip_ms: Arc<AtomicU64>,
}

impl Relay {
    pub(super) fn to(port: u16) -> Self {
        Self::at((Ipv4Addr::LOCALHOST, 0).into(), port)
    }

    pub(super) fn at(address: SocketAddr, port: u16) -> Self {
        let listener = TcpListener::bind(address).unwrap();
        let relay = Self {
            address: listener.local_addr().unwrap(),
            round_trip_ms: Arc::default(),
        };
        let round_trip_ms = Arc::downgrade(&relay.round_trip_ms);
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let Some(round_trip_ms) = round_trip_ms.upgrade() else {
                    return;
                };
                // Ignore errors. If connecting to `port` fails, `near` is dropped, so the client sees the failure.
                let _ = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).and_then(|far| {
                    pass(near.try_clone()?, far.try_clone()?, &round_trip_ms)?;
                    pass(far, near, &round_trip_ms)
                });
            }
        });
        relay
    }

    pub(super) fn set_round_trip(&self, ms: u64) {
        self.round_trip_ms.store(ms, Ordering::Relaxed);
    }
}

/// Spawns threads that forward one direction of a connection, delayed by half the round-trip time.
fn pass(mut from: TcpStream, mut to: TcpStream, round_trip_ms: &Arc<AtomicU64>) -> io::Result<()> {
    to.set_nodelay(true)?;
    let round_trip_ms = Arc::clone(round_trip_ms);
    let (sender, packets) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = [0; 1 << 14];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            let delay = Duration::from_millis(round_trip_ms.load(Ordering::Relaxed)) / 2;
            let _ = sender.send((Instant::now() + delay, buffer[..count].to_vec()));
        }
    });
    thread::spawn(move || {
        for (due, bytes) in packets {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
    Ok(())
}

/// The value of `quorum.nodes` for the nodes behind these relays.
pub(super) fn behind<'r>(relays: impl IntoIterator<Item = &'r Relay>) -> String {
    let addresses = relays.into_iter().map(|relay| relay.address.to_string());
    addresses.collect::<Vec<_>>().join(",")
}
