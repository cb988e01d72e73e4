//! Warns when a process holds more locks than it can renew in time.
//!
//! The sign of such an overload is that renewals queue inside the process while the server keeps
//! replying. Renewals also queue during an outage or a stall, so that time is not counted.

use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use redis::RedisResult;
use tokio::time::{Instant, timeout};

use super::outage::Outage;
use crate::runtime::locked;

#[derive(Default)]
pub(super) struct Backlog {
    /// One `ttl` after the last late renewal. Until then, further late renewals are not logged.
    quiet_until: Mutex<Option<Instant>>,
}

impl Backlog {
    /// Awaits `admission`, which lets a renewal be sent. Warns if that takes more than a sixth of
    /// the `ttl`, which is half of the interval between renewals. Time during which the server is
    /// silent does not count.
    pub(super) async fn watch<T>(
        &self,
        outage: &Outage,
        ttl: Duration,
        admission: impl Future<Output = RedisResult<T>>,
    ) -> RedisResult<T> {
        let (began, mut admission) = (Instant::now(), pin!(admission));
        let served_before = outage.service_time();
        loop {
            // A short lease can expire in the queue, so a check after the admission is not enough.
            let admitted = timeout(ttl / 6, &mut admission).await.ok().transpose()?;
            let waited = outage.time_with_replies_since(began, served_before);
            if waited > ttl / 6 {
                self.warn(waited, ttl);
            }
            if let Some(slot) = admitted {
                return Ok(slot);
            }
        }
    }

    fn warn(&self, waited: Duration, ttl: Duration) {
        let now = Instant::now();
        let quiet_until = locked(&self.quiet_until).replace(now + ttl);
        if quiet_until.is_none_or(|until| until < now) {
            log::warn!(
                "renewals are falling behind, locks may be lost: one waited {waited:.0?} for its \
                 turn to be sent. Hold fewer locks, or raise their ttl"
            );
        }
    }
}
