//! Repeats the releases of abandoned attempts. A coordinator that returns from a partition may
//! grant such an attempt before it notices the closed connection, so no reply to a release is final.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::room::Lane;
use super::route::Route;
use crate::runtime::locked;

/// TCP's retransmissions can deliver a request long after a partition ends.
const REPEAT_FOR: Duration = Duration::from_secs(120);
const MAX_ENTRIES: usize = 1024;
const IN_FLIGHT: usize = 8;
const MIN_PAUSE: Duration = Duration::from_millis(500);
const PAUSE_PER_ENTRY: Duration = Duration::from_millis(2);

#[derive(Default)]
pub(crate) struct Releaser(Mutex<State>);

#[derive(Default)]
struct State {
    /// The oldest first.
    entries: VecDeque<Entry>,
    task: Option<JoinHandle<()>>,
    is_stopped: bool,
}

#[derive(Clone)]
struct Entry {
    key: String,
    owner: String,
    end: Instant,
}

impl Releaser {
    /// The owner must be unique to one attempt, or a release could end a later hold.
    pub(crate) fn add(self: Arc<Self>, route: Route, key: String, owner: String) {
        let mut state = locked(&self.0);
        if state.is_stopped {
            return;
        }
        if state.entries.len() == MAX_ENTRIES {
            state.entries.pop_front();
        }
        let end = Instant::now() + REPEAT_FOR;
        state.entries.push_back(Entry { key, owner, end });
        // The task also ends with its runtime, which the session may outlive.
        if state.task.as_ref().is_none_or(JoinHandle::is_finished) {
            state.task = Some(tokio::spawn(self.clone().run(route)));
        }
    }

    pub(super) fn stop(&self) {
        let mut state = locked(&self.0);
        state.is_stopped = true;
        state.entries.clear();
        if let Some(task) = state.task.take() {
            task.abort();
        }
    }

    async fn run(self: Arc<Self>, route: Route) {
        while let Some(pause) = self.next_pause() {
            sleep(pause).await;
            let entries = locked(&self.0).entries.clone();
            stream::iter(entries)
                .for_each_concurrent(IN_FLIGHT, |entry| entry.release(&route))
                .await;
        }
    }

    /// Drops expired entries. Returns `None`, and unregisters the task, if no entry is left.
    fn next_pause(&self) -> Option<Duration> {
        let (mut state, now) = (locked(&self.0), Instant::now());
        state.entries.retain(|entry| now < entry.end);
        if state.entries.is_empty() {
            state.task = None;
            return None;
        }
        let count = u32::try_from(state.entries.len()).unwrap_or(u32::MAX);
        Some(MIN_PAUSE.max(PAUSE_PER_ENTRY * count))
    }
}

impl Entry {
    /// Ignores failures, since the next round is the retry.
    async fn release(self, route: &Route) {
        if Instant::now() < self.end
            && let Ok(slot) = route.admit(&self.key, Lane::Release, REPEAT_FOR).await
        {
            let command = route.release(&self.key, self.owner.as_bytes(), None);
            let _ = slot.send(&command).await;
        }
    }
}
