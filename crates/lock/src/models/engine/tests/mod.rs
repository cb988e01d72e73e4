//! Tests that run the engine over a [`Memory`] keyspace, with or without the model.

mod batches;
mod histories;
mod max_ttl;
mod quiet;
mod undelivered;
mod waiting;
mod watchdog;

use super::*;
use crate::time::{MonotonicMillis, UnixMillis};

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
    server.engine.limits = Limits {
        total: 1_000,
        per_lock: 1_000,
        per_user: 1_000,
        per_client: 1_000,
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
