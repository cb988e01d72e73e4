//! One round: a request of a client, sent to all nodes at once, and what follows from their answers.
//!
//! A [`Round`] is told what each node answered, and says what to send and what to tell the client. The caller sends
//! each [`Message`] with a time-out of its own and passes on every answer, also those that nobody waits for any more.
//! The messages of a round to one node have to go out in the order in which they come from here. They may still be
//! lost, late or out of order, and a message that was sent again may arrive twice.
//!
//! A majority is always one of the nodes that are *configured*: two halves of a divided network must not both find a
//! majority among the nodes that they reach.
//!
//! # What a node does
//!
//! A node keeps the owner, the token, the attempt and the lease of each hold. An attempt is the name of the round that
//! brought the hold about. The node also knows the highest token that it has ever stored for each lock, whoever chose
//! it.
//!
//! | message | answer |
//! |---|---|
//! | [`Vote`](Message::Vote) | a free lock is granted under `max(token, highest + 1)`: `Granted`. If this attempt holds it already: `Granted` with the stored token, and the lease starts again. Otherwise `Refused` |
//! | [`Settle`](Message::Settle) | if this attempt holds the lock under `from` or `to`, `to` becomes its token, even if that is lower, and the lease starts again: `Granted(to)`. Otherwise, *also if the lock is free*, `Refused` |
//! | [`Unvote`](Message::Unvote) | the attempt has ended, and all that it holds is released, re-entries included |
//! | [`Renew`](Message::Renew) | `Renewed` and the lease starts again, `NotYours` or `NoLock`. A hold that no round brought about is `NotYours`, and the shares of other readers are `NoLock` |
//! | [`Relock`](Message::Relock) | a free lock, or a share beside other readers, is granted under exactly this token and attempt, if less than `within` has passed on the node's clock since it said `NoLock` |
//! | [`Release`](Message::Release) | `Released`, and the attempt of the hold has ended; `NotYours` or `NoLock`. A hold that no round brought about is `NotYours` |
//!
//! `Vote` and `Relock` of an attempt that has ended are `Refused`.
//!
//! A node that may have lost what it stored answers [`Failed`](Answer::Failed) to `Vote`, `Settle` and `Relock` until
//! the longest `ttl` in use is over, and starts with its clock as its highest token.
//!
//! **A lease that starts again never becomes shorter**: of its deadline and the new one, the later one counts. Any node
//! may have carried out a round that failed. If that shortened leases, a client would rely on an earlier answer that is
//! no longer true.
//!
//! # Why nothing stays behind
//!
//! A node outside of the majority can hear of a release before it is told the token that counts, or before the vote. It
//! then finds no hold under that token. So a release goes on after its answer: the nodes that ended the hold say which
//! attempt brought it about. If a majority names the same one, the others are told to release what this attempt holds.
//! They refuse whatever comes later.
//!
//! # Why tokens rise
//!
//! The client is told of a grant when a majority stores one token, the highest that a majority granted. The next
//! majority has a node in common with this one, and that node grants a higher token.
//!
//! No late message may bring a token back after another owner had the lock, since a renewal would then find a majority
//! for it. A late `Vote` gets a new token, or one of a node that the later owner's majority was not told of, and those
//! are too few. A late `Settle` names the token that it replaces, which a node grants only once. A late `Relock` is too
//! late by the node's own clock.
//!
//! A node that lost its state no longer knows what it granted. Tokens still rise, as long as none of them is further
//! ahead of the clocks than the node waited.

mod member;
mod message;
mod nodes;
mod validity;

pub(crate) use member::Member;
pub use message::{Answer, Counts, Message, Outcome, Request, Step};
pub use nodes::{MAX_NODES, NodeSet, Nodes};
pub use validity::validity;

use super::attempt::Attempt;
use lock::fence::Token;
use lock::time::SteadyMicros;
use validity::longest_validity;

/// How far a round has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Stage {
    /// It is not decided.
    Open,
    /// A majority has granted the lock, and has to store this token.
    Settling(Token),
    /// The client was told that it has the lock, under this token and attempt.
    Held(Token, Attempt),
    /// The client was told that a majority ended the hold of this attempt.
    Ended(Attempt),
    /// Nothing that comes now changes anything.
    Over,
}

/// What depends on the answers that are still missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stake {
    /// Nothing, or a lock that no majority has granted yet.
    Nothing,
    /// What a client is told about a lock that a majority has granted.
    Reply,
    /// Whether a holder keeps its lock.
    Lease,
}

/// One request of a client that is under way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Round {
    pub(crate) request: Request,
    pub(crate) nodes: Nodes,
    /// When the first message was sent, at the earliest.
    pub(crate) start: SteadyMicros,
    /// One for each node.
    pub(crate) members: Vec<Member>,
    pub(crate) stage: Stage,
    /// See [`Round::withdraw`].
    is_withdrawn: bool,
}

