//! Tests when the warning about late renewals is logged. The paused clock allows more shapes of
//! outage and overload than the conformance suite has time for.

use std::cell::RefCell;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use redis::{Arg, Cmd, RedisResult, Value};
use tokio::time::{Instant, sleep, sleep_until};

use crate::adapter::{Adapter, Connection, Dialer, Subscription};
use crate::runtime::locked;
use crate::transport::{Coordinators, Session};
use crate::{Lock, LockGuard, Locks};

const BEHIND: &str = "renewals are falling behind";
const MS: Duration = Duration::from_millis(1);

// Each test runs its tasks on its own thread, so it sees only its own warnings.
thread_local!(static WARNINGS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) });

struct Logger;

impl log::Log for Logger {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        WARNINGS.with_borrow_mut(|warnings| warnings.push(record.args().to_string()));
    }

    fn flush(&self) {}
}

/// A server or coordinator that grants and renews everything. It accepts connections even while
/// it withholds replies, like a server that has paused writes.
#[derive(Clone, Default)]
struct Link(Arc<Mutex<Delays>>);

#[derive(Clone, Copy, Default)]
struct Delays {
    round_trip: Duration,
    silent_until: Option<Instant>,
}

impl Link {
    /// Returns the link, and a `Locks` that uses it as a server or as a coordinator.
    fn open(is_quorum: bool) -> (Self, Locks) {
        let _ = log::set_logger(&Logger);
        log::set_max_level(log::LevelFilter::Warn);
        WARNINGS.take();
        let link = Self::default();
        let session = if is_quorum {
            Session::quorum(Coordinators::new([link.clone()]))
        } else {
            Session::new(link.clone())
        };
        (link, Locks::with(session))
    }
}

impl Adapter for Link {
    fn send<'a>(&'a self, command: &'a Cmd) -> BoxFuture<'a, RedisResult<Value>> {
        let delays = *locked(&self.0);
        Box::pin(async move {
            if let Some(end) = delays.silent_until {
                sleep_until(end).await;
            }
            if !delays.round_trip.is_zero() {
                sleep(delays.round_trip).await;
            }
            let validity = Value::Int(i64::MAX);
            Ok(match command.args_iter().next() {
                Some(Arg::Simple(b"LOCK.QACQUIRE")) => Value::Array(vec![Value::Int(1), validity]),
                Some(Arg::Simple(b"LOCK.QRENEW")) => validity,
                _ => Value::Int(1),
            })
        })
    }

    fn look_up_primary(&self) -> BoxFuture<'_, RedisResult<bool>> {
        Box::pin(async { Ok(true) })
    }

    fn subscribe<'a>(&'a self, _: &'a str) -> BoxFuture<'a, RedisResult<Subscription>> {
        unreachable!("nobody waits")
    }
}

impl Dialer for Link {
    fn dial(&self) -> BoxFuture<'static, RedisResult<Box<dyn Connection>>> {
        let connection: Box<dyn Connection> = Box::new(self.clone());
        Box::pin(async { Ok(connection) })
    }

    fn address(&self) -> String {
        "the link".into()
    }
}

impl Connection for Link {
    fn send<'a>(&'a mut self, command: &'a Cmd) -> BoxFuture<'a, RedisResult<Value>> {
        Adapter::send(self, command)
    }
}

async fn hold(locks: &Locks, count: usize, ttl: Duration) -> Vec<LockGuard> {
    let mut guards = Vec::new();
    for _ in 0..count {
        guards.push(Lock::new("k").ttl(ttl).acquire(locks).await.unwrap());
    }
    guards
}

/// Each kind of session, with the number of renewals that it can have in flight.
const SESSIONS: [(bool, usize); 2] = [(false, 256), (true, 64)];

#[tokio::test(start_paused = true)]
async fn an_outage_causes_no_warning_while_it_lasts_or_afterwards() {
    for (is_quorum, in_flight) in SESSIONS {
        for outage_ms in [3900, 7900] {
            let (link, locks) = Link::open(is_quorum);
            let _guards = hold(&locks, 2 * in_flight + 1, 9000 * MS).await;
            *locked(&link.0) = Delays {
                round_trip: 5 * MS,
                silent_until: Some(Instant::now() + (3000 + outage_ms) * MS),
            };
            sleep(12_000 * MS).await;
            let has_warned = WARNINGS.take().iter().any(|line| line.starts_with(BEHIND));
            assert!(!has_warned, "quorum: {is_quorum}, outage: {outage_ms} ms");
        }
    }
}

/// The stall is longer than a sixth of the ttl, but too short for any request to time out.
#[tokio::test(start_paused = true)]
async fn a_short_stall_causes_no_warning() {
    for (is_quorum, in_flight) in SESSIONS {
        let (link, locks) = Link::open(is_quorum);
        let guards = hold(&locks, 2 * in_flight + 1, 6000 * MS).await;
        *locked(&link.0) = Delays {
            round_trip: 5 * MS,
            silent_until: Some(Instant::now() + (2000 + 1200) * MS),
        };
        sleep(8000 * MS).await;
        assert!(guards.iter().all(LockGuard::is_held));
        assert_eq!(WARNINGS.take(), [""; 0], "quorum: {is_quorum}");
    }
}

/// The long leases are renewed in time, and the short one expires in the queue behind them.
#[tokio::test(start_paused = true)]
async fn a_short_lease_behind_long_ones_causes_one_warning_before_its_loss() {
    for (is_quorum, in_flight) in SESSIONS {
        let (link, locks) = Link::open(is_quorum);
        let long = hold(&locks, 6 * in_flight, 60_000 * MS).await;
        sleep(19_500 * MS).await;
        let short = hold(&locks, 1, 1800 * MS).await;
        locked(&link.0).round_trip = 400 * MS;
        sleep(5000 * MS).await;
        assert!(long.iter().all(LockGuard::is_held) && !short[0].is_held());
        let warnings = WARNINGS.take();
        assert!(
            warnings.len() == 2 && warnings[0].starts_with(BEHIND),
            "{warnings:?}"
        );
    }
}

/// `resume` sends a renewal too, but a wait of a second does not endanger a lease of an hour.
#[tokio::test(start_paused = true)]
async fn a_burst_of_resumed_handles_causes_no_warning() {
    for (is_quorum, in_flight) in SESSIONS {
        let (link, locks) = Link::open(is_quorum);
        let guard = hold(&locks, 1, 3_600_000 * MS).await.remove(0);
        let handle = guard.export().await.unwrap();
        locked(&link.0).round_trip = 400 * MS;
        let calls = (0..4 * in_flight).map(|_| locks.resume(&handle));
        let _guards = try_join_all(calls).await.unwrap();
        assert_eq!(WARNINGS.take(), [""; 0], "quorum: {is_quorum}");
    }
}
