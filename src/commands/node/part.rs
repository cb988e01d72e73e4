//! Helpers shared by the `LOCK.NODE` messages.

use super::DB;
use crate::clock::{clocks, wall_clock};
use crate::error::Error;
use crate::keys::ServerKeyspace;
use crate::locks::Locks;
use crate::quiet::{admit_quorum_request, check_quorum_ttl};
use crate::reply;
use lock::engine::observe_stored_token;
use lock::keyspace::{Keyspace, LockEvent};
use lock::lease::{Deadline, Ttl};
use lock::name::Lock;
use lock::record::{Owner, RequestIdBuf};
use lock::refusal::Refusal;
use lock::rules::{LockState, Requester, StateAfterRelease};
use lock::time::Now;
use lock::token::{Token, TokenGenerator};
use module_api::{Arg, Context, Reply};
use quorum::node::{Ballot, Found, Node, Place, Voted, Waiter};

/// Access to this node's copy of a quorum lock, for the duration of one command.
pub(super) struct NodeLock<'c, 'm> {
    ctx: Context<'c>,
    lock: Lock<'c>,
    pub(super) keys: ServerKeyspace<'c>,
    pub(super) module_state: &'m mut Locks,
    pub(super) now: Now,
}

impl<'c, 'm> NodeLock<'c, 'm> {
    /// Opens the lock at `key`. If it has become free, it is first offered to the clients that wait for it on this
    /// server.
    pub(super) fn open_after_hand_overs(
        ctx: Context<'c>,
        module: &'m mut Locks,
        key: Arg<'c>,
    ) -> Self {
        let (mut keys, lock) =
            ServerKeyspace::with_key_argument(ctx, key, &module.journal, &module.eviction);
        let now = clocks();
        module.engine.run_pending_hand_overs(&mut keys, lock, now);
        Self {
            ctx,
            lock,
            keys,
            module_state: module,
            now,
        }
    }

    /// The request id stored for `owner` in a shared lock, if any.
    pub(super) fn request_id_of_share(&mut self, owner: Owner<'_>) -> Option<RequestIdBuf> {
        self.keys.request_id_of_share(self.lock, owner)
    }

