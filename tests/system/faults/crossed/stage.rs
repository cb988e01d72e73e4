//! The state shared between the client threads and the thread that changes the topology. That thread uses it to direct
//! the clients and to wait for their progress.

use std::fmt::{Debug, Display};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use testkit::random::Random;

use super::lanes::{CLIENTS_PER_LANE, LANES, Lane, MAX_TTL, Upkeep};
use crate::faults::check::check;
use crate::faults::history::{Clock, History, Loss, MS};
use crate::faults::run::describe;

/// The timeout for waiting on a condition. It is several times as long as the pause in grants after a failover.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A deployment of servers, with the topology changes that the test can apply to it.
pub(super) trait Layout {
    type Change: Copy + Debug + 'static;
    const NAME: &str;
    const CHANGES: &[Self::Change];

    /// The port of the primary.
    fn port(&self) -> u16;

    /// Applies `change`. When this returns, all servers are running and locks are being granted again.
    fn make(&mut self, change: Self::Change, stage: &Stage, random: &mut Random);
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// Each client releases its lock after a few requests, so the locks keep changing hands.
    #[default]
    Churn,
    /// A client that acquires a lock is *pinned*: it tries to keep the lock until the test unpins it. The exclusive
    /// client of a shared lock is never pinned.
    Pin,
    /// The topology is changing. Clients that are keeping a lock behave as their [`Upkeep`] specifies.
    Change,
    Stop,
}

/// The shared state of one client.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seat {
    pub(super) is_pinned: bool,
    /// Whether the client should release its lock, and not acquire again until after the failover.
    pub(super) steps_aside: bool,
    pub(super) steps: usize,
    /// When the client sent its last successful acquire.
    granted_at: u64,
}

#[derive(Default)]
pub(super) struct State {
    phase: Phase,
    /// The port to which a client sends its requests, indexed by the client's position in its [`Lane`].
    pub(super) ports: [u16; CLIENTS_PER_LANE],
    pub(super) seats: [[Seat; CLIENTS_PER_LANE]; LANES],
    pub(super) history: History,
    /// Descriptions of unexpected error replies. Any entry fails the test.
    pub(super) unexpected: Vec<String>,
    pub(super) grants_by_message: usize,
    last_id: u32,
}

pub(super) struct Stage {
    name: &'static str,
    pub(super) clock: Clock,
    state: Mutex<State>,
}

/// Stops the clients when it is dropped, so that a failed test ends.
pub(super) struct StopOnDrop<'a>(&'a Stage);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.enter(Phase::Stop);
    }
}

