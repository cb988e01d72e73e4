//! Acquires per second of many clients, beside those of the locks that clients make.

use super::redlock::Redlock;
use super::{TTL, ports};
use crate::scale::sized;
use redis::{Client, cmd};
use rslock::LockManager;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use testkit::Server;

/// Clients at a time.
const CLIENTS: usize = sized(64, 2);
/// How often all are measured in turn, and for how long each.
const ROUNDS: usize = sized(3, 1);
pub(crate) const TIME: Duration = sized(Duration::from_secs(2), Duration::from_millis(50));
/// Before that, for connections to be made.
const WARM_UP: Duration = sized(Duration::from_millis(300), Duration::from_millis(10));

/// Acquires per second of 64 clients.
pub(crate) fn many(nodes: &[Server]) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    let ports = ports(nodes);
    let redlocks = Redlock::install();
    let (mut first, mut spread) = (Vec::new(), Vec::new());
    let mut rivals: Vec<(String, Vec<f64>)> = Vec::new();
    for round in 0..ROUNDS {
        let mut add = |title: String, rate| {
            if round == 0 {
                rivals.push((title, vec![rate]));
            } else if let Some((_, rates)) = rivals.iter_mut().find(|(known, _)| *known == title) {
                rates.push(rate);
            }
        };
        first.push(runtime.block_on(quorum_rate(&ports[..1])));
        for are_shared in [false, true] {
            let connections = if are_shared { "shared" } else { "own" };
            let rate = runtime.block_on(rslock_rate(&ports, are_shared));
            add(format!("rslock, {connections} connections"), rate);
            for package in &redlocks {
                let rate = package.rate(&ports, connections, CLIENTS);
                add(
                    format!("{}, {connections} connections", package.title),
                    rate,
                );
            }
        }
        spread.push(runtime.block_on(quorum_rate(&ports)));
    }
    let (first, spread) = (median(first), median(spread));
    println!(
        "  {CLIENTS} clients: {first:.0} acquires/s by one node, {spread:.0} by all in equal parts"
    );
    for (title, rates) in rivals {
        let rate = median(rates);
        println!(
            "    {title}: {rate:.0} acquires/s; this is {:.2} times that, {:.2} by all",
            first / rate,
            spread / rate,
        );
    }
}

/// What counts acquires from the end of the warm-up on.
#[derive(Default)]
struct Counter(AtomicU64);

impl Counter {
    fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// How many are added in a second, and from when on to add none.
    async fn rate(&self) -> f64 {
        tokio::time::sleep(WARM_UP).await;
        let (start, before) = (Instant::now(), self.0.load(Ordering::Relaxed));
        tokio::time::sleep(TIME).await;
        let added = self.0.load(Ordering::Relaxed) - before;
        #[expect(clippy::cast_precision_loss, reason = "so many are never counted")]
        let added = added as f64;
        added / start.elapsed().as_secs_f64()
    }
}

/// That of clients that ask these nodes in equal parts, each on a connection of its own.
async fn quorum_rate(ports: &[u16]) -> f64 {
    let counter = Arc::new(Counter::default());
    let until = Instant::now() + WARM_UP + TIME;
    let mut clients = Vec::new();
    for number in 0..CLIENTS {
        let address = (Ipv4Addr::LOCALHOST.to_string(), ports[number % ports.len()]);
        let client = Client::open(address).expect("an address");
        let connection = client.get_multiplexed_async_connection().await;
        clients.push(connection.expect("a connection"));
    }
    let tasks: Vec<_> = clients
        .into_iter()
        .enumerate()
        .map(|(number, mut client)| {
            let counter = Arc::clone(&counter);
            tokio::spawn(async move {
                let key = format!("many:{number}");
                while Instant::now() < until {
                    let (token, validity): (i64, u64) = cmd("LOCK.QACQUIRE")
                        .arg(&key)
                        .arg("o")
                        .arg(TTL)
                        .query_async(&mut client)
                        .await
                        .expect("a grant");
                    assert!(token > 0 && (1..TTL).contains(&validity));
                    counter.add();
                    let released: i64 = cmd("LOCK.QRELEASE")
                        .arg(&key)
                        .arg("o")
                        .query_async(&mut client)
                        .await
                        .expect("a release");
                    assert_eq!(released, 1);
                }
            })
        })
        .collect();
    let rate = counter.rate().await;
    for task in tasks {
        task.await.expect("a client");
    }
    rate
}

/// That of `rslock`. A manager has one connection to each node: all tasks share one, or each has
/// its own.
async fn rslock_rate(ports: &[u16], are_shared: bool) -> f64 {
    let addresses: Vec<String> = ports
        .iter()
        .map(|port| format!("redis://{}:{port}", Ipv4Addr::LOCALHOST))
        .collect();
    let manager = || {
        let mut locks = LockManager::new(addresses.clone());
        locks.set_retry(0, Duration::ZERO);
        locks
    };
    let shared = manager();
    let counter = Arc::new(Counter::default());
    let until = Instant::now() + WARM_UP + TIME;
    let tasks: Vec<_> = (0..CLIENTS)
        .map(|number| {
            let counter = Arc::clone(&counter);
            let locks = if are_shared {
                shared.clone()
            } else {
                manager()
            };
            tokio::spawn(async move {
                let key = format!("rslock:{number}");
                while Instant::now() < until {
                    let lock = locks
                        .lock(key.as_str(), Duration::from_millis(TTL))
                        .await
                        .expect("a lock");
                    assert!(lock.validity_time > 0);
                    counter.add();
                    locks.unlock(&lock).await;
                }
            })
        })
        .collect();
    let rate = counter.rate().await;
    for task in tasks {
        task.await.expect("a client");
    }
    rate
}

fn median(mut rates: Vec<f64>) -> f64 {
    rates.sort_by(f64::total_cmp);
    rates[rates.len() / 2]
}
