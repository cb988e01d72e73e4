//! Tests that locks are renewed while one task blocks its worker and the other workers are idle.

mod executor;
mod server;

use std::assert_matches;
use std::time::{Duration, Instant};

use executor::foreign_block_on;
use futures_util::FutureExt;
use futures_util::future::join;
use redis_lock_client::{Error, Lock, LockGuard, Locks};
use server::Server;
use tokio::runtime::{Builder, Runtime};

async fn connect(server: &Server) -> Locks {
    let client = redis::Client::open(server.url()).unwrap();
    let connection = client.get_connection_manager().await.unwrap();
    Locks::new(client, connection)
}

fn runtime() -> Runtime {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(4).enable_all().build().unwrap()
}

/// Simulates a long computation: blocks the current worker until the lock is renewed or lost.
fn compute(lock: &LockGuard) {
    let end = lock.expires_at().unwrap();
    while lock.expires_at() == Some(end) && Instant::now() < end {
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_task_that_computes_keeps_its_lock() {
    let server = Server::start();
    let ttl = Duration::from_secs(3);
    // The event that last woke the task determines which worker it blocks, so test each kind of
    // event.
    let cases = ["grant", "timer", "extension"].map(|key| {
        let client = redis::Client::open(server.url()).unwrap();
        async move {
            let locks = Locks::new(
                client.clone(),
                client.get_connection_manager().await.unwrap(),
            );
            let lock = Lock::new(key).ttl(ttl).acquire(&locks).await.unwrap();
            match key {
                "timer" => tokio::time::sleep(Duration::from_millis(200)).await,
                "extension" => lock.extend(ttl).await.unwrap(),
                _ => {}
            }
            compute(&lock);
            assert!(lock.is_held(), "lost after the {key}");
        }
    });
    for work in cases {
        tokio::spawn(work).await.unwrap();
    }
}

/// The connection belongs to the first runtime and the lock to the second. The lock must survive a
/// blocking task on either runtime.
#[test]
fn a_lock_depends_on_no_other_runtime() {
    let server = Server::start();
    let (first, second) = (runtime(), runtime());
    let locks = first.block_on(connect(&server));
    let lock = Lock::new("job").ttl(Duration::from_secs(3));
    for (computing, has_leader) in [(&second, true), (&first, false)] {
        let leader = has_leader.then(|| first.block_on(Lock::new("leader").acquire(&locks)));
        let guard = second.block_on(lock.acquire(&locks)).unwrap();
        let work = computing.spawn(async move {
            tokio::time::sleep(Duration::from_millis(200)).await;
            compute(&guard);
            guard.release().await
        });
        computing.block_on(work).unwrap().unwrap();
        if let Some(leader) = leader {
            first.block_on(leader.unwrap().release()).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn extend_returns_under_a_foreign_block_on_and_renewals_go_on() {
    let server = Server::start();
    let locks = connect(&server).await;
    let work = tokio::spawn(async move {
        let lock = Lock::new("k").acquire(&locks).await.unwrap();
        // More calls than tokio's budget allows a task between two yields.
        for _ in 0..130 {
            foreign_block_on(lock.extend(Duration::from_secs(60))).unwrap();
        }
        foreign_block_on(lock.extend(Duration::from_secs(6))).unwrap();
        compute(&lock);
        assert!(lock.is_held());
    });
    work.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn guarded_and_release_return_under_a_foreign_block_on_in_a_busy_process() {
    let server = Server::start();
    let client = redis::Client::open(server.url()).unwrap();
    let config = redis::aio::ConnectionManagerConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None);
    let connection = client.get_connection_manager_with_config(config).await;
    let locks = Locks::new(client, connection.unwrap());
    let work = tokio::spawn(async move {
        let other = Lock::new("other").shared();
        let mut in_flight: Vec<_> = (0..64).map(|_| Box::pin(other.acquire(&locks))).collect();
        for call in &mut in_flight {
            let _ = call.now_or_never();
        }
        let lock = Lock::new("k").acquire(&locks).await.unwrap();
        let write = redis::Cmd::incr("n", 1);
        for count in 1..=5 {
            assert_eq!(foreign_block_on(lock.guarded::<u8>(&write)).unwrap(), count);
        }
        foreign_block_on(lock.release()).unwrap();
    });
    work.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn guarded_write_precedes_a_later_command_while_other_locks_write() {
    let server = Server::start();
    let client = redis::Client::open(server.url()).unwrap();
    let config = redis::aio::ConnectionManagerConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None);
    let connection = client.get_connection_manager_with_config(config).await;
    let connection = connection.unwrap();
    let locks = Locks::new(client, connection.clone());
    let writers = ["a", "b", "c", "d", "e", "f", "g", "h"].map(|key| {
        let (locks, mut connection) = (locks.clone(), connection.clone());
        tokio::spawn(async move {
            let lock = Lock::new(key).acquire(&locks).await.unwrap();
            let write = redis::Cmd::incr("n", 1);
            for _ in 0..300 {
                let plain = write.query_async::<u32>(&mut connection);
                let (first, second) = join(lock.guarded::<u32>(&write), plain).await;
                assert!(first.unwrap() < second.unwrap());
            }
        })
    });
    for writer in writers {
        writer.await.unwrap();
    }
}

#[test]
fn a_guard_reports_its_loss_without_a_runtime() {
    let server = Server::start();
    let acquire = async { Lock::new("k").acquire(&connect(&server).await).await };
    let lock = runtime().block_on(acquire).unwrap();
    let write = foreign_block_on(lock.guarded::<()>(&redis::Cmd::incr("n", 1)));
    assert_matches!(write, Err(Error::Lost));
    let extension = foreign_block_on(lock.extend(Duration::from_secs(60)));
    assert_matches!(extension, Err(Error::Lost));
    assert_matches!(foreign_block_on(lock.export()), Err(Error::Lost));
}
