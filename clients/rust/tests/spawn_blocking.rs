//! Follows the README's advice on a task that is cancelled while it awaits `spawn_blocking`.

mod server;

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use redis_lock_client::{Lock, Locks};
use server::Server;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;
type Work = Box<dyn FnOnce() + Send>;

const PATIENCE: Duration = Duration::from_secs(20);

#[rustfmt::skip]
async fn pass_the_guard_through(locks: Locks, work: Work) -> Outcome {
    let lock = Lock::new("k").acquire(&locks).await?;
    let lock = spawn_blocking(move || { work(); lock }).await?;
    Ok(lock.release().await?)
}

#[expect(clippy::redundant_closure, reason = "the README's words")]
async fn keep_the_guard_in_the_task(locks: Locks, work: Work) -> Outcome {
    let lock = Lock::new("k").acquire(&locks).await?;
    spawn_blocking(move || work()).await?;
    Ok(lock.release().await?)
}

async fn connect(server: &Server) -> Outcome<Locks> {
    // The timeouts of redis-rs are too short for a loaded machine.
    let patient = redis::AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None);
    let client = redis::Client::open(server.url())?;
    let connection = client.get_multiplexed_async_connection_with_config(&patient);
    Ok(Locks::new(client.clone(), connection.await?))
}

/// An increment of a counter that has paused between its read and its write.
struct PausedUpdate {
    count: Arc<AtomicU32>,
    may_write: mpsc::Sender<()>,
    has_written: oneshot::Receiver<()>,
}

impl PausedUpdate {
    /// Runs `handler` with the update as its work, and cancels it during the pause.
    async fn in_cancelled<F>(handler: fn(Locks, Work) -> F, locks: Locks) -> Outcome<Self>
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        let count = Arc::new(AtomicU32::new(0));
        let (report_read, has_read) = oneshot::channel();
        let (may_write, pause) = mpsc::channel();
        let (report_write, has_written) = oneshot::channel();
        let shared = count.clone();
        let work = move || {
            let before = shared.load(SeqCst);
            report_read.send(()).unwrap();
            pause.recv().unwrap();
            shared.store(before + 1, SeqCst);
            report_write.send(()).unwrap();
        };
        let task = tokio::spawn(handler(locks, Box::new(work)));
        has_read.await?;
        task.abort();
        assert!(task.await.unwrap_err().is_cancelled());
        Ok(Self {
            count,
            may_write,
            has_written,
        })
    }

    async fn finish(&mut self) -> Outcome {
        self.may_write.send(())?;
        Ok((&mut self.has_written).await?)
    }
}

async fn increment_under_lock(locks: &Locks, count: &AtomicU32) -> Outcome {
    let lock = Lock::new("k").wait(PATIENCE).acquire(locks).await?;
    count.fetch_add(1, SeqCst);
    Ok(lock.release().await?)
}

#[tokio::test]
async fn a_guard_passed_through_spawn_blocking_outlasts_a_cancellation() -> Outcome {
    let server = Server::start();
    let (locks, rival) = (connect(&server).await?, connect(&server).await?);
    let mut update = PausedUpdate::in_cancelled(pass_the_guard_through, locks.clone()).await?;
    // If the cancellation had dropped the guard, this would wait for its release.
    locks.close().await;
    assert!(Lock::new("k").try_acquire(&rival).await?.is_none());
    update.finish().await?;
    // The wait is shorter than the TTL, so it fails unless the closure's guard is released.
    increment_under_lock(&rival, &update.count).await?;
    assert_eq!(update.count.load(SeqCst), 2);
    Ok(())
}

#[tokio::test]
async fn a_guard_kept_outside_spawn_blocking_loses_an_update_after_a_cancellation() -> Outcome {
    let server = Server::start();
    let (locks, rival) = (connect(&server).await?, connect(&server).await?);
    let mut update = PausedUpdate::in_cancelled(keep_the_guard_in_the_task, locks).await?;
    increment_under_lock(&rival, &update.count).await?;
    update.finish().await?;
    assert_eq!(update.count.load(SeqCst), 1);
    Ok(())
}

#[test]
fn the_readme_shows_the_tested_spawn_blocking() {
    let (_, advice) = include_str!("../README.md")
        .split_once("`let lock = spawn_blocking")
        .unwrap();
    let (code, _) = advice.split_once('`').unwrap();
    let line = format!("    let lock = spawn_blocking{code}\n");
    assert!(include_str!("spawn_blocking.rs").contains(&line), "{line}");
}
