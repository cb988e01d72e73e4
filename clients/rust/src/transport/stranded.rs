//! Releases the attempts that failed with `NOQUORUM`. Their coordinator may have lost contact with
//! the nodes after they voted, and then cannot undo the votes. During an outage every attempt fails
//! like this, so only one release is in flight at a time, with a pause after each failure.

use std::sync::{Arc, Mutex};

use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::releaser::{Entry, MAX_ENTRIES, MIN_PAUSE, REPEAT_FOR, State};
use super::route::Route;
use crate::protocol::Holder;
use crate::runtime::locked;

#[derive(Default)]
pub(crate) struct StrandedVotes(Mutex<State>);

impl StrandedVotes {
    /// Adds an attempt to be released. If the list is full, the new attempt is left out, because
    /// the earliest attempts of an outage are the ones that got votes.
    pub(crate) fn add(self: &Arc<Self>, route: &Route, holder: &Holder) {
        let mut state = locked(&self.0);
        if state.is_stopped {
            return;
        }
        if state.entries.len() < MAX_ENTRIES {
            state.entries.push_back(Entry {
                key: holder.key.clone(),
                owner: holder.owner.clone(),
                end: Instant::now() + holder.settings.ttl.min(REPEAT_FOR),
            });
        }
        // Restart the task if it has finished. That also happens when its runtime shuts down, and
        // the session may outlive that runtime.
        if state.task.as_ref().is_none_or(JoinHandle::is_finished) {
            state.task = Some(tokio::spawn(self.clone().run(route.clone())));
        }
    }

    pub(super) fn stop(&self) {
        locked(&self.0).stop();
    }

    async fn run(self: Arc<Self>, route: Route) {
        while let Some(entry) = self.first() {
            let outcome = entry.release(&route).await;
            let has_failed = outcome.is_err_and(|error| route.may_retry(&error));
            self.advance(has_failed);
            if has_failed {
                sleep(MIN_PAUSE).await;
            }
        }
    }

    /// Returns the next entry to release. If none is left, it unregisters the task and returns
    /// `None`.
    fn first(&self) -> Option<Entry> {
        let mut state = locked(&self.0);
        if state.entries.is_empty() {
            state.task = None;
        }
        state.entries.front().cloned()
    }

    /// Removes the first entry, or moves it to the back if its release failed. The failure may be
    /// specific to its key, and must not hold up the other entries.
    fn advance(&self, has_failed: bool) {
        let entries = &mut locked(&self.0).entries;
        let sent = entries.pop_front();
        entries.extend(sent.filter(|_| has_failed));
    }
}
