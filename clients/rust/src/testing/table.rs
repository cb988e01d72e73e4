//! Tracks the holders and waiters of each key, by the rules in `docs/reference/commands.md`. This
//! module does no I/O and reads no clock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use crate::protocol::{Mode, Queue, Reply};

/// The most requests that one owner may have in the queue of one lock, as on a real server.
const MAX_PLACES: usize = 100;
const RELEASE_MEMORY: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(super) struct Request {
    pub(super) owner: String,
    pub(super) id: String,
    pub(super) mode: Mode,
}

impl Request {
    pub(super) fn permits(&self) -> u64 {
        match self.mode {
            Mode::Limit { permits, .. } => permits.into(),
            Mode::Exclusive | Mode::Shared => 1,
        }
    }
}

pub(super) struct Hold {
    pub(super) request: Request,
    pub(super) token: u64,
    /// When the lease expires. `None` for a key that a test has occupied, which never expires.
    pub(super) end: Option<Instant>,
}

pub(super) struct Place {
    request: Request,
    channel: String,
    end: Instant,
}

#[derive(Default)]
pub(super) struct Entry {
    pub(super) holds: Vec<Hold>,
    pub(super) queue: VecDeque<Place>,
}

impl Entry {
    pub(super) fn is_exclusive(&self) -> bool {
        let first = self.holds.first();
        first.is_some_and(|hold| matches!(hold.request.mode, Mode::Exclusive))
    }

    fn owners(&self) -> impl Iterator<Item = &str> {
        self.holds.iter().map(|hold| hold.request.owner.as_str())
    }

    fn has_room_for(&self, request: &Request) -> bool {
        let limit = match request.mode {
            Mode::Exclusive => 1,
            Mode::Shared => u64::MAX,
            Mode::Limit { limit, .. } => limit.into(),
        };
        let taken: u64 = self.holds.iter().map(|hold| hold.request.permits()).sum();
        taken + request.permits() <= limit
            && !self.is_exclusive()
            && self.owners().all(|owner| owner != request.owner)
    }

    /// Whether a request at position `rank` in the queue must wait until every holder has left. A
    /// wait for a permit can end when any one holder leaves, so the server does not count it
    /// towards a deadlock.
    fn needs_all_holders(&self, request: &Request, rank: usize) -> bool {
        let ahead = self.queue.iter().take(rank).map(|place| &place.request);
        let mut modes = ahead.chain([request]).map(|request| request.mode);
        self.is_exclusive() || modes.any(|mode| matches!(mode, Mode::Exclusive))
    }

    fn blocks(&self, owner: &str) -> bool {
        self.places_of(owner)
            .any(|(rank, place)| self.needs_all_holders(&place.request, rank))
    }

    fn places_of(&self, owner: &str) -> impl Iterator<Item = (usize, &Place)> {
        let places = self.queue.iter().enumerate();
        places.filter(move |(_, place)| place.request.owner == owner)
    }
}

pub(super) enum Refusal {
    /// The request would deadlock. The text describes the cycle of waiting owners.
    Deadlock(String),
    QueueFull,
}

#[derive(Default)]
pub(super) struct Table {
    /// The state of each key that is held. `settle` removes the entries of free keys.
    entries: BTreeMap<String, Entry>,
    last_token: u64,
    /// The ids of withdrawn requests. They are remembered because a withdrawal can arrive before
    /// the request that it withdraws.
    withdrawn: BTreeSet<String>,
    /// When each recent hold was released, with its token and owner.
    released: VecDeque<(Instant, u64, String)>,
    /// The undelivered notifications of each channel. Each is the id of a queued request that has
    /// been granted.
    messages: BTreeMap<String, VecDeque<String>>,
}

impl Table {
    /// Removes expired leases and queue entries, and grants locks to the next waiters. Call this
    /// before every other method.
    pub(super) fn settle(&mut self, now: Instant) {
        self.entries.retain(|_, entry| {
            entry
                .holds
                .retain(|hold| hold.end.is_none_or(|end| now < end));
            entry.queue.retain(|place| now < place.end);
            while let Some(place) = entry.queue.pop_front() {
                if !entry.has_room_for(&place.request) {
                    entry.queue.push_front(place);
                    break;
                }
                let messages = self.messages.entry(place.channel).or_default();
                messages.push_back(place.request.id.clone());
                self.last_token += 1;
                // The grant lasts as long as the queue entry would have, until the waiter repeats
                // its request and so starts the real lease.
                entry.holds.push(Hold {
                    request: place.request,
                    token: self.last_token,
                    end: Some(place.end),
                });
            }
            !entry.holds.is_empty()
        });
    }

    /// The earliest time at which an expiring lease or queue entry may let a waiter get its lock.
    pub(super) fn next_expiry(&self) -> Option<Instant> {
        let ends = self.entries.values().filter_map(|entry| {
            let leases = entry.holds.iter().filter_map(|hold| hold.end);
            Some(leases.fold(entry.queue.front()?.end, Instant::min))
        });
        ends.min()
    }

    pub(super) fn take_message(&mut self, channel: &str) -> Option<String> {
        self.messages.get_mut(channel)?.pop_front()
    }

