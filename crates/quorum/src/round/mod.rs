//! A round: one client request, sent to all nodes in parallel and decided by their replies.
//!
//! A [`Round`] consumes replies and returns the steps to take. The caller sends each [`Message`] with a timeout, and
//! keeps passing in replies after the round is decided. It must send a round's messages to each node in order. The
//! network may still lose, delay, reorder or duplicate them.
//!
//! A majority is always counted among the *configured* nodes, so the two sides of a partition cannot both have one.
//!
//! # What a node does
//!
//! A node stores the owner, token, attempt and lease of each hold. The attempt is the id of the round that acquired it.
//! The node also keeps `highest`, an upper bound on the tokens that it has stored for the lock.
//!
//! The node handles each message as follows:
//!
//! - [`Vote`](Message::Vote): returns `Granted` with `max(token, highest + 1)` if the lock is available in the
//!   requested mode and no conflicting waiter is ahead. If this attempt already holds it, returns `Granted` with the
//!   stored token, and the lease restarts. Otherwise returns `Refused`.
//! - [`Settle`](Message::Settle): returns `Granted(to)` if this attempt holds the lock with `from` or `to`. The token
//!   becomes `to`, even if that is lower, and the lease restarts. Otherwise returns `Refused`, *even if the lock is
//!   free*.
//! - [`Unvote`](Message::Unvote): ends the attempt and releases its hold, including re-entries.
//! - [`Renew`](Message::Renew): returns `Renewed`, which restarts the lease, `NotYours` or `NoLock`. A single-server
//!   hold gives `NotYours`, and other readers' shares give `NoLock`.
//! - [`Relock`](Message::Relock): grants the lock with exactly this token and attempt, if it is available in the
//!   requested mode and less than `within` has passed on the node's clock since its `NoLock`.
//! - [`Release`](Message::Release): returns `Released`, which ends the hold's attempt, `NotYours` or `NoLock`. A
//!   single-server hold gives `NotYours`.
//!
//! `Vote` and `Relock` for a recently ended attempt are `Refused`.
//!
//! A node that may have lost its data replies [`Failed`](NodeReply::Failed) to `Vote`, `Settle` and `Relock` until the
//! longest allowed `ttl` has passed, or `LOCK.QUIET END` ends the wait. It then raises `highest` to the current time.
//!
//! **Restarting a lease never shortens it.** A renewal with a shorter `ttl` can fail although nodes have executed it.
//! The client then still relies on its earlier, longer lease.
//!
//! # Why no hold is left behind
//!
//! A node outside the majority can receive a release before the `Settle` or even the `Vote`, and then finds no hold
//! with that token. So a release continues after its outcome. The nodes that ended the hold report its attempt. If a
//! majority reports the same one, the other nodes get an `Unvote` for it, and refuse its later messages.
//!
//! # Why tokens rise
//!
//! The coordinator picks the highest token among the first majority of grants, and gives the client the lock only after
//! a majority has stored that token. Any two majorities overlap, so the next acquire includes a node that knows the
//! token and grants a higher one.
//!
//! A late message must not restore a token after another owner has had the lock, or a renewal could find a majority for
//! it. A late `Vote` can get the old token only on nodes outside the later owner's majority, which are too few. A late
//! `Settle` changes a token only if the hold still has `from`. If that hold has ended and a late `Vote` has created it
//! again, its token is higher than `from`. A late `Relock` is refused because its time limit has passed on the node's
//! own clock.
//!
//! A node that lost its data has forgotten its tokens. Tokens still rise, provided that no forgotten token was ahead of
//! the clocks by more than the time for which the node refused to vote.

mod member;
mod message;
mod nodes;
mod validity;

pub(crate) use member::Member;
pub use message::{Counts, Message, NodeReply, Outcome, Request, Step};
pub use nodes::{MAX_NODES, NodeSet, Nodes};
pub use validity::validity;

use super::attempt::Attempt;
use lock::time::MonotonicMicros;
use lock::token::Token;
use validity::longest_validity;

/// The phase of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Stage {
    /// The round is undecided.
    Open,
    /// A majority has granted the lock, but with different tokens. The round waits until a majority stores this token.
    Settling(Token),
    /// The client was told that it has the lock, under this token and attempt.
    Held(Token, Attempt),
    /// The client was told that a majority ended the hold of this attempt.
    Ended(Attempt),
    /// The round is finished, and further replies cause no steps.
    Over,
}