impl Round {
    /// Begins a round; nothing may be sent before `now`.
    pub fn new(request: Request, nodes: Nodes, now: SteadyMicros) -> (Self, Vec<Step>) {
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

    /// Notes what a node answered, or that it did not answer in time ([`Answer::Unknown`]).
    ///
    /// Only the first answer to a message counts. Answers to messages that need none do no harm.
    pub fn answered(&mut self, node: usize, answer: Answer, now: SteadyMicros) -> Vec<Step> {
        let Some(member) = self.members.get_mut(node) else {
            return Vec::new();
        };
        let answer = match *member {
            Member::Said(_) => return Vec::new(),
            Member::Asked => self.request.fitting(answer),
            Member::Settling => match (answer, self.stage) {
                (Answer::Granted(token), Stage::Settling(settled)) if token == settled => answer,
                (Answer::Refused | Answer::Unknown, _) => answer,
                _ => Answer::Failed,
            },
        };
        *member = Member::Said(answer);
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

    /// Ends a round whose validity is used up. To be called at [`Round::deadline`].
    pub fn time_passed(&mut self, now: SteadyMicros) -> Vec<Step> {
        match self.stage {
            Stage::Open | Stage::Settling(_) => self.advance(now),
            _ => Vec::new(),
        }
    }

    /// Releases a lock whose client has gone before it got the answer. The round tells nobody anything after this.
    ///
    /// Renewals and releases go on, since the client wanted what they do.
    pub fn client_gone(&mut self) -> Vec<Step> {
        match self.request {
            Request::Acquire { attempt, .. } if self.stage != Stage::Over => {
                self.stage = Stage::Over;
                self.to_all(Message::Unvote { attempt })
            }
            _ => Vec::new(),
        }
    }

    /// Undoes the votes of an acquire that has just begun on these nodes, without waiting for their answers. The round
    /// then only finds out where the lock is free: it fails even if a majority grants the lock.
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

    /// Whether [`Round::withdraw`] was called.
    pub fn is_withdrawn(&self) -> bool {
        self.is_withdrawn
    }

    /// When the round began.
    pub fn start(&self) -> SteadyMicros {
        self.start
    }

    /// Whether a node has said that it granted the lock.
    pub fn has_granted(&self, node: usize) -> bool {
        let member = self.members.get(node);
        member.is_some_and(|member| member.granted().is_some())
    }

    /// Whether a node failed, or did not answer in time.
    pub fn has_failed(&self, node: usize) -> bool {
        let member = self.members.get(node);
        matches!(member, Some(Member::Said(Answer::Failed | Answer::Unknown)))
    }

    /// Whether the outcome still depends on answers.
    pub fn is_undecided(&self) -> bool {
        matches!(self.stage, Stage::Open | Stage::Settling(_))
    }

    /// What depends on the answers that are still missing.
    pub fn stake(&self) -> Stake {
        match (self.stage, self.request) {
            (Stage::Open, Request::Renew { .. }) => Stake::Lease,
            (Stage::Open, Request::Release { .. }) | (Stage::Settling(_), _) => Stake::Reply,
            _ => Stake::Nothing,
        }
    }

    /// When to call [`Round::time_passed`]; `None`: never again.
    pub fn deadline(&self) -> Option<SteadyMicros> {
        if !self.is_undecided() {
            return None;
        }
        let longest = longest_validity(self.request.ttl()?).saturating_mul(1_000);
        Some(SteadyMicros(self.start.0.saturating_add(longest)))
    }

    /// Whether no answer leads to another step. [`Round::client_gone`] still can, until a client is told of its lock.
    #[cfg(test)]
    pub fn is_done(&self) -> bool {
        match self.stage {
            Stage::Open | Stage::Settling(_) => false,
            Stage::Held(..) | Stage::Ended(_) => !self.members.contains(&Member::Asked),
            Stage::Over => true,
        }
    }

    /// Decides the round if the answers so far allow it.
    fn advance(&mut self, now: SteadyMicros) -> Vec<Step> {
        let elapsed = now.0.saturating_sub(self.start.0);
        let valid = self.request.ttl().map(|ttl| validity(ttl, elapsed));
        if valid == Some(None) {
            for member in &mut self.members {
                if !matches!(member, Member::Said(_)) {
                    *member = Member::Said(Answer::Unknown);
                }
            }
        }
        match self.request {
            Request::Acquire { attempt, .. } => self.acquire(attempt, valid.flatten()),
            Request::Renew { .. } => self.renew(valid.flatten()),
            Request::Release { .. } => self.release(),
        }
    }

    /// Decides an acquire that has so much validity left.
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
            steps.push(Step::Answer(Outcome::Acquired { token, validity }));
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

    /// Gives up an acquire that no majority can grant any more, once it is clear whether that is because others have
    /// the lock.
    fn fail_if_clear(&mut self, attempt: Attempt) -> Vec<Step> {
        let majority = self.nodes.majority();
        let counts = self.counts(self.count(|member| member.granted().is_some()));
        let answered = counts.agreed + counts.refused;
        let is_clear = answered >= majority || answered + counts.unheard < majority;
        if self.count(Member::may_grant) < majority && is_clear {
            self.fail(attempt)
        } else {
            Vec::new()
        }
    }

    /// Gives up an acquire. All nodes are told to release what they granted, since nobody knows which did.
    fn fail(&mut self, attempt: Attempt) -> Vec<Step> {
        self.stage = Stage::Over;
        let counts = self.counts(self.count(|member| member.granted().is_some()));
        let mut steps = self.to_all(Message::Unvote { attempt });
        let majority = self.nodes.majority();
        let is_too_late = counts.agreed >= majority && !self.is_withdrawn;
        let is_refused = !is_too_late && counts.agreed + counts.refused >= majority;
        steps.push(Step::Answer(if is_refused {
            Outcome::NotAcquired
        } else {
            Outcome::NoQuorum(counts)
        }));
        steps
    }

    /// Decides a renewal that has so much validity left. A renewal that fails releases nothing: the client may still
    /// hold the lock by an earlier answer.
    fn renew(&mut self, valid: Option<u64>) -> Vec<Step> {
        let (agreed, hold) = most_frequent(&self.members.iter().filter_map(Member::renewed));
        let (Some((token, attempt)), true) = (hold, agreed >= self.nodes.majority()) else {
            return self.end_without_majority(agreed);
        };
        let Some(validity) = valid else {
            self.stage = Stage::Over;
            return vec![Step::Answer(Outcome::NoQuorum(self.counts(agreed)))];
        };
        self.stage = Stage::Held(token, attempt);
        let mut steps = vec![Step::Answer(Outcome::Renewed { token, validity })];
        steps.extend(
            self.members
                .iter()
                .enumerate()
                .filter_map(|(node, member)| member.repair(node, token, attempt, validity)),
        );
        steps
    }

    /// Decides a release.
    fn release(&mut self) -> Vec<Step> {
        let (agreed, attempt) = most_frequent(&self.members.iter().filter_map(Member::released));
        let (Some(attempt), true) = (attempt, agreed >= self.nodes.majority()) else {
            return self.end_without_majority(agreed);
        };
        self.stage = Stage::Ended(attempt);
        let members = self.members.iter().enumerate();
        let ends = members.filter_map(|(node, member)| member.after_release(node, attempt));
        [Step::Answer(Outcome::Released)]
            .into_iter()
            .chain(ends)
            .collect()
    }

    /// Ends a renewal or release on which too few nodes agree, if those that were not heard cannot change that.
    fn end_without_majority(&mut self, agreed: usize) -> Vec<Step> {
        let is_others = self.members.contains(&Member::Said(Answer::NotYours));
        let counts = self.counts(agreed);
        let Some(outcome) = counts.without_majority(self.nodes, is_others) else {
            return Vec::new();
        };
        self.stage = Stage::Over;
        vec![Step::Answer(outcome)]
    }

    /// Tells a node that answered after the client was told what the majority has, but only while the majority
    /// certainly has it. After that, another owner may have had the lock.
    fn repair_late(
        &self,
        node: usize,
        token: Token,
        attempt: Attempt,
        now: SteadyMicros,
    ) -> Vec<Step> {
        let elapsed = now.0.saturating_sub(self.start.0);
        let valid = self.request.ttl().and_then(|ttl| validity(ttl, elapsed));
        let (Some(validity), Some(member)) = (valid, self.members.get(node)) else {
            return Vec::new();
        };
        Vec::from_iter(member.repair(node, token, attempt, validity))
    }

    /// Counts the answers, `agreed` being known.
    fn counts(&self, agreed: usize) -> Counts {
        let failed = self.count(|member| *member == Member::Said(Answer::Failed));
        let unknown = self.count(|member| *member == Member::Said(Answer::Unknown));
        let unheard = self.count(|member| !matches!(member, Member::Said(_)));
        let others = agreed + failed + unknown + unheard;
        Counts {
            agreed,
            refused: self.nodes.count().saturating_sub(others),
            failed,
            unknown,
            unheard,
        }
    }

    /// Counts the nodes of which something is true.
    fn count(&self, is: impl Fn(&Member) -> bool) -> usize {
        self.members.iter().filter(|member| is(member)).count()
    }

    /// One message to every node.
    fn to_all(&self, message: Message) -> Vec<Step> {
        (0..self.nodes.count())
            .map(|node| Step::Send { node, message })
            .collect()
    }
}

/// The most frequent item, and how often it comes. Of several the last one counts.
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
