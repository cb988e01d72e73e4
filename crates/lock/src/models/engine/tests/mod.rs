//! Tests that run the engine over a [`MemoryKeyspace`] keyspace, with or without the model.

mod batches;
mod histories;
mod max_ttl;
mod migration;
mod quiet;
mod retries;
mod undelivered;
mod waiting;
mod watchdog;

use super::*;
use crate::engine::RenewRequest;
use crate::time::{MonotonicMillis, UnixMillis};
use crate::watchdog::WatchLimits;

fn at(ms: u64) -> Now {
    Now {
        wall: UnixMicros((1_000_000 + ms) * 1_000),
        monotonic: MonotonicMicros(ms * 1_000),
    }
}

fn params(owner: &'static str, wait_kind: WaitKind) -> Params {
    Params {
        locks: vec![0],
        owner,
        ttl: 10,
        mode: Mode::Exclusive { reentrant: false },
        request: None,
        wait_kind,
    }
}

/// A server without limits on waiters or watches.
fn roomy() -> Server {
    let mut server = Server::default();
    server.engine.wait_limits = WaitLimits {
        total: 1_000,
        per_lock: 1_000,
        per_user: 1_000,
        kept_places_per_client: 1_000,
        blocked: 1_000,
    };
    server
}

/// A request of `owner` for `permits` of a million.
fn of_a_million(owner: &'static str, permits: u64, wait_kind: WaitKind) -> Params {
    Params {
        mode: semaphore(1_000_000, permits),
        ..params(owner, wait_kind)
    }
}

const REENTRANT: Mode = Mode::Exclusive { reentrant: true };

/// A request of `owner` for each kind of lock: exclusive, re-entrant, shared, with permits, and of several keys.
fn each_kind(owner: &'static str, wait_kind: WaitKind) -> [Params; 5] {
    let exclusive = params(owner, wait_kind);
    let with = |mode, locks: &[u8]| Params {
        mode,
        locks: locks.to_vec(),
        ..exclusive.clone()
    };
    [
        with(exclusive.mode, &[0]),
        with(REENTRANT, &[0]),
        with(Mode::SHARED, &[0]),
        with(semaphore(5, 2), &[0]),
        with(exclusive.mode, &[0, 1]),
    ]
}

impl Server {
    /// A server whose requests ask for `WATCHDOG`, and whose limits allow that.
    fn with_watchdog() -> Self {
        let mut server = Self {
            watches: true,
            ..Self::default()
        };
        server.engine.watches.limits = WatchLimits {
            per_client: 100,
            per_user: 100,
            user_renewals_per_second: 100_000,
            min_ttl_ms: 1,
            max_hold_ms: 10_000,
        };
        server
    }

    /// Sends an acquire that must be granted at once, and returns its token.
    #[track_caller]
    fn hold(&mut self, params: &Params, now: Now) -> Token {
        match self.acquire(0, params, None, now) {
            Ok(AcquireOutcome::Granted(token)) => token,
            other => panic!("{params:?}: {other:?}"),
        }
    }

    /// Renews the locks of `params` with its TTL, as `LOCK.RENEW` does for one and `LOCK.MRENEW` for several.
    fn renew(&mut self, params: &Params, now: Now) -> Result<(), Refusal> {
        let lease = RenewRequest {
            owner: owner(params.owner),
            ttl: Ttl::from_millis(params.ttl).expect("in range"),
            token: None,
            wants_watchdog: self.watches,
        };
        let caller = TestCaller {
            id: 0,
            inbox: &self.inbox,
        };
        let locks: Vec<Lock<'_>> = (params.locks.chunks(1))
            .map(|key| Lock { db: 0, key })
            .collect();
        let (engine, keys) = (&mut self.engine, &mut self.keys);
        let results = match &*locks {
            [lock] => vec![engine.renew(keys, *lock, &lease, now, &caller)?],
            locks => engine.renew_all(keys, locks, &lease, now, &caller)?,
        };
        assert_eq!(results, vec![ReleaseOrRenewResult::Applied; locks.len()]);
        Ok(())
    }

    /// When the first lease of lock 0 ends, in the milliseconds of [`at`]. `None` if the lock is free.
    fn lease_end(&mut self) -> Option<i64> {
        let (lock, start) = (Lock { db: 0, key: &[0] }, at(0).wall.as_millis());
        let deadline = self.keys.next_expiry(lock, start)?;
        Some(deadline.left_ms(start))
    }
}
