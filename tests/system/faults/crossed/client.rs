//! A test client that repeatedly acquires a lock, works under it and releases it. Its [`Lane`] determines which lock it
//! uses, and how.

use std::thread;
use std::time::Duration;

use testkit::Raw;
use testkit::random::Random;

use super::lanes::{Lane, MAX_TTL, Style, TTL, Upkeep};
use super::requests::{Acquire, Requests};
use super::stage::{Phase, Seat, Stage};
use crate::faults::history::{MS, Outcome};

/// The `QUEUE` time in milliseconds, which is longer than any lease.
const KEEP: u64 = 2 * MAX_TTL;

/// The maximum re-entry depth.
const MAX_COUNT: usize = 3;

/// A hold, as its owner sees it.
struct Held {
    token: i64,
    count: usize,
    /// When the successful acquire request was sent. For a grant announced by a `NOTIFY` message, this is the first
    /// attempt that may have been granted.
    sent: u64,
    /// When the lease ends by the client's clock. Ignored once `watched` is set.
    deadline: u64,
    /// The connection that asked for `WATCHDOG`.
    watched: Option<Raw>,
}

/// The error for a client that has lost its lock, or can no longer be sure that it holds it.
struct Lost;

pub(super) struct Client<'a> {
    stage: &'a Stage,
    lane: Lane,
    seat: usize,
    random: Random,
    requests: Requests<'a>,
}

impl<'a> Client<'a> {
    pub(super) fn new(stage: &'a Stage, lane: Lane, seat: usize, random: Random) -> Self {
        let requests = Requests::new(stage, lane, seat);
        Self {
            stage,
            lane,
            seat,
            random,
            requests,
        }
    }

    pub(super) fn run(mut self) {
        let mut id = self.stage.next_id();
        while self.stage.phase() != Phase::Stop
            && let Some(held) = self.acquire(id)
        {
            let port = self.requests.port();
            // Trust the release only if the client is still on the same server. After a failover, the new primary may
            // have missed a release and still count a hold.
            let is_released = self.hold(held).is_ok() && self.requests.port() == port;
            let steps_aside = self.seat(|seat| {
                seat.is_pinned = false;
                seat.steps_aside
            });
            while self.pause() && self.seat(|seat| seat.steps_aside) {}
            // After a clean release, some clients keep their owner name, so that they meet their own stale lock if a
            // failover loses the release. In the first arm the request id is kept too, and the next acquire looks like
            // a retry. In the second arm it looks like a re-entry.
            match self.lane.style {
                Style::Plain | Style::Shared | Style::Permits if is_released && steps_aside => {
                    continue;
                }
                Style::Reentrant if is_released => {}
                _ => self.requests.change_owner(),
            }
            id = self.stage.next_id();
        }
    }

    /// Retries an acquire until it is granted. Randomly chooses to poll, or to wait with `BLOCK`, `QUEUE` or both,
    /// sometimes with `NOTIFY`. Returns `None` if the run ends first.
    fn acquire(&mut self, id: u32) -> Option<Held> {
        let queues = self.lane.style != Style::Several && self.random.chance(50);
        let mut acquire = Acquire {
            id,
            block: self.random.pick(&[None, None, Some(100), Some(400)]),
            keep: queues.then_some(KEEP),
            ..Acquire::default()
        };
        if queues && self.random.chance(60) {
            acquire.inbox = self.requests.subscribe();
        }
        loop {
            let sent = self.stage.clock.now();
            if let Some(token) = self.requests.acquire(&mut acquire) {
                // `QUEUE` cannot be combined with `WATCHDOG`. After a `QUEUE` request, `hold` starts the watchdog with
                // `LOCK.RENEW ... WATCHDOG` instead.
                let is_watched = self.lane.upkeep == Upkeep::Watchdog && !queues;
                let watched = is_watched.then(|| self.requests.take_connection());

                return Some(Held {
                    token,
                    count: 1,
                    sent,
                    deadline: sent + TTL * MS,
                    watched,
                });
            }
            if !self.pause() {
                return None;
            }
            if let Some((token, deadline)) = self.requests.take_message(&mut acquire) {
                let sent = acquire.pending_since.unwrap_or(sent);
                return Some(Held {
                    token,
                    count: 1,
                    sent,
                    deadline,
                    watched: None,
                });
            }
            if queues && acquire.block.is_none() {
                // The server may already have granted the lock to the queued request. Record that lease for the checker
                // before the next retry restarts it.
                self.requests.read_lease();
            }
        }
    }

