//! What commands, events and the passing of time do to locks and to those who wait for them.
//!
//! The engine knows everybody who waits, and reads and writes locks through a [`Keyspace`]. Each request is
//! decided by the [rules](super::rules) in one step with what follows from it: a release is the grant to the
//! next in the queue, and a request that finds a lock held stands in the queue when it is answered.
//!
//! Nothing here takes long. What many wait for is done in slices of [`SLICE`] steps, in order; the rest is due
//! [at once](Engine::next_wakeup), and the server serves others in between.

mod acquire;
mod deliver;
mod hand_over;
mod orphans;
mod reentry;
mod release;
mod renew;
mod requests;
mod timers;
mod waiting;
mod watching;

pub use requests::{Caller, Lease, Outcome, Request, Timeout, Wait};

use crate::announcements::Announcements;
use crate::deadlock::MAX_STEPS;
use crate::delivery::{InFlight, Undelivered};
use crate::fence::{Fence, Token};
use crate::keyspace::Keyspace;
use crate::lease::Ttl;
use crate::monitor::Monitor;
use crate::name::Lock;
use crate::queue::{Client, Limits, WaitTable};
use crate::quiet::{MaxTtl, Quiet};
use crate::record::Owner;
use crate::refusal::Refusal;
use crate::replays::Replays;
use crate::rules::{Asker, LockState};
use crate::stats::Stats;
use crate::time::Now;
use crate::unclaimed::Unclaimed;
use crate::users::Users;
use crate::watchdog::{Watch, WatchTable};

/// How many waiters, or leases, are dealt with in one go: a millisecond's work at most.
pub const SLICE: usize = 32;

/// See the [module](self).
#[derive(Debug)]
pub struct Engine<C: Client> {
    pub fence: Fence,
    /// Everybody who waits.
    pub waits: WaitTable<C>,
    /// The places that were kept when this server became a replica, until they are removed.
    retired: Vec<WaitTable<C>>,
    /// Holds that are renewed here for as long as their connection lives.
    pub watches: WatchTable,
    pub limits: Limits,
    /// When the search for a deadlock gives up. Only the model lowers it.
    pub(crate) max_search_steps: usize,
    pub max_ttl: MaxTtl,
    /// While it lasts nobody becomes a holder. Those who are renew and release as ever.
    pub quiet: Quiet,
    pub stats: Stats,
    pub monitor: Monitor,
    users: Users,
    pub replays: Replays,
    pub announcements: Announcements,
    unclaimed: Unclaimed,
    in_flight: InFlight,
    undelivered: Vec<Undelivered>,
    /// How many steps are left of the present slice.
    steps: usize,
    /// Whether waiters were sent to another server since the timer last began, so perhaps by the present transaction.
    has_redirected: bool,
}

impl<C: Client> Default for Engine<C> {
    fn default() -> Self {
        Self {
            fence: Fence::default(),
            waits: WaitTable::default(),
            retired: Vec::new(),
            watches: WatchTable::default(),
            // Until there are settings, nobody can wait.
            limits: Limits::default(),
            max_search_steps: MAX_STEPS,
            max_ttl: MaxTtl::default(),
            quiet: Quiet::default(),
            stats: Stats::default(),
            monitor: Monitor::default(),
            users: Users::default(),
            replays: Replays::default(),
            announcements: Announcements::default(),
            unclaimed: Unclaimed::default(),
            in_flight: InFlight::default(),
            undelivered: Vec::new(),
            steps: 0,
            has_redirected: false,
        }
    }
}

impl<C: Client> Engine<C> {
    /// Does what is due for a lock before a command looks at it: what the command finds is what the last one
    /// in the queue will have found, and nobody overtakes.
    pub fn catch_up(&mut self, keys: &mut impl Keyspace, lock: Lock<'_>, now: Now) {
        self.steps = SLICE;
        self.catch_up_in_slice(keys, lock, now);
    }

    /// See [`catch_up`](Self::catch_up).
    fn catch_up_in_slice(&mut self, keys: &mut impl Keyspace, lock: Lock<'_>, now: Now) {
        // In a cluster a command does not see the locks of other slots. The timer returns them in a moment.
        if !self.undelivered.is_empty() {
            self.return_undelivered(keys, Some(lock), now);
        }
        // While one owner has the lock alone, nobody who waits for it can be granted anything.
        if !self.waits.is_empty()
            && !keys.is_exclusive(lock)
            && let Some(name) = self.waits.name(lock)
        {
            self.offer(keys, &name, now);
        }
    }

    /// Makes sure that a lock may be granted, or renewed, for so long.
    fn check_ttl(&self, ttl: Ttl) -> Result<(), Refusal> {
        if self.max_ttl.allows(ttl) {
            Ok(())
        } else {
            Err(Refusal::TtlOverMax(self.max_ttl.millis()))
        }
    }

    /// Makes sure that no other primary is waiting for the leases of this one to end.
    fn check_confirmed(&self, now: Now) -> Result<(), Refusal> {
        if self.quiet.is_unconfirmed(now) {
            Err(Refusal::Unconfirmed)
        } else {
            Ok(())
        }
    }

    /// Makes sure that the watchdog may renew the leases of these locks for a client.
    fn check_watches(
        &mut self,
        ttl: Ttl,
        locks: &[Lock<'_>],
        caller: &impl Caller<Client = C>,
    ) -> Result<(), Refusal> {
        let user = caller.with_user(|name| self.users.named(name));
        self.watches
            .check_room(caller.client_id(), &user, ttl, locks)
    }

    /// Begins to renew the lease of a hold for as long as a connection lives.
    fn watch(
        &mut self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        token: Token,
        ttl: Ttl,
        now: Now,
        caller: &impl Caller<Client = C>,
    ) {
        let user = caller.with_user(|name| self.users.named(name));
        let watch = Watch::new(owner.into(), token, ttl, user);
        let steady = now.steady.as_millis();
        self.watches
            .watch(lock.into(), caller.client_id(), watch, steady);
    }
}

/// Makes sure that all keys are locks, or free.
fn check_types(
    keys: &mut impl Keyspace,
    locks: &[Lock<'_>],
    owner: Owner<'_>,
    now: Now,
) -> Result<(), Refusal> {
    for lock in locks {
        keys.state(*lock, Asker::of(owner), now.wall.as_millis())?;
    }
    Ok(())
}

/// Takes note of the tokens that a key has: later grants get higher ones.
pub fn observe(fence: &mut Fence, state: &LockState<'_>, now: Now) {
    if let Some(token) = state.highest_token() {
        fence.observe(token, now.wall);
    }
}
