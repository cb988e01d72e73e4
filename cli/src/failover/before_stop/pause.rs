//! Pauses the primary's writes while its whole shard is stopping, or once it is left alone.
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
/// The length of the final pause, which a hook sets as it exits. It exceeds the observer's `REPLY_TIMEOUT`, because the
/// other hooks need that long to notice that a replica has stopped replying while it saves at shutdown.
const LAST_LENGTH: Duration = Duration::from_millis(2_500);
/// The limit for one continuous pause. It is short because a pause also blocks Sentinel's connection, and Sentinel
/// replaces a primary that does not reply.
const MAX_TOTAL: Duration = Duration::from_secs(4);
const RENEWAL_INTERVAL: Duration = Duration::from_millis(100);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// A `CLIENT PAUSE` that is renewed until this value is dropped. A separate thread renews it, since a poll can block
/// the main thread for seconds.
pub(super) struct Pause {
    primary: Server,
    since: Instant,
    _renewals: Sender<()>,
}

impl Pause {
    /// Pauses writes on `node`. The pause counts as running from `since`, because it may continue an earlier one. Exits
    /// the process once the pause has lasted for `limit`, so that the server stops before writes resume.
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

    /// Extends the pause one last time, so that it lasts until this hook's server has stopped and the other hooks have
    /// noticed.
    pub(super) fn leave(mut self) {
        let _ = extend(&mut self.primary, self.since, LAST_LENGTH);
    }
}

/// Pauses writes for as long as a server needs to act on the signal that follows the hook's exit. An error is ignored,
/// since the server stops either way.
pub(super) fn until_stop(primary: &mut Server) {
    let _ = extend(primary, Instant::now(), LENGTH);
}

fn extend(primary: &mut Server, since: Instant, length: Duration) -> Result<()> {
    let left = MAX_TOTAL.saturating_sub(since.elapsed());
    let ms = length.min(left).as_millis().to_string();
    let outcome = primary.call_idempotent(("CLIENT", "PAUSE", ms.as_str(), "WRITE"));
    outcome
        .map(drop)
        .map_err(|failure| failure.context("cannot pause the writes of a stopping shard"))
}
