//! An outage of a server or quorum is logged once, however many wait.

use std::sync::Mutex;

use redis::RedisError;
use tokio::time::Instant;

use crate::runtime::locked;

#[derive(Default)]
pub(crate) struct Outage(Mutex<State>);

#[derive(Default)]
struct State {
    last_reply: Option<Instant>,
    is_reported: bool,
}

impl Outage {
    pub(super) fn end(&self) {
        *locked(&self.0) = State {
            last_reply: Some(Instant::now()),
            is_reported: false,
        };
    }

    /// Logs why an attempt has failed, unless another has had a reply since it began.
    pub(crate) fn report(&self, began: Instant, cause: &RedisError) {
        let mut state = locked(&self.0);
        if !state.is_reported && state.last_reply < Some(began) {
            state.is_reported = true;
            drop(state);
            log::warn!("cannot reach the server, still waiting: {cause}");
        }
    }
}
