//! Tests the short first lease that `redis-lock run` uses. Only this package has that option, so
//! the shared lease table does not cover it.

use std::time::Duration;

use serde_json::{Value as Json, json};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::server::Server;
use crate::runtime::locked;
use crate::transport::{Coordinators, Session};
use crate::{Error, Lock, LockGuard, Locks};

fn start(lock: Lock) -> (Server, JoinHandle<Result<LockGuard, Error>>) {
    let server = Server::default();
    locked(&server.0).rules = vec![
        json!({"request": "LOCK.QINFO k"}),
        json!({"request": "LOCK.QRELEASE .*", "reply": -1}),
    ];
    let locks = Locks::with(Session::quorum(Coordinators::new([server.clone()])));
    let lock = lock.owner("o").short_first_lease();
    (
        server,
        tokio::spawn(async move { lock.acquire(&locks).await }),
    )
}

/// Waits for 100 ms, checks that the next request matches `pattern`, and replies after another
/// `delay_ms`.
async fn serve(server: &Server, pattern: &str, delay_ms: u64, reply: Json) {
    sleep(Duration::from_millis(100)).await;
    let mut request = locked(&server.0).requests.pop_front().expect(pattern);
    let step = json!({"request": pattern, "reply": reply});
    assert!(request.matches(&step), "{}", request.text);
    sleep(Duration::from_millis(delay_ms)).await;
    request.answer(&step);
}

#[tokio::test(start_paused = true)]
async fn slow_nodes_may_confirm_a_grant_after_the_wait_and_the_grace() {
    let (server, call) = start(Lock::new("k").wait(Duration::from_secs(1)));
    serve(&server, "LOCK.QACQUIRE k o:id1 30000", 0, Json::Null).await;
    let wait = r"LOCK.QACQUIRE k o:id2 5000 BLOCK \d+";
    serve(&server, wait, 1700, json!([7, 3000])).await;
    let renewal = "LOCK.QRENEW k o:id2 30000 TOKEN 7";
    serve(&server, renewal, 1800, json!(28000)).await;
    assert_eq!(call.await.unwrap().unwrap().token(), 7);
}

#[tokio::test(start_paused = true)]
async fn after_a_lost_first_lease_the_wait_asks_for_the_whole() {
    let (server, call) = start(Lock::new("k"));
    serve(&server, "LOCK.QACQUIRE k o:id1 30000", 0, Json::Null).await;
    let wait = "LOCK.QACQUIRE k o:id2 5000 BLOCK 0";
    serve(&server, wait, 0, json!([7, 100])).await;
    serve(&server, "LOCK.QRENEW k o:id2 30000 TOKEN 7", 0, json!(0)).await;
    serve(&server, "LOCK.QACQUIRE k o:id3 30000", 0, Json::Null).await;
    // After an abandoned attempt, the call does not trust a nil reply. It releases that attempt and
    // asks once more.
    serve(&server, "LOCK.QACQUIRE k o:id4 30000", 0, Json::Null).await;
    let wait = "LOCK.QACQUIRE k o:id5 30000 BLOCK 0";
    serve(&server, wait, 0, json!([9, 29000])).await;
    assert_eq!(call.await.unwrap().unwrap().token(), 9);
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_is_short_already_needs_no_renewal() {
    let (server, call) = start(Lock::new("k").ttl(Duration::from_secs(3)));
    serve(&server, "LOCK.QACQUIRE k o:id1 3000", 0, Json::Null).await;
    let wait = "LOCK.QACQUIRE k o:id2 3000 BLOCK 0";
    serve(&server, wait, 0, json!([7, 2900])).await;
    assert_eq!(call.await.unwrap().unwrap().token(), 7);
}
