//! A task that computes, on a runtime whose other workers are idle.

mod server;

use std::time::{Duration, Instant};

use redis_lock_client::{Lock, Locks};
use server::Server;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_task_that_computes_keeps_its_lock() {
    let server = Server::start();
    let ttl = Duration::from_secs(3);
    // What woke the task last decides which worker it blocks.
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
            let end = lock.expires_at().unwrap();
            while lock.expires_at() == Some(end) && Instant::now() < end {
                std::thread::sleep(Duration::from_millis(10));
            }
            assert!(lock.is_held(), "lost after the {key}");
        }
    });
    for work in cases {
        tokio::spawn(work).await.unwrap();
    }
}
