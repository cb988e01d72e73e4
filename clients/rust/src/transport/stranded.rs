//! Releases the attempts that ended in `NOQUORUM`. Their coordinator may have lost the nodes after
//! they voted, and then cannot undo the votes. In an outage every attempt ends like that, so only
//! one release is in flight, and a failure causes a pause.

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
    /// A full list takes no more, since the first attempts of an outage have the votes.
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
        // The task also ends with its runtime, which the session may outlive.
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

    /// Returns `None`, and unregisters the task, if no entry is left.
    fn first(&self) -> Option<Entry> {
        let mut state = locked(&self.0);
        if state.entries.is_empty() {
            state.task = None;
        }
        state.entries.front().cloned()
    }

    /// Removes the first entry. A failure may be due to the key, so that entry goes last.
    fn advance(&self, has_failed: bool) {
        let entries = &mut locked(&self.0).entries;
        let sent = entries.pop_front();
        entries.extend(sent.filter(|_| has_failed));
    }
}
