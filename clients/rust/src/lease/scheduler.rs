//! When leases are renewed.
//!
//! Tokio's timer keeps the leases in order. Each is a task on the runtime of its holder, so that it
//! does not depend on whichever runtime used the `Locks` first.

use std::sync::Arc;

use tokio::time::timeout_at;

use super::held::{Lease, Renewal};
use crate::runtime::Alarm;

/// Tells the work if the task is dropped with its runtime.
struct Scheduled(Arc<Lease>);

impl Drop for Scheduled {
    fn drop(&mut self) {
        self.0.abandon();
    }
}

/// Renews a lease until it is lost, or its release begins.
pub(crate) fn schedule(lease: Arc<Lease>, alarm: &Alarm) {
    let scheduled = Scheduled(lease);
    let awake = alarm.keep_awake(&tokio::runtime::Handle::current());
    tokio::spawn(async move {
        let lease = &scheduled.0;
        let _ = lease.while_held(keep_renewing(lease)).await;
        drop(awake);
    });
}

async fn keep_renewing(lease: &Lease) {
    loop {
        let changed = lease.changed.notified();
        let Some(term) = lease.term() else { return };
        if timeout_at(term.due.unwrap_or(term.end), changed)
            .await
            .is_err()
        {
            let _ = lease.renew(Renewal::Due).await;
        }
    }
}
