//! Tracks which holds the server's RDB snapshot may have, since a start would bring those back after their release.

use crate::format::Hold;
use lock::time::UnixMicros;

/// A snapshot is known by its *mark*, a number that rises from one to the next. It has no hold with a higher token.
#[derive(Clone, Copy, Debug, Default)]
pub struct Snapshots {
    /// The mark of the snapshot on the disk is from the first of these to the second.
    saved: (u64, u64),
    begun: Option<Begun>,
}

/// A snapshot that may yet reach the disk. Most child processes save one, but not all.
#[derive(Clone, Copy, Debug)]
struct Begun {
    mark: u64,
    at_s: u64,
    /// The server's `rdb_last_save_time` before.
    last_save_s: u64,
}

impl Snapshots {
    /// The latest mark. The release of a token up to it needs a tombstone.
    pub fn mark(&self) -> u64 {
        self.begun.map_or(self.saved.1, |begun| begun.mark)
    }

    fn next_mark(&self, highest_token: u64, now: UnixMicros) -> u64 {
        highest_token.max(now.0).max(self.mark() + 1)
    }

    /// The server loads data of an unknown age.
    pub fn on_loading(&mut self, highest_token: u64, now: UnixMicros) {
        self.saved = (0, self.next_mark(highest_token, now));
        self.begun = None;
    }

    /// The server begins a `SAVE`, or has forked. `last_save_s` is its `rdb_last_save_time`.
    pub fn on_begun(&mut self, highest_token: u64, last_save_s: u64, now: UnixMicros) {
        let mark = self.next_mark(highest_token, now);
        self.on_ended(last_save_s);
        self.begun = Some(Begun {
            mark,
            at_s: now.0 / 1_000_000,
            last_save_s,
        });
    }

    /// Whether [`on_ended`](Self::on_ended) is still to be called.
    pub fn has_begun(&self) -> bool {
        self.begun.is_some()
    }

    /// No snapshot is being written any more.
    pub fn on_ended(&mut self, last_save_s: u64) {
        match self.begun.take() {
            Some(begun) if last_save_s != begun.last_save_s => {
                self.saved = (begun.mark, begun.mark);
            }
            // A second save within one second leaves no trace, so the disk may have either.
            Some(begun) if last_save_s >= begun.at_s => self.saved.1 = begun.mark,
            _ => {}
        }
    }

    /// Whether a snapshot may be from between the grant and the release of this hold.
    pub fn needs(&self, tombstone: &Hold<'_>) -> bool {
        let (granted, released) = (tombstone.record.token.get(), tombstone.released_at);
        let overlaps = |(first, last)| granted <= last && Some(first) <= released;
        overlaps(self.saved)
            || self
                .begun
                .is_some_and(|begun| overlaps((begun.mark, begun.mark)))
    }
}
