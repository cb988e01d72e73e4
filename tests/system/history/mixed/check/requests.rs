//! Checks for retried requests: their position in the queue, and that duplicates have no extra effect.
//!
//! A request with `QUEUE keep` retains its place in the queue as long as it is retried at least every `keep`
//! milliseconds. Times are known only within bounds, so:
//!
//! - The place **definitely exists** from a "queued" reply until the earliest possible end of `keep`, unless the
//!   request is granted or withdrawn first. Meanwhile, no later request may be granted the lock.
//! - It is **definitely gone** after the latest possible end of `keep`. The request must not be granted after that.
//!
//! A request ends when its lock is released, or when it is withdrawn with `QUEUE 0`. For some time afterwards, its
//! duplicates must get `ENDED` and no grant.

use super::{Checked, Checker, Grant, Hold, Rule, Running};
use crate::history::mixed::record::{KEYS, Kind, Named, Op, Outcome, What};
use std::collections::BTreeMap;

/// For how many milliseconds after a request has ended the checker expects the server to recognise its duplicates.
const REMEMBERED: i64 = 30_000;

/// The tolerance in milliseconds for comparing short durations on the server's monotonic clock and on the wall clock.
/// Both clocks are read in whole milliseconds.
const SLACK: i64 = 2;

/// One attempt of an acquire request.
#[derive(Debug)]
pub(super) struct Question {
    op: usize,
    /// The event at which the attempt arrived.
    began: usize,
    /// The index of the event until which the request is definitely queued because of this attempt.
    stays: usize,
    /// The index of the event by which the request has definitely left the queue, unless another attempt keeps it
    /// there.
    gone: usize,
}

