//! Tests when a lease gets its renewal task. On a multi-threaded runtime, that normally happens
//! only after the lock has been held for a moment.

use std::assert_matches;
use std::time::Duration;

use redis_lock_client::testing::MemoryServer;
use redis_lock_client::{Error, Lock};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::{sleep, timeout};

type Outcome = Result<(), Box<dyn std::error::Error>>;

const PATIENCE: Duration = Duration::from_secs(20);

/// The alarm has one task of its own while leases wait for their renewal tasks. It detects a
/// shutdown of the runtime.
const OF_THE_ALARM: usize = 1;

fn tasks() -> usize {
    Handle::current().metrics().num_alive_tasks()
}

async fn until(condition: impl Fn() -> bool) -> Outcome {
    let wait = async {
        while !condition() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    Ok(timeout(PATIENCE, wait).await?)
}

fn runtime() -> std::io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(1).enable_time().build()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_lease_that_stays_gets_one_task() -> Outcome {
    let locks = MemoryServer::new().locks();
    let extended = Lock::new("extended").acquire(&locks).await?;
    extended.extend(Duration::from_secs(90)).await?;
    let short = Lock::new("short").acquire(&locks).await?;
    let long = Lock::new("long").acquire(&locks).await?;
    short.release().await?;
    until(|| tasks() == 2).await?;
    long.release().await?;
    extended.release().await?;
    until(|| tasks() == 0).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_is_due_soon_gets_its_task_at_once() -> Outcome {
    let locks = MemoryServer::new().locks();
    let lock = Lock::new("k").shared().ttl(Duration::from_millis(1200));
    let _short = (lock.acquire(&locks).await?, lock.acquire(&locks).await?);
    assert!(tasks() > OF_THE_ALARM);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_is_shortened_gets_its_task_at_once() -> Outcome {
    let locks = MemoryServer::new().locks();
    let lock = Lock::new("k").shared();
    let guards = [lock.acquire(&locks).await?, lock.acquire(&locks).await?];
    for guard in &guards {
        guard.extend(Duration::from_millis(1200)).await?;
    }
    assert!(tasks() > OF_THE_ALARM);
    Ok(())
}

#[test]
fn a_lease_gets_its_task_on_the_runtime_of_its_holder() -> Outcome {
    let (ending, running) = (runtime()?, runtime()?);
    let locks = MemoryServer::new().locks();
    let abandoned = ending.block_on(Lock::new("abandoned").acquire(&locks))?;
    let lock = Lock::new("kept").ttl(Duration::from_secs(6));
    let kept = running.block_on(lock.acquire(&locks))?;
    drop(ending);
    running.block_on(async {
        timeout(PATIENCE, abandoned.lost()).await?;
        assert_matches!(abandoned.reenter(), Err(Error::Lost));
        let first = kept.expires_at();
        until(|| kept.expires_at() > first).await?;
        Ok(kept.release().await?)
    })
}
