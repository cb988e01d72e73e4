//! Runs the examples for Sentinel, clusters and deadlocks from `REFERENCE.md`.

mod server;

use redis::cluster::ClusterClient;
use redis::sentinel::{SentinelClient, SentinelServerType};
use redis_lock_client::{Error, Lock, Locks};
use server::{Server, wait_until};

type Outcome = Result<(), Box<dyn std::error::Error>>;

async fn detects_a_deadlock(locks: Locks) -> Outcome {
    let account = Lock::new("account:4").owner(format!("transfer:{:x}", rand::random::<u64>()));
    let held = account.acquire(&locks).await?;
    let again = account.acquire(&locks).await;
    assert!(matches!(again, Err(Error::Deadlock(_))));
    held.release().await?;
    Ok(())
}

#[tokio::test]
async fn sentinel() -> Outcome {
    let primary = Server::start();
    let sentinel = primary.sentinel();
    let sentinels = vec![sentinel.url()];
    wait_until("Sentinel is connected", || {
        let state: Vec<String> = sentinel.call(&["SENTINEL", "MASTER", "main"]);
        state.windows(2).any(|field| field == ["flags", "master"])
    })
    .await;

    let name = String::from("main");
    let mut client = SentinelClient::build(sentinels, name, None, SentinelServerType::Master)?;
    let connection = client.get_async_connection().await?;
    let locks = Locks::new(tokio::sync::Mutex::new(client), connection);

    detects_a_deadlock(locks).await
}

#[tokio::test]
async fn cluster() -> Outcome {
    let server = Server::cluster().await;
    let nodes = vec![server.url()];

    let node = redis::Client::open(nodes[0].as_str())?;
    let locks = Locks::cluster(ClusterClient::new(nodes)?, node).await?;

    detects_a_deadlock(locks).await
}

#[test]
fn the_reference_shows_this_code() {
    let tests = include_str!("topologies.rs").replace("\n    ", "\n");
    let blocks: Vec<_> = include_str!("../REFERENCE.md")
        .split("```rust,no_run\n")
        .skip(1)
        .collect();
    assert_eq!(blocks.len(), 3);
    for block in blocks {
        for paragraph in block.split_once("```").unwrap().0.split("\n\n") {
            assert!(tests.contains(paragraph), "not tested:\n{paragraph}");
        }
    }
}
