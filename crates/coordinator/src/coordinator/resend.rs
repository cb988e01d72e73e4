//! Resends the `UNVOTE`s that a node missed while it was down, frozen or cut off.
//!
//! Otherwise the node keeps released holds until their leases expire, and the failure of a second node blocks those
//! locks. An `UNVOTE` names a finished attempt, so it is safe however late it arrives.

use super::backlog::{Backlog, Cleanup};
use super::{Coordinator, Note, RoundId, Tag, Task, What};
use crate::link::{Outbound, Report, Sent};
use crate::requests::{command_of, rejects_request};
use lock::time::SteadyMicros;
use quorum::round::Message;
use std::rc::Rc;

/// The fate of a cleanup, according to its link.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Delivery {
    /// The node executed it, or rejected it with an error that a retry would get too.
    Done,
    /// Another report will follow.
    Overdue,
    Lost,
}

impl Delivery {
    fn of(report: &Report) -> Self {
        match report {
            Report::Overdue(_) => Self::Overdue,
            Report::Unsent => Self::Lost,
            Report::Final(sent) | Report::Late(sent, _) => match sent {
                Sent::Answered(_) => Self::Done,
                Sent::Failed(error) if error.starts_with("ERR max number of clients") => Self::Lost,
                Sent::Failed(error) if rejects_request(error) => Self::Done,
                Sent::Failed(_) | Sent::Unknown(_) => Self::Lost,
            },
        }
    }
}

impl Coordinator {
    /// Updates a node's backlog from a link's report. Call it before the report can end its round.
    pub(super) fn track_cleanup(&mut self, tag: Tag, report: &Report, now: SteadyMicros) {
        match tag.what {
            What::Round(message @ Message::Unvote { .. }) => {
                self.track_unvote(tag, message, Delivery::of(report), now);
            }
            What::Resent => self.track_resent(tag, Delivery::of(report)),
            _ => {}
        }
    }

    /// Resends the next cleanups to a node that has just replied.
    pub(super) fn resend(&mut self, node: usize) {
        let Some(backlog) = self.backlogs.get_mut(node) else {
            return;
        };
        while let Some(cleanup) = backlog.start_next() {
            self.outgoing.push(Outbound {
                tag: Tag {
                    round: cleanup.round,
                    node,
                    what: What::Resent,
                },
                // No `PLACE`: the request may have stopped waiting.
                command: Rc::new(command_of(&cleanup.job, cleanup.message, None)),
                may_repeat: true,
            });
        }
        let dropped = backlog.take_dropped();
        if dropped > 0
            && let Some(address) = self.addresses.get(node)
        {
            self.notes.push(Note::Notice(format!(
                "the resend list for {address} had no room for {dropped} messages: that node may keep some \
                 released locks until they expire"
            )));
        }
    }

    /// Returns the backlog of the node at `address`, for the coordinator that replaces this one.
    pub(super) fn backlog_for(&self, address: &str) -> Option<Backlog> {
        let node = self.addresses.iter().position(|other| other == address)?;
        self.backlogs.get(node).map(Backlog::requeued)
    }

    fn track_unvote(&mut self, tag: Tag, message: Message, delivery: Delivery, now: SteadyMicros) {
        let backlog = self.backlogs.get_mut(tag.node);
        let overdue = backlog.and_then(|backlog| backlog.overdue.remove(&tag.round));
        if delivery != Delivery::Done
            && let Some(cleanup) = overdue.or_else(|| self.cleanup_of(tag.round, message, now))
            && let Some(backlog) = self.backlogs.get_mut(tag.node)
        {
            if delivery == Delivery::Overdue {
                backlog.overdue.insert(tag.round, cleanup);
            } else {
                backlog.push(cleanup);
            }
        }
    }

    fn track_resent(&mut self, tag: Tag, delivery: Delivery) {
        if delivery != Delivery::Overdue
            && let Some(backlog) = self.backlogs.get_mut(tag.node)
            && let Some(cleanup) = backlog.in_flight.remove(&tag.round)
        {
            if delivery == Delivery::Lost {
                // The next successful `STATUS` resumes, so a failing node is not retried in a loop.
                backlog.push(cleanup);
            } else {
                self.resend(tag.node);
            }
        }
    }

    fn cleanup_of(
        &mut self,
        round: RoundId,
        message: Message,
        now: SteadyMicros,
    ) -> Option<Cleanup> {
        let job = Rc::clone(&self.rounds.get(&round)?.job);
        let granted = match job.task {
            Task::Release { token: Some(token) } => token,
            _ => self.clock.propose(now)?,
        };
        Some(Cleanup {
            round,
            job,
            message,
            granted,
        })
    }
}
