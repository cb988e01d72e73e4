//! Builds the one event with which a hold ends.

use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::protocol::{Event, HoldEvent, HoldOutcome};
use crate::transport::Events;

/// The event that a hold still owes to the listeners. Sending consumes it, so a hold cannot be
/// reported twice.
pub(crate) struct HoldReport {
    pub(crate) events: Arc<Events>,
    pub(crate) runtime: Handle,
    pub(crate) key: String,
    pub(crate) token: u64,
    pub(crate) granted: Instant,
}

/// The thread on which the listeners are called.
#[derive(Clone, Copy)]
pub(crate) enum DeliverOn {
    Caller,
    Background,
}

impl HoldReport {
    pub(super) fn send(self, outcome: HoldOutcome, cause: Option<String>, thread: DeliverOn) {
        let (key, token, held) = (self.key, self.token, self.granted.elapsed());
        let delivery = move |events: &Events| {
            events.emit(Event::Hold(HoldEvent {
                key: &key,
                held,
                token,
                outcome,
                cause: cause.as_deref(),
            }));
        };
        match thread {
            DeliverOn::Caller => delivery(&self.events),
            DeliverOn::Background => self.events.defer(Some(self.runtime), delivery),
        }
    }
}
