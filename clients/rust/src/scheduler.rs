//! When leases are renewed.
//!
//! Tokio's timer keeps the leases in order. Each is a task on the runtime of its holder, so that it
//! does not depend on whichever runtime used the `Locks` first.

use std::sync::Arc;

use tokio::task::AbortHandle;
use tokio::time::{sleep, sleep_until};

use crate::lease::Lease;
use crate::protocol::{Backoff, MIN_BACKOFF};

/// Tells the work if the task is dropped with its runtime.
struct Scheduled(Arc<Lease>);

impl Drop for Scheduled {
    fn drop(&mut self) {
        self.0.abandon();
    }
}

/// Renews a lease until it is lost, or the handle aborts.
pub(crate) fn schedule(lease: Arc<Lease>) -> AbortHandle {
    let scheduled = Scheduled(lease);
    let task = tokio::spawn(async move {
        let lease = &scheduled.0;
        tokio::select! {
            biased;
            () = lease.watch() => {}
            () = keep_renewing(lease) => {}
        }
    });
    task.abort_handle()
}

async fn keep_renewing(lease: &Lease) {
    let ttl = lease.holder.ttl;
    while let Some(end) = lease.end() {
        sleep_until(end - ttl / 3 * 2).await;
        let mut backoff = Backoff::default();
        while !lease.renew().await {
            sleep(backoff.next().min(MIN_BACKOFF.max(ttl / 10))).await;
        }
    }
}
