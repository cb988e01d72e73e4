//! Tests that locks are renewed while one task blocks its worker and the other workers are idle.

mod server;

use std::time::{Duration, Instant};

use redis_lock_client::{Lock, LockGuard, Locks};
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
