//! A primary's record of the replicas that will be held back after their restart.
//!
//! The stop hook of the last replica needs it. If that replica were held back while an absent one has merely crashed,
//! Sentinel would promote the staler of the two.

use std::collections::VecDeque;

/// The `run_id` of a server process, from its `INFO`.
type RunId = [u8; 40];

/// Far more than the replicas that a shard can miss at once. A restarted replica has a new id, so old entries match
/// nothing, and need no other clean-up.
const MAX_ENTRIES: usize = 64;

#[derive(Default)]
pub(crate) struct Departures(VecDeque<RunId>);

impl Departures {
    pub(crate) fn set(&mut self, run_id: RunId, is_held_back: bool) {
        self.0.retain(|other| *other != run_id);
        if is_held_back {
            self.0.push_front(run_id);
            self.0.truncate(MAX_ENTRIES);
        }
    }

    pub(crate) fn run_ids(&self) -> impl Iterator<Item = &RunId> {
        self.0.iter()
    }
}
