//! Builds the one event with which an acquisition ends.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::lease::{HoldReport, Lease};
use crate::protocol::{AcquisitionEvent, AcquisitionOutcome, Error, Event};
use crate::transport::Events;

/// The event that an acquisition still owes to the listeners. If it is dropped without a call of
/// `granted` or `failed`, it reports a cancellation.
pub(super) struct AcquisitionReport<'a> {
    events: &'a Arc<Events>,
    key: &'a str,
    began: Instant,
    is_sent: bool,
}

impl<'a> AcquisitionReport<'a> {
    pub(super) fn begin(events: &'a Arc<Events>, key: &'a str) -> Self {
        Self {
            events,
            key,
            began: Instant::now(),
            is_sent: false,
        }
    }

    /// Reports the grant, and makes the lease report the end of the hold.
    pub(super) fn granted(mut self, lease: &Lease) {
        self.is_sent = true;
        if !self.events.has_listeners() {
            return;
        }
        let granted = Instant::now();
        self.events.emit(Event::Acquisition(AcquisitionEvent {
            key: self.key,
            waited: granted - self.began,
            token: Some(lease.token),
            outcome: AcquisitionOutcome::Granted,
            error: None,
        }));
        // This comes last, so that the event of an early loss cannot overtake that of the grant.
        lease.observe(HoldReport {
            events: self.events.clone(),
            runtime: Handle::current(),
            key: self.key.to_owned(),
            token: lease.token,
            granted,
        });
    }

    /// Reports the error, and returns it for the caller.
    pub(super) fn failed(mut self, error: Error) -> Error {
        self.is_sent = true;
        let event = without_grant(self.key, self.began.elapsed(), Some(&error));
        self.events.emit(event);
        error
    }
}

impl Drop for AcquisitionReport<'_> {
    fn drop(&mut self) {
        if self.is_sent || !self.events.has_listeners() {
            return;
        }
        let waited = self.began.elapsed();
        if thread::panicking() {
            // A listener must not run during unwinding, where a second panic can abort the process.
            let key = self.key.to_owned();
            let delivery = move |events: &Events| events.emit(without_grant(&key, waited, None));
            self.events.defer(Handle::try_current().ok(), delivery);
        } else {
            self.events.emit(without_grant(self.key, waited, None));
        }
    }
}

/// The event of an acquisition that failed with `error`, or that was cancelled if there is no error.
fn without_grant<'a>(key: &'a str, waited: Duration, error: Option<&'a Error>) -> Event<'a> {
    Event::Acquisition(AcquisitionEvent {
        key,
        waited,
        token: None,
        outcome: match error {
            None => AcquisitionOutcome::Cancelled,
            Some(Error::Busy) => AcquisitionOutcome::Busy,
            Some(Error::Deadlock(_)) => AcquisitionOutcome::Deadlock,
            Some(_) => AcquisitionOutcome::Error,
        },
        error,
    })
}
