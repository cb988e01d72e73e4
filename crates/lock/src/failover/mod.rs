//! Decides whether a primary knows every lock.
//!
//! One that was without its replicas [may not](isolation). After a planned failover, a proof ends the quiet time.
//! A primary that is not quiet knows every lock. If its successor has its whole replication history, and no third
//! server can have granted in between, the successor knows them too.
//! `docs/contributing/design/failover.md` has the argument.

mod isolation;
#[cfg(test)]
mod model;
mod proof;
mod rejection;
mod rule;

pub use isolation::{Isolation, Replication};
pub use proof::{Position, Proof, ReplicationId};
pub use rejection::Rejection;

use crate::fence::{Fence, Token};
use crate::quiet::Quiet;
use crate::time::Now;
use rule::Rule;

/// The limit on the age of a proof plus the offset between the two clocks, in milliseconds. An inherited lease can
/// end this much too early.
const MAX_CLOCK_OFFSET_MS: u64 = 500;

/// What a server remembers of its last change of role. It is never stored, because a file can be loaded twice.
#[derive(Clone, Copy, Debug, Default)]
pub struct Failover {
    pub isolation: Isolation,
    /// Whether this server has been in sync with a primary since it started.
    has_synced: bool,
    /// When this primary last had its majority.
    majority_at: Option<Now>,
    demotion: Option<Result<Demotion, Rejection>>,
    promotion: Option<Promotion>,
}

#[derive(Clone, Copy, Debug)]
struct Demotion {
    end: Position,
    highest_token: u64,
    majority_at: Now,
    /// The first other history that this server followed, and since when.
    successor: Option<(ReplicationId, Now)>,
}

#[derive(Clone, Copy, Debug)]
struct Promotion {
    at: Now,
    max_gap_ms: u64,
    /// How long it took to get a majority.
    gap_ms: Option<u64>,
}

/// A primary at the moment of its demotion.
#[derive(Clone, Copy, Debug)]
pub struct OldPrimary {
    pub end: Position,
    pub highest_token: u64,
    /// Leaving aside a [doubt](crate::quiet::Doubt): a primary loses its replicas in every failover.
    pub is_quiet: bool,
    pub has_max_ttl: bool,
    /// The writes of a transaction count towards the offset only when it ends.
    pub is_in_transaction: bool,
}

/// A primary that is shown a proof.
#[derive(Clone, Copy, Debug)]
pub struct NewPrimary {
    pub id: ReplicationId,
    /// How far it had replicated when it was promoted.
    pub inherited: Position,
}

/// The settings that say how soon a third server could grant. They are the same on all servers.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    pub quiet_ms: u64,
    /// For how long a primary counts a replica that has left.
    pub lag_ms: u64,
    pub needed_replicas: u64,
}

impl Timing {
    /// For how long neither the old nor the new primary may have had a majority.
    ///
    /// If the two are no majority by themselves, the others can follow a third primary. Its quiet time can begin one lag
    /// before the old primary notices, and it can grant for one lag after the new primary has won them over.
    fn max_gap_ms(self) -> u64 {
        if self.needed_replicas > 1 && Rule::LagMargin.applies() {
            self.quiet_ms.saturating_sub(self.lag_ms.saturating_mul(2))
        } else {
            self.quiet_ms
        }
    }
}

impl Failover {
    /// This primary has the replicas that it needs to write. Call it several times a second while that is so.
    pub fn saw_majority(&mut self, quiet: Quiet, now: Now) {
        let may_be_stale = quiet.is_looking_around(now) || self.isolation.is_in_doubt();
        if may_be_stale && Rule::FreshMajority.applies() {
            return;
        }
        self.majority_at = Some(now);
        if let Some(promotion) = &mut self.promotion {
            let gap_ms = elapsed_ms(promotion.at, now);
            promotion.gap_ms.get_or_insert(gap_ms);
        }
    }

    /// This replica is in sync with its primary.
    pub fn synced(&mut self) {
        self.has_synced = true;
    }

    /// This replica has become a primary.
    pub fn promoted(&mut self, timing: Timing, now: Now) {
        self.demotion = None;
        self.promotion = Some(Promotion {
            at: now,
            max_gap_ms: timing.max_gap_ms(),
            gap_ms: None,
        });
    }

