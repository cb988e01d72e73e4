//! Detects that a replica has replaced the stopping primary while the stop hook is still looking for the Sentinels.
//!
//! That search can take seconds. If somebody has just sent `SENTINEL FAILOVER`, the old primary may still acknowledge
//! writes, which will be lost. The hook must then let that server shut down without waiting for the search to end.

use super::observer::is_successor;
use super::rules::Obstacle;
use crate::connect::Node;
use crate::deployment::{Info, Server};
use crate::failover::procedure::interruptions;
use crate::failure::{Failure, Result};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the result of `work`, or fails as soon as a replica listed in `info` replaces `own`.
pub(super) fn unless_replaced<T: Send + 'static>(
    own: &Node,
    info: &Info,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, outcomes) = mpsc::channel();
    let sender = Arc::new(sender);
    for address in info.replicas() {
        let (mut replica, mut own) = (Server::new(own.at(&address)), Server::new(own.clone()));
        // Give the polling thread only a weak reference. The strong one is dropped when `work` returns, which ends the
        // loop below.
        let sender = Arc::downgrade(&sender);
        thread::spawn(move || {
            let _ = interruptions().thread_block();
            while sender.strong_count() > 0
                && let Ok(other) = replica.info()
            {
                if other.is_primary()
                    && let Ok(own) = own.info()
                    && own.is_primary()
                    && is_successor(&other, &own)
                    && let Some(sender) = sender.upgrade()
                {
                    let _ = sender.send(Err(Failure::failed(Obstacle::Replaced)));
                }
                thread::sleep(POLL_INTERVAL);
            }
        });
    }
    thread::spawn(move || {
        let _ = sender.send(work());
    });
    outcomes.recv().map_err(Failure::failed)?
}
