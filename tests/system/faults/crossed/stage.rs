//! The state that clients share with the thread that changes the topology, and how that thread
//! steers them.

use std::fmt::{Debug, Display};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use testkit::random::Random;

use super::lanes::{CLIENTS_PER_LANE, LANES, Lane, MAX_TTL, Upkeep};
use crate::faults::check::check;
use crate::faults::history::{Clock, History, Loss, MS};
use crate::faults::run::describe;

/// How long a condition may take: several quiet times.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Servers, and the changes that can happen to them.
pub(super) trait Layout {
    type Change: Copy + Debug + 'static;
    const NAME: &str;
    const CHANGES: &[Self::Change];

    /// The port of the primary.
    fn port(&self) -> u16;

    /// Makes a change. Afterwards all servers are back, and locks are granted again.
    fn make(&mut self, change: Self::Change, stage: &Stage, random: &mut Random);
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// Holders release after a few requests.
    #[default]
    Churn,
    /// New holders are pinned: they keep their locks.
    Pin,
    /// The topology changes. Pinned holders act by their [`Upkeep`].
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
    /// Where the clients of each lane send their requests.
    pub(super) ports: [u16; CLIENTS_PER_LANE],
    pub(super) seats: [[Seat; CLIENTS_PER_LANE]; LANES],
    pub(super) history: History,
    /// Replies that no server should give.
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

    /// A new number for an owner or a request.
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

    /// Adds a line to the timeline that a failure shows.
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

    /// Puts one client of each lane on the other side of a partition.
    pub(super) fn send_some_to(&self, port: u16) {
        self.state().ports[CLIENTS_PER_LANE - 1] = port;
    }

    /// Records that the writes from then until now may be lost.
    pub(super) fn may_lose_writes_since(&self, from: u64) {
        let to = self.clock.now();
        self.log(format!("writes since {} ms may be lost", from / MS));
        self.state().history.losses.push(Loss { from, to });
    }

    /// Records a grant with its request's send time. In [`Phase::Pin`], also pins the holder.
    pub(super) fn note_grant(&self, lane: Lane, seat: usize, sent: u64) {
        let mut state = self.state();
        let is_pinned = state.phase == Phase::Pin && !lane.is_writer(seat);
        let seat = &mut state.seats[lane.index][seat];
        (seat.granted_at, seat.is_pinned) = (sent, is_pinned);
    }

    /// Waits until every lane has a holder that keeps its lock.
    pub(super) fn pin_holders(&self) {
        self.enter(Phase::Pin);
        self.wait_for_lanes("a holder", |_, seats| {
            seats.iter().any(|seat| seat.is_pinned)
        });
    }

    /// Makes the pinned holder release to another client, in all [`Upkeep::CutOff`] lanes and about half of the others.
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

    /// Begins a change while every lane has a holder. Returns the time.
    pub(super) fn begin_change(&self) -> u64 {
        self.pin_holders();
        self.enter(Phase::Change);
        self.log("every lane has a holder");
        self.clock.now()
    }

    /// Whether leases that were current at `began` have enough time left to overlap with a wrong grant.
    pub(super) fn leases_still_run(&self, began: u64) -> bool {
        self.clock.now() < began + MAX_TTL * MS * 3 / 4
    }

    /// Waits for new grants in the lanes without active holders, then unpins all holders and waits for a grant in every
    /// lane.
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

    /// Waits for a new grant in each of these lanes.
    pub(super) fn wait_for_grants(&self, is_wanted: impl Fn(Lane) -> bool) {
        let now = self.clock.now();
        self.wait_for_lanes("a grant", |lane, seats| {
            !is_wanted(lane) || seats.iter().any(|seat| seat.granted_at > now)
        });
    }

    /// Waits until every client has begun and finished another step.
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

    /// The violations so far.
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

/// Waits for a condition that can take longer than a quiet time.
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