/// What depends on the outstanding replies of a round. It determines how long the round waits for slow nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stake {
    /// Little is lost by giving up on slow nodes, as in an acquire that no majority has granted yet.
    Nothing,
    /// The outstanding replies decide what the client is told, but no holder loses its lock if they never arrive. An
    /// example is an undecided release.
    Reply,
    /// The outstanding replies can affect whether a holder keeps its lock, as in a renewal.
    Lease,
}

/// The state machine for one round of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Round {
    pub(crate) request: Request,
    pub(crate) nodes: Nodes,
    /// When the round began. No message was sent before this time.
    pub(crate) start: MonotonicMicros,
    /// The state of each node, by index.
    pub(crate) members: Vec<Member>,
    pub(crate) stage: Stage,
    /// Whether [`Round::withdraw`] has undone some votes early, so that this round must not grant the lock.
    is_withdrawn: bool,
}

impl Round {
    /// Creates a round, and returns the steps that send its first message to every node. They must not be sent before
    /// `now`, because the lock's validity is counted from that time.
    pub fn new(request: Request, nodes: Nodes, now: MonotonicMicros) -> (Self, Vec<Step>) {
        let round = Self {
            request,
            nodes,
            start: now,
            members: vec![Member::Asked; nodes.count()],
            stage: Stage::Open,
            is_withdrawn: false,
        };
        let steps = round.to_all(request.message());
        (round, steps)
    }

    /// Records a node's reply, or its timeout as [`NodeReply::Unknown`].
    ///
    /// The reply is ignored unless the round is waiting for one from this node. Do not pass in the result of an
    /// `UNVOTE`, because it could be mistaken for the reply to the `VOTE`.
    pub fn replied(&mut self, node: usize, reply: NodeReply, now: MonotonicMicros) -> Vec<Step> {
        let Some(member) = self.members.get_mut(node) else {
            return Vec::new();
        };
        let reply = match *member {
            Member::Replied(_) => return Vec::new(),
            Member::Asked => self.request.fitting(reply),
            Member::Settling => match (reply, self.stage) {
                (NodeReply::Granted(token), Stage::Settling(settled)) if token == settled => reply,
                (NodeReply::Refused | NodeReply::Unknown, _) => reply,
                _ => NodeReply::Failed,
            },
        };
        *member = Member::Replied(reply);
        match self.stage {
            Stage::Open | Stage::Settling(_) => self.advance(now),
            Stage::Held(token, attempt) => self.repair_late(node, token, attempt, now),
            Stage::Ended(attempt) => {
                let member = self.members.get(node);
                Vec::from_iter(member.and_then(|member| member.after_release(node, attempt)))
            }
            Stage::Over => Vec::new(),
        }
    }

    /// Fails an undecided round if it has taken so long that no time would be left of the lease. Call it at
    /// [`Round::deadline`].
    pub fn time_passed(&mut self, now: MonotonicMicros) -> Vec<Step> {
        match self.stage {
            Stage::Open | Stage::Settling(_) => self.advance(now),
            _ => Vec::new(),
        }
    }

    /// Undoes an acquire whose client disconnected before the reply. The round then produces no outcome.
    ///
    /// Renewals and releases continue, since the client wanted their effect.
    pub fn client_gone(&mut self) -> Vec<Step> {
        match self.request {
            Request::Acquire { attempt, .. } if self.stage != Stage::Over => {
                self.stage = Stage::Over;
                self.to_all(Message::Unvote { attempt })
            }
            _ => Vec::new(),
        }
    }

    /// Returns steps that send `UNVOTE` to `nodes` right behind this acquire's `VOTE`, without waiting for replies. The
    /// round then only discovers where the lock is free: it fails even if a majority grants the lock.
    pub fn withdraw(&mut self, nodes: NodeSet) -> Vec<Step> {
        let (Request::Acquire { attempt, .. }, Stage::Open) = (self.request, self.stage) else {
            return Vec::new();
        };
        self.is_withdrawn = true;
        let message = Message::Unvote { attempt };
        (0..self.nodes.count())
            .filter(|node| nodes.contains(*node))
            .map(|node| Step::Send { node, message })
            .collect()
    }

    /// Whether [`Round::withdraw`] has taken effect, so that this round cannot grant the lock.
    pub fn is_withdrawn(&self) -> bool {
        self.is_withdrawn
    }

    /// When the round began.
    pub fn start(&self) -> MonotonicMicros {
        self.start
    }

    /// Whether the round counts this node as having granted the lock. Returns false while it waits for the node's reply
    /// to a `SETTLE`.
    pub fn has_granted(&self, node: usize) -> bool {
        let member = self.members.get(node);
        member.is_some_and(|member| member.granted().is_some())
    }