    pub(super) fn held_keys(&self) -> Vec<String> {
        self.entries.keys().cloned().collect()
    }

    pub(super) fn get(&self, key: &str) -> Option<&Entry> {
        self.entries.get(key)
    }

    /// Handles a `LOCK.ACQUIRE`. If `ttl` is `None`, the lease never expires.
    pub(super) fn acquire(
        &mut self,
        key: &str,
        request: Request,
        ttl: Option<Duration>,
        queue: Queue<'_>,
        now: Instant,
    ) -> Result<Reply, Refusal> {
        let end = ttl.map(|ttl| now + ttl);
        let entry = self.entries.entry(key.to_owned()).or_default();
        let is_copy = |earlier: &Request| earlier.id == request.id;
        if let Some(hold) = entry.holds.iter_mut().find(|hold| is_copy(&hold.request)) {
            hold.end = end;
            return Ok(Reply::Granted(hold.token));
        }
        if self.withdrawn.contains(&request.id) {
            return Ok(Reply::Ended);
        }
        if matches!(queue, Queue::Leave) {
            self.withdrawn.insert(request.id.clone());
        }
        if entry.queue.is_empty() && entry.has_room_for(&request) {
            self.last_token += 1;
            let token = self.last_token;
            entry.holds.push(Hold {
                request,
                token,
                end,
            });
            return Ok(Reply::Granted(token));
        }
        let Queue::Join { keep, channel } = queue else {
            entry.queue.retain(|place| !is_copy(&place.request));
            return Ok(Reply::Busy);
        };
        let rank = entry.queue.iter().position(|place| is_copy(&place.request));
        let place = Place {
            request,
            channel: channel.to_owned(),
            end: now + keep,
        };
        match rank {
            Some(rank) => entry.queue[rank] = place,
            None => self.join(key, place)?,
        }
        Ok(Reply::Queued)
    }

    fn join(&mut self, key: &str, place: Place) -> Result<(), Refusal> {
        let (entry, owner) = (&self.entries[key], &place.request.owner);
        if (entry.owners().any(|holder| holder == owner)
            || entry.needs_all_holders(&place.request, entry.queue.len()))
            && let Some(waits) = self.waits_leading_to(owner, owner, key, &mut BTreeSet::new())
        {
            return Err(Refusal::Deadlock(waits));
        }
        if entry.places_of(owner).count() >= MAX_PLACES {
            return Err(Refusal::QueueFull);
        }
        let entry = self.entries.entry(key.to_owned()).or_default();
        entry.queue.push_back(place);
        Ok(())
    }

    /// Searches for a chain of waiting owners that leads from `waiter`, through the holders of
    /// `key`, to the owner `goal`. Returns a description of that chain.
    fn waits_leading_to<'a>(
        &'a self,
        goal: &str,
        waiter: &str,
        key: &str,
        seen: &mut BTreeSet<&'a str>,
    ) -> Option<String> {
        self.get(key)?.owners().find_map(|holder| {
            let wait = format!("{waiter} waits for {key} held by {holder}");
            if holder == goal {
                return Some(wait);
            }
            if !seen.insert(holder) {
                return None;
            }
            let entries = self.entries.iter();
            let rest = entries
                .filter(|(_, entry)| entry.blocks(holder))
                .find_map(|(next, _)| self.waits_leading_to(goal, holder, next, seen))?;
            Some(format!("{wait}, {rest}"))
        })
    }

    /// Sets when a hold expires, which serves both to renew and to release it. Returns whether the
    /// hold exists, or `None` if the lock is free.
    pub(super) fn end_at(
        &mut self,
        key: &str,
        owner: &str,
        token: u64,
        end: Instant,
    ) -> Option<bool> {
        let mut holds = self.entries.get_mut(key)?.holds.iter_mut();
        let hold = holds.find(|hold| hold.token == token && hold.request.owner == owner);
        Some(hold.map(|hold| hold.end = Some(end)).is_some())
    }

    /// Releases a hold. Like the module, this gives the same answer to a copy of the request, which
    /// follows when a call of `release` is cancelled.
    pub(super) fn release(
        &mut self,
        key: &str,
        owner: &str,
        token: u64,
        now: Instant,
    ) -> Option<bool> {
        let expired = self
            .released
            .partition_point(|(time, ..)| *time + RELEASE_MEMORY <= now);
        self.released.drain(..expired);
        let exists = self.end_at(key, owner, token, now);
        if exists == Some(true) {
            self.released.push_back((now, token, owner.to_owned()));
            return exists;
        }
        let mut released = self.released.iter();
        let is_copy = released.any(|(_, earlier, name)| *earlier == token && name == owner);
        is_copy.then_some(true).or(exists)
    }

    /// Ends all holds of a key, and returns their tokens.
    pub(super) fn revoke(&mut self, key: &str) -> Vec<u64> {
        let entry = self.entries.get_mut(key).into_iter();
        let holds = entry.flat_map(|entry| entry.holds.drain(..));
        holds.map(|hold| hold.token).collect()
    }
}