impl Checker<'_> {
    /// Works out when each request with a `REQID` was in a queue, and links each of its grants to the earliest attempt
    /// that can have queued it. Fails if a request was granted after its place in the queue had expired.
    pub(super) fn find_places(&mut self) -> Checked {
        let mut granted: BTreeMap<usize, Vec<(usize, i64)>> = BTreeMap::new();
        for (token, grant) in &self.grants {
            if let Some(request) = grant.request {
                granted.entry(request).or_default().push((grant.at, *token));
            }
        }
        for (request, copies) in &self.copies {
            let grants = granted.get(request).map_or(&[][..], |grants| grants);
            let questions = copies.iter().filter_map(|(began, op)| {
                let asked = &self.ops()[*op];
                // Skip a retry that only fetched the token of an earlier grant, since it did not enter the queue.
                let is_claim = matches!(asked.outcome, Outcome::Granted(token)
                    if grants.iter().any(|(at, other)| *other == token && at < began));
                (asked.mode().is_some() && !is_claim).then(|| self.question(*op, *began, grants))
            });
            self.questions.insert(*request, questions.collect());
        }
        self.find_stays();
        for (at, token) in granted.into_values().flatten() {
            let request = self.grants[&token].request.unwrap_or_default();
            match self.first_question(request, at) {
                Some((first, gone)) if gone > at => {
                    self.grants
                        .entry(token)
                        .and_modify(|grant| grant.first = first);
                }
                _ => return self.wrong(Rule::Abandoned, at, "nobody has asked for it for long"),
            }
        }
        Ok(())
    }

    /// Computes the bounds on how long the acquire attempt `op` keeps its request in the queue.
    fn question(&self, op: usize, began: usize, grants: &[(usize, i64)]) -> Question {
        let asked = &self.ops()[op];
        let Kind::Acquire { block, keep, .. } = asked.kind else {
            unreachable!("questions ask for locks");
        };
        let until = |time: i64| self.high.partition_point(|high| *high < time - SLACK);
        let after = |time: i64| self.low.partition_point(|low| *low <= time + SLACK);
        let granted = grants.iter().map(|(at, _)| *at).find(|at| *at > began);
        let mut later = self.copies_of(op).skip_while(|(at, _)| *at <= began);
        let given_up = later.find(|(_, copy)| is_last(copy));
        let stays = match asked.outcome {
            Outcome::Queued => until(self.low[began] + keep.unwrap_or(0)),
            Outcome::Granted(_) => granted.unwrap_or(began),
            Outcome::Nil if keep.is_none() => until(self.low[began] + block.unwrap_or(0)),
            _ => began,
        };
        // The latest time at which the server can have finished this attempt.
        let answered = match (asked.outcome == Outcome::Gone, block) {
            (_, None) => Some(self.high[began]),
            (false, _) => Some(asked.sent + asked.took),
            (true, _) => None,
        };
        Question {
            op,
            began,
            stays: stays
                .min(granted.unwrap_or(usize::MAX))
                .min(given_up.map_or(usize::MAX, |(at, _)| at))
                .max(began),
            gone: answered.map_or(usize::MAX, |time| after(time + keep.unwrap_or(0))),
        }
    }

    /// Fills `self.stays`, which records the periods in which each request was definitely queued. If a `QUEUE` retry
    /// arrives within such a period, the request keeps its position, so the retry extends that period. Any other
    /// attempt starts a new period.
    fn find_stays(&mut self) {
        for questions in self.questions.values() {
            let mut first: Option<(usize, usize)> = None;
            for question in questions {
                let (op, until) = match first {
                    Some((op, until)) if self.is_kept(question.op) && until > question.began => {
                        (op, until)
                    }
                    _ => (question.op, question.began),
                };
                let until = until.max(question.stays);
                self.stays.insert(op, until);
                first = Some((op, until));
            }
        }
    }

    /// Whether the attempt `op` uses `QUEUE`, with which retries keep the request's position in the queue.
    fn is_kept(&self, op: usize) -> bool {
        matches!(self.ops()[op].kind, Kind::Acquire { keep: Some(_), .. })
    }

    /// Returns the earliest attempt that can have created the queue entry of `request` as of event `at`. Also returns
    /// the index of the event by which that entry has definitely expired.
    fn first_question(&self, request: usize, at: usize) -> Option<(usize, usize)> {
        let is_before = |grant: &&Grant| grant.request == Some(request) && grant.at < at;
        let granted = self.grants.values().filter(is_before).map(|grant| grant.at);
        let granted = granted.max();
        let mut first = None;
        let mut gone = 0;
        for question in self.questions.get(&request)? {
            if question.began >= at {
                break;
            }
            if Some(question.began) < granted {
                continue;
            }
            if first.is_none() || gone <= question.began {
                first = Some(question.op);
            }
            gone = gone.max(question.gone);
        }
        first.map(|first| (first, gone))
    }

    /// For a request `op` that is seen in a queue at event `at`, returns the earliest and the latest event at which it
    /// can have joined that queue. Returns `None` if the stream shows no matching arrival.
    pub(super) fn arrival(&self, op: usize, at: usize) -> Option<(usize, usize)> {
        let began = self.began[op];
        let Some(request) = self.ops()[op].request else {
            return began.map(|began| (began, began));
        };
        let questions = self.questions.get(&request)?;
        let before = || questions.iter().filter(|question| question.began < at);
        // Look for a `QUEUE` attempt whose queue entry definitely still exists at `at`. Later retries reuse that entry,
        // so the request joined no later than that attempt. If there is none, even the latest attempt may have created
        // the entry, since duplicates without `QUEUE` each join the queue separately.
        let is_sure = |question: &&Question| {
            self.is_kept(question.op) && self.stays.get(&question.op) > Some(&at)
        };
        let last = before().find(is_sure).or_else(|| before().next_back())?;
        // Ignore whether the queue entry has expired, since it stays visible until the server's timer removes it.
        let (first, _) = self.first_question(request, at)?;
        Some((self.began[first]?, last.began))
    }

    /// Whether the server must still remember a request at event `at`, because it definitely ended less than
    /// `REMEMBERED` ms earlier. `ends[of]` is the event at which it ended, if that is known.
    pub(super) fn is_remembered<K: Ord>(
        &self,
        ends: &BTreeMap<K, usize>,
        of: &K,
        at: usize,
    ) -> bool {
        ends.get(of)
            .is_some_and(|end| self.high[at] - self.low[*end] < REMEMBERED)
    }

    /// Whether the request of `op` is known to have ended so recently that its duplicates must get `ENDED`.
    fn is_over(&self, op: &Op, at: usize) -> bool {
        op.request
            .is_some_and(|request| self.is_remembered(&self.over, &request, at))
    }

    /// Checks that a duplicate acquire gets the `ENDED` error if its request was recently released or withdrawn.
    pub(super) fn check_copy(&self, at: usize, op: usize) -> Checked {
        let asked = &self.ops()[op];
        let is_told = match &asked.outcome {
            Outcome::Error(code) => code == "ENDED",
            outcome => *outcome == Outcome::Gone,
        };
        if asked.mode().is_some() && self.is_over(asked, at) && !is_told {
            return self.wrong_of(Rule::Twice, op, "its request was over");
        }
        Ok(())
    }

    /// Handles the completion of a non-blocking operation that has a request id. After a grant, checks that the lease
    /// lasts at least its ttl. After a successful release or withdrawal (`QUEUE 0`), records the request as ended.
    pub(super) fn copy_done(
        &mut self,
        at: usize,
        running: &Running,
        holds: &[Vec<Hold>; KEYS.len()],
    ) -> Checked {
        let asked = &self.ops()[running.op];
        let (Some(request), [key]) = (asked.request, &asked.keys[..]) else {
            return Ok(());
        };
        match (asked.kind, &asked.outcome) {
            (Kind::Acquire { ttl, .. }, Outcome::Granted(token)) => {
                let least = self.began[running.op].map_or(i64::MIN, |began| self.low[began] + ttl);
                let is_held = |hold: &Hold| hold.token == *token && hold.deadline >= least;
                if !holds[*key].iter().any(is_held) {
                    return self.wrong_of(Rule::Lease, running.op, "not held for so long");
                }
            }
            (Kind::Acquire { keep: Some(0), .. }, Outcome::Nil) => {
                self.over.insert(request, at);
            }
            (Kind::Release, outcome) => {
                let was_first =
                    *outcome == Outcome::Answers(vec![1]) && running.did.contains_key(key);
                if was_first || running.did.get(key) == Some(&false) {
                    self.over.insert(request, at);
                    self.ended.extend(asked.ends.map(|named| (named, at)));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// All operations with the same request id as `op`, with their arrival events, in order.
    fn copies_of(&self, op: usize) -> impl Iterator<Item = (usize, &Op)> {
        let copies = self.ops()[op]
            .request
            .and_then(|request| self.copies.get(&request));
        let copies = copies.map_or(&[][..], |copies| copies);
        copies.iter().map(|(began, op)| (*began, &self.ops()[*op]))
    }

    /// Whether the release `op` has the same `REQID` as an earlier release, so that the server may repeat that reply.
    pub(super) fn is_repeated(&self, op: usize) -> bool {
        let release = &self.ops()[op];
        matches!(release.ends, Some(Named::Request(_)))
            && self
                .copies_of(op)
                .take_while(|(at, _)| Some(*at) < self.began[op])
                .any(|(_, copy)| copy.ends == release.ends)
    }

    /// Whether a release or a withdrawal (`QUEUE 0`) for the same request arrived before `op`, and so may have ended
    /// that request.
    pub(super) fn may_be_over(&self, op: usize) -> bool {
        let mut earlier = self
            .copies_of(op)
            .take_while(|(at, _)| Some(*at) < self.began[op]);
        earlier.any(|(_, copy)| copy.kind == Kind::Release || is_last(copy))
    }

    /// Whether `grant` has a `REQID`, and one of its attempts without `QUEUE` lost its connection. The server may undo
    /// such a grant as undelivered.
    pub(super) fn may_be_returned(&self, grant: &Grant) -> bool {
        let is_gone = |copy: &Op| {
            copy.outcome == Outcome::Gone && matches!(copy.kind, Kind::Acquire { keep: None, .. })
        };
        grant.request.is_some() && self.copies_of(grant.first).any(|(_, copy)| is_gone(copy))
    }

    /// Whether a hold's new `deadline` is explained by a retry, which restarts the lease, or by an undelivered reply to
    /// a `QUEUE` request, which can set the lease to the `QUEUE` time.
    pub(super) fn is_asked_again(&self, at: usize, hold: &Hold, deadline: i64) -> bool {
        let mut arrived = self.history.events[..at].iter();
        let last = arrived.rposition(|event| matches!(event.what, What::Began(_)));
        let is_from_now = |time: i64| {
            let made = deadline - time;
            self.low[at] <= made && made <= self.high[at]
        };
        self.copies_of(self.grants[&hold.token].first)
            .any(|(began, copy)| {
                let Kind::Acquire { ttl, keep, .. } = copy.kind else {
                    return false;
                };
                let is_allowed = deadline >= hold.deadline
                    || keep.is_some() && !self.was_told(hold.token, began);
                Some(began) == last && is_allowed && is_from_now(ttl)
                    || copy.outcome == Outcome::Gone && keep.is_some_and(is_from_now)
            })
    }

    /// Whether an attempt that arrived before event `before` got `token` in its reply. Once a `QUEUE` request has
    /// received its token, further retries must not shorten the lease.
    fn was_told(&self, token: i64, before: usize) -> bool {
        let mut told = self.grants[&token].told.iter();
        told.any(|op| self.began[*op] < Some(before))
    }

    /// Checks that a granted request with a `REQID` had not recently ended, and that its lease does not exceed the
    /// longer of its ttl and its `QUEUE` time.
    pub(super) fn check_granted_request(&self, at: usize, first: &Op, deadline: i64) -> Checked {
        let Kind::Acquire { ttl, keep, .. } = first.kind else {
            return Ok(());
        };
        if self.is_over(first, at) {
            return self.wrong(Rule::Twice, at, "granted to a request that was over");
        }
        if first.request.is_some() && deadline > self.high[at] + ttl.max(keep.unwrap_or(0)) + SLACK
        {
            return self.wrong(Rule::Lease, at, "a lease that is too long");
        }
        Ok(())
    }

    /// Whether the reply to an acquire with a request id is valid.
    pub(super) fn is_answer_to_copy(&self, op: usize) -> bool {
        let asked = &self.ops()[op];
        let Kind::Acquire { block, keep, .. } = asked.kind else {
            return false;
        };
        match &asked.outcome {
            Outcome::Granted(_) | Outcome::Gone => true,
            Outcome::Queued => keep.is_some_and(|keep| keep > 0),
            Outcome::Nil => match keep {
                // A `QUEUE` request may get nil only if it was withdrawn. Both the `QUEUE 0` attempt and an earlier
                // attempt that is still blocked then get nil.
                Some(_) => self.copies_of(op).any(|(_, copy)| is_last(copy)),
                None => block.is_none_or(|ms| ms > 0 && asked.took + 1 >= ms),
            },
            Outcome::Error(code) => code == "ENDED" && self.may_be_over(op),
            Outcome::Open | Outcome::Answers(_) => false,
        }
    }
}

/// Whether an attempt withdraws its request (`QUEUE 0`).
fn is_last(question: &Op) -> bool {
    matches!(question.kind, Kind::Acquire { keep: Some(0), .. })
}