    /// Whether the result recorded for this node is `Failed` or `Unknown`.
    pub fn has_failed(&self, node: usize) -> bool {
        let member = self.members.get(node);
        matches!(
            member,
            Some(Member::Replied(NodeReply::Failed | NodeReply::Unknown))
        )
    }

    /// Whether the outcome still depends on outstanding replies.
    pub fn is_undecided(&self) -> bool {
        matches!(self.stage, Stage::Open | Stage::Settling(_))
    }

    /// Classifies the round, to determine how long it waits for slow nodes.
    pub fn stake(&self) -> Stake {
        match (self.stage, self.request) {
            (Stage::Open, Request::Renew { .. }) => Stake::Lease,
            (Stage::Open, Request::Release { .. }) | (Stage::Settling(_), _) => Stake::Reply,
            _ => Stake::Nothing,
        }
    }

    /// When to call [`Round::time_passed`]. Returns `None` if the round is decided, or is a release, which has no
    /// `ttl`.
    pub fn deadline(&self) -> Option<MonotonicMicros> {
        if !self.is_undecided() {
            return None;
        }
        let longest = longest_validity(self.request.ttl()?).saturating_mul(1_000);
        Some(MonotonicMicros(self.start.0.saturating_add(longest)))
    }

    /// Whether the round is finished, so that further replies produce no steps. [`Round::client_gone`] may still
    /// produce steps, to undo a grant that was not delivered.
    #[cfg(test)]
    pub fn is_done(&self) -> bool {
        match self.stage {
            Stage::Open | Stage::Settling(_) => false,
            Stage::Held(..) | Stage::Ended(_) => !self.members.contains(&Member::Asked),
            Stage::Over => true,
        }
    }

    /// Decides the round if the replies so far allow it.
    fn advance(&mut self, now: MonotonicMicros) -> Vec<Step> {
        let elapsed = now.0.saturating_sub(self.start.0);
        let valid = self.request.ttl().map(|ttl| validity(ttl, elapsed));
        if valid == Some(None) {
            for member in &mut self.members {
                if !matches!(member, Member::Replied(_)) {
                    *member = Member::Replied(NodeReply::Unknown);
                }
            }
        }
        match self.request {
            Request::Acquire { attempt, .. } => self.acquire(attempt, valid.flatten()),
            Request::Renew { .. } => self.renew(valid.flatten()),
            Request::Release { .. } => self.release(),
        }
    }

    /// Advances an acquire: grants the lock, fails, or sends `SETTLE` to make the nodes agree on one token. `valid` is
    /// how many more milliseconds the client could rely on the lock, or `None` if that time has run out.
    fn acquire(&mut self, attempt: Attempt, valid: Option<u64>) -> Vec<Step> {
        let majority = self.nodes.majority();
        let Some(validity) = valid else {
            return self.fail(attempt);
        };
        if self.stage == Stage::Open {
            let granted = || self.members.iter().filter_map(Member::granted);
            if granted().count() >= majority
                && let Some(highest) = granted().max()
            {
                if self.is_withdrawn {
                    return self.fail(attempt);
                }
                self.stage = Stage::Settling(highest);
            }
        }
        let Stage::Settling(token) = self.stage else {
            return self.fail_if_clear(attempt);
        };
        let mut steps = Vec::new();
        if self.count(|member| member.granted() == Some(token)) >= majority {
            self.stage = Stage::Held(token, attempt);
            steps.push(Step::Reply(Outcome::Acquired { token, validity }));
        } else if self.count(Member::may_grant) < majority {
            return self.fail_if_clear(attempt);
        }
        for (node, member) in self.members.iter_mut().enumerate() {
            if let Some(from) = member.granted().filter(|granted| *granted != token) {
                *member = Member::Settling;
                let message = Message::Settle {
                    attempt,
                    from,
                    to: token,
                };
                steps.push(Step::Send { node, message });
            }
        }
        steps
    }

    /// Fails an acquire that can no longer win a majority, once the replies show whether the outcome is `NotAcquired`
    /// or `NoQuorum`.
    fn fail_if_clear(&mut self, attempt: Attempt) -> Vec<Step> {
        let majority = self.nodes.majority();
        let counts = self.counts(self.count(|member| member.granted().is_some()));
        let replied = counts.agreed + counts.refused;
        let is_clear = replied >= majority || replied + counts.outstanding < majority;
        if self.count(Member::may_grant) < majority && is_clear {
            self.fail(attempt)
        } else {
            Vec::new()
        }
    }

