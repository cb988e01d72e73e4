//! Manages waiters' places in the nodes' queues, and handles the nodes' notifications that a lock is free.

use super::Coordinator;
use super::running::RoundId;
use super::tag::{Purpose, Tag};
use crate::job::{Job, Number};
use crate::link::Outbound;
use crate::requests::leave_command;
use lock::time::MonotonicMicros;
use lock::token::Token;
use quorum::latency::LONGEST_WAIT;
use quorum::node::{Place, Waiter};
use redis::Cmd;
use std::rc::Rc;

impl Coordinator {
    /// Handles a node's notification that the lock is free for a waiter. `since` identifies the waiter by its arrival
    /// time.
    pub(crate) fn notified(&mut self, node: usize, key: &[u8], since: Token, now: MonotonicMicros) {
        if self.is_retired {
            // Waiters move to the coordinator that replaced this one, which subscribes to the same channel.
            return;
        }
        let Some(&number) = self.waiting.get(&since) else {
            // The request is no longer waiting, but the node still has it queued. Remove that entry, or it would block
            // the next waiter.
            let place = self.place(since);
            return self.send_leave(node, Rc::new(leave_command(key, &place)));
        };
        if let Some(pending) = self.requests.get_mut(&number) {
            pending.turn.notified(node);
        }
        self.recheck_pause(number, now);
    }

    /// Returns a request's place in the queues, and creates it if necessary.
    pub(super) fn queue(&mut self, number: Number, now: MonotonicMicros) -> Option<Rc<Waiter>> {
        let keep_ms = self.keep_ms(now);
        let pending = self.requests.get_mut(&number)?;
        if let Some(waiter) = &mut pending.waiter {
            if waiter.keep_ms != keep_ms {
                Rc::make_mut(waiter).keep_ms = keep_ms;
            }
        } else {
            let mut since = pending.since?;
            // `since` identifies the waiter, so make it unique. The same value can recur if the clock was set back.
            while self.waiting.contains_key(&since) {
                since = Token::new(since.get() + 1)?;
            }
            pending.since = Some(since);
            self.waiting.insert(since, number);
            let channel = Rc::clone(&self.channel);
            pending.waiter = Some(Rc::new(Waiter {
                place: Place { since, channel },
                keep_ms,
            }));
        }
        pending.waiter.clone()
    }

    /// How many milliseconds a node should keep a waiter queued after notifying it.
    ///
    /// This is the node timeout, plus extra time if the majority is slow, since that delays both the notification and
    /// the next vote. More is added if periodic retries (polls) are being postponed: a node drops any waiter that does
    /// not retry within ten times this value.
    fn keep_ms(&self, now: MonotonicMicros) -> u64 {
        let slowness = self.health.slowness_of_majority(now).unwrap_or(0);
        let for_call = slowness.saturating_mul(2).min(LONGEST_WAIT);
        let for_backlog = self.polls.backlog() * slowness.min(LONGEST_WAIT) / 8;
        self.node_timeout_ms + (for_call + for_backlog) / 1_000
    }

    /// Removes a request from the queues of `nodes`, if it is still waiting.
    pub(super) fn leave(
        &mut self,
        job: &Job,
        waiter: Option<Rc<Waiter>>,
        nodes: impl Iterator<Item = usize>,
    ) {
        if let Some(waiter) = waiter
            && self.waiting.remove(&waiter.place.since).is_some()
        {
            let command = Rc::new(leave_command(&job.key, &waiter.place));
            for node in nodes {
                self.send_leave(node, Rc::clone(&command));
            }
        }
    }

    fn send_leave(&mut self, node: usize, command: Rc<Cmd>) {
        self.outgoing.push(Outbound {
            tag: Tag {
                round: RoundId::NONE,
                node,
                purpose: Purpose::Leave,
            },
            command,
            may_repeat: true,
        });
    }

    fn place(&self, since: Token) -> Place {
        let channel = Rc::clone(&self.channel);
        Place { since, channel }
    }
}
