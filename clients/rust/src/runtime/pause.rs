//! A short pause after a request on a broken connection.
//!
//! Such a request fails without yielding, so a caller that retries at once would keep its worker
//! from the task that reconnects. `yield_now` is no remedy: it never returns in another executor's
//! `block_on`.

use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::unconstrained;
use tokio::time::timeout;

use super::{locked, share_woken_task};

const PAUSE: Duration = Duration::from_millis(1);

/// No timer fires while another executor's `block_on` occupies a runtime's only worker. A thread
/// ends the pause after this long instead.
const LONGEST_PAUSE: Duration = Duration::from_millis(50);

/// Dropping a sender ends its pause. While the list is not empty, a thread is about to clear it.
static PAUSED: Mutex<Vec<oneshot::Sender<()>>> = Mutex::new(Vec::new());

/// Lets the runtime's other tasks run. The future is boxed, so that it neither enlarges nor nests
/// the futures of all requests.
pub(crate) fn pause() -> BoxFuture<'static, ()> {
    let (sender, ended) = oneshot::channel();
    let end_pauses = || {
        thread::sleep(LONGEST_PAUSE);
        locked(&PAUSED).clear();
    };
    let mut paused = locked(&PAUSED);
    // Without a thread, the pause is skipped, because it might never end.
    if !paused.is_empty() || thread::Builder::new().spawn(end_pauses).is_ok() {
        paused.push(sender);
    }
    drop(paused);
    share_woken_task(&Handle::current());
    // A task in another executor's `block_on` never gets a new budget from Tokio.
    unconstrained(timeout(PAUSE, ended)).map(drop).boxed()
}
