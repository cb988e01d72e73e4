//! Pairs of one client: beside one server, beside the floor, and with a node that is stopped.

use super::{NODE_TIMEOUT, NODES, TTL, granted, percentile, ratio};
use crate::scale::{SMOKE, sized};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};
use testkit::{Raw, Reply, Server, wait_until};

/// How often one way and the other are measured in turn.
const ROUNDS: usize = sized(10, 1);
/// Pairs that one round measures.
const PAIRS: usize = sized(500, 5);

/// One pair on one node after another, and over all nodes, in turns.
pub(crate) fn pairs(nodes: &[Server]) {
    let mut client = nodes[0].raw();
    let mut clients: Vec<Raw> = nodes.iter().map(Server::raw).collect();
    let (set, deleted) = (Reply::Simple("OK".to_owned()), Reply::Int(1));
    let (mut one, mut all, mut floor) = (Vec::new(), Vec::new(), Vec::new());
    let (mut acquires, mut last) = (Vec::new(), 0);
    let mut ratios = Vec::new();
    for _ in 0..ROUNDS {
        let from = one.len();
        for _ in 0..PAIRS {
            let start = Instant::now();
            let token = client.call(format!("LOCK.ACQUIRE one o {TTL}"));
            let released = client.call("LOCK.RELEASE one o");
            one.push(start.elapsed());
            assert!(token.as_int() > 0);
            assert_eq!(released, 1);
        }
        for _ in 0..PAIRS {
            let start = Instant::now();
            let acquired = client.call(format!("LOCK.QACQUIRE all o {TTL}"));
            acquires.push(start.elapsed());
            let released = client.call("LOCK.QRELEASE all o");
            all.push(start.elapsed());
            let token = granted(&acquired);
            assert!(token > last, "tokens rise");
            last = token;
            assert_eq!(released, 1);
        }
        for _ in 0..PAIRS {
            let start = Instant::now();
            let before = (!floor.is_empty()).then_some(&deleted);
            ask_all(
                &mut clients,
                &format!("SET floor o NX PX {TTL}"),
                before,
                &set,
            );
            ask_all(&mut clients, "DEL floor", Some(&set), &deleted);
            floor.push(start.elapsed());
        }
        ratios.push(ratio(
            percentile(&all[from..], 50),
            percentile(&one[from..], 50),
        ));
    }
    ratios.sort_by(f64::total_cmp);
    println!(
        "  pair p50: one node {:.1?}, quorum {:.1?} (its acquire {:.1?}), quorum/one {:.2}, in \
         single rounds {:.2} to {:.2}",
        percentile(&one, 50),
        percentile(&all, 50),
        percentile(&acquires, 50),
        ratio(percentile(&all, 50), percentile(&one, 50)),
        ratios[0],
        ratios[ratios.len() - 1],
    );
    println!(
        "    the floor {:.1?}, floor/one {:.2}, quorum/floor {:.2}",
        percentile(&floor, 50),
        ratio(percentile(&floor, 50), percentile(&one, 50)),
        ratio(percentile(&all, 50), percentile(&floor, 50)),
    );
}

/// Sends a command to all nodes at once and waits for the first three of five to answer. The others
/// still owe the answers to the command before, if there was one: these are read first.
fn ask_all(clients: &mut [Raw], command: &str, before: Option<&Reply>, expected: &Reply) {
    let majority = clients.len() / 2 + 1;
    if let Some(before) = before {
        for client in &mut clients[majority..] {
            assert_eq!(client.read(), *before);
        }
    }
    for client in &mut *clients {
        client.send(command);
    }
    for client in &mut clients[..majority] {
        assert_eq!(client.read(), *expected);
    }
}

/// How much longer pairs take when one node is stopped.
pub(crate) fn stopped(nodes: &[Server]) {
    let mut client = nodes[0].raw();
    let mut pair = |times: &mut Vec<Duration>| {
        let start = Instant::now();
        let acquired = client.call(format!("LOCK.QACQUIRE all o {TTL}"));
        let released = client.call("LOCK.QRELEASE all o");
        times.push(start.elapsed());
        assert!(granted(&acquired) > 0);
        assert_eq!(released, 1);
    };
    let (mut all, mut fewer) = (Vec::new(), Vec::new());
    for round in 0..ROUNDS {
        (0..PAIRS).for_each(|_| pair(&mut all));
        let victim = &nodes[1 + round % (NODES - 1)];
        signal(victim, "STOP");
        (0..PAIRS).for_each(|_| pair(&mut fewer));
        signal(victim, "CONT");
        // It catches up.
        wait_until("the node to answer", || victim.raw().call("PING") == "PONG");
        thread::sleep(Duration::from_millis(2 * NODE_TIMEOUT));
        pair(&mut Vec::new());
    }
    let [all_50, fewer_50] = [&all, &fewer].map(|times| percentile(times, 50));
    let [all_99, fewer_99] = [&all, &fewer].map(|times| percentile(times, 99));
    println!(
        "  pair with one node stopped: p50 {all_50:.1?} to {fewer_50:.1?}, p99 {all_99:.1?} to \
         {fewer_99:.1?}, so by {:.1?}, most {:.1?} to {:.1?}; a node has {NODE_TIMEOUT} ms",
        fewer_99.saturating_sub(all_99),
        percentile(&all, 100),
        percentile(&fewer, 100),
    );
    assert!(SMOKE || fewer_99.saturating_sub(all_99) <= Duration::from_millis(NODE_TIMEOUT));
}

/// Stops or continues the process of a server.
fn signal(server: &Server, name: &str) {
    thread_local! {
        // A server that is stopped does not tell.
        static IDS: std::cell::RefCell<Vec<(u16, u64)>> = const { std::cell::RefCell::new(Vec::new()) };
    }
    let known = IDS.with_borrow(|ids| {
        ids.iter()
            .find_map(|(port, id)| (*port == server.port()).then_some(*id))
    });
    let id = known.unwrap_or_else(|| {
        let id = server.info_number("server", "process_id");
        IDS.with_borrow_mut(|ids| ids.push((server.port(), id)));
        id
    });
    let status = Command::new("kill")
        .args([format!("-{name}"), id.to_string()])
        .status();
    assert!(status.expect("kill").success());
}
