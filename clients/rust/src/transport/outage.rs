//! Tracks the outages of a server or quorum. Each outage is logged once, however many callers wait,
//! and its cause is diagnosed with a new connection.

use std::sync::Mutex;
use std::time::Duration;

use redis::RedisError;
use tokio::time::Instant;

use crate::adapter::Dialer;
use crate::protocol::{ATTEMPT_TIMEOUT, LOOKUP_INTERVAL, timed_out};
use crate::runtime::{locked, within};

#[derive(Default)]
pub(crate) struct Outage(Mutex<State>);

#[derive(Default)]
struct State {
    last_reply: Option<Instant>,
    last_round_trip: Duration,
    /// See [`Outage::service_time`].
    service_time: Duration,
    /// Whether a request has failed without any other getting a reply, and the server has not
    /// answered since.
    is_down: bool,
    /// When the server answered again after it was last down.
    recovered: Option<Instant>,
    is_reported: bool,
    last_diagnosis: Option<Instant>,
    /// Why the diagnostic connection failed. The next reply from the server clears this.
    diagnosis: Option<RedisError>,
}

impl State {
    fn recover(&mut self) {
        if std::mem::take(&mut self.is_down) {
            self.recovered = Some(Instant::now());
        }
    }
}

impl Outage {
    /// Records that a request has failed. The server counts as down unless it has replied to
    /// another request since `began`.
    pub(super) fn note_failure(&self, began: Instant) {
        let mut state = locked(&self.0);
        state.is_down |= state.last_reply <= Some(began);
    }

    /// Records that the server has accepted a new connection.
    pub(super) fn note_reconnection(&self) {
        locked(&self.0).recover();
    }

    /// The time from `began`, or from the end of a later outage, to the server's last reply. It is
    /// zero for one attempt timeout after an outage, because requests that were sent during the
    /// outage can occupy their slots for that long.
    ///
    /// Without a later outage, stalls are left out too. `served` is the
    /// [`service_time`](Self::service_time) at `began`. That clock lags by a round trip when the
    /// link has become slow, which a lease that has sat out an outage cannot afford.
    pub(super) fn time_with_replies_since(&self, began: Instant, served: Duration) -> Duration {
        let state = locked(&self.0);
        let Some(last) = state.last_reply.filter(|_| !state.is_down) else {
            return Duration::ZERO;
        };
        match state.recovered {
            Some(recovered) if last <= recovered + ATTEMPT_TIMEOUT => Duration::ZERO,
            Some(recovered) if recovered > began => last - recovered,
            _ => last
                .saturating_duration_since(began)
                .min(state.service_time.saturating_sub(served)),
        }
    }

    /// A clock that runs only while the server replies at its usual pace. The gap before a reply
    /// counts for at most twice the previous round trip, which leaves out a stall that is too short
    /// to fail a request.
    pub(super) fn service_time(&self) -> Duration {
        locked(&self.0).service_time
    }

    /// Records the reply to a request that was sent at `began`.
    pub(super) fn end(&self, began: Instant) {
        let (mut state, now) = (locked(&self.0), Instant::now());
        state.recover();
        let gap = (now - state.last_reply.unwrap_or(now)).min(2 * state.last_round_trip);
        state.service_time += gap;
        (state.last_reply, state.last_round_trip) = (Some(now), now - began);
        (state.is_reported, state.diagnosis) = (false, None);
    }

    pub(super) fn diagnosis(&self) -> Option<RedisError> {
        locked(&self.0).diagnosis.clone()
    }

    /// Returns whether to open a diagnostic connection. That is done only if the server has not
    /// replied to any request since `began`, and at most once per `LOOKUP_INTERVAL`.
    pub(super) fn needs_diagnosis(&self, began: Instant) -> bool {
        let mut state = locked(&self.0);
        let is_due = state.last_reply < Some(began)
            && state
                .last_diagnosis
                .is_none_or(|last| last.elapsed() >= LOOKUP_INTERVAL);
        if is_due {
            state.last_diagnosis = Some(Instant::now());
        }
        is_due
    }

    /// Opens a new connection and records why that fails. The cluster connections and connection
    /// managers of redis-rs keep reconnecting for longer than a caller waits, and report no error
    /// meanwhile.
    pub(super) async fn diagnose(&self, dialer: &dyn Dialer) {
        let began = Instant::now();
        let record = |diagnosis| {
            let mut state = locked(&self.0);
            if state.last_reply < Some(began) {
                state.diagnosis = diagnosis;
            }
        };
        record(self.diagnosis().or_else(|| dialer.unfinished_handshake()));
        let address = dialer.address();
        record(match within(ATTEMPT_TIMEOUT, dialer.dial()).await {
            Ok(_) => None,
            Err(error) if error.is_timeout() => dialer.unfinished_handshake(),
            Err(error) => Some(timed_out(format!("cannot connect to {address}: {error}"))),
        });
    }

    /// Logs the cause of an outage once. Nothing is logged if the server has replied to another
    /// request since the failed one `began`.
    pub(crate) fn report(&self, began: Instant, cause: &RedisError) {
        let mut state = locked(&self.0);
        if !state.is_reported && state.last_reply < Some(began) {
            state.is_reported = true;
            drop(state);
            log::warn!("cannot reach the server, still waiting: {cause}");
        }
    }
}