    /// Fails an acquire. Every node gets an `UNVOTE`, since even a silent one may have granted the lock.
    fn fail(&mut self, attempt: Attempt) -> Vec<Step> {
        self.stage = Stage::Over;
        let counts = self.counts(self.count(|member| member.granted().is_some()));
        let mut steps = self.to_all(Message::Unvote { attempt });
        let majority = self.nodes.majority();
        let is_too_late = counts.agreed >= majority && !self.is_withdrawn;
        let is_refused = !is_too_late && counts.agreed + counts.refused >= majority;
        steps.push(Step::Reply(if is_refused {
            Outcome::NotAcquired
        } else {
            Outcome::NoQuorum(counts)
        }));
        steps
    }

    /// Decides a renewal with `valid` milliseconds of validity left. A failed renewal releases nothing, because the
    /// client's previous lease may still be valid.
    fn renew(&mut self, valid: Option<u64>) -> Vec<Step> {
        let (agreed, hold) = most_frequent(&self.members.iter().filter_map(Member::renewed));
        let (Some((token, attempt)), true) = (hold, agreed >= self.nodes.majority()) else {
            return self.end_without_majority(agreed);
        };
        let Some(validity) = valid else {
            self.stage = Stage::Over;
            return vec![Step::Reply(Outcome::NoQuorum(self.counts(agreed)))];
        };
        self.stage = Stage::Held(token, attempt);
        let mut steps = vec![Step::Reply(Outcome::Renewed { token, validity })];
        steps.extend(
            self.members
                .iter()
                .enumerate()
                .filter_map(|(node, member)| member.repair(node, token, attempt, validity)),
        );
        steps
    }

    /// Decides a release. If a majority has ended the same hold, replies to the client and sends `UNVOTE` to the nodes
    /// that replied differently.
    fn release(&mut self) -> Vec<Step> {
        let (agreed, attempt) = most_frequent(&self.members.iter().filter_map(Member::released));
        let (Some(attempt), true) = (attempt, agreed >= self.nodes.majority()) else {
            return self.end_without_majority(agreed);
        };
        self.stage = Stage::Ended(attempt);
        let members = self.members.iter().enumerate();
        let ends = members.filter_map(|(node, member)| member.after_release(node, attempt));
        [Step::Reply(Outcome::Released)]
            .into_iter()
            .chain(ends)
            .collect()
    }

    /// Ends a renewal or release that lacks a majority, unless it has to wait for more replies.
    fn end_without_majority(&mut self, agreed: usize) -> Vec<Step> {
        let is_others = self.members.contains(&Member::Replied(NodeReply::NotYours));
        let counts = self.counts(agreed);
        let Some(outcome) = counts.without_majority(self.nodes, is_others) else {
            return Vec::new();
        };
        self.stage = Stage::Over;
        vec![Step::Reply(outcome)]
    }

    /// Returns the step, if any, that gives the majority's hold to a node that replied after the outcome. Nothing is
    /// sent once the lock's validity has run out, because another owner may have had the lock since.
    fn repair_late(
        &self,
        node: usize,
        token: Token,
        attempt: Attempt,
        now: MonotonicMicros,
    ) -> Vec<Step> {
        let elapsed = now.0.saturating_sub(self.start.0);
        let valid = self.request.ttl().and_then(|ttl| validity(ttl, elapsed));
        let (Some(validity), Some(member)) = (valid, self.members.get(node)) else {
            return Vec::new();
        };
        Vec::from_iter(member.repair(node, token, attempt, validity))
    }

    /// Tallies the replies, given the number of nodes that agreed.
    fn counts(&self, agreed: usize) -> Counts {
        let failed = self.count(|member| *member == Member::Replied(NodeReply::Failed));
        let unknown = self.count(|member| *member == Member::Replied(NodeReply::Unknown));
        let outstanding = self.count(|member| !matches!(member, Member::Replied(_)));
        let others = agreed + failed + unknown + outstanding;
        Counts {
            agreed,
            refused: self.nodes.count().saturating_sub(others),
            failed,
            unknown,
            outstanding,
        }
    }

    fn count(&self, is: impl Fn(&Member) -> bool) -> usize {
        self.members.iter().filter(|member| is(member)).count()
    }

    /// Returns the steps that send `message` to every node.
    fn to_all(&self, message: Message) -> Vec<Step> {
        (0..self.nodes.count())
            .map(|node| Step::Send { node, message })
            .collect()
    }
}

/// Returns the count and value of the most frequent item. The last one wins a tie.
fn most_frequent<T: Copy + PartialEq>(
    items: &(impl Iterator<Item = T> + Clone),
) -> (usize, Option<T>) {
    let count = |item| items.clone().filter(|other| *other == item).count();
    items
        .clone()
        .map(|item| (count(item), Some(item)))
        .max_by_key(|(count, _)| *count)
        .unwrap_or_default()
}
