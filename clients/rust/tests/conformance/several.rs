//! Implements the requests that acquire and hold several keys as one lock.

use std::time::Duration;

use futures_util::FutureExt;
use redis_lock_client::{Locks, MultiLock, MultiLockGuard};
use serde_json::{Value, json};

use crate::{Order, Orders, Outcome, answer, answer_without_guard, number, text};

pub(crate) async fn acquire(locks: &Locks, request: &Value, mut later: Orders) -> Outcome {
    let lock = lock(request);
    let acquisition = async {
        if request["try"] == true {
            lock.try_acquire_all(locks).await
        } else {
            lock.acquire_all(locks).await.map(Some)
        }
    };
    let guard = tokio::select! {
        outcome = acquisition => outcome?,
        _ = later.recv() => return Ok(json!({"error": "cancelled"})),
    };
    let tokens = json!({"tokens": guard.as_ref().map(MultiLockGuard::tokens)});
    if let Some(guard) = guard {
        tokio::spawn(hold(guard, later));
    }
    Ok(tokens)
}

fn lock(request: &Value) -> MultiLock {
    let duration = |field: &str| request[field].as_u64().map(Duration::from_millis);
    let keys = request["keys"].as_array().into_iter().flatten();
    let mut lock = MultiLock::new(keys.map(|key| key.as_str().expect("a key")));
    if let Some(ttl) = duration("ttl") {
        lock = lock.ttl(ttl);
    }
    if let Some(wait) = duration("wait") {
        lock = lock.wait(wait);
    }
    if let Some(keep) = duration("keep") {
        lock = lock.keep(keep);
    }
    if let Some(timeout) = duration("failover_timeout") {
        lock = lock.failover_timeout(timeout);
    }
    lock
}

/// Answers the requests about a `MultiLock`, both while it is held and after its release.
async fn hold(guard: MultiLockGuard, mut orders: Orders) {
    let mut awaiting_loss = Vec::new();
    let release = loop {
        let order = tokio::select! {
            biased;
            () = guard.lost(), if !awaiting_loss.is_empty() => {
                for request in awaiting_loss.drain(..) {
                    answer(&request, Ok(json!({"lost": true})));
                }
                continue;
            }
            order = orders.recv() => order,
        };
        let Some(Order(request, _)) = order else {
            return;
        };
        match text(&request, "op") {
            "release" => break request,
            "lost" => awaiting_loss.push(request),
            "held" => {
                std::thread::sleep(Duration::from_millis(number(&request, "block")));
                let is_lost = guard.lost().now_or_never().is_some();
                let is_held = !is_lost || guard.is_held() || guard.expires_at().is_some();
                answer(&request, Ok(json!({"held": is_held})));
            }
            "cancel" => {}
            other => panic!("unknown request {other}"),
        }
    };
    let was_held = guard.release().await.is_ok();
    answer(&release, Ok(json!({"held": was_held})));
    while let Some(Order(request, _)) = orders.recv().await {
        answer_without_guard(&request, was_held);
    }
}
