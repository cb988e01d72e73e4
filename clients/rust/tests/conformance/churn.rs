//! Implements the request `churn`, in which one caller performs random lock operations for a given
//! time.

use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use redis_lock_client::{Error, Lock, LockGuard, Locks};
use serde_json::{Value, json};

use crate::{Outcome, number, text};

const TTL: Duration = Duration::from_secs(30);

pub(crate) async fn run(locks: &Locks, request: &Value) -> Outcome {
    let (key, actions) = (
        text(request, "key"),
        request["does"].as_array().expect("a list"),
    );
    let mut long = None;
    if actions.contains(&json!("extend")) {
        long = Some(take_free(locks, &format!("{key}:long")).await?);
    }
    let mut random = SmallRng::seed_from_u64(number(request, "seed"));
    let end = Instant::now() + Duration::from_millis(number(request, "ms"));
    let (mut rounds, mut last_token) = (0, 0);
    while rounds == 0 || Instant::now() < end {
        match (actions.choose(&mut random).and_then(Value::as_str), &long) {
            (Some("try"), _) => {
                if lock(text(request, "busy"))
                    .try_acquire(locks)
                    .await?
                    .is_some()
                {
                    return Err(Error::Invalid("a lock that is held elsewhere was granted"));
                }
            }
            (Some("take"), _) => {
                let guard = take_free(locks, key).await?;
                if guard.token() <= last_token {
                    return Err(Error::Invalid("a token is not above the last one"));
                }
                last_token = guard.token();
                guard.release().await?;
            }
            (Some("extend"), Some(long)) => long.extend(TTL).await?,
            (other, _) => panic!("unknown action {other:?}"),
        }
        let pause = random.random_range(0..=number(request, "pause"));
        if pause > 0 {
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
        rounds += 1;
    }
    if let Some(long) = long {
        long.release().await?;
    }
    Ok(json!({"rounds": rounds}))
}

fn lock(key: &str) -> Lock {
    Lock::new(key)
        .ttl(TTL)
        .failover_timeout(Duration::from_secs(20))
}

async fn take_free(locks: &Locks, key: &str) -> Result<LockGuard, Error> {
    let guard = lock(key).try_acquire(locks).await?;
    guard.ok_or(Error::Invalid("a free lock was busy"))
}
