//! One client that takes a lock and releases it over a slow network.

use super::redlock::Redlock;
use super::slow_network::{DELAY, slow_ports};
use super::{Figures, TTL, configure, configure_all, percentile, ports, ratio};
use crate::scale::sized;
use rslock::LockManager;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};
use testkit::{Flavour, Server};

const PAIRS: usize = sized(300, 2);

/// Compares a coordinator beside the client and one among the nodes with the locks that clients make. Pairs take turns,
/// because other programs slow down this machine now and then.
pub(crate) fn distance(flavour: Flavour, nodes: &[Server]) -> Figures {
    let slow = slow_ports(&ports(nodes), DELAY);
    let sidecar = Server::build(flavour).start();
    configure(&sidecar, &slow, TTL);
    configure_all(nodes, &slow, TTL);
    let (mut beside, mut far) = (connect(sidecar.port()), connect(slow[0]));
    let (runtime, locks) = rslock(&slow);
    let mut times = [Vec::new(), Vec::new(), Vec::new()];
    for _ in 0..PAIRS {
        times[0].push(pair(&mut beside));
        times[1].push(pair(&mut far));
        times[2].push(runtime.block_on(rslock_pair(&locks)));
    }
    let [beside, far, rslock] = times.map(|times| percentile(&times, 50));
    let mut rivals = vec![("`rslock`", rslock)];
    for package in Redlock::install() {
        let seconds = 1.0 / package.rate(&slow, "own", 1);
        rivals.push((package.title, Duration::from_secs_f64(seconds)));
    }
    let over = |time| {
        let ratios = rivals
            .iter()
            .map(|(name, rival)| format!("{:.2} x {name}", ratio(time, *rival)));
        ratios.collect::<Vec<_>>().join(", ")
    };
    vec![
        (
            "a pair, 0.5 ms each way, coordinator beside the client".to_owned(),
            format!("{beside:.2?}, {}", over(beside)),
        ),
        (
            "a pair, 0.5 ms each way, coordinator among the nodes".to_owned(),
            format!("{far:.2?}, {}", over(far)),
        ),
    ]
}

fn connect(port: u16) -> redis::Connection {
    let client = redis::Client::open((Ipv4Addr::LOCALHOST.to_string(), port)).expect("an address");
    client.get_connection().expect("a connection")
}

/// The time of a pair by a coordinator.
fn pair(client: &mut redis::Connection) -> Duration {
    let start = Instant::now();
    let mut acquire = redis::cmd("LOCK.QACQUIRE");
    let acquired = acquire.arg(("distance", "o", TTL)).query(client);
    let (token, _): (i64, u64) = acquired.expect("a grant");
    let mut release = redis::cmd("LOCK.QRELEASE");
    let released = release.arg(("distance", "o")).query(client);
    let released: i64 = released.expect("a release");
    assert!(token > 0 && released == 1);
    start.elapsed()
}

fn rslock(ports: &[u16]) -> (tokio::runtime::Runtime, LockManager) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    let address = |port: &u16| format!("redis://{}:{port}", Ipv4Addr::LOCALHOST);
    let mut locks = LockManager::new(ports.iter().map(address).collect::<Vec<_>>());
    locks.set_retry(0, Duration::ZERO);
    (runtime, locks)
}

async fn rslock_pair(locks: &LockManager) -> Duration {
    let start = Instant::now();
    let ttl = Duration::from_millis(TTL);
    let lock = locks.lock("distance-rslock", ttl).await.expect("a lock");
    locks.unlock(&lock).await;
    start.elapsed()
}
