//! Warns when a lock has the same name as a key of the application's data. The server treats such a
//! key as another library's lock, so the wait would look like a hang.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::room::Lane;
use super::server::Transport;
use crate::protocol::{is_persistent_foreign_key, is_unknown_command, request};
use crate::runtime::locked;

pub(crate) const KEY_CHECK_DELAY: Duration = Duration::from_secs(2);
const PERIOD: Duration = Duration::from_secs(60);
const MAX_KEYS_PER_PERIOD: usize = 100;

#[derive(Default)]
pub(crate) struct KeyChecker {
    state: Mutex<State>,
    /// Locked during each check, so that only one check's request is in flight at a time.
    turn: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    /// Whether a warning was logged, for each key that was checked in this period. Keys with a
    /// warning are kept in later periods too.
    has_warned: HashMap<String, bool>,
    period_end: Option<Instant>,
    /// Whether the server has refused `LOCK.INFO`, after which no more checks are sent.
    is_disabled: bool,
}

impl State {
    /// Returns whether the key may be checked now, and if so records it. Each key is checked once
    /// per period, up to `MAX_KEYS_PER_PERIOD` keys.
    fn admit(&mut self, key: &str, now: Instant) -> bool {
        if self.period_end.is_none_or(|end| end <= now) {
            self.has_warned.retain(|_, has_warned| *has_warned);
            self.period_end = Some(now + PERIOD);
        }
        if self.has_warned.contains_key(key) || self.has_warned.len() >= MAX_KEYS_PER_PERIOD {
            return false;
        }
        self.has_warned.insert(key.to_owned(), false);
        true
    }
}

impl KeyChecker {
    /// Checks the key in a new task, unless the rate limit forbids it.
    pub(crate) fn start(
        self: &Arc<Self>,
        transport: &Arc<Transport>,
        key: &str,
    ) -> Option<JoinHandle<()>> {
        let is_admitted = locked(&self.state).admit(key, Instant::now());
        is_admitted.then(|| tokio::spawn(self.clone().check(transport.clone(), key.to_owned())))
    }

    /// Inspects the key and warns if it holds data. Failures are ignored, since the check is only a
    /// diagnostic aid.
    async fn check(self: Arc<Self>, transport: Arc<Transport>, key: String) {
        let _turn = self.turn.lock().await;
        if locked(&self.state).is_disabled {
            return;
        }
        let permit = transport.admit(&key, Lane::Acquisition).await;
        match transport.send(permit, &request("LOCK.INFO", &key)).await {
            Err(error) if error.code() == Some("NOPERM") || is_unknown_command(&error) => {
                locked(&self.state).is_disabled = true;
            }
            Ok(info) if is_persistent_foreign_key(&info) => self.warn(&key),
            _ => {}
        }
    }

    fn warn(&self, key: &str) {
        // Checks of the same key from two periods can overlap, so make sure that only one of them
        // logs.
        let is_repeat = locked(&self.state).has_warned.insert(key.to_owned(), true) == Some(true);
        if !is_repeat {
            log::warn!(
                target: "redis_lock_client::key_check",
                "lock {key:?} is blocked by a key that never expires, still waiting: the key holds \
                 data or another library's lock; if it is data, give the lock a different name"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_period_admits_a_hundred_keys_and_none_that_has_a_warning() {
        let (checker, start) = (KeyChecker::default(), Instant::now());
        let admitted = |seconds| -> Vec<_> {
            let now = start + Duration::from_secs(seconds);
            let admit = |key: &u32| locked(&checker.state).admit(&key.to_string(), now);
            (0..200).filter(admit).collect()
        };
        assert_eq!(admitted(0), (0..100).collect::<Vec<_>>());
        checker.warn("0");
        assert!(admitted(59).is_empty());
        assert_eq!(admitted(60), (1..100).collect::<Vec<_>>());
    }
}
