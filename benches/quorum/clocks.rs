//! Coordinators whose clocks are apart.

use super::{Figures, NODES, start_nodes};
use crate::scale::sized;
use std::thread;
use testkit::{Flavour, Server, SetClock};

/// By how many milliseconds the clocks of the coordinators are ahead.
const AHEAD: [i64; NODES] = [-5, 2, 0, 5, -2];
/// Clients of each of them, and the locks that one takes.
const CLIENTS: usize = sized(8, 1);
const LOCKS: usize = sized(200, 2);
/// For how many milliseconds they wait for a node, and have a lock. Nobody is to run out of time, however busy the
/// machine is.
const PATIENCE: u64 = 60_000;

/// Counts how often the nodes do not agree on a token at once.
pub(crate) fn clocks(flavour: Flavour) -> Figures {
    let nodes = start_nodes(AHEAD.map(|ahead| {
        let clock = SetClock::new();
        clock.set_ahead(ahead);
        Server::build(flavour).clock(&clock)
    }));
    for node in &nodes {
        for setting in ["quorum.node-timeout", "lock.quorum-max-ttl"] {
            assert_eq!(node.call(format!("CONFIG SET {setting} {PATIENCE}")), "OK");
        }
    }
    thread::scope(|scope| {
        for number in 0..NODES * CLIENTS {
            let node = &nodes[number % NODES];
            scope.spawn(move || {
                let mut client = node.raw();
                for _ in 0..LOCKS {
                    let acquire = format!("LOCK.QACQUIRE clocks:{number} o {PATIENCE}");
                    assert!(client.call(acquire).items()[0].as_int() > 0);
                    assert_eq!(client.call(format!("LOCK.QRELEASE clocks:{number} o")), 1);
                }
            });
        }
    });
    // A pair is two messages to each node. An acquire that needs a second round sends at least one more.
    let acquires = (NODES * CLIENTS * LOCKS) as u64;
    let messages = nodes
        .iter()
        .map(|node| node.command_stats("lock.node").calls);
    let more = messages.sum::<u64>() - acquires * 2 * NODES as u64;
    vec![(
        "second rounds, 5 coordinators, clocks up to 10 ms apart".to_owned(),
        format!("at most {more} of {acquires}"),
    )]
}
