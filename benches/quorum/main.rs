//! What a lock over a quorum costs: `benches/run.py coordinator quorum-load`. The arguments name parts.
//!
//! There are five nodes on this machine.
//!
//! - `pair`: `LOCK.QACQUIRE` and `LOCK.QRELEASE` beside `LOCK.ACQUIRE` and `LOCK.RELEASE` on one node, in turns, and
//!   beside the floor: a client that sends `SET NX PX` and `DEL` to all nodes itself, has no library, and goes on when
//!   a majority answered.
//! - `many`: acquires per second of 64 clients, each with a key of its own, beside those of the locks that clients make
//!   on the same nodes: `rslock`, and `redlock` for Node if there is `npm`. The 64 are clients as the nodes see them,
//!   with connections of their own, and once more 64 tasks of one process that share one connection to each node.
//! - `stopped`: how long an acquire takes when one node is stopped, beside the same with all.
//! - `waiting`: how soon a lock is handed over, in which order, and whether 8 clients that come back at once get their
//!   turns. Once on this machine and once over a network that takes half a millisecond each way.
//! - `distance`: a pair over that network, by a coordinator beside the client or among the nodes, and by the locks that
//!   clients make.
//! - `clocks`: how often nodes do not agree on a token at once when the clocks of coordinators are apart.
//! - `stalls`: the longest `PING` of a server whose nodes stand still, are gone, or cannot be looked up.
//! - `kills`: a thousand rounds of two clients in which a random node is killed, possibly the one that is asked, and
//!   started again. A number says how many.
//!
//! `pair`, `many` and `stopped` run without an append only file and with one that is written at every command.
//! Machines differ and are shared: only figures of one run can be compared, so ratios are printed. Every answer is
//! checked.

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

mod clocks;
mod distance;
mod kills;
mod many_clients;
mod one_client;
mod redlock;
#[path = "../scale.rs"]
mod scale;
mod slow_network;
mod stalls;
mod waiting;

use crate::scale::sized;
use std::net::Ipv4Addr;
use std::time::Duration;
use testkit::{Flavour, Reply, Server, ServerBuilder};

const NODES: usize = 5;
/// Of the locks that are measured, and the longest of all: a node without an append only file does
/// not vote before so many milliseconds are over.
const TTL: u64 = sized(1_000, 10_000);
/// The longest time to wait for a node, where nodes fail. Elsewhere a busy machine must not make them fail.
const NODE_TIMEOUT: u64 = 100;
/// Rounds with kills, unless told otherwise.
const KILL_ROUNDS: usize = sized(1_000, 2);
/// All that can be measured.
const PARTS: [&str; 8] = [
    "pair", "many", "stopped", "waiting", "distance", "clocks", "stalls", "kills",
];

/// What was found, each under its name.
type Figures = Vec<(String, String)>;

fn main() {
    let args: Vec<String> = std::env::args()
        .skip(1)
        .filter(|arg| !arg.starts_with('-'))
        .collect();
    let is_named = |name: &str| args.iter().any(|arg| arg == name);
    let has_parts = PARTS.into_iter().any(is_named);
    let is_wanted = |part: &str| !has_parts || is_named(part);
    for flavour in scale::flavours() {
        for has_aof in [false, true] {
            if !["pair", "many", "stopped"].into_iter().any(is_wanted) {
                break;
            }
            println!("{}, {}", flavour.name(), aof_name(has_aof));
            let nodes = start(flavour, has_aof);
            if is_wanted("pair") {
                one_client::pairs(&nodes);
            }
            if is_wanted("many") {
                many_clients::many(&nodes);
            }
            if is_wanted("stopped") {
                one_client::stopped(&nodes);
            }
        }
        let mut figures = Figures::new();
        if is_wanted("waiting") {
            figures.extend(waiting::waiting(&start(flavour, false)));
        }
        if is_wanted("distance") {
            figures.extend(distance::distance(flavour, &start(flavour, false)));
        }
        if is_wanted("clocks") {
            figures.extend(clocks::clocks(flavour));
        }
        if is_wanted("stalls") {
            figures.extend(stalls::stalls(flavour));
        }
        report(flavour, &figures);
        if is_wanted("kills") {
            println!("{}, {}", flavour.name(), aof_name(true));
            let rounds = args.iter().find_map(|arg| arg.parse().ok());
            kills::kills(flavour, rounds.unwrap_or(KILL_ROUNDS));
        }
    }
}

/// Prints what was found.
fn report(flavour: Flavour, figures: &Figures) {
    if figures.is_empty() {
        return;
    }
    println!("{}, {}", flavour.name(), aof_name(false));
    for (name, found) in figures {
        println!("  {name}: {found}");
    }
}

fn aof_name(has_aof: bool) -> &'static str {
    if has_aof {
        "appendfsync always"
    } else {
        "no append only file"
    }
}

/// Nodes that know each other and vote.
fn start(flavour: Flavour, has_aof: bool) -> Vec<Server> {
    start_nodes((0..NODES).map(|_| {
        let node = Server::build(flavour);
        if has_aof { node.aof() } else { node }
    }))
}

/// The same of servers that are described here.
fn start_nodes(builders: impl IntoIterator<Item = ServerBuilder>) -> Vec<Server> {
    let nodes: Vec<Server> = builders.into_iter().map(ServerBuilder::start).collect();
    configure_all(&nodes, &ports(&nodes), sized(NODE_TIMEOUT, TTL));
    for node in &nodes {
        // It is new, and has no votes that it could have forgotten.
        assert_eq!(node.call("LOCK.QUIET END"), "OK");
    }
    nodes
}

/// Tells all nodes by which ports they reach each other. Each reaches itself by its own.
fn configure_all(nodes: &[Server], ports: &[u16], timeout: u64) {
    for (index, node) in nodes.iter().enumerate() {
        let mut ports = ports.to_vec();
        ports[index] = node.port();
        configure(node, &ports, timeout);
    }
}

/// Tells a coordinator its nodes, and how long it waits for one of them.
fn configure(node: &Server, ports: &[u16], timeout: u64) {
    let addresses: Vec<String> = ports
        .iter()
        .map(|port| format!("{}:{port}", Ipv4Addr::LOCALHOST))
        .collect();
    for (setting, value) in [
        ("lock.quorum-max-ttl", TTL.to_string()),
        ("quorum.node-timeout", timeout.to_string()),
        ("quorum.nodes", addresses.join(",")),
    ] {
        assert_eq!(node.call(format!("CONFIG SET {setting} {value}")), "OK");
    }
}

fn ports(nodes: &[Server]) -> Vec<u16> {
    nodes.iter().map(Server::port).collect()
}

/// The token of a grant of a quorum.
fn granted(reply: &Reply) -> i64 {
    let items = reply.items();
    let validity = u64::try_from(items[1].as_int()).expect("a time");
    assert!((1..TTL).contains(&validity), "{reply:?}");
    items[0].as_int()
}

fn ratio(time: Duration, base: Duration) -> f64 {
    time.as_secs_f64() / base.as_secs_f64()
}

fn percentile(times: &[Duration], percent: usize) -> Duration {
    let mut times = times.to_vec();
    times.sort_unstable();
    times[(times.len() * percent / 100).min(times.len() - 1)]
}
