//! Checks a recorded history of requests against the lock guarantees.
//!
//! [`check`] is a pure function of the history. It reports only definite violations, however slow the machine was.
//!
//! - **A definite hold** is a period in which a client certainly holds a lock. It begins when the client receives the
//!   grant. It ends at the earliest of: the client sending its last release, the end of the lease (counted from when
//!   the acquire or renewal was sent), or a fault that may end the hold. A successful release, renewal or guard proves
//!   that the hold lasted until that request was sent.
//! - **Exclusion**: a grant must not conflict with a definite hold, or exceed its own `LIMIT`.
//! - **Replies**: the server must recognise a definite hold, and accept at most one release per grant or re-entry.
//! - **Tokens**: a request sent after another grant of the same lock was received gets a higher token. A re-entry keeps
//!   its token.
//! - **Order**: waiters observed in a queue are granted in that order, and before any request sent later.
//! - **A failover that loses writes** does not excuse a second holder. The owner of a lost grant or renewal may be told
//!   that it has no lock, but it counts as a holder until then, or until its lease ends. The one exemption is a lost
//!   re-entry: the lock may then be free one release early.
//! - **`WATCHDOG`**: a hold lasts for as long as its connection is seen to be open.
//! - **Leases** never exceed `lock.max-ttl`. Once a holder knows of its grant, the lease is also limited to the longest
//!   ttl that the holder requested or was notified of. This second limit does not apply if a failover may have lost the
//!   holder's writes, or if the grant may be from another server.
//! - **Guarded [counters]** must match the number of increments made through `LOCK.GUARD`. An increment may be missing
//!   if it got no reply, or if a failover may have lost it.

mod counters;

use std::collections::HashMap;

use super::history::{Break, History, Kind, Leap, MS, Mode, NEVER, Op, Outcome};

/// The rule that a violation breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// A lock was granted while a conflicting hold definitely existed.
    Overlap,
    /// A request with `LIMIT` was granted although too many permits were definitely in use already.
    OverLimit,
    /// A token did not increase, or changed during a hold.
    Token,
    /// A request was granted ahead of an earlier one that was waiting for the same lock.
    Order,
    /// An owner that must still have held a lock was told that it did not.
    Lost,
    /// A request that needs a hold, such as a release or renewal, succeeded for an owner that had none left.
    Balance,
    /// A request got no reply, although its connection stayed open.
    Open,
    /// A lease that is longer than its holder asked for, or than the server allows.
    Lease,
    /// A counter's value does not match the number of increments made through `LOCK.GUARD`.
    Counter,
}

/// A broken rule, and the requests that demonstrate it.
#[derive(Clone, Debug)]
pub(super) struct Violation {
    pub(super) rule: Rule,
    pub(super) ops: Vec<Op>,
}

/// How much shorter than its ttl a lease can be. The server rounds to milliseconds, and may expire a key at the start
/// of the lease's last millisecond.
const SLACK: u64 = 2 * MS;

/// Returns all violations in a history.
pub(super) fn check(history: &History) -> Vec<Violation> {
    let mut checker = Checker {
        history,
        limits: Limits::of(history),
        violations: Vec::new(),
    };
    let mut holds = checker.holds();
    holds.sort_unstable_by_key(|hold| (hold.op.key, hold.op.returned));
    for of_key in holds.chunk_by(|one, next| one.op.key == next.op.key) {
        checker.check_overlap(of_key);
        checker.check_tokens(of_key);
    }
    checker.check_order(&holds);
    checker.violations.extend(counters::check(history));
    checker.violations
}

/// The checker's view of one owner's hold of a lock, including its re-entries.
#[derive(Clone, Copy, Debug)]
struct Hold {
    /// The request that was granted.
    op: Op,
    mode: Mode,
    token: i64,
    /// The number of grants and re-entries, minus releases.
    count: u64,
    /// The earliest time at which the lease can expire.
    lease: u64,
    /// The time until which the hold definitely lasts.
    until: u64,
    /// The earliest time at which the lease can expire on a new primary that missed this hold's latest writes.
    ///
    /// It starts at 0 if a failover may have lost the grant, and at [`NEVER`] otherwise. A successful renewal that
    /// cannot have been lost resets it to [`NEVER`].
    replicated_lease: u64,
    /// The number of this hold's re-entries that a failover may have lost.
    doubtful: u64,
    /// The longest ttl recorded for this hold, in milliseconds. `u64::MAX` if the grant may have come from another
    /// server, since the lease can then be longer than requested.
    longest_ttl: u64,
}

