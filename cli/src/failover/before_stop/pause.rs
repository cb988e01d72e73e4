//! Pauses the primary's writes while its whole shard is stopping.
//!
//! The pause is short, and ends by itself unless a hook renews it. No hook sends `CLIENT UNPAUSE`, which would also end
//! the pause of another hook, a failover or an operator.

use super::rules::Obstacle;
use crate::connect::Node;
use crate::deployment::{Server, wait_for};
use crate::failover::procedure::interruptions;
use crate::failure::Result;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

/// How long a pause outlasts its last renewal.
pub(super) const LENGTH: Duration = Duration::from_secs(1);
/// Longer than the observer's `REPLY_TIMEOUT`, which the other hooks need to notice a replica that saves as it stops.
const LAST_LENGTH: Duration = Duration::from_millis(2_500);
/// Short, since a pause also blocks Sentinel's connection, and Sentinel replaces a primary that stays silent.
const MAX_TOTAL: Duration = Duration::from_secs(4);
const RENEWAL_INTERVAL: Duration = Duration::from_millis(100);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// A pause that is renewed until this is dropped. A thread does that, since a poll can block for seconds.
pub(super) struct Pause {
    primary: Server,
    since: Instant,
    _renewals: Sender<()>,
}

impl Pause {
    /// Continues a pause that may have begun at `since`. Exits the process once that has lasted for `limit`, so that the
    /// server stops before writes resume.
    pub(super) fn begin(node: Node, since: Instant, limit: Duration) -> Result<Self> {
        let mut primary = Server::new(node.clone());
        extend(&mut primary, since, LENGTH)?;
        let (sender, dropped) = mpsc::channel();
        thread::spawn(move || {
            let _ = interruptions().thread_block();
            let mut primary = Server::new(node);
            while dropped.recv_timeout(RENEWAL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let _ = extend(&mut primary, since, LENGTH);
                if since.elapsed() >= limit {
                    super::give_up(Obstacle::WholeShard);
                }
            }
        });
        Ok(Self {
            primary,
            since,
            _renewals: sender,
        })
    }

    pub(super) fn is_of(&self, primary: &Node) -> bool {
        self.primary.node.to_string() == primary.to_string()
    }

    /// Waits until `replica` has every write that the primary has accepted.
    pub(super) fn await_replica(&mut self, replica: Node) -> Result<()> {
        let offset = self.primary.info()?.offset();
        let mut replica = Server::new(replica);
        wait_for("the primary's last writes", CATCH_UP_TIMEOUT, || {
            Ok((replica.info()?.offset() >= offset).then_some(()))
        })
    }

    /// Makes the pause outlast this hook, until its server has stopped and the other hooks have noticed that.
    pub(super) fn leave(mut self) {
        let _ = extend(&mut self.primary, self.since, LAST_LENGTH);
    }
}

fn extend(primary: &mut Server, since: Instant, length: Duration) -> Result<()> {
    let left = MAX_TOTAL.saturating_sub(since.elapsed());
    let ms = length.min(left).as_millis().to_string();
    let outcome = primary.call_idempotent(("CLIENT", "PAUSE", ms.as_str(), "WRITE"));
    outcome
        .map(drop)
        .map_err(|failure| failure.context("cannot pause the writes of a stopping shard"))
}