impl Stage {
    pub(super) fn new(name: &'static str, port: u16) -> Self {
        let state = State {
            ports: [port; CLIENTS_PER_LANE],
            ..State::default()
        };
        Self {
            name,
            clock: Clock::start(),
            state: Mutex::new(state),
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn stop_on_drop(&self) -> StopOnDrop<'_> {
        StopOnDrop(self)
    }

    /// Returns a unique number for use in an owner name, request id or channel name.
    pub(super) fn next_id(&self) -> u32 {
        let mut state = self.state();
        state.last_id += 1;
        state.last_id
    }

    pub(super) fn phase(&self) -> Phase {
        self.state().phase
    }

    fn enter(&self, phase: Phase) {
        self.state().phase = phase;
    }

    /// Prints a timestamped line, which the test harness shows if the test fails.
    #[allow(clippy::print_stderr, reason = "the test harness captures it")]
    pub(super) fn log(&self, event: impl Display) {
        eprintln!("{}, {} ms: {event}", self.name, self.clock.now() / MS);
    }

    pub(super) fn send_all_to(&self, port: u16) {
        self.log(format!("clients go to port {port}"));
        let mut state = self.state();
        state.ports.fill(port);
        for seat in state.seats.as_flattened_mut() {
            seat.steps_aside = false;
        }
    }

    /// Directs the last client of each [`Lane`] to `port`, which is on the other side of a partition.
    pub(super) fn send_some_to(&self, port: u16) {
        self.state().ports[CLIENTS_PER_LANE - 1] = port;
    }

    /// Records that a failover may have lost the writes made between `from` and now.
    pub(super) fn may_lose_writes_since(&self, from: u64) {
        let to = self.clock.now();
        self.log(format!("writes since {} ms may be lost", from / MS));
        self.state().history.losses.push(Loss { from, to });
    }

    /// Records that a client acquired its lock with a request sent at `sent`. In [`Phase::Pin`], also tells the client
    /// to keep the lock, unless it is the exclusive client of a shared lock.
    pub(super) fn note_grant(&self, lane: Lane, seat: usize, sent: u64) {
        let mut state = self.state();
        let is_pinned = state.phase == Phase::Pin && !lane.is_writer(seat);
        let seat = &mut state.seats[lane.index][seat];
        (seat.granted_at, seat.is_pinned) = (sent, is_pinned);
    }

    /// Enters `Phase::Pin`, and waits until every [`Lane`] has a holder that has been told to keep its lock.
    pub(super) fn pin_holders(&self) {
        self.enter(Phase::Pin);
        self.wait_for_lanes("a holder", |_, seats| {
            seats.iter().any(|seat| seat.is_pinned)
        });
    }

    /// Tells one holder to release its lock in each [`Upkeep::CutOff`] lane, and in about half of the other lanes. Then
    /// waits until every [`Lane`] has a client that is keeping its lock.
    pub(super) fn replace_holders(&self, random: &mut Random) {
        for lane in Lane::all() {
            if lane.upkeep == Upkeep::CutOff || random.chance(50) {
                let seats = &mut self.state().seats[lane.index];
                if let Some(seat) = seats.iter_mut().find(|seat| seat.is_pinned) {
                    (seat.is_pinned, seat.steps_aside) = (false, true);
                }
            }
        }
        self.pin_holders();
    }

    /// Waits until every [`Lane`] has a holder, and enters [`Phase::Change`]. Returns the current time.
    pub(super) fn begin_change(&self) -> u64 {
        self.pin_holders();
        self.enter(Phase::Change);
        self.log("every lane has a holder");
        self.clock.now()
    }

    /// Whether leases that started at `began` are still running, with a safety margin. The checker can detect a second
    /// holder only during the lease of the first.
    pub(super) fn leases_still_run(&self, began: u64) -> bool {
        self.clock.now() < began + MAX_TTL * MS * 3 / 4
    }

    /// Checks that locks are granted again after a topology change. First waits for a new grant in each [`Lane`] whose
    /// holder does not renew its own lease. Then lets all holders release, and waits for a new grant in every lane.
    pub(super) fn end_change(&self) {
        self.log("the topology has changed");
        self.wait_for_grants(|lane| lane.upkeep != Upkeep::Active);
        self.unpin_holders();
        self.wait_for_grants(|_| true);
    }

    pub(super) fn unpin_holders(&self) {
        self.enter(Phase::Churn);
        for seat in self.state().seats.as_flattened_mut() {
            seat.is_pinned = false;
        }
    }

    /// Waits for a new grant in each [`Lane`] that `is_wanted` selects.
    pub(super) fn wait_for_grants(&self, is_wanted: impl Fn(Lane) -> bool) {
        let now = self.clock.now();
        self.wait_for_lanes("a grant", |lane, seats| {
            !is_wanted(lane) || seats.iter().any(|seat| seat.granted_at > now)
        });
    }

    /// Gives the clients time to act, by waiting until each has called `Client::pause` twice more.
    pub(super) fn let_clients_work(&self) {
        let before = self.state().seats;
        self.wait_for_lanes("requests", |lane, seats| {
            let mut pairs = seats.iter().zip(before[lane.index]);
            pairs.all(|(now, before)| now.steps >= before.steps + 2)
        });
    }

    fn wait_for_lanes(&self, what: &str, is_done: impl Fn(Lane, &[Seat]) -> bool) {
        let mut behind = None;
        let is_done = poll(|| {
            let seats = self.state().seats;
            behind = Lane::all().find(|lane| !is_done(*lane, &seats[lane.index]));
            behind.is_none()
        });
        assert!(
            is_done,
            "timed out waiting for {what} in {behind:?}\n{}",
            self.report()
        );
    }

    pub(super) fn assert_no_violations(&self) {
        let is_right = {
            let state = self.state();
            check(&state.history).is_empty() && state.unexpected.is_empty()
        };
        assert!(is_right, "{}", self.report());
        let requests = self.state().history.ops.len();
        self.log(format!("no violation in {requests} requests"));
    }

    /// Formats the violations and unexpected replies so far, for a failure message.
    pub(super) fn report(&self) -> String {
        let state = self.state();
        let found = describe(&check(&state.history), &state.unexpected);
        format!(
            "{}: {} requests, {found}",
            self.name,
            state.history.ops.len()
        )
    }
}

/// Polls until `is_done` returns true, and panics after [`TIMEOUT`]. For conditions too slow for `testkit::wait_until`.
pub(super) fn eventually(what: &str, is_done: impl FnMut() -> bool) {
    assert!(poll(is_done), "timed out waiting for {what}");
}

fn poll(mut is_done: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    while !is_done() {
        if start.elapsed() > TIMEOUT {
            return false;
        }
        thread::park_timeout(Duration::from_millis(20));
    }
    true
}
