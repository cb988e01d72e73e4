//! A lane is one way to hold and keep a lock, with its own locks and clients.

use crate::faults::history::Mode;

/// `lock.max-ttl`, and the ttl of renewals, in milliseconds.
pub(super) const MAX_TTL: u64 = 4_000;

/// The ttl of acquires. It is below [`MAX_TTL`], to detect a claim that leaves the provisional, capped lease in place.
pub(super) const TTL: u64 = 3_500;

pub(super) const CLIENTS_PER_LANE: usize = 3;

/// The hash tag of all keys, so that each change of a cluster concerns all lanes.
pub(super) const TAG: &str = "{crossed}";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    Plain,
    /// `LOCK.RACQUIRE`, with owner names that are reused between holds.
    Reentrant,
    /// Two readers and a writer.
    Shared,
    Permits,
    /// `LOCK.MACQUIRE` of the client's private lock together with the lane's lock.
    Several,
}

/// What a holder does while the topology changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Upkeep {
    /// Renews, re-enters and writes under a guard, wherever its lock is now.
    Active,
    /// Reaches no server, and relies on its lease.
    CutOff,
    /// Relies on `WATCHDOG` for as long as its connection is open.
    Watchdog,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Lane {
    /// The lane's index, which also identifies its lock and its counter.
    pub(super) index: usize,
    pub(super) style: Style,
    pub(super) upkeep: Upkeep,
}

const STYLES: [Style; 5] = [
    Style::Plain,
    Style::Reentrant,
    Style::Shared,
    Style::Permits,
    Style::Several,
];
const UPKEEPS: [Upkeep; 3] = [Upkeep::Active, Upkeep::CutOff, Upkeep::Watchdog];
pub(super) const LANES: usize = STYLES.len() * UPKEEPS.len();

impl Lane {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        (0..LANES).map(|index| Self {
            index,
            style: STYLES[index % STYLES.len()],
            upkeep: UPKEEPS[index / STYLES.len()],
        })
    }

    pub(super) fn mode(self, seat: usize) -> Mode {
        match self.style {
            Style::Shared if !self.is_writer(seat) => Mode::Shared,
            Style::Permits => Mode::Limit(CLIENTS_PER_LANE - 1),
            _ => Mode::Exclusive,
        }
    }

    /// Whether this client is the writer among readers.
    pub(super) fn is_writer(self, seat: usize) -> bool {
        self.style == Style::Shared && seat == CLIENTS_PER_LANE - 1
    }

    /// The locks that a client acquires. A cluster routes by the first, so the contended one is last.
    pub(super) fn locks(self, seat: usize) -> Vec<usize> {
        match self.style {
            Style::Several => vec![LANES * (seat + 1) + self.index, self.index],
            _ => vec![self.index],
        }
    }
}

pub(super) fn lock_name(key: usize) -> String {
    format!("{TAG}:lock:{key}")
}

pub(super) fn counter_name(key: usize) -> String {
    format!("{TAG}:counter:{key}")
}
