//! A round that is under way, with the request that it belongs to.

use super::job::{Job, Number, Task};
use crate::link::Sent;
use crate::requests::{answer_to, rejects_request};
use lock::time::SteadyMicros;
use quorum::node::Waiter;
use quorum::patience::Patience;
use quorum::reasons::NodeFailure;
use quorum::round::{Answer, Message, NodeSet, Nodes, Outcome, Request, Round, Stake, Step};
use std::rc::Rc;

/// What the client is told about a node that did not answer before the ttl was over, or whose answer does not fit.
const NO_REASON: &str = "sent no valid reply in time";

/// A round or a survey, by a number that is never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct RoundId(pub(super) u64);

impl RoundId {
    pub(super) const NONE: Self = Self(0);
}

/// A round whose messages are under way, or that may have to be undone.
pub(super) struct Running {
    pub(super) number: Number,
    pub(super) job: Rc<Job>,
    /// The place of the request in the queues of the nodes, as long as it waits.
    pub(super) waiter: Option<Rc<Waiter>>,
    pub(super) round: Round,
    pub(super) patience: Patience,
    pub(super) outcome: Option<Outcome>,
    /// The deadline of the round, as the list of timers has it.
    pub(super) deadline: Option<SteadyMicros>,
    pub(super) unanswered: usize,
    /// The nodes that are sent nothing, because they are busy with other polls.
    pub(super) left_out: NodeSet,
    /// The first error of each node, or why it did not answer.
    reasons: Vec<Option<String>>,
    /// Whether the round no longer depends on what becomes of the client.
    pub(super) is_settled: bool,
}

impl Running {
    /// Begins a round. The steps are its first messages.
    pub(super) fn begin(
        (number, job, waiter): (Number, Rc<Job>, Option<Rc<Waiter>>),
        request: Request,
        nodes: Nodes,
        patience: Patience,
        now: SteadyMicros,
    ) -> (Self, Vec<Step>) {
        let (round, steps) = Round::new(request, nodes, now);
        let running = Self {
            number,
            job,
            waiter,
            round,
            patience,
            outcome: None,
            deadline: None,
            unanswered: 0,
            left_out: NodeSet::default(),
            reasons: vec![None; nodes.count()],
            is_settled: false,
        };
        (running, steps)
    }

    /// Notes what came of a message to a node. Returns that as an answer, and what follows from it.
    pub(super) fn answered(
        &mut self,
        (node, message): (usize, Message),
        sent: Sent,
        now: SteadyMicros,
    ) -> (Answer, Vec<Step>) {
        self.unanswered = self.unanswered.saturating_sub(1);
        if let Sent::Failed(reason) | Sent::Unknown(reason) = &sent
            && let Some(first) = self.reasons.get_mut(node)
        {
            first.get_or_insert_with(|| reason.clone());
        }
        let answer = answer_to(&self.job, message, sent);
        // A withdrawal can be overdue while the vote before it is still awaited, and must not pass for its answer.
        if matches!(message, Message::Unvote { .. }) {
            return (answer, Vec::new());
        }
        (answer, self.round.answered(node, answer, now))
    }

    /// What depends on the answers that are still missing. After its outcome, a renewal still has to learn which nodes
    /// need a copy of the lock, and a waiter on which of those its votes would be in the way.
    pub(super) fn stake(&self) -> Stake {
        let task = self.job.task;
        if self.outcome.is_some() && (matches!(task, Task::Renew { .. }) || task.is_patient()) {
            Stake::Lease
        } else {
            self.round.stake()
        }
    }

    /// Whether nothing more comes of the round.
    pub(super) fn is_over(&self) -> bool {
        self.is_settled && self.unanswered == 0
    }

    /// Whether so many nodes reject the request itself, such as its ttl, that the others are no majority.
    pub(super) fn is_hopeless(&self) -> bool {
        let reasons = self.reasons.iter().flatten();
        2 * reasons.filter(|reason| rejects_request(reason)).count() >= self.reasons.len()
    }

    /// The nodes that failed, and why. `awaited` has the reasons of those whose answers are overdue.
    pub(super) fn failures(
        &self,
        addresses: &[String],
        awaited: impl Fn(usize) -> Option<String>,
    ) -> Vec<NodeFailure> {
        let nodes = addresses.iter().zip(&self.reasons).enumerate();
        nodes
            .filter(|(node, _)| self.round.has_failed(*node))
            .map(|(node, (address, reason))| NodeFailure {
                address: address.clone(),
                reason: (reason.clone().or_else(|| awaited(node)))
                    .unwrap_or_else(|| NO_REASON.to_owned()),
            })
            .collect()
    }
}
