//! Helpers for tests that run quorum nodes and coordinators as separate servers.

use testkit::waiters::LONG;
use testkit::{Flavour, Raw, Server, ServerBuilder, address, wait_until};

/// Starts a node that has no persistence and is ready to vote at once.
pub(super) fn node(flavour: Flavour) -> Server {
    start_node(Server::build(flavour))
}

pub(super) fn start_node(builder: ServerBuilder) -> Server {
    let node = builder.without_coordinator().start().into_new_node();
    set(&node, "lock.quorum-max-ttl", "1000000");
    node
}

/// A builder for a coordinator of `nodes`, with a node timeout long enough for a loaded machine.
pub(super) fn coordinator(flavour: Flavour, nodes: &str) -> ServerBuilder {
    Server::build(flavour)
        .coordinator_only()
        .config("quorum.nodes", nodes)
        .config("quorum.node-timeout", "60000")
}

/// The value of `quorum.nodes` for these nodes.
pub(super) fn listed<'s>(nodes: impl IntoIterator<Item = &'s Server>) -> String {
    let addresses: Vec<String> = nodes.into_iter().map(address).collect();
    addresses.join(",")
}

pub(super) fn set(server: &Server, name: &str, value: &str) {
    assert_eq!(server.call(("CONFIG", "SET", name, value)), "OK", "{name}");
}

/// Waits until the coordinator's background checks report `nodes` voting nodes.
pub(super) fn wait_voting(coordinator: &Server, nodes: u64) {
    wait_until("the number of nodes that vote", || {
        coordinator.info_number("quorum", "quorum_voting_nodes") == nodes
    });
}

/// Runs `action`, and waits until each node has refused at least one more vote than before.
pub(super) fn until_refused<T>(nodes: &[Server], action: impl FnOnce() -> T) -> T {
    let refused = |node: &Server| node.info_number("lock", "lock_refused_votes");
    let before: Vec<u64> = nodes.iter().map(refused).collect();
    let result = action();
    wait_until("a refusal on every node", || {
        (nodes.iter().zip(&before)).all(|(node, before)| refused(node) > *before)
    });
    result
}

/// Sends a blocking request for `k`. Returns the client once `lock_refused_votes` has risen on each of `nodes`, which
/// is taken as a sign that the request is queued there.
pub(super) fn waiter(coordinator: &Server, owner: &str, nodes: &[Server]) -> Raw {
    let mut client = coordinator.raw();
    until_refused(nodes, || {
        client.send(("LOCK.QACQUIRE", "k", owner, LONG, "BLOCK", 0));
    });
    client
}