    /// This server was told to follow another one. It may have been a replica already.
    pub fn demoted(&mut self, mut old: OldPrimary) {
        old.is_quiet |= self.isolation.has_strangers() && Rule::NoStrangers.applies();
        self.isolation.reset();
        self.promotion = None;
        if let Some(majority_at) = self.majority_at.take() {
            self.demotion = Some(Demotion::of(old, majority_at));
        } else if Rule::OnePrimary.applies() {
            self.demotion = None;
        }
    }

    /// This replica has the history `id` now.
    pub fn follows(&mut self, id: ReplicationId, now: Now) {
        if let Some(Ok(demotion)) = &mut self.demotion
            && id != demotion.end.id
            && (demotion.successor.is_none() || !Rule::OneSuccessor.applies())
        {
            demotion.successor = Some((id, now));
        }
    }

    /// The proof for this server's successor.
    pub fn proof(&self, now: Now) -> Result<Proof, Rejection> {
        let demotion = self.demotion.ok_or(Rejection::NotDemoted)??;
        let (successor, since) = demotion.successor.ok_or(Rejection::NotFollowing)?;
        Ok(Proof {
            end: demotion.end,
            successor,
            gap_ms: elapsed_ms(demotion.majority_at, since),
            highest_token: demotion.highest_token,
            time: now.wall,
        })
    }

    /// Decides whether the quiet time may end. If so, later tokens are above those of the old primary.
    pub fn accept(
        &mut self,
        proof: &Proof,
        new: NewPrimary,
        fence: &mut Fence,
        now: Now,
    ) -> Result<(), Rejection> {
        let promotion = self.promotion.ok_or(Rejection::NotPromoted)?;
        Rule::Synced.require(self.has_synced, Rejection::NotPromoted)?;
        Rule::Addressee.require(proof.successor == new.id, Rejection::OtherFailover)?;
        Rule::SameHistory.require(proof.end.id == new.inherited.id, Rejection::OtherHistory)?;
        let missing = proof.end.offset.saturating_sub(new.inherited.offset);
        Rule::WholeHistory.require(missing == 0, Rejection::MissingWrites(missing))?;

        Rule::Majority.require(promotion.gap_ms.is_some(), Rejection::NoMajority)?;
        // The two spans overlap, so their sum covers the gap without a comparison of clocks.
        let gap_ms = proof.gap_ms.saturating_add(promotion.gap_ms.unwrap_or(0));
        let max_ms = promotion.max_gap_ms;
        Rule::ShortGap.require(gap_ms < max_ms, Rejection::TooSlow { gap_ms, max_ms })?;

        let offset_ms = now.wall.0.abs_diff(proof.time.0).div_ceil(1_000);
        Rule::Clocks.require(
            offset_ms <= MAX_CLOCK_OFFSET_MS,
            Rejection::Clocks(offset_ms),
        )?;
        if let Some(token) = Token::new(proof.highest_token)
            && Rule::Tokens.applies()
        {
            fence.observe(token, now.wall);
        }
        Rule::Tokens.require(
            fence.highest() >= proof.highest_token,
            Rejection::TokenAhead,
        )?;
        self.isolation.vouched_for();
        Ok(())
    }
}

/// Whether a primary that starts with all of its own writes knows every lock. If its replicas could elect another one,
/// it does not: they connect anew, and it has never seen them.
pub fn trusts_own_file(needed_replicas: u64, is_in_cluster: bool) -> bool {
    needed_replicas == 0 || is_in_cluster || !Rule::RestartedPrimary.applies()
}

impl Demotion {
    fn of(old: OldPrimary, majority_at: Now) -> Result<Self, Rejection> {
        Rule::MaxTtl.require(old.has_max_ttl, Rejection::NotDemoted)?;
        Rule::NotQuiet.require(!old.is_quiet, Rejection::WasQuiet)?;
        Rule::NoTransaction.require(!old.is_in_transaction, Rejection::InTransaction)?;
        Ok(Self {
            end: old.end,
            highest_token: old.highest_token,
            majority_at,
            successor: None,
        })
    }
}

/// By the clock that went further: the wall clock can be set back, and the monotonic one stops with a virtual machine.
fn elapsed_ms(from: Now, to: Now) -> u64 {
    let wall = to.wall.0.saturating_sub(from.wall.0);
    let steady = to.steady.0.saturating_sub(from.steady.0);
    wall.max(steady).div_ceil(1_000)
}