/// The faults and clock jumps that can end a hold early.
struct Limits {
    /// The faults of each lock. The key `None` has the faults that affect all locks. Each list has one `(end, start)`
    /// pair per fault, sorted by `end`. `start` is the earliest start time of that fault and all that follow it in the
    /// list, so `next_break` can use a binary search.
    breaks: HashMap<Option<usize>, Vec<(u64, u64)>>,
    /// Forward clock jumps, in chronological order.
    leaps: Vec<Leap>,
}

impl Limits {
    fn of(history: &History) -> Self {
        let mut breaks: HashMap<_, Vec<_>> = HashMap::new();
        for Break { key, from, to } in &history.breaks {
            breaks.entry(*key).or_default().push((*to, *from));
        }
        for of_key in breaks.values_mut() {
            of_key.sort_unstable();
            let mut earliest = NEVER;
            for (_, from) in of_key.iter_mut().rev() {
                earliest = earliest.min(*from);
                *from = earliest;
            }
        }
        Self {
            breaks,
            leaps: history.leaps.clone(),
        }
    }

    /// The earliest expiry of a lease requested at `sent`, allowing for clock jumps.
    fn lease(&self, sent: u64, ttl: u64) -> u64 {
        let mut end = sent + (ttl * MS).saturating_sub(SLACK);
        for leap in self.leaps.iter().filter(|leap| leap.to >= sent) {
            if leap.from >= end {
                break;
            }
            end = end.saturating_sub(leap.by).max(leap.from).max(sent);
        }
        end
    }

    /// The earliest start time of the faults that affect lock `key` and end at or after `after`. [`NEVER`] if there are
    /// none.
    fn next_break(&self, key: usize, after: u64) -> u64 {
        let first = |of: &Option<usize>| {
            let breaks = self.breaks.get(of)?;
            let index = breaks.partition_point(|(to, _)| *to < after);
            breaks.get(index).map(|(_, from)| *from)
        };
        let own = first(&Some(key)).unwrap_or(NEVER);
        own.min(first(&None).unwrap_or(NEVER))
    }
}

impl Hold {
    /// Whether this hold must still have existed on the server when it replied to `op`.
    fn must_be_found(&self, op: &Op) -> bool {
        self.until.min(self.replicated_lease) > op.returned
    }

    /// Records the `ttl` of a renewal or re-entry. If a failover may have lost that request, the new primary may still
    /// use the previous deadline, so that deadline is kept in `replicated_lease`. Call this before updating
    /// `self.lease`.
    fn note_write(&mut self, ttl: u64, may_be_lost: bool) {
        self.longest_ttl = self.longest_ttl.max(ttl);
        if may_be_lost {
            self.replicated_lease = self.replicated_lease.min(self.lease);
        }
    }

    fn reenter(&mut self, op: &Op, ttl: u64, may_be_lost: bool, limits: &Limits) {
        self.note_write(ttl, may_be_lost);
        self.count += 1;
        self.doubtful += u64::from(may_be_lost);
        self.was_found(op.sent, limits);
        let later = self.lease.max(limits.lease(op.sent, ttl));
        let proven = self.until;
        self.lasts_until(later, op.sent, limits);
        self.until = self.until.max(proven);
    }

    /// Sets the lease's deadline to `lease`. The hold certainly lasts until that deadline or until the next fault,
    /// whichever is earlier. Faults that ended before `after` are ignored.
    fn lasts_until(&mut self, lease: u64, after: u64, limits: &Limits) {
        self.lease = lease;
        self.until = lease.min(limits.next_break(self.op.key, after));
    }

    /// Records that the hold still existed at `sent`, because a request sent at that time succeeded.
    fn was_found(&mut self, sent: u64, limits: &Limits) {
        let lease = self.lease;
        self.lasts_until(lease, sent, limits);
        self.until = self.until.max(sent);
    }
}

struct Checker<'a> {
    history: &'a History,
    limits: Limits,
    violations: Vec<Violation>,
}

