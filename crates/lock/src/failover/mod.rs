//! Decides whether a primary knows every lock that is held, and so may grant locks.
//!
//! A primary that lost contact with its replicas may have been replaced; [`Isolation`] detects that. After a planned
//! failover, a [`Proof`] from the old primary ends the new primary's quiet time. The reasoning is that a primary
//! outside a quiet time knows every lock. If its successor has its whole replication history, and no third server can
//! have granted in between, the successor knows them too. See `docs/contributing/design/failover.md`.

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

/// The limit on a proof's age plus the clock offset between the old and the new primary. An inherited lease can expire
/// this much too early.
const MAX_CLOCK_OFFSET_MS: u64 = 500;

/// The state of a server's last role change. It is never persisted, because an old file could be loaded again later.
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
    /// The replication id of the first primary that this server followed after its demotion, and when it began to.
    successor: Option<(ReplicationId, Now)>,
}

#[derive(Clone, Copy, Debug)]
struct Promotion {
    at: Now,
    max_gap_ms: u64,
    /// The time from the promotion until the server first had its majority.
    gap_ms: Option<u64>,
}

/// A primary at the moment of its demotion.
#[derive(Clone, Copy, Debug)]
pub struct OldPrimary {
    pub end: Position,
    pub highest_token: u64,
    /// Whether it was in a quiet time. A [doubt](crate::quiet::Doubt) does not count, since a primary loses its
    /// replicas in every failover.
    pub is_quiet: bool,
    pub has_max_ttl: bool,
    /// Whether it was demoted inside `MULTI`. The writes of that transaction are not yet included in the offset.
    pub is_in_transaction: bool,
}

/// The promoted primary that verifies a proof.
#[derive(Clone, Copy, Debug)]
pub struct NewPrimary {
    pub id: ReplicationId,
    /// Its position in the old primary's replication stream when it was promoted.
    pub inherited: Position,
}

/// The settings that determine how soon a third primary could grant. They are assumed equal on all servers.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    pub quiet_ms: u64,
    /// How long a primary keeps counting a replica that has left.
    pub lag_ms: u64,
    pub needed_replicas: u64,
}

impl Timing {
    /// The longest safe gap between the old primary losing its majority and the new primary gaining one.
    ///
    /// If more than one replica is needed, the other servers can form a majority under a third primary. Its quiet time
    /// can start `lag_ms` before the old primary notices, and it can keep granting for `lag_ms` after its replicas have
    /// joined the new primary.
    fn max_gap_ms(self) -> u64 {
        if self.needed_replicas > 1 && Rule::LagMargin.applies() {
            self.quiet_ms.saturating_sub(self.lag_ms.saturating_mul(2))
        } else {
            self.quiet_ms
        }
    }
}

impl Failover {
    /// Records that this primary has enough replicas to write. Call it several times a second while that is true.
    pub fn saw_majority(&mut self, quiet: Quiet, now: Now) {
        let may_be_stale = quiet.is_recovering_from_stall(now) || self.isolation.is_in_doubt();
        if may_be_stale && Rule::FreshMajority.applies() {
            return;
        }
        self.majority_at = Some(now);
        if let Some(promotion) = &mut self.promotion {
            let gap_ms = elapsed_ms(promotion.at, now);
            promotion.gap_ms.get_or_insert(gap_ms);
        }
    }

    /// Records that this replica is in sync with its primary.
    pub fn synced(&mut self) {
        self.has_synced = true;
    }

    /// Records a promotion to primary.
    pub fn promoted(&mut self, timing: Timing, now: Now) {
        self.demotion = None;
        self.promotion = Some(Promotion {
            at: now,
            max_gap_ms: timing.max_gap_ms(),
            gap_ms: None,
        });
    }

    /// Records that this server was pointed at a new primary. It may have been a replica already.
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

    /// Records the replication id that this replica now follows.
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

    /// Verifies a proof. On success the quiet time may end, and later tokens exceed the old primary's.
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
        // The old and the new primary's gaps overlap, so their sum bounds the total without comparing their clocks.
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

/// Whether a primary that restarts with a complete AOF knows every lock. It does not if it needs replicas outside a
/// cluster: one of them may have been promoted while it was down.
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

/// The elapsed time on whichever clock advanced more. The wall clock can be set back, and the monotonic clock stops
/// while a virtual machine is paused.
fn elapsed_ms(from: Now, to: Now) -> u64 {
    let wall = to.wall.0.saturating_sub(from.wall.0);
    let monotonic = to.monotonic.0.saturating_sub(from.monotonic.0);
    wall.max(monotonic).div_ceil(1_000)
}