    /// Reads the lock's state, and calls `decide` with it. Then notifies the coordinators whose waiting requests may
    /// now get the lock.
    pub(super) fn decide_and_notify<R>(
        &mut self,
        requester: Requester<'_>,
        decide: impl FnOnce(&mut Node, &Found<'_>, &mut TokenGenerator) -> R,
    ) -> Result<R, Error> {
        let (lock, now) = (self.lock, self.now);
        let state = self
            .keys
            .prune_and_read_state(lock, requester, now.wall.as_millis())?;
        let Locks {
            engine,
            quorum_node: node,
            ..
        } = &mut *self.module_state;
        observe_stored_token(&mut engine.token_generator, &state, now);
        if let Some(token) = state.highest_token() {
            // A restart erases the in-memory record of voted tokens. Restore it from the stored lock.
            engine.token_generator.record_vote(lock, token, now.wall);
        }
        let found = Found {
            lock,
            state: &state,
            is_queued: engine.waits.waiter_count(lock) > 0,
            now,
        };
        let decision = decide(node, &found, &mut engine.token_generator);
        let peak = &mut engine.stats.waiters_peak;
        *peak = (*peak).max(engine.waits.len() + node.waiters());
        self.module_state.notify_quorum_coordinators(self.ctx);
        Ok(decision)
    }

    /// Removes `owner`'s hold, and emits the release event.
    pub(super) fn remove_hold(
        &mut self,
        owner: Owner<'_>,
        token: Option<Token>,
        remainder: StateAfterRelease,
    ) {
        let (engine, keys) = (&mut self.module_state.engine, &mut self.keys);
        engine.stats.releases += 1;
        keys.emit_event(self.lock, LockEvent::Released);
        engine.apply_release(keys, self.lock, owner, token, remainder, self.now);
    }

    /// Releases the lock at a client's request: records how long it was held, and then calls `remove_hold`. Undoing a
    /// vote calls `remove_hold` directly, so that it is left out of the hold time statistics.
    pub(super) fn release(&mut self, owner: Owner<'_>, token: Token, remainder: StateAfterRelease) {
        let monitor = &mut self.module_state.engine.monitor;
        monitor.record_release(self.lock, owner, token, self.now);
        self.remove_hold(owner, Some(token), remainder);
    }

    /// Sets the deadline of `owner`'s lease, and emits the renewal event. If `deadline` is `None`, the lease is left
    /// unchanged.
    pub(super) fn renew(&mut self, owner: Owner<'_>, token: Token, deadline: Option<Deadline>) {
        let (engine, keys) = (&mut self.module_state.engine, &mut self.keys);
        if let Some(deadline) = deadline {
            keys.set_lease_deadline(self.lock, owner, deadline);
        }
        keys.emit_event(self.lock, LockEvent::Renewed);
        engine.on_lease_changed(keys, self.lock, Some(token), deadline, self.now);
    }

    /// Applies this node's `decision` on a vote to the lock's key. The reply is the token, or nil if the node refused.
    pub(super) fn apply_vote(
        &mut self,
        ballot: &Ballot<'_>,
        decision: Voted,
    ) -> Result<Reply, Error> {
        let owner = ballot.owner;
        let request = ballot.as_acquire().request_id;
        let token = match decision {
            Voted::Granted(token, write) => {
                self.module_state.engine.stats.votes += 1;
                self.keys
                    .store_grant(self.lock, owner, request, token, &write);
                self.keys.emit_event(self.lock, LockEvent::Acquired);
                token
            }
            Voted::Kept(token, deadline) => {
                self.renew(owner, token, deadline);
                token
            }
            Voted::Settled(token, write) => {
                self.keys
                    .store_grant(self.lock, owner, request, token, &write);
                self.renew(owner, token, None);
                token
            }
            Voted::Refused => {
                self.module_state.engine.stats.refused_votes += 1;
                return Ok(Reply::Nil);
            }
            Voted::NoTokenLeft => return Err(Refusal::NoTokenLeft.into()),
        };
        Ok(reply::token(token))
    }
}

/// Converts a `PLACE` argument, which gives a request's position in a quorum lock's queue, into a `Waiter`.
pub(super) fn waiter_of_place(place: arguments::Place<'_>) -> Waiter {
    let since = place.since;
    let channel = place.id.into();
    Waiter {
        place: Place { since, channel },
        keep_ms: place.keep_ms,
    }
}

/// If `LOCK.RELEASE` or `LOCK.MRELEASE` has freed a quorum lock, drops the node's in-memory copies of its leases, and
/// notifies the next waiters.
///
/// Call it only after a successful release. A key that is merely missing may have expired early because the clock
/// jumped, and then the node must still honour its vote for the holder.
pub(in crate::commands) fn free_released_quorum_lock(
    ctx: Context<'_>,
    module: &mut Locks,
    keys: &mut ServerKeyspace<'_>,
    lock: Lock<'_>,
    owner: Owner<'_>,
    now: Now,
) {
    if lock.db == DB
        && module.quorum_node.remembers(lock)
        && let Ok(LockState::Free) =
            keys.prune_and_read_state(lock, Requester::for_owner(owner), now.wall.as_millis())
    {
        module.quorum_node.key_deleted(lock, now);
        module.notify_quorum_coordinators(ctx);
    }
}

/// Checks that this node may vote, that `ttl` is within `lock.quorum-max-ttl`, and that the token is not implausibly
/// far ahead of this node's clock. Tokens are based on timestamps.
pub(super) fn check_vote_preconditions(
    module: &mut Locks,
    (token, name): (Token, &'static str),
    ttl: Ttl,
) -> Result<(), Error> {
    if TokenGenerator::is_too_far_ahead(token, wall_clock()) {
        return Err(Error::TokenAhead(name));
    }
    check_quorum_ttl(module, ttl)?;
    admit_quorum_request(module)
}
