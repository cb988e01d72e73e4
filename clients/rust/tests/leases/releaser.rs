//! Tests the limits on repeated releases. Reaching them takes more attempts than a case of the
//! lease table has.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::server::Server;
use crate::runtime::locked;
use crate::transport::{Coordinators, Session};

fn session() -> (Server, Arc<Session>) {
    let server = Server::default();
    (server.clone(), Session::quorum(Coordinators::new([server])))
}

fn abandon(session: &Session, owners: Range<u32>) {
    for owner in owners {
        let releaser = session.releaser.clone();
        releaser.add(session.route.clone(), "k".into(), owner.to_string());
    }
}

/// Answers all pending releases once per millisecond. Returns the owners that were released in each
/// millisecond.
async fn serve(server: &Server, milliseconds: u32) -> Vec<Vec<u32>> {
    let mut batches = Vec::new();
    for _ in 0..milliseconds {
        sleep(Duration::from_millis(1)).await;
        let mut owners = Vec::new();
        for mut request in locked(&server.0).requests.drain(..) {
            request.answer(&json!({"reply": -1}));
            let owner = request.text.strip_prefix("LOCK.QRELEASE k ").unwrap();
            owners.push(owner.parse().unwrap());
        }
        batches.push(owners);
    }
    batches
}

#[tokio::test(start_paused = true)]
async fn a_full_list_drops_the_oldest_and_limits_its_pace() {
    let (server, session) = session();
    abandon(&session, 0..1030);
    let batches = serve(&server, 4000).await;
    assert_eq!(batches.iter().map(Vec::len).max(), Some(8));
    let mut owners = batches.concat();
    owners.sort_unstable();
    assert_eq!(owners, (6..1030).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn releases_restart_after_an_empty_list_but_not_after_closing() {
    let (server, session) = session();
    abandon(&session, 0..1);
    sleep(Duration::from_secs(130)).await;
    locked(&server.0).requests.clear();

    abandon(&session, 1..2);
    assert_eq!(serve(&server, 1200).await.concat(), [1, 1]);
    session.close().await;
    abandon(&session, 2..3);
    assert!(serve(&server, 1200).await.concat().is_empty());
}
