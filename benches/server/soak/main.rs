//! A soak test: ten million lock operations, with waiters, `WATCHDOG` locks, timeouts, killed clients and locks
//! that are left to expire. The server's memory usage must stay nearly flat over the second half of the run.
//!
//! Run it with `make soak`. An optional argument to the program sets the number of operations.

#![allow(
    missing_docs,
    dead_code,
    unused_imports,
    unused_macros,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout
)]

mod operations;
#[path = "../../scale.rs"]
mod scale;

use std::thread;
use std::time::{Duration, Instant};

use testkit::{Flavour, Raw, Server, wait_until};

fn main() {
    let number = std::env::args().skip(1).find_map(|arg| arg.parse().ok());
    for flavour in scale::flavours() {
        println!("{}", flavour.name());
        operations::run(flavour, number.unwrap_or(operations::OPERATIONS));
    }
}

fn start(flavour: Flavour) -> Server {
    Server::build(flavour)
        .config("maxclients", "15000")
        .config("slowlog-log-slower-than", "-1")
        .config("latency-tracking", "no")
        // Below its limit, the cache of request ids follows the rate of the last 30 seconds, which varies.
        .config("lock.max-request-memory", "65536")
        .start()
}

fn figure(server: &Server, name: &str) -> u64 {
    server.info_number("lock", &format!("lock_{name}"))
}

/// Kills every second client in `ids` with `CLIENT KILL`, and then closes all the connections.
fn leave(server: &Server, clients: Vec<Raw>, ids: &[i64]) {
    let killed = ids.iter().step_by(2);
    let replies = server
        .raw()
        .pipeline(killed.map(|id| format!("CLIENT KILL ID {id}")));
    assert!(replies.iter().all(|reply| *reply == 1));
    clients.into_iter().for_each(Raw::close);
}

/// A server's memory usage.
#[derive(Clone, Copy)]
struct Memory {
    /// Allocated bytes (`used_memory`).
    used: u64,
    /// Resident bytes (`used_memory_rss`).
    resident: u64,
}

/// Waits until no other clients, keys, waiters or watchdogs remain, and then measures the server's memory.
fn at_rest(server: &Server) -> Memory {
    wait_until("nothing to be left", || {
        let clients = server.info_number("clients", "connected_clients");
        let tables = ["watchdogs", "waiters", "contended_keys", "journal_holds"]
            .map(|name| figure(server, name));
        (clients, tables, server.dbsize(), server.blocked_clients()) == (1, [0; 4], 0, 0)
    });
    // Take the minimum over a few seconds, since the server frees memory lazily.
    let start = Instant::now();
    let mut least = Memory {
        used: u64::MAX,
        resident: u64::MAX,
    };
    while start.elapsed() < Duration::from_secs(3) {
        let number = |field| server.info_number("memory", field);
        least.used = least.used.min(number("used_memory"));
        least.resident = least.resident.min(number("used_memory_rss"));
        if scale::SMOKE {
            break;
        }
        thread::sleep(Duration::from_millis(100));
    }
    least
}