    fn hold(&mut self, mut held: Held) -> Result<(), Lost> {
        self.requests.read_lease();
        while self.lane.upkeep == Upkeep::Watchdog && held.watched.is_none() {
            self.check_lease(&mut held)?;
            if succeeded(self.requests.watch(held.token))? {
                held.watched = Some(self.requests.take_connection());
            } else if !self.pause() {
                return Err(Lost);
            }
        }
        self.stage.note_grant(self.lane, self.seat, held.sent);
        self.work(&mut held)?;
        while self.pause() && self.seat(|seat| seat.is_pinned) {
            if self.lane.upkeep == Upkeep::Active || self.stage.phase() != Phase::Change {
                self.work(&mut held)?;
            } else {
                self.check_lease(&mut held)?;
            }
        }
        while held.count > 0 {
            self.check_lease(&mut held)?;
            if succeeded(self.requests.release(held.token))? {
                held.count -= 1;
            } else if held.watched.is_some() || !self.pause() {
                // The release failed. A `WATCHDOG` holder gives up instead of retrying: dropping `held` closes its
                // connection, which stops the renewals and lets the lease expire.
                return Err(Lost);
            }
        }
        Ok(())
    }

    /// Does one step of work as the holder: renews the lease unless `WATCHDOG` does, and increments the counter through
    /// `LOCK.GUARD`. A reentrant client may also add or release a nested hold.
    fn work(&mut self, held: &mut Held) -> Result<(), Lost> {
        self.check_lease(held)?;
        let sent = self.stage.clock.now();
        if held.watched.is_none() && confirmed(self.requests.renew(held.token))? {
            held.deadline = sent + MAX_TTL * MS;
        }
        confirmed(self.requests.increment(held.token))?;
        if self.lane.style == Style::Reentrant {
            if held.count < MAX_COUNT && self.random.chance(50) {
                held.count += usize::from(succeeded(self.requests.reenter(held.token))?);
            } else if held.count > 1 {
                held.count -= usize::from(succeeded(self.requests.release(held.token))?);
            }
        }
        Ok(())
    }

    /// Returns `Lost` if the client can no longer rely on its hold. A `WATCHDOG` hold counts until its connection
    /// fails, and any other hold until its deadline.
    fn check_lease(&self, held: &mut Held) -> Result<(), Lost> {
        let is_held = match &mut held.watched {
            Some(connection) => succeeded(self.requests.ping(connection))?,
            None => self.stage.clock.now() < held.deadline,
        };
        is_held.then_some(()).ok_or(Lost)
    }

    /// Increments this client's progress counter, and sleeps briefly to keep the load low. Returns false if the run has
    /// ended.
    fn pause(&mut self) -> bool {
        self.seat(|seat| seat.steps += 1);
        thread::park_timeout(Duration::from_millis(self.random.pick(&[5, 50, 100, 200])));
        self.stage.phase() != Phase::Stop
    }

    fn seat<R>(&self, access: impl FnOnce(&mut Seat) -> R) -> R {
        access(&mut self.stage.state().seats[self.lane.index][self.seat])
    }
}

/// Whether a holder's request succeeded. Fails with `Lost` if there was no reply, or the lock was not held.
fn succeeded(outcome: Outcome) -> Result<bool, Lost> {
    match outcome {
        Outcome::Answer(1) | Outcome::Granted(_) | Outcome::Value(_) => Ok(true),
        Outcome::Refused => Ok(false),
        _ => Err(Lost),
    }
}

/// Like [`succeeded`], but tolerates a missing reply. For requests that do not change the hold count.
fn confirmed(outcome: Outcome) -> Result<bool, Lost> {
    match outcome {
        Outcome::Unknown => Ok(false),
        outcome => succeeded(outcome),
    }
}
