//! State shared between the client thread and the fault injection thread.

use std::sync::atomic::{AtomicBool, AtomicU16, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use super::check::Rule;
use super::history::{Break, Clock, Leap};
use super::run::pace;
use testkit::waiters::LONG;
use testkit::{Server, wait_until};

/// The number of locks. The last few are also used in shared mode.
pub(super) const LOCKS: usize = 16;

pub(super) struct Stage {
    pub(super) clock: Clock,
    /// For each lock, the port to which clients send its requests.
    ports: [AtomicU16; LOCKS],
    breaks: Mutex<Vec<Break>>,
    leaps: Mutex<Vec<Leap>>,
    /// The port to which all clients must reconnect, or 0 if no move is pending.
    moves_to: AtomicU16,
    /// A counter that grows as the clients' requests complete. It paces the faults.
    done: AtomicUsize,
    is_over: AtomicBool,
    are_clients_resting: AtomicBool,
    /// The usual number of requests to let through between two faults.
    pace: usize,
    /// The ttl in milliseconds that most requests use.
    ttl: u64,
    /// The rules that the faults may break at any time.
    pub(super) waived: &'static [Rule],
}

impl Stage {
    /// Creates a stage with all locks on `server`.
    pub(super) fn new(server: &Server) -> Self {
        Self {
            clock: Clock::start(),
            ports: std::array::from_fn(|_| AtomicU16::new(server.port())),
            breaks: Mutex::default(),
            leaps: Mutex::default(),
            moves_to: AtomicU16::new(0),
            done: AtomicUsize::new(0),
            is_over: AtomicBool::new(false),
            are_clients_resting: AtomicBool::new(false),
            pace: pace(server.flavour()),
            ttl: longest_ttl(server),
            waived: &[],
        }
    }

    /// Makes most requests use this ttl.
    pub(super) fn with_ttl(mut self, ms: u64) -> Self {
        self.ttl = ms;
        self
    }

    pub(super) fn port(&self, key: usize) -> u16 {
        self.ports[key].load(Ordering::Relaxed)
    }

    /// Routes future requests for lock `key` to `port`.
    pub(super) fn send_to(&self, key: usize, port: u16) {
        self.ports[key].store(port, Ordering::Relaxed);
    }

    /// Routes future requests for all locks to `port`.
    pub(super) fn send_all_to(&self, port: u16) {
        (0..LOCKS).for_each(|key| self.send_to(key, port));
    }

    /// Runs `fault`, and records its time span so that the checker excuses locks that were lost during it.
    pub(super) fn may_end_holds<R>(&self, fault: impl FnOnce() -> R) -> R {
        let from = self.clock.now();
        let result = fault();
        let to = self.clock.now();
        let key = None;
        lock(&self.breaks).push(Break { key, from, to });
        result
    }

    /// Runs `work` while the clients send no new requests.
    pub(super) fn with_clients_resting<R>(&self, work: impl FnOnce() -> R) -> R {
        self.are_clients_resting.store(true, Ordering::Relaxed);
        let result = work();
        self.are_clients_resting.store(false, Ordering::Relaxed);
        result
    }

    pub(super) fn are_clients_resting(&self) -> bool {
        self.are_clients_resting.load(Ordering::Relaxed)
    }

    /// Makes all clients disconnect and switch to `port`, and waits until they have. The clients continue as new
    /// owners, so none expects the new server to know an unreplicated lock. No client connects to the new server until
    /// all have left the old one.
    pub(super) fn move_all_to(&self, port: u16) {
        self.moves_to.store(port, Ordering::Release);
        wait_until("the clients to hang up", || !self.are_all_to_move());
    }

    /// Whether `move_all_to` is waiting for all clients to disconnect.
    pub(super) fn are_all_to_move(&self) -> bool {
        self.moves_to.load(Ordering::Acquire) != 0
    }

    /// Completes `move_all_to` by routing all locks to the new port. The driver calls this once all clients have
    /// disconnected.
    pub(super) fn have_hung_up(&self) {
        self.send_all_to(self.moves_to.load(Ordering::Acquire));
        self.moves_to.store(0, Ordering::Release);
    }

    /// Runs `fault`, and records that it advanced the server's clock by `ms` milliseconds.
    pub(super) fn set_clock_ahead(&self, ms: u64, fault: impl FnOnce()) {
        let from = self.clock.now();
        fault();
        let to = self.clock.now();
        let by = ms * super::history::MS;
        lock(&self.leaps).push(Leap { from, to, by });
    }

    /// Removes and returns the faults and clock jumps recorded since the last call.
    pub(super) fn take_faults(&self) -> (Vec<Break>, Vec<Leap>) {
        let breaks = std::mem::take(&mut *lock(&self.breaks));
        (breaks, std::mem::take(&mut *lock(&self.leaps)))
    }

    pub(super) fn pace(&self) -> usize {
        self.pace
    }

    pub(super) fn ttl(&self) -> u64 {
        self.ttl
    }

    /// Waits for the usual gap between two faults, which is `self.pace` requests. Returns early if the round ends.
    pub(super) fn let_clients_work(&self) {
        self.wait_for_requests(self.pace);
    }

    /// Waits for `count` more requests to finish, or for the round to end. Panics if the clients make no progress.
    pub(super) fn wait_for_requests(&self, count: usize) {
        let mut done = self.done.load(Ordering::Relaxed);
        let end = done + count;
        while done < end && !self.is_over() {
            wait_until("the clients to do something", || {
                self.is_over() || self.done.load(Ordering::Relaxed) > done
            });
            done = self.done.load(Ordering::Relaxed);
        }
    }

    /// Waits for `ms` milliseconds.
    pub(super) fn wait_for_time(&self, ms: u64) {
        let end = self.clock.now() + ms * super::history::MS;
        wait_until("time to pass", || self.clock.now() >= end);
    }

    pub(super) fn count_done(&self, requests: usize) {
        self.done.fetch_add(requests, Ordering::Relaxed);
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    pub(super) fn set_over(&self, is_over: bool) {
        self.is_over.store(is_over, Ordering::Relaxed);
    }
}

/// The server's `lock.max-ttl`, or `LONG` if it has no limit.
fn longest_ttl(server: &Server) -> u64 {
    let setting = server.call("CONFIG GET lock.max-ttl");
    match setting.items()[1].as_text().parse() {
        Ok(0) => LONG.unsigned_abs(),
        ttl => ttl.expect("a number"),
    }
}

fn lock<T>(of: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    of.lock().unwrap_or_else(PoisonError::into_inner)
}
