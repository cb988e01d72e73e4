//! Requests that wait for a lock: the places that they have in the queues of the nodes, and the calls that these send
//! when the lock is free.

use super::{Coordinator, Job, Number, RoundId, Tag, What};
use crate::link::Outbound;
use crate::requests::leave_command;
use lock::fence::Token;
use lock::time::SteadyMicros;
use quorum::node::{Place, Waiter};
use quorum::pace::LONGEST_WAIT;
use redis::Cmd;
use std::rc::Rc;

impl Coordinator {
    /// Notes that a lock is free on a node for the request that has waited since then.
    pub(crate) fn called(&mut self, node: usize, key: &[u8], since: Token, now: SteadyMicros) {
        if self.is_retired {
            // The coordinator of the present settings listens to the same channel.
            return;
        }
        let Some(&number) = self.waiting.get(&since) else {
            // That request no longer waits, and holds up the next one.
            let place = self.place(since);
            return self.send_leave(node, Rc::new(leave_command(key, &place)));
        };
        if let Some(pending) = self.requests.get_mut(&number) {
            pending.turn.called(node);
        }
        self.go_on(number, now);
    }

    /// The place of a request, which it gets now if it has none.
    pub(super) fn queue(&mut self, number: Number, now: SteadyMicros) -> Option<Rc<Waiter>> {
        let keep_ms = self.keep_ms(now);
        let pending = self.requests.get_mut(&number)?;
        if let Some(waiter) = &mut pending.waiter {
            if waiter.keep_ms != keep_ms {
                Rc::make_mut(waiter).keep_ms = keep_ms;
            }
        } else {
            let mut since = pending.since?;
            // A clock that was set back repeats itself.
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

    /// For how long a node is to keep a place after its call. A slow majority delays both the call and the vote that
    /// follows it. A place lasts ten times as long without a call, and has to outlast the postponed polls.
    fn keep_ms(&self, now: SteadyMicros) -> u64 {
        let slowness = self.health.slowness_of_majority(now).unwrap_or(0);
        let for_call = slowness.saturating_mul(2).min(LONGEST_WAIT);
        let for_backlog = self.polls.backlog() * slowness.min(LONGEST_WAIT) / 8;
        self.node_timeout_ms + (for_call + for_backlog) / 1_000
    }

    /// Gives up the place of a request on these nodes, if it still has one.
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
                what: What::Leave,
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
