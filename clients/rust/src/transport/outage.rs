//! An outage of a server or quorum is logged once, however many wait, and its cause is looked for.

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
    /// Whether a request has failed without any other getting a reply, and the server has not
    /// answered since.
    is_down: bool,
    /// When the server answered again after it was last down.
    recovered: Option<Instant>,
    is_reported: bool,
    last_diagnosis: Option<Instant>,
    /// Why a new connection failed, if no reply has come since.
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
    pub(super) fn time_with_replies_since(&self, began: Instant) -> Duration {
        let state = locked(&self.0);
        match (state.last_reply, state.recovered) {
            _ if state.is_down => Duration::ZERO,
            (Some(last), None) => last.saturating_duration_since(began),
            (Some(last), Some(recovered)) if last > recovered + ATTEMPT_TIMEOUT => {
                last.saturating_duration_since(began.max(recovered))
            }
            _ => Duration::ZERO,
        }
    }

    pub(super) fn end(&self) {
        let mut state = locked(&self.0);
        state.recover();
        state.last_reply = Some(Instant::now());
        (state.is_reported, state.diagnosis) = (false, None);
    }

    pub(super) fn diagnosis(&self) -> Option<RedisError> {
        locked(&self.0).diagnosis.clone()
    }

    /// Returns true once in a lookup interval at most, and only if a request that was sent at
    /// `began` has had no reply since, nor has any other.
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

    /// Opens a connection to see why that fails. Cluster connections and connection managers of
    /// redis-rs reconnect for longer than a caller waits, and say nothing meanwhile.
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
