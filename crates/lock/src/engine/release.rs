//! Releasing locks.

use super::{Engine, SLICE, check_key_types, observe_stored_token};
use crate::keyspace::{Keyspace, LockEvent};
use crate::name::Lock;
use crate::queue::Client;
use crate::record::{Owner, RequestId};
use crate::refusal::Refusal;
use crate::replays::{RecordedResult, RequestKey};
use crate::rules::{self, ReleaseDecision, ReleaseOrRenewResult, Requester, StateAfterRelease};
use crate::time::Now;
use crate::token::Token;

impl<C: Client> Engine<C> {
    /// Releases one of `owner`'s holds. If that frees the lock or a share, it is offered to the waiters.
    pub fn release(
        &mut self,
        keys: &mut impl Keyspace,
        lock: Lock<'_>,
        owner: Owner<'_>,
        token: Option<Token>,
        request: Option<RequestId<'_>>,
        now: Now,
    ) -> Result<ReleaseOrRenewResult, Refusal> {
        self.steps_left = SLICE;
        self.release_in_slice(keys, lock, owner, token, request, now)
    }

    /// Releases one hold of each lock. Releases nothing if any key has the wrong type.
    pub fn release_all(
        &mut self,
        keys: &mut impl Keyspace,
        locks: &[Lock<'_>],
        owner: Owner<'_>,
        now: Now,
    ) -> Result<Vec<ReleaseOrRenewResult>, Refusal> {
        check_key_types(keys, locks)?;
        self.steps_left = SLICE;
        let release = |lock: &Lock<'_>| self.release_in_slice(keys, *lock, owner, None, None, now);
        locks.iter().map(release).collect()
    }

    fn release_in_slice(
        &mut self,
        keys: &mut impl Keyspace,
        lock: Lock<'_>,
        owner: Owner<'_>,
        token: Option<Token>,
        request: Option<RequestId<'_>>,
        now: Now,
    ) -> Result<ReleaseOrRenewResult, Refusal> {
        let monotonic = now.monotonic.as_millis();
        if let Some(id) = request
            && let Some(RecordedResult::Release(done)) =
                self.replays.find(lock, owner, RequestKey::Release(id))
        {
            self.stats.retries += 1;
            return Ok(done);
        }
        self.run_pending_hand_overs_in_slice(keys, lock, now);
        let state =
            keys.prune_and_read_state(lock, Requester::for_owner(owner), now.wall.as_millis())?;
        observe_stored_token(&mut self.token_generator, &state, now);
        let decision = rules::release(&state, owner, token);
        let done = match decision {
            ReleaseDecision::Ended(ended, remainder) => {
                self.stats.releases += 1;
                // When the owner's last hold ends, remember its token, so that late duplicates get the right reply. A
                // duplicate release is matched by `TOKEN`, and a duplicate acquire by `REQID`. If neither option was
                // used, there is no need to remember the token.
                let may_return = token.is_some() || state.may_have_request_id();
                if let Some(ended) = ended.filter(|_| may_return && remainder.was_last_hold()) {
                    self.refuse_deferred_retries(keys, lock, owner, ended);
                    self.replays
                        .remember_released(lock, owner, ended, monotonic);
                    if request.is_some() && token.is_some() {
                        let (release, recorded) = (
                            RequestKey::ReleaseWithId(ended),
                            RecordedResult::Release(ReleaseOrRenewResult::Applied),
                        );
                        self.replays
                            .remember(lock, owner, release, recorded, monotonic);
                    }
                }
                if let Some(ended) = ended.filter(|_| remainder.was_last_hold()) {
                    self.monitor.record_release(lock, owner, ended, now);
                }
                keys.emit_event(lock, LockEvent::Released);
                self.apply_release(keys, lock, owner, ended, remainder, now);
                ReleaseOrRenewResult::Applied
            }
            missed => {
                // No hold matches the owner and token. The client may be resending a release whose reply was lost, and
                // should then get success again. Without a `REQID`, such a duplicate is recognised by its token.
                let is_done = token
                    .filter(|_| request.is_none())
                    .is_some_and(|token| self.replays.was_released_without_id(lock, owner, token));
                if is_done {
                    self.stats.retries += 1;
                    return Ok(ReleaseOrRenewResult::Applied);
                }
                self.stats.stale_releases += 1;
                self.count_if_lease_lost(lock, owner, token);
                if missed == ReleaseDecision::NoLock {
                    ReleaseOrRenewResult::NoLock
                } else {
                    ReleaseOrRenewResult::NotYours
                }
            }
        };
        if let Some(id) = request {
            let (release, recorded) = (RequestKey::Release(id), RecordedResult::Release(done));
            self.replays
                .remember(lock, owner, release, recorded, monotonic);
        }
        Ok(done)
    }

    /// Counts a failed release or renewal in `suspected_lost_leases` if it named a token, unless the holder is known to
    /// have released that hold itself. An earlier release with both `TOKEN` and `REQID` does not prove that, because an
    /// operator's forced release also has both options.
    pub(super) fn count_if_lease_lost(
        &mut self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        token: Option<Token>,
    ) {
        let is_lost =
            token.is_some_and(|token| !self.replays.was_released_without_id(lock, owner, token));
        self.stats.suspected_lost_leases += u64::from(is_lost);
    }

    /// Applies a release: stores what is left of the lock (`remainder`), and offers the lock to its waiters if this was
    /// the owner's last hold.
    pub fn apply_release(
        &mut self,
        keys: &mut impl Keyspace,
        lock: Lock<'_>,
        owner: Owner<'_>,
        token: Option<Token>,
        remainder: StateAfterRelease,
        now: Now,
    ) {
        if let Some(token) = token {
            self.unclaimed_grants.remove(token);
        }
        match remainder {
            StateAfterRelease::Free => {
                self.watches.end_watches_of_hold(lock, token);
                self.hand_over_or_delete(keys, lock, now);
            }
            StateAfterRelease::Record(put) => keys.put_record(lock, &put),
            StateAfterRelease::HashCount(holds) => keys.set_hash_count(lock, owner, holds),
            StateAfterRelease::OtherShares => {
                self.watches.end_watches_of_hold(lock, token);
                keys.remove_share(lock, owner);
                if let Some(name) = self.waits.contended_name(lock) {
                    self.offer_to_waiters(keys, &name, now);
                }
            }
        }
    }
}