impl Checker<'_> {
    fn wrong(&mut self, rule: Rule, ops: &[Op]) {
        let ops = ops.to_vec();
        self.violations.push(Violation { rule, ops });
    }

    /// Reconstructs all holds that clients were granted, and checks that each owner's replies are consistent.
    fn holds(&mut self) -> Vec<Hold> {
        let mut open: HashMap<(u32, usize), Hold> = HashMap::new();
        let mut closed = Vec::new();
        for op in &self.history.ops {
            let of = (op.owner, op.key);
            let hold = open.remove(&of);
            let (over, hold) = self.follow(op, hold);
            closed.extend(over);
            if let Some(hold) = hold {
                open.insert(of, hold);
            }
        }
        closed.extend(open.into_values());
        closed
    }

    /// Applies a request to its owner's previous hold. Returns the hold that ended and the current hold, if any.
    fn follow(&mut self, op: &Op, hold: Option<Hold>) -> (Option<Hold>, Option<Hold>) {
        if op.outcome == Outcome::Open {
            self.wrong(Rule::Open, &[*op]);
        }
        match op.kind {
            Kind::Acquire { mode, ttl, .. } => self.follow_acquire(op, mode, ttl, hold),
            Kind::Release => self.follow_release(op, hold),
            Kind::Renew { ttl } | Kind::Claim { ttl, .. } => self.follow_renewal(op, ttl, hold),
            Kind::Reenter { ttl } => self.follow_reentry(op, ttl, hold),
            Kind::Increment if op.outcome == Outcome::Unknown => (None, hold),
            Kind::Guard | Kind::Increment | Kind::Ping => self.follow_use(op, hold, None),
            Kind::ReadCounter => (None, hold),
            Kind::ReadLease { max_ttl } => {
                self.check_lease(op, max_ttl, hold);
                (None, hold)
            }
        }
    }

    fn follow_renewal(
        &mut self,
        op: &Op,
        ttl: u64,
        mut hold: Option<Hold>,
    ) -> (Option<Hold>, Option<Hold>) {
        if let Some(hold) = &mut hold {
            let may_be_lost = self.history.may_have_lost(op);
            hold.note_write(ttl, may_be_lost);
            if matches!(op.kind, Kind::Claim { is_inherited, .. } if is_inherited) {
                hold.longest_ttl = u64::MAX;
            }
            if op.outcome == Outcome::Answer(1) && !may_be_lost {
                hold.replicated_lease = NEVER;
            }
        }
        self.follow_use(op, hold, Some(self.limits.lease(op.sent, ttl)))
    }

    /// Applies a `LOCK.RACQUIRE ... TOKEN` request to `hold`. It may only re-enter the existing hold, so a reply with
    /// any other token is a violation.
    fn follow_reentry(
        &mut self,
        op: &Op,
        ttl: u64,
        mut hold: Option<Hold>,
    ) -> (Option<Hold>, Option<Hold>) {
        let Outcome::Granted(token) = op.outcome else {
            return self.follow_use(op, hold, None);
        };
        match &mut hold {
            Some(hold) if hold.token == token => {
                hold.reenter(op, ttl, self.history.may_have_lost(op), &self.limits);
            }
            _ => self.wrong(Rule::Token, &[*op]),
        }
        (None, hold)
    }

    fn check_lease(&mut self, op: &Op, max_ttl: u64, hold: Option<Hold>) {
        // A queued request can be granted a longer lease than it asked for. The client's retry shortens the lease, but
        // a failover may lose that retry. So while a lost write may affect the lease, check only against `max_ttl`.
        let claimed = hold.filter(|hold| hold.replicated_lease == NEVER);
        let longest = claimed.map_or(max_ttl, |hold| hold.longest_ttl.min(max_ttl));
        // A lock without a TTL reports -1, which is also a violation.
        if let Outcome::Value(left) = op.outcome
            && !u64::try_from(left).is_ok_and(|left| left <= longest + SLACK / MS)
        {
            let ops: Vec<Op> = claimed.iter().map(|hold| hold.op).chain([*op]).collect();
            self.wrong(Rule::Lease, &ops);
        }
    }

    fn follow_acquire(
        &mut self,
        op: &Op,
        mode: Mode,
        ttl: u64,
        hold: Option<Hold>,
    ) -> (Option<Hold>, Option<Hold>) {
        let Outcome::Granted(token) = op.outcome else {
            return (None, hold);
        };
        let lease = self.limits.lease(op.sent, ttl);
        let may_be_lost = self.history.may_have_lost(op);
        let is_reentrant = matches!(op.kind, Kind::Acquire { is_reentrant, .. } if is_reentrant);
        match hold {
            Some(mut hold) if hold.token == token => {
                if !is_reentrant {
                    self.wrong(Rule::Overlap, &[hold.op, *op]);
                }
                hold.reenter(op, ttl, may_be_lost, &self.limits);
                (None, Some(hold))
            }
            before => {
                if let Some(hold) = before.filter(|hold| hold.must_be_found(op)) {
                    let rule = if is_reentrant {
                        Rule::Token
                    } else {
                        Rule::Overlap
                    };
                    self.wrong(rule, &[hold.op, *op]);
                }
                let over = before.map(|hold| ended(hold, op.sent));
                let mut hold = Hold {
                    op: *op,
                    mode,
                    token,
                    count: 1,
                    lease,
                    until: 0,
                    replicated_lease: if may_be_lost { 0 } else { NEVER },
                    doubtful: 0,
                    longest_ttl: ttl,
                };
                hold.lasts_until(lease, op.sent, &self.limits);
                (over, Some(hold))
            }
        }
    }

    fn follow_release(&mut self, op: &Op, hold: Option<Hold>) -> (Option<Hold>, Option<Hold>) {
        let Some(mut hold) = hold else {
            if op.outcome == Outcome::Answer(1) && !op.is_for_dead {
                self.wrong(Rule::Balance, &[*op]);
            }
            return (None, None);
        };
        match op.outcome {
            // The test sent this release to clean up after a disconnected owner. That owner may have been granted
            // re-entries whose replies it never read, so its hold count is unknown and the reply cannot be checked.
            _ if op.is_for_dead => (None, Some(ended(hold, op.sent))),
            Outcome::Answer(1) => {
                hold.was_found(op.sent, &self.limits);
                hold.count -= 1;
                if hold.count == 0 {
                    (Some(ended(hold, op.sent)), None)
                } else if hold.count <= hold.doubtful {
                    // All remaining holds may be re-entries that a failover lost. In that case this release has freed
                    // the lock on the server, so the owner no longer counts as a definite holder.
                    hold.doubtful = hold.count - 1;
                    (None, Some(ended(hold, op.sent)))
                } else {
                    (None, Some(hold))
                }
            }
            Outcome::Answer(_) => {
                if hold.must_be_found(op) {
                    self.wrong(Rule::Lost, &[hold.op, *op]);
                }
                (Some(ended(hold, op.sent)), None)
            }
            Outcome::Refused => (None, Some(hold)),
            _ => (None, Some(ended(hold, op.sent))),
        }
    }

    /// Applies a request that uses an existing hold. `lease` is the new deadline if the request is a renewal. Returns
    /// the hold that ended and the current hold, if any.
    fn follow_use(
        &mut self,
        op: &Op,
        hold: Option<Hold>,
        lease: Option<u64>,
    ) -> (Option<Hold>, Option<Hold>) {
        let Some(mut hold) = hold else {
            if matches!(op.outcome, Outcome::Answer(1) | Outcome::Value(_)) {
                self.wrong(Rule::Balance, &[*op]);
            }
            return (None, None);
        };
        match op.outcome {
            Outcome::Answer(1) | Outcome::Value(_) => {
                hold.was_found(op.sent, &self.limits);
                if let Some(lease) = lease {
                    hold.lasts_until(lease, op.sent, &self.limits);
                    hold.until = hold.until.max(op.sent);
                }
            }
            Outcome::Answer(_) => {
                if hold.must_be_found(op) {
                    self.wrong(Rule::Lost, &[hold.op, *op]);
                }
                return (Some(ended(hold, op.sent)), None);
            }
            Outcome::Refused => {}
            // There was no reply. A renewal may have run and shortened the lease, so assume the earlier deadline. After
            // any other request, count the hold only until the request was sent.
            _ => {
                let shorter = lease.unwrap_or(op.sent).max(op.sent);
                hold.until = hold.until.min(shorter);
            }
        }
        (None, Some(hold))
    }

    /// Checks one lock for conflicting holds. `holds` must be sorted by the time of their replies.
    fn check_overlap(&mut self, holds: &[Hold]) {
        // Of the holds seen so far, `alone` is the exclusive one that ends last, and `beside` the shared one that ends
        // last.
        let (mut alone, mut beside): (Option<Hold>, Option<Hold>) = (None, None);
        let mut sharing: Vec<Hold> = Vec::new();
        for hold in holds {
            let overlaps = |other: &Hold| {
                // `hold` was granted at some point between `sent` and `returned`. So an overlap is certain only if both
                // holds last beyond `returned`, or if `other` covers that whole interval.
                let is_certain = hold.until > hold.op.returned || other.op.returned <= hold.op.sent;
                other.until > hold.op.returned && is_certain
            };
            let is_alone = hold.mode == Mode::Exclusive;
            let others = [alone, beside.filter(|_| is_alone)];
            for other in others.into_iter().flatten().filter(overlaps) {
                self.wrong(Rule::Overlap, &[other.op, hold.op]);
            }
            if !is_alone {
                sharing.retain(|other| other.until > hold.op.returned);
                let surely = sharing
                    .iter()
                    .filter(|other| other.op.returned <= hold.op.sent);
                let in_use: usize = surely.clone().map(|other| other.mode.permits()).sum();
                if matches!(hold.mode, Mode::Limit(limit, permits) if in_use + permits > limit) {
                    let mut ops: Vec<Op> = surely.map(|other| other.op).collect();
                    ops.push(hold.op);
                    self.wrong(Rule::OverLimit, &ops);
                }
                sharing.push(*hold);
            }
            let longest = if is_alone { &mut alone } else { &mut beside };
            if longest.is_none_or(|longest| longest.until < hold.until) {
                *longest = Some(*hold);
            }
        }
    }

    /// Checks that one lock's tokens increase. `holds` must be sorted by the time of their replies.
    fn check_tokens(&mut self, holds: &[Hold]) {
        let mut asked: Vec<&Hold> = holds.iter().collect();
        asked.sort_unstable_by_key(|hold| hold.op.sent);
        let mut told = holds.iter().peekable();
        let mut highest: Option<&Hold> = None;
        for hold in asked {
            while let Some(before) = told.next_if(|before| before.op.returned < hold.op.sent) {
                if highest.is_none_or(|highest| highest.token < before.token) {
                    highest = Some(before);
                }
            }
            if let Some(before) = highest.filter(|before| before.token >= hold.token) {
                self.wrong(Rule::Token, &[before.op, hold.op]);
            }
        }
    }

    /// Checks that waiters were granted in the observed queue order.
    fn check_order(&mut self, holds: &[Hold]) {
        let mut waits: HashMap<(u32, usize), Vec<&Op>> = HashMap::new();
        for op in &self.history.ops {
            if matches!(op.kind, Kind::Acquire { block: Some(_), .. }) {
                waits.entry((op.owner, op.key)).or_default().push(op);
            }
        }
        // For each lock, list the send times of the granted requests in order. Pair each time with the hold that was
        // granted first (has the lowest token) among the requests sent at that time or later.
        let mut later: HashMap<usize, Vec<(u64, &Hold)>> = HashMap::new();
        for hold in holds {
            let of_key = later.entry(hold.op.key).or_default();
            of_key.push((hold.op.sent, hold));
        }
        for of_key in later.values_mut() {
            of_key.sort_unstable_by_key(|(sent, _)| *sent);
            let mut lowest: Option<&Hold> = None;
            for (_, hold) in of_key.iter_mut().rev() {
                let found = lowest.filter(|lowest| lowest.token < hold.token);
                *hold = found.unwrap_or(hold);
                lowest = Some(hold);
            }
        }
        for look in &self.history.looks {
            let mut before: Option<Op> = None;
            let mut last = i64::MIN;
            for owner in &look.queue {
                let of = waits.get(&(*owner, look.key)).map_or(&[][..], |ops| ops);
                let first = of.partition_point(|op| op.returned < look.sent);
                let now: Vec<&&Op> = of[first..]
                    .iter()
                    .take_while(|op| op.sent <= look.returned)
                    .collect();
                // Skip an owner that had several requests in flight while the queue was read, since the queue entry
                // could belong to any of them.
                let [op] = now[..] else { continue };
                let Outcome::Granted(token) = op.outcome else {
                    continue;
                };
                if let Some(before) = before.filter(|_| token <= last) {
                    self.wrong(Rule::Order, &[before, **op]);
                }
                (before, last) = (Some(**op), last.max(token));
            }
            let of_key = later.get(&look.key).map_or(&[][..], |grants| grants);
            let index = of_key.partition_point(|(sent, _)| *sent <= look.returned);
            if let (Some((_, hold)), Some(before)) = (of_key.get(index), before)
                && hold.token <= last
            {
                self.wrong(Rule::Order, &[before, hold.op]);
            }
        }
    }
}

/// Caps `hold.until` at `sent`, so that the checker does not count the lock as held after that time.
fn ended(mut hold: Hold, sent: u64) -> Hold {
    hold.until = hold.until.min(sent);
    hold
}
