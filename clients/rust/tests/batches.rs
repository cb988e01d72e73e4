//! New leases share a timer before each gets its task.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use redis_lock_client::testing::MemoryServer;
use redis_lock_client::{Error, Lock};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::{Instant, sleep};

type Outcome = Result<(), Box<dyn std::error::Error>>;

const MINUTE: Duration = Duration::from_secs(60);

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn tasks() -> usize {
    Handle::current().metrics().num_alive_tasks()
}

fn paused_runtime() -> std::io::Result<Runtime> {
    let mut builder = Builder::new_current_thread();
    builder.enable_time().start_paused(true).build()
}

#[tokio::test(start_paused = true)]
async fn only_a_lease_that_stays_gets_a_task() -> Outcome {
    let locks = MemoryServer::new().locks();
    let (short, long, extended) = (
        Lock::new("short").acquire(&locks).await?,
        Lock::new("long").acquire(&locks).await?,
        Lock::new("extended").acquire(&locks).await?,
    );
    assert_eq!(tasks(), 1);
    short.release().await?;
    extended.extend(ms(9000)).await?;
    sleep(MINUTE).await;
    assert_eq!(tasks(), 2);
    long.release().await?;
    extended.release().await?;
    sleep(ms(1)).await;
    assert_eq!(tasks(), 0);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_lease_shorter_than_the_batch_is_renewed() -> Outcome {
    let locks = MemoryServer::new().locks();
    let (shortened, short) = (
        Lock::new("shortened").acquire(&locks).await?,
        Lock::new("short").ttl(ms(9)).acquire(&locks).await?,
    );
    shortened.extend(ms(9)).await?;
    sleep(ms(100)).await;
    assert!(short.is_held() && shortened.is_held());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_fixed_lease_that_ends_within_the_batch_is_reported_on_time() -> Outcome {
    let (locks, start) = (MemoryServer::new().locks(), Instant::now());
    let _long = Lock::new("long").acquire(&locks).await?;
    let fixed = Lock::new("k").ttl(ms(5)).fixed().acquire(&locks).await?;
    fixed.lost().await;
    assert_eq!(start.elapsed(), ms(5));
    Ok(())
}

#[test]
fn runtimes_on_one_thread_share_no_batch() -> Outcome {
    let (idle, running) = (paused_runtime()?, paused_runtime()?);
    let acquire = async || Lock::new("k").acquire(&MemoryServer::new().locks()).await;
    let abandoned = idle.block_on(acquire())?;
    let kept = running.block_on(acquire())?;
    running.block_on(async {
        sleep(MINUTE).await;
        kept.release().await
    })?;

    let mut lost = pin!(abandoned.lost());
    assert!(lost.as_mut().now_or_never().is_none());
    drop(idle);
    assert!(lost.now_or_never().is_some());
    assert!(matches!(abandoned.reenter(), Err(Error::Lost)));
    Ok(())
}
