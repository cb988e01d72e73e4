//! Tests that a connection is closed if its setup fails, and that the application's connection
//! stays open.

mod server;

use redis::{Client, InfoDict, cmd};
use redis_lock_client::{Error, Lock, Locks};
use server::{Server, wait_until};
use std::assert_matches;

type Outcome = Result<(), Box<dyn std::error::Error>>;

/// Counts the server's connections, except for the one that sends this query.
fn connections(server: &Server) -> usize {
    server.call::<String>(&["CLIENT", "LIST"]).lines().count() - 1
}

#[tokio::test]
async fn a_failed_handshake_with_a_coordinator_leaks_no_connection() -> Outcome {
    let server = Server::start();
    let wrong_password = server.url().replace("//", "//job:wrong@");
    let wrong_database = format!("{}/99", server.url());
    for url in [wrong_password, wrong_database] {
        let locks = Locks::quorum([Client::open(url)?]);
        let outcome = Lock::new("k").try_acquire(&locks).await;
        assert_matches!(outcome, Err(Error::Redis(_)));
        wait_until("all connections are closed", || connections(&server) == 0).await;
    }
    Ok(())
}

#[tokio::test]
async fn a_failed_subscription_closes_only_its_own_connection() -> Outcome {
    // Each ACL rule makes the subscriber fail, but does not affect the connection that is open
    // already.
    for (rule, errors) in [
        ("resetpass", "errorstat_WRONGPASS"),
        ("-subscribe", "errorstat_NOPERM"),
    ] {
        let server = Server::start();
        server.call::<()>(&["ACL", "SETUSER", "job", "on", ">job", "~*", "&*", "+@all"]);
        let client = Client::open(server.url().replace("//", "//job:job@"))?;
        let mut connection = client.get_multiplexed_async_connection().await?;
        server.call::<()>(&["ACL", "SETUSER", "job", rule]);
        server.call::<()>(&["LOCK.ACQUIRE", "k", "other", "600000"]);

        let locks = Locks::new(client, connection.clone());
        let waiter = tokio::spawn(async move { Lock::new("k").acquire(&locks).await });
        wait_until("the subscriber is refused", || {
            let counts: InfoDict = server.call(&["INFO", "errorstats"]);
            counts.contains_key(&errors)
        })
        .await;
        wait_until("the subscriber disconnects", || connections(&server) == 1).await;
        assert!(!waiter.is_finished());
        cmd("PING").exec_async(&mut connection).await?;
        waiter.abort();
    }
    Ok(())
}
