//! When leases are renewed.
//!
//! Tokio's timer keeps the leases in order. Each is a task on the runtime of its holder, so that it
//! does not depend on whichever runtime used the `Locks` first.
//!
//! Starting and ending a task wakes other workers, which costs more than all else that the package
//! does for a free lock. So on a multi-threaded runtime, a new lease gets its task only when the
//! [`alarm`] next rings.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use super::alarm;
use super::held::{Lease, Renewal};

/// A lease that needs its task sooner than this does not rely on the alarm's being on time.
const SOON: Duration = alarm::INTERVAL.saturating_mul(10);

/// Tells the work if the task is dropped with its runtime.
struct Scheduled(Arc<Lease>);

impl Drop for Scheduled {
    fn drop(&mut self) {
        self.0.abandon();
    }
}

/// Renews a lease until it is lost, or its release begins.
pub(crate) async fn schedule(lease: &Arc<Lease>, runtime: &Handle) {
    let Some(term) = lease.term() else { return };
    let can_wait = has_workers(runtime) && term.due.unwrap_or(term.end) > Instant::now() + SOON;
    if !(can_wait && alarm::defer(lease, runtime)) {
        start_task(lease, runtime);
        let_renewals_run(runtime).await;
    }
}

/// Gives a lease its task, unless it has one. That must precede a change of its term.
pub(crate) fn start_task(lease: &Arc<Lease>, runtime: &Handle) {
    if lease.take_renewing() {
        let scheduled = Scheduled(lease.clone());
        runtime.spawn(async move {
            let lease = &scheduled.0;
            if has_workers(&Handle::current()) {
                lease.awake.get_or_init(alarm::keep_this_runtime_awake);
            }
            let _ = lease.while_held(keep_renewing(lease)).await;
        });
    }
}

/// A task that was just spawned or woken stays with this worker, where no other can take it. The
/// caller may compute next, so that task gets to set its timer first.
pub(crate) async fn let_renewals_run(runtime: &Handle) {
    if has_workers(runtime) {
        yield_now().await;
    }
}

fn has_workers(runtime: &Handle) -> bool {
    runtime.runtime_flavor() != RuntimeFlavor::CurrentThread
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
