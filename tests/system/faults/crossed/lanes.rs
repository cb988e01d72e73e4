//! Defines the *lanes* of the test. A lane is a group of clients that compete for one lock, which no other lane uses.
//! There is one lane for each combination of a kind of lock ([`Style`]) and a way to keep its lease ([`Upkeep`]).

use crate::faults::history::Mode;

/// The servers' `lock.max-ttl`, in milliseconds. Renewals without `WATCHDOG` request this ttl.
pub(super) const MAX_TTL: u64 = 4_000;

/// The ttl of acquires, in milliseconds. A `QUEUE` waiter can get a provisional lease of [`MAX_TTL`], which its retry
/// shortens to this ttl. The two values differ so that the checker notices if the lease is not shortened.
pub(super) const TTL: u64 = 3_500;

pub(super) const CLIENTS_PER_LANE: usize = 3;

/// The hash tag of the lanes' locks and counters. It puts them in one slot, so that they migrate and fail over
/// together.
pub(super) const TAG: &str = "{crossed}";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    Plain,
    /// `LOCK.RACQUIRE`, with owner names that are reused between holds.
    Reentrant,
    /// Two clients acquire the lock with `SHARED`, and the third acquires it exclusively.
    Shared,
    Permits,
    /// `LOCK.MACQUIRE` of two locks: one that only this client uses, and the one that the clients compete for.
    Several,
}

/// What a holder does while the topology changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Upkeep {
    /// The holder keeps renewing and writing through `LOCK.GUARD`. With [`Style::Reentrant`], it also re-enters.
    Active,
    /// During `Phase::Change`, the holder stops renewing and writing, as if it were partitioned. It assumes that it has
    /// the lock until its lease ends.
    CutOff,
    /// The holder leaves renewals to `WATCHDOG`, and assumes that it has the lock while its connection is open.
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
            // The clients take one, two and three permits. Any two of them fit, but not all three.
            Style::Permits => Mode::Limit(5, seat + 1),
            _ => Mode::Exclusive,
        }
    }

    /// Whether the client with index `seat` is the one that locks exclusively in a [`Style::Shared`] lane.
    pub(super) fn is_writer(self, seat: usize) -> bool {
        self.style == Style::Shared && seat == CLIENTS_PER_LANE - 1
    }

    /// The indices of the locks that client number `seat` of this lane acquires. Normally that is just the lane's lock,
    /// for which all its clients compete. With [`Style::Several`], a lock that only this client uses comes first. A
    /// cluster routes a request by its first key, so this order tests waiting for a key that was not used for routing.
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
