//! Which Sentinels a server hears, and the latest failover that they know of.
//!
//! Each Sentinel publishes a hello on every server that it watches, every two seconds. The hello has the Sentinel's
//! config epoch, which rises with each failover.

use crate::failover::rule::SafetyRule;
use std::collections::BTreeMap;

/// The time in which each Sentinel says one hello.
pub(super) const ROUND_MS: u64 = 2_300;
/// For how long a hello counts. One late hello must not raise the fence.
pub(super) const HEARING_MS: u64 = 5_000;
/// Old hellos arrive in one burst when a cut heals. One that comes this much later than its sender's first is fresh.
const FRESH_MS: u64 = 3_500;
/// The limit on remembered senders and epochs, which a client can invent.
const MAX_ENTRIES: usize = u8::MAX as usize;

/// A Sentinel's message `ip,port,run id,current epoch,name,primary's host,primary's port,config epoch`.
pub(super) struct Hello<'m> {
    address: String,
    run_id: &'m str,
    /// The last election that its sender knows of, whether or not that has led to a failover.
    pub(super) election: u64,
    pub(super) epoch: u64,
}

impl<'m> Hello<'m> {
    pub(super) fn parse(message: &'m [u8]) -> Option<Self> {
        let fields: Vec<&str> = str::from_utf8(message).ok()?.splitn(8, ',').collect();
        let [ip, port, run_id, election, _, _, _, epoch] = *fields else {
            return None;
        };
        Some(Self {
            address: format!("{ip}:{port}"),
            run_id,
            election: election.parse().ok()?,
            epoch: epoch.parse().ok()?,
        })
    }
}

/// A Sentinel that was heard from `first` to `last`, without a gap in between.
#[derive(Clone, Debug)]
struct Sender {
    address: String,
    run_id: String,
    first: u64,
    last: u64,
    /// The highest in that time.
    epoch: u64,
}

/// The recent hellos. Times are milliseconds on the monotonic clock.
#[derive(Clone, Debug, Default)]
pub(super) struct Hearing {
    senders: Vec<Sender>,
    /// When each epoch was last heard. Sentinels that monitor a server under several names have several.
    epochs: BTreeMap<u64, u64>,
    updated_at: Option<u64>,
    /// Slow commands delay both a hello and the reply that its Sentinel waits for, so hellos count that much longer.
    pub(super) slack_ms: u64,
}

impl Hearing {
    /// A hello gets the time of the last turn, so that a burst has one time, however slowly the server reads it. Returns
    /// false before the first turn.
    pub(super) fn record(&mut self, hello: &Hello<'_>) -> bool {
        let Some(at) = self.updated_at else {
            return false;
        };
        self.epochs.insert(hello.epoch, at);
        if self.epochs.len() > MAX_ENTRIES {
            self.epochs.pop_first();
        }
        // A Sentinel with a new file has a new run id, and one on several networks has several addresses.
        let is_same = |it: &&mut Sender| {
            it.run_id == hello.run_id
                || it.address == hello.address && SafetyRule::SameSentinel.is_enforced()
        };
        if let Some(sender) = self.senders.iter_mut().find(is_same) {
            (sender.last, sender.epoch) = (at, sender.epoch.max(hello.epoch));
        } else if self.senders.len() < MAX_ENTRIES {
            self.senders.push(Sender {
                address: hello.address.clone(),
                run_id: hello.run_id.to_owned(),
                first: at,
                last: at,
                epoch: hello.epoch,
            });
        }
        true
    }

    /// Forgets old hellos. A write pause holds up the next ones.
    pub(super) fn begin_turn(&mut self, turn_ms: u64, is_write_paused: bool, now: u64) {
        let paused_ms = if is_write_paused { ROUND_MS } else { 0 };
        self.slack_ms = (self.slack_ms.saturating_sub(turn_ms))
            .max(SafetyRule::SlowTurns.or_zero(2 * turn_ms))
            .max(SafetyRule::PausedHellos.or_zero(paused_ms));
        self.updated_at = Some(now);
        let counts =
            |at: u64| now - at < HEARING_MS + self.slack_ms || !SafetyRule::Silence.is_enforced();
        self.senders.retain(|sender| counts(sender.last));
        self.epochs.retain(|_, at| counts(*at));
    }

    pub(super) fn highest_epoch(&self) -> Option<u64> {
        self.epochs.keys().next_back().copied()
    }

    pub(super) fn heard(&self) -> usize {
        self.senders.len()
    }

    pub(super) fn heard_since(&self, at: u64) -> usize {
        self.senders.iter().filter(|it| it.last >= at).count()
    }

    pub(super) fn heard_with(&self, epoch: u64) -> usize {
        self.senders.iter().filter(|it| it.epoch >= epoch).count()
    }

    /// How many Sentinels have sent a hello that cannot have waited in a socket.
    pub(super) fn heard_afresh(&self) -> usize {
        let least_ms = SafetyRule::FreshHellos.or_zero(FRESH_MS);
        let is_fresh = |it: &&Sender| it.last - it.first >= least_ms;
        self.senders.iter().filter(is_fresh).count()
    }
}
