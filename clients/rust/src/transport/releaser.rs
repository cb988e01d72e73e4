//! Repeats the releases of abandoned attempts over a quorum. After a network partition, a
//! coordinator may grant such an attempt before it notices that the connection is closed. One
//! successful release is therefore not enough.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use redis::RedisResult;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::room::Lane;
use super::route::Route;
use crate::protocol::ATTEMPT_TIMEOUT;
use crate::runtime::locked;

/// How long releases are repeated. TCP retransmissions can deliver a request long after a partition
/// has ended.
pub(super) const REPEAT_FOR: Duration = Duration::from_secs(120);
pub(super) const MAX_ENTRIES: usize = 1024;
const IN_FLIGHT: usize = 8;
pub(super) const MIN_PAUSE: Duration = Duration::from_millis(500);
const PAUSE_PER_ENTRY: Duration = Duration::from_millis(2);

#[derive(Default)]
pub(crate) struct Releaser(Mutex<State>);

#[derive(Default)]
pub(super) struct State {
    pub(super) entries: VecDeque<Entry>,
    pub(super) task: Option<JoinHandle<()>>,
    pub(super) is_stopped: bool,
}

impl State {
    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
        self.entries.clear();
        if let Some(task) = self.task.take() {
            task.abort();
        }
    }
}

#[derive(Clone)]
pub(super) struct Entry {
    pub(super) key: String,
    pub(super) owner: String,
    pub(super) end: Instant,
}

impl Releaser {
    /// Adds an attempt whose release is to be repeated. `owner` must be unique to that attempt, or
    /// a repeated release could end a later hold.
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
        // Restart the task if it has finished. That also happens when its runtime shuts down, and
        // the session may outlive that runtime.
        if state.task.as_ref().is_none_or(JoinHandle::is_finished) {
            state.task = Some(tokio::spawn(self.clone().run(route)));
        }
    }

    pub(super) fn stop(&self) {
        locked(&self.0).stop();
    }

    async fn run(self: Arc<Self>, route: Route) {
        while let Some(pause) = self.next_pause() {
            sleep(pause).await;
            let entries = locked(&self.0).entries.clone();
            // Failures are ignored, because the next round repeats every release anyway.
            stream::iter(entries)
                .for_each_concurrent(IN_FLIGHT, |entry| entry.release(&route).map(drop))
                .await;
        }
    }

    /// Drops expired entries and returns the pause before the next round. If no entry is left, it
    /// unregisters the task and returns `None`.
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
    /// Sends the release once, unless the entry has expired.
    pub(super) async fn release(self, route: &Route) -> RedisResult<()> {
        if Instant::now() < self.end {
            let command = route.release(&self.key, self.owner.as_bytes(), None);
            route
                .send(&self.key, Lane::Release, ATTEMPT_TIMEOUT, || command, drop)
                .await?;
        }
        Ok(())
    }
}
