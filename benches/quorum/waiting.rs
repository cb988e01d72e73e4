//! Clients that wait for a lock: how soon it is handed over, in which order, and whether all get their turns.

use super::slow_network::{DELAY, slow_ports};
use super::{Figures, TTL, configure_all, granted, percentile, ports};
use crate::scale::sized;
use rslock::LockManager;
use std::net::Ipv4Addr;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};
use testkit::{Server, wait_until};

/// How many clients want the lock.
const CROWD: usize = 8;
/// How often they line up, and how long every node takes to hear of the last one.
const LINES: usize = sized(25, 1);
const SETTLED: Duration = Duration::from_millis(5);
/// For how long they come back at once.
const TIME: Duration = sized(Duration::from_secs(3), Duration::from_millis(100));
/// Hand-overs of a library that asks again after a while.
const POLLED: usize = sized(10, 1);

/// Measures all of it on this machine and over a slow network.
pub(crate) fn waiting(nodes: &[Server]) -> Figures {
    let near = ports(nodes);
    let networks = [
        ("loopback", near.clone()),
        ("0.5 ms each way", slow_ports(&near, DELAY)),
    ];
    let mut figures = Figures::new();
    for (network, ports) in networks {
        configure_all(nodes, &ports, TTL);
        let (times, misplaced) = hand_overs(nodes);
        let (fewest, most) = turns(nodes);
        let (typical, longest) = (percentile(&times, 50), percentile(&times, 99));
        figures.extend([
            (
                format!("release to next holder, {network}"),
                format!("{typical:.2?}, p99 {longest:.2?}"),
            ),
            (
                format!("served out of order, {network}"),
                format!("{misplaced} of {}", LINES * CROWD),
            ),
            (
                format!("release to next holder, {network}, `rslock`"),
                format!("{:.2?}", rslock_hand_over(&ports)),
            ),
            (
                format!("{CROWD} clients that come back at once, holds of each, {network}"),
                format!("{fewest} to {most}"),
            ),
        ]);
    }
    configure_all(nodes, &near, TTL);
    figures
}

/// Clients of all coordinators line up. Returns the times from a release to the next grant, and how many were not
/// served in their turn.
fn hand_overs(nodes: &[Server]) -> (Vec<Duration>, usize) {
    let (mut times, mut misplaced) = (Vec::new(), 0);
    let mut first = nodes[0].raw();
    for _ in 0..LINES {
        granted(&first.call(format!("LOCK.QACQUIRE line first {TTL}")));
        let served = Mutex::new(Vec::new());
        thread::scope(|scope| {
            for number in 0..CROWD {
                let (served, node) = (&served, &nodes[number % nodes.len()]);
                scope.spawn(move || {
                    let mut client = node.raw();
                    let reply = client.call(format!("LOCK.QACQUIRE line {number} {TTL} BLOCK 0"));
                    let from = Instant::now();
                    granted(&reply);
                    served
                        .lock()
                        .expect("a list")
                        .push((number, from, Instant::now()));
                    assert_eq!(client.call(format!("LOCK.QRELEASE line {number}")), 1);
                });
                let waiting = number / nodes.len() + 1;
                wait_until("the request to arrive", || {
                    node.info_number("quorum", "quorum_waiting") == waiting as u64
                });
            }
            thread::sleep(SETTLED);
            assert_eq!(first.call("LOCK.QRELEASE line first"), 1);
        });
        let served = served.into_inner().expect("a list");
        let turns = served.iter().enumerate();
        misplaced += turns.filter(|(turn, (number, ..))| turn != number).count();
        times.extend(served.windows(2).map(|pair| pair[1].1 - pair[0].2));
    }
    (times, misplaced)
}

/// Clients of all coordinators take a lock and release it, over and over: how often the least and the most
/// successful of them had it.
fn turns(nodes: &[Server]) -> (usize, usize) {
    let until = Instant::now() + TIME;
    let counts: Vec<usize> = thread::scope(|scope| {
        let clients: Vec<_> = (0..CROWD)
            .map(|number| {
                scope.spawn(move || {
                    let mut client = nodes[number % nodes.len()].raw();
                    let mut count = 0;
                    while Instant::now() < until {
                        granted(
                            &client.call(format!("LOCK.QACQUIRE crowd {number} {TTL} BLOCK 0")),
                        );
                        assert_eq!(client.call(format!("LOCK.QRELEASE crowd {number}")), 1);
                        count += 1;
                    }
                    count
                })
            })
            .collect();
        let count = |client: thread::ScopedJoinHandle<'_, usize>| client.join().expect("a client");
        clients.into_iter().map(count).collect()
    });
    let (fewest, most) = (counts.iter().min(), counts.iter().max());
    (*fewest.expect("clients"), *most.expect("clients"))
}

/// The usual time from a release to the next holder of `rslock`, as it comes.
fn rslock_hand_over(ports: &[u16]) -> Duration {
    let address = |port: &u16| format!("redis://{}:{port}", Ipv4Addr::LOCALHOST);
    let locks = LockManager::new(ports.iter().map(address).collect::<Vec<_>>());
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    let ttl = Duration::from_millis(TTL);
    let times = runtime.block_on(async {
        let mut times = Vec::new();
        for _ in 0..POLLED {
            let held = locks
                .acquire_no_guard("line-rslock", ttl)
                .await
                .expect("a lock");
            let next = locks.clone();
            let next = tokio::spawn(async move {
                let lock = next
                    .acquire_no_guard("line-rslock", ttl)
                    .await
                    .expect("a lock");
                let granted = Instant::now();
                next.unlock(&lock).await;
                granted
            });
            tokio::time::sleep(SETTLED).await;
            let released = Instant::now();
            locks.unlock(&held).await;
            times.push(next.await.expect("a client") - released);
        }
        times
    });
    percentile(&times, 50)
}
