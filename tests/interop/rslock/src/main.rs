//! What a fleet member with rslock does, told by lines on its input. See ../fleets.py.

use std::io::{self, BufRead};
use std::time::Duration;

use rslock::{Lock, LockError, LockManager};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let url = format!("redis://127.0.0.1:{}", std::env::var("REDIS_PORT")?);
    let mut impatient = LockManager::new(vec![url.clone()]);
    impatient.set_retry(1, Duration::ZERO);
    let mut patient = LockManager::new(vec![url]);
    patient.set_retry(u32::MAX, Duration::from_millis(20));
    let mut held: Option<Lock> = None;

    for line in io::stdin().lock().lines() {
        let line = line?;
        let words: Vec<&str> = line.split(' ').collect();
        let [action, key, ttl] = words[..] else {
            return Err(format!("not understood: {line}").into());
        };
        let ttl = Duration::from_millis(ttl.parse()?);
        let outcome = match (action, &held) {
            ("try", _) => impatient.lock(key.as_bytes(), ttl).await,
            ("wait", _) => patient.lock(key.as_bytes(), ttl).await,
            ("extend", Some(lock)) => impatient.extend(lock, ttl).await,
            ("release", Some(lock)) => {
                // It does not tell whether the lock was held.
                impatient.unlock(lock).await;
                println!("unknown");
                continue;
            }
            _ => return Err(format!("not understood: {line}").into()),
        };
        match outcome {
            Ok(lock) => {
                held = Some(lock);
                println!("yes");
            }
            Err(LockError::Unavailable) => println!("no"),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
