//! Checks a recorded history against the lock guarantees.
//!
//! [`check`] is a pure function of the history. It reports only definite violations, however slow the machine was.
//!
//! - **Holders** are derived from the replication stream. A hold lasts until the stream ends it or the server's clock
//!   passes its deadline. It may end only by its owner's release, a `DEL`, a possible expiry, or because the grant
//!   could not be delivered.
//! - **Time** is not in the stream, but a grant's deadline minus the requested `ttl` often gives the server's exact
//!   time. Elsewhere, bounds come from the send times of requests and from *time marks*, which are messages that the
//!   test publishes at known times.
//! - **Grants** are matched to requests by token. A grant that no client received must belong to a request that has a
//!   `REQID`, or whose client was killed, disconnected or unblocked.
//! - **Arrival order** is the order, in the stream, of the `PUBLISH` commands that precede the requests.
//! - **A request is known to be waiting** from its arrival until it is granted or unblocked, or until the last time
//!   mark before its timeout or disconnect. If its reply was lost, it may have been refused, so it counts only if it
//!   was seen in a queue. No request may be granted while an earlier one waits for one of the same locks.
//!
//! [`requests`] covers retried requests.
//!
//! A re-entry is not a new grant, so the queue order does not apply to it. When an owner gets a lock, its other waiting
//! reentrant requests may be granted at the same time.

mod requests;

use self::requests::Question;
use super::record::{Event, History, KEYS, Kind, Mode, Named, Op, Outcome, Snapshot, What};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

/// The rule that a violation breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// An exclusive hold overlaps another hold.
    Beside,
    /// A lock has more permits in use than the `LIMIT` of its latest grant allows.
    OverLimit,
    /// A request for several locks or permits was granted or renewed partly, or not atomically.
    InPart,
    /// A request was granted while an earlier one was waiting for the same lock.
    Overtaken,
    /// A token is not higher than those before it.
    Token,
    /// A grant reached no client, and no disconnect or unblock explains why. Also reported if the server failed to undo
    /// an undelivered grant.
    Untold,
    /// A client received a token for which the replication stream has no matching grant.
    Unfounded,
    /// One grant went to two requests, an owner got a second share of a lock, or a duplicate was treated as a new
    /// request.
    Twice,
    /// A lease is longer or shorter than requested.
    Lease,
    /// A hold ended or changed without a valid cause.
    Lost,
    /// A reply contradicts the replication stream, or the options of its request.
    Answer,
    /// A queue has the wrong waiters or the wrong order.
    Queue,
    /// A waiter could be granted the lock, but was not woken.
    Asleep,
    /// A request with a `REQID` was granted when it should no longer have been in the queue.
    Abandoned,
    /// A request never got a reply.
    Open,
    /// A hold remains at the end of the run.
    LeftBehind,
}

/// A broken rule. `at` is the index of the event on which the failure report is centred.
#[derive(Clone, Debug)]
pub(super) struct Violation {
    pub(super) rule: Rule,
    pub(super) at: Option<usize>,
    pub(super) what: String,
}

/// Coverage statistics of a checked history.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) ops: usize,
    pub(super) grants: usize,
    /// An estimate of how many grants went to requests that had waited.
    pub(super) waited: usize,
    /// Those grants in `waited` that added a holder to a lock that was already shared.
    pub(super) shared: usize,
    /// Those grants in `waited` that went to multi-key requests.
    pub(super) several: usize,
    /// Grants of several permits.
    pub(super) permits: usize,
    /// An estimate of how many grants followed the expiry of the previous holder's lease.
    pub(super) expired: usize,
    /// Grants without a `REQID` for which the reply to the acquire, or to a re-entry, was lost.
    pub(super) untold: usize,
    /// How often the checker compared the arrival order of a granted request with that of another waiter.
    pub(super) compared: usize,
    /// An estimate of how many blocking acquires ended without a grant.
    pub(super) left: usize,
    /// Those grants in `waited` that went to requests with a `REQID`, most of which use `QUEUE`.
    pub(super) kept: usize,
    /// Duplicates that arrived after their request had finished, and got the `ENDED` error.
    pub(super) late: usize,
}

impl Counts {
    /// Adds another run to this one.
    pub(super) fn add(&mut self, other: &Self) {
        self.ops += other.ops;
        self.grants += other.grants;
        self.waited += other.waited;
        self.shared += other.shared;
        self.several += other.several;
        self.permits += other.permits;
        self.expired += other.expired;
        self.untold += other.untold;
        self.compared += other.compared;
        self.left += other.left;
        self.kept += other.kept;
        self.late += other.late;
    }
}

/// The state of a lock that decides whether a waiter can be granted.
#[derive(Clone, Debug, Default)]
pub(super) struct Room {
    /// Whether the lock is held exclusively.
    pub(super) is_taken: bool,
    /// The owners that hold the lock, in any mode.
    pub(super) sharing: Vec<String>,
    /// The permits of those owners.
    pub(super) in_use: usize,
}

/// Finds a waiter that should have been granted: it is first in all its queues and compatible with the holders.
pub(super) fn asleep(
    ops: &[Op],
    queues: &[Vec<usize>; KEYS.len()],
    rooms: &[Room; KEYS.len()],
) -> Option<usize> {
    let heads = queues.iter().filter_map(|queue| queue.first().copied());
    heads.into_iter().find(|head| {
        let op = &ops[*head];
        op.keys.iter().all(|key| {
            let room = &rooms[*key];
            queues[*key].first() == Some(head)
                && !room.is_taken
                && match op.mode() {
                    Some(Mode::Shared) => !room.sharing.contains(&op.owner),
                    Some(Mode::Limit(limit, permits)) => {
                        room.in_use + permits <= limit && !room.sharing.contains(&op.owner)
                    }
                    _ => room.sharing.is_empty(),
                }
        })
    })
}

/// Returns the first violation, or coverage statistics if there is none.
pub(super) fn check(history: &History) -> Result<Counts, Violation> {
    let mut checker = Checker::new(history);
    checker.find_grants()?;
    checker.find_who_was_granted()?;
    checker.find_times()?;
    checker.find_places()?;
    checker.replay()?;
    checker.check_answers()?;
    Ok(checker.counts)
}

/// A grant of one or several locks under one token.
#[derive(Debug)]
struct Grant {
    owner: String,
    /// The request id, if the request has one.
    request: Option<usize>,
    unit: usize,
    at: usize,
    /// The index of the last event that added a hold.
    last_added: usize,
    is_shared: bool,
    /// For each lock, the hold count that was last written, and the total number of holds ever added.
    holds: BTreeMap<usize, (usize, usize)>,
    /// Whether the locks were written in different transactions.
    is_split: bool,
    /// The request that is taken to have created the grant, as opposed to a re-entry or a retry.
    first: usize,
    told: Vec<usize>,
    /// The requests that are assumed to have got this grant without receiving the reply.
    untold: Vec<usize>,
    /// The candidates for `untold`, if the history does not show which of several requests got this grant. Unless this
    /// list is empty, `untold` is a guess.
    maybe: Vec<usize>,
}

/// A hold, reconstructed from the stream.
#[derive(Clone, Debug)]
struct Hold {
    owner: String,
    token: i64,
    holds: usize,
    deadline: i64,
    is_shared: bool,
    permits: usize,
    since: usize,
}

/// The request that the server is executing, and its effects so far.
struct Running {
    op: usize,
    /// The locks whose release, renewal or deletion is attributed to this request. The value is true if something else,
    /// such as expiry, could also explain the change.
    did: BTreeMap<usize, bool>,
}

struct Checker<'h> {
    history: &'h History,
    /// The event index at which each request arrived, if it did.
    began: Vec<Option<usize>>,
    marks: Vec<Option<usize>>,
    grants: BTreeMap<i64, Grant>,
    /// For each request, the token that it is known to have been granted.
    tokens: Vec<Option<i64>>,
    /// For each request that is listed in a `Grant::maybe`, the index of the first event at which it may have been
    /// granted.
    perhaps_granted: BTreeMap<usize, usize>,
    /// For each request id, the operations that use it, as `(arrival event index, operation index)` in arrival order.
    copies: BTreeMap<usize, Vec<(usize, usize)>>,
    /// For each request id, its acquire attempts, except for retries that only fetched the token of an earlier grant.
    questions: BTreeMap<usize, Vec<Question>>,
    /// The periods in which requests with a `REQID` were definitely queued. Maps the acquire attempt that starts a
    /// period to the index of the event that ends it.
    stays: BTreeMap<usize, usize>,
    /// For each request id that is known to have ended by a release or `QUEUE 0`, the index of that event.
    over: BTreeMap<usize, usize>,
    /// For each release with a `TOKEN` or `REQID`, the index of the event at which it ended a hold.
    ended: BTreeMap<Named, usize>,
    /// Lower and upper bounds of the server's time at each event.
    low: Vec<i64>,
    high: Vec<i64>,
    counts: Counts,
}

type Checked = Result<(), Violation>;

impl<'h> Checker<'h> {
    fn new(history: &'h History) -> Self {
        let mut began = vec![None; history.ops.len()];
        let mut marks = vec![None; history.marks.len()];
        let mut copies: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (at, event) in history.events.iter().enumerate() {
            match event.what {
                What::Began(op) => {
                    began[op] = Some(at);
                    if let Some(request) = history.ops[op].request {
                        copies.entry(request).or_default().push((at, op));
                    }
                }
                What::Mark(mark) => marks[mark] = Some(at),
                _ => {}
            }
        }
        Self {
            history,
            began,
            marks,
            grants: BTreeMap::new(),
            tokens: vec![None; history.ops.len()],
            perhaps_granted: BTreeMap::new(),
            copies,
            questions: BTreeMap::new(),
            stays: BTreeMap::new(),
            over: BTreeMap::new(),
            ended: BTreeMap::new(),
            low: Vec::new(),
            high: Vec::new(),
            counts: Counts {
                ops: history.ops.len(),
                ..Counts::default()
            },
        }
    }

    fn ops(&self) -> &'h [Op] {
        &self.history.ops
    }

    /// Reports a violation at event `at`.
    fn wrong<T>(&self, rule: Rule, at: usize, what: &str) -> Result<T, Violation> {
        Err(Violation {
            rule,
            at: Some(at),
            what: format!("{what}: {:?}", self.history.events[at]),
        })
    }

    /// Reports a violation by request `op`.
    fn wrong_of<T>(&self, rule: Rule, op: usize, what: &str) -> Result<T, Violation> {
        Err(Violation {
            rule,
            at: self.began[op],
            what: format!("{what}: {op} {:?}", self.ops()[op]),
        })
    }

    /// Collects the grants in the replication stream, and checks that their tokens are unique and increasing.
    fn find_grants(&mut self) -> Checked {
        let mut highest = 0;
        for (at, event) in self.history.events.iter().enumerate() {
            let (key, token, holds, owner, request, is_shared) = match &event.what {
                What::Record {
                    key,
                    token,
                    holds,
                    owner,
                    request,
                    ..
                } => (*key, *token, *holds, owner, *request, false),
                What::Share {
                    key,
                    token,
                    owner,
                    request,
                    ..
                } => (*key, *token, 1, owner, *request, true),
                _ => continue,
            };
            if let Some(grant) = self.grants.get_mut(&token) {
                if grant.owner != *owner || grant.request != request || grant.is_shared || is_shared
                {
                    return self.wrong(Rule::Token, at, "one token for two grants");
                }
                grant.is_split |= !grant.holds.contains_key(&key) && grant.unit != event.unit;
                let (now, ever) = grant.holds.entry(key).or_insert((0, 0));
                if holds > *now {
                    *ever += holds - *now;
                    grant.last_added = at;
                }
                *now = holds;
                continue;
            }
            if token <= highest {
                return self.wrong(Rule::Token, at, "a token that is not the highest");
            }
            highest = token;
            self.grants.insert(
                token,
                Grant {
                    owner: owner.clone(),
                    request,
                    unit: event.unit,
                    at,
                    last_added: at,
                    is_shared,
                    holds: BTreeMap::from([(key, (holds, holds))]),
                    is_split: false,
                    first: usize::MAX,
                    told: Vec::new(),
                    untold: Vec::new(),
                    maybe: Vec::new(),
                },
            );
        }
        Ok(())
    }

    /// Matches grants to the requests that got them. For grants with a `REQID`, `find_places` sets `Grant::first`
    /// later.
    fn find_who_was_granted(&mut self) -> Checked {
        for (index, op) in self.ops().iter().enumerate() {
            let Outcome::Granted(token) = op.outcome else {
                continue;
            };
            let has_arrived = self.began[index].is_some();
            match self.grants.get_mut(&token) {
                Some(grant)
                    if has_arrived && grant.owner == op.owner && grant.request == op.request =>
                {
                    grant.told.push(index);
                    self.tokens[index] = Some(token);
                }
                _ => return self.wrong_of(Rule::Unfounded, index, "told of no grant"),
            }
        }
        let mut missed: BTreeMap<&str, BTreeSet<(usize, usize)>> = BTreeMap::new();
        for (index, op) in self.ops().iter().enumerate() {
            if let Some(began) = self.began[index].filter(|_| op.may_have_missed_a_grant()) {
                missed.entry(&op.owner).or_default().insert((began, index));
            }
        }
        for (token, mut grant) in std::mem::take(&mut self.grants) {
            if grant.request.is_some() {
                self.grants.insert(token, grant);
                continue;
            }
            let missed = missed.entry(self.owner_of(&grant)).or_default();
            self.find_holders_of(&mut grant, missed)?;
            for op in &grant.untold {
                self.tokens[*op] = Some(token);
            }
            for op in &grant.maybe {
                let granted = self.perhaps_granted.entry(*op).or_insert(grant.at);
                *granted = grant.at.min(*granted);
            }
            self.counts.untold += usize::from(!grant.untold.is_empty());
            self.grants.insert(token, grant);
        }
        Ok(())
    }

    /// The owner of a grant, borrowed from the history.
    fn owner_of(&self, grant: &Grant) -> &'h str {
        match &self.history.events[grant.at].what {
            What::Record { owner, .. } | What::Share { owner, .. } => owner,
            _ => "",
        }
    }

    /// Finds the request that created `grant`, and those that re-entered it. The candidates are the requests that
    /// received its token, and those in `missed`: the owner's acquires that may have been granted without receiving a
    /// token.
    fn find_holders_of(&self, grant: &mut Grant, missed: &mut BTreeSet<(usize, usize)>) -> Checked {
        let ops = self.ops();
        for index in &grant.told {
            let is_reentrant = ops[*index].mode() == Some(Mode::Reentrant);
            let has_all = ops[*index]
                .keys
                .iter()
                .all(|key| grant.holds.contains_key(key));
            if !has_all || !is_reentrant && !self.is_for_all(grant, *index) {
                return self.wrong_of(Rule::InPart, *index, "not all of the locks");
            }
        }
        let (untold, maybe) = self.find_untold(grant, missed)?;
        // A request that is only a guess for this grant may be the one that explains a later grant.
        if maybe.is_empty() {
            missed.retain(|(_, op)| !untold.contains(op));
        } else if untold.len() == 1 && self.guesses_among(&maybe) + 1 >= maybe.len() {
            // With as many holds as candidates, each of them has got one, whichever that was.
            missed.retain(|(_, op)| !maybe.contains(op));
        }
        let all = || grant.told.iter().chain(&untold);
        let first = all()
            .filter(|op| self.is_for_all(grant, **op) && self.came_before(grant, **op))
            .min_by_key(|op| self.began[**op])
            .copied();
        let Some(first) = first else {
            return self.wrong(Rule::Unfounded, grant.at, "granted before it was asked for");
        };
        if let Some(other) =
            all().find(|op| **op != first && ops[**op].mode() != Some(Mode::Reentrant))
        {
            return self.wrong_of(Rule::Twice, *other, "the grant of another request");
        }
        if grant.is_split {
            return self.wrong(Rule::InPart, grant.at, "not granted together");
        }
        (grant.first, grant.untold, grant.maybe) = (first, untold, maybe);
        Ok(())
    }

    /// The number of grants so far with one hold that only a request among `candidates` can explain.
    fn guesses_among(&self, candidates: &[usize]) -> usize {
        let is_among = |grant: &&Grant| {
            grant.untold.len() == 1
                && !grant.maybe.is_empty()
                && grant.maybe.iter().all(|op| candidates.contains(op))
        };
        self.grants.values().filter(is_among).count()
    }

    /// Whether `op` requests exactly the locks of `grant`.
    fn is_for_all(&self, grant: &Grant, op: usize) -> bool {
        let keys = &self.ops()[op].keys;
        keys.len() == grant.holds.len() && keys.iter().all(|key| grant.holds.contains_key(key))
    }

    /// Whether the request `op` reached the server before `grant` was made.
    fn came_before(&self, grant: &Grant, op: usize) -> bool {
        self.began[op].is_some_and(|began| began < grant.at)
    }

    /// Finds the requests that got a hold under `grant` but never received the reply.
    ///
    /// `missed` contains the owner's requests that received no token but may have been granted. If the replication
    /// stream shows more holds than the replies account for, each extra hold is matched to one of these requests.
    ///
    /// Returns two lists: the matched requests, and all candidates of the matches that were ambiguous.
    fn find_untold(
        &self,
        grant: &Grant,
        missed: &BTreeSet<(usize, usize)>,
    ) -> Result<(Vec<usize>, Vec<usize>), Violation> {
        let ops = self.ops();
        let is_for_all = |op: &usize| self.is_for_all(grant, *op);
        let came_before = |op: &usize| self.came_before(grant, *op);
        let lacking = |key: &usize, told: &[usize], untold: &[usize]| {
            let ever = grant.holds[key].1;
            let known = told
                .iter()
                .chain(untold)
                .filter(|op| ops[**op].keys.contains(key))
                .count();
            ever.checked_sub(known)
        };
        let (mut untold, mut maybe) = (Vec::new(), Vec::new());
        for key in grant.holds.keys() {
            loop {
                match lacking(key, &grant.told, &untold) {
                    Some(0) => break,
                    None => {
                        return self.wrong(Rule::Twice, grant.at, "more told than granted");
                    }
                    Some(_) => {}
                }
                let holders = || grant.told.iter().chain(&untold);
                let is_reentrant = |op: &usize| ops[*op].mode() == Some(Mode::Reentrant);
                // Whether one of the requests matched so far could have created the grant. If not, the next match must
                // be a request that could. Reentrant requests count too, since `LOCK.RACQUIRE` of a free lock creates a
                // grant.
                let has_first = holders().any(|op| is_for_all(op) && came_before(op));
                let other = holders().find(|op| !is_reentrant(op)).copied();
                // A non-reentrant request cannot join an existing grant. So it must have arrived before all other
                // requests that share this grant.
                let is_behind =
                    |op: &usize| other.is_none_or(|other| self.began[other] < self.began[*op]);
                let is_before_all =
                    |op: &usize| holders().all(|other| self.began[*op] < self.began[*other]);
                let fits = |op: &usize| {
                    let is_gone = ops[*op]
                        .sent_away
                        .is_some_and(|(by, _)| self.began[by] < Some(grant.at));
                    ops[*op].keys.contains(key)
                        && !is_gone
                        && !untold.contains(op)
                        && self.began[*op] < Some(grant.last_added)
                        && ops[*op].mode().is_some_and(Mode::is_shared) == grant.is_shared
                        && ops[*op].mode().map(Mode::permits)
                            == Some(self.history.events[grant.at].what.permits())
                        && if is_reentrant(op) {
                            is_behind(op) && (has_first || is_for_all(op) && came_before(op))
                        } else {
                            other.is_none()
                                && is_before_all(op)
                                && is_for_all(op)
                                && came_before(op)
                        }
                };
                let all: Vec<usize> = missed.iter().map(|(_, op)| *op).filter(fits).collect();
                if all.len() > 1 {
                    maybe.extend(&all);
                }
                // Pick the candidate that arrived first, since any of the others can then be a re-entry behind it.
                let Some(&found) = all.first() else {
                    // No request explains this hold, which is a violation. Report it as a partial grant if it could
                    // belong to a request for more locks whose reply was lost.
                    let wanted_more = ops.iter().enumerate().any(|(op, wanted)| {
                        wanted.owner == grant.owner
                            && wanted.mode().is_some()
                            && came_before(&op)
                            && wanted.may_have_missed_a_grant()
                            && wanted.keys.len() > grant.holds.len()
                            && grant.holds.keys().all(|key| wanted.keys.contains(key))
                    });
                    let rule = if wanted_more {
                        Rule::InPart
                    } else {
                        Rule::Untold
                    };
                    return self.wrong(rule, grant.at, "nobody was told");
                };
                untold.push(found);
            }
        }
        Ok((untold, maybe))
    }

    /// Finds bounds for the server's clock at each event.
    fn find_times(&mut self) -> Checked {
        let count = self.history.events.len();
        let ahead = self.history.clock_ahead_ms;
        (self.low, self.high) = (vec![i64::MIN; count], vec![i64::MAX; count]);
        // The event index and time of the grants whose time can be computed as deadline minus ttl.
        let mut made = Vec::new();
        for (at, event) in self.history.events.iter().enumerate() {
            match &event.what {
                What::Began(op) => self.low[at] = self.ops()[*op].sent,
                What::Mark(mark) => {
                    let (sent, answered) = self.history.marks[*mark];
                    (self.low[at], self.high[at]) = (sent, answered + ahead);
                }
                What::Record {
                    token,
                    deadline,
                    holds: 1,
                    ..
                } => {
                    let grant = &self.grants[token];
                    // Deadline minus ttl gives the server's time only for the write that created the grant. Skip later
                    // writes, in which a re-entry may have extended the deadline.
                    let is_first = grant.unit == event.unit;
                    if is_first && grant.maybe.is_empty() && grant.request.is_none() {
                        made.push((at, deadline - self.ttl_of(grant)));
                    }
                }
                What::Share {
                    token, deadline, ..
                } => {
                    let grant = &self.grants[token];
                    if grant.maybe.is_empty() && grant.request.is_none() {
                        made.push((at, deadline - self.ttl_of(grant)));
                    }
                }
                _ => {}
            }
        }
        self.spread_times();
        for &(at, made) in &made {
            let (low, high) = (self.low[at], self.high[at]);
            if made < low || made > high {
                return self.wrong(Rule::Lease, at, "a lease that is too short or too long");
            }
            // `made` is the server's time at this event. Its clock can lead by up to `ahead` ms and then step back,
            // so allow that margin before `spread_times` derives bounds for the neighbouring events.
            self.low[at] = low.max(made - ahead);
            self.high[at] = high.min(made + ahead);
        }
        self.spread_times();
        for (at, made) in made {
            (self.low[at], self.high[at]) = (made, made);
        }
        Ok(())
    }

    fn spread_times(&mut self) {
        for at in 1..self.low.len() {
            self.low[at] = self.low[at].max(self.low[at - 1]);
        }
        for at in (1..self.high.len()).rev() {
            self.high[at - 1] = self.high[at - 1].min(self.high[at]);
        }
    }

    /// The ttl of the request that created `grant`.
    fn ttl_of(&self, grant: &Grant) -> i64 {
        match self.ops()[grant.first].kind {
            Kind::Acquire { ttl, .. } => ttl,
            _ => 0,
        }
    }

    /// The index of the event until which the request `op` is known to have been waiting in a queue.
    fn waits_until(&self, op: usize) -> Option<usize> {
        let began = self.began[op]?;
        let asked = &self.ops()[op];
        if asked.request.is_some() {
            return self.stays.get(&op).copied();
        }
        let Kind::Acquire { block, .. } = asked.kind else {
            return None;
        };
        if let Some(token) = self.tokens[op] {
            let grant = &self.grants[&token];
            if !grant.maybe.contains(&op) {
                return Some(grant.at.max(began));
            }
        }
        let block = block?;
        let has_waited = match &asked.outcome {
            Outcome::Gone => asked.was_seen,
            Outcome::Nil => true,
            Outcome::Error(code) => code == "UNBLOCKED",
            _ => false,
        };
        if !has_waited {
            return Some(began);
        }
        let left_by_itself = block > 0 || asked.sent_away.is_none();
        let stayed = match asked.stayed {
            _ if !left_by_itself => usize::MAX,
            Some(mark) => self.marks[mark]?,
            None => began,
        };
        let sent_away = match asked.sent_away {
            Some((by, _)) => self.began[by]?,
            None => usize::MAX,
        };
        let perhaps = self.perhaps_granted.get(&op).copied();
        Some(stayed.min(sent_away).min(perhaps.unwrap_or(usize::MAX)))
    }

    /// Replays the stream and checks each event.
    fn replay(&mut self) -> Checked {
        let mut holds: [Vec<Hold>; KEYS.len()] = Default::default();
        let mut running: Option<Running> = None;
        // The requests that joined a queue, each with the event until which it is known to be waiting.
        let mut waiting: Vec<(usize, usize)> = Vec::new();
        let ends: BTreeSet<usize> = self
            .history
            .events
            .iter()
            .filter_map(|event| match event.what {
                What::Ended(op) => Some(op),
                _ => None,
            })
            .collect();
        let snapshots: BTreeMap<usize, &Snapshot> = self
            .history
            .snapshots
            .iter()
            .map(|snapshot| (snapshot.mark, snapshot))
            .collect();
        for (at, event) in self.history.events.iter().enumerate() {
            match &event.what {
                What::Began(op) => {
                    running = ends.contains(op).then(|| Running {
                        op: *op,
                        did: BTreeMap::new(),
                    });
                    self.check_deadlock(*op, &holds)?;
                    self.check_copy(at, *op)?;
                    waiting.retain(|(_, until)| *until > at);
                    if let Some(until) = self.waits_until(*op).filter(|until| *until > at) {
                        waiting.push((*op, until));
                    }
                }
                What::Ended(_) => {
                    if let Some(running) = running.take() {
                        self.check_done(at, &running, &holds)?;
                        self.copy_done(at, &running, &holds)?;
                    }
                }
                What::Mark(mark) => {
                    if let Some(snapshot) = snapshots.get(mark) {
                        self.check_snapshot(at, snapshot, &waiting, &holds)?;
                    }
                }
                What::Record { key, token, .. } | What::Share { key, token, .. } => {
                    let present = holds[*key].iter().any(|hold| hold.token == *token);
                    if present {
                        self.more_or_less(at, &mut holds[*key], running.as_mut())?;
                    } else {
                        self.granted(at, &mut holds[*key], &waiting, running.as_mut())?;
                    }
                }
                What::ShareDeadline { key, deadline, .. } | What::KeyDeadline { key, deadline } => {
                    self.renewed(at, *key, *deadline, &mut holds, running.as_mut())?;
                }
                What::Unshared { key, owner } => {
                    let index = holds[*key]
                        .iter()
                        .position(|hold| hold.is_shared && hold.owner == *owner);
                    let Some(index) = index else {
                        return self.wrong(Rule::Lost, at, "no such share");
                    };
                    let hold = holds[*key].remove(index);
                    self.check_end(at, *key, &hold, running.as_mut(), Rule::Lost)?;
                }
                What::Deleted { key } => {
                    for hold in std::mem::take(&mut holds[*key]) {
                        self.check_end(at, *key, &hold, running.as_mut(), Rule::Lost)?;
                    }
                }
            }
        }
        if let Some(hold) = holds.iter().flatten().next() {
            return Err(Violation {
                rule: Rule::LeftBehind,
                at: Some(hold.since),
                what: format!("{hold:?}"),
            });
        }
        Ok(())
    }

    /// Checks that a hold ended for a valid reason: release, deletion, expiry or an undelivered grant.
    fn check_end(
        &self,
        at: usize,
        key: usize,
        hold: &Hold,
        running: Option<&mut Running>,
        rule: Rule,
    ) -> Checked {
        // Redis 7.0 and `add_share` read the clock anew to remove a hold, so a grant's time is no upper bound for a
        // removal in the grant's own transaction. Use the bound of the next transaction.
        let events = &self.history.events;
        let next = (at..events.len()).find(|next| events[*next].unit != events[at].unit);
        let end = next.filter(|_| rule == Rule::Lost).unwrap_or(at);
        let has_expired = self.high[end] >= hold.deadline;
        let grant = &self.grants[&hold.token];
        let was_missed = !grant.untold.is_empty() || self.may_be_returned(grant);
        let is_excused = has_expired || was_missed;
        if let Some(running) = running {
            let op = &self.ops()[running.op];
            let is_meant = op.request.is_none() || op.request == grant.request;
            let by_owner = op.kind == Kind::Release
                && op.owner == hold.owner
                && is_meant
                && op.is_about(hold.token);
            let by_hand = op.kind == Kind::Delete;
            // A release ends at most one hold per lock. If `op` is already matched to an earlier hold, it can explain
            // this one only if the earlier hold may have ended for another reason, such as expiry.
            let is_new = by_hand || running.did.get(&key).is_none_or(|excused| *excused);
            if op.keys.contains(&key) && is_new && (by_owner || by_hand) {
                running.did.insert(key, is_excused);
                return Ok(());
            }
        }
        if is_excused {
            return Ok(());
        }
        self.wrong(rule, at, &format!("{hold:?} ends here for no reason"))
    }

    /// Checks a new grant for exclusion, limits and queue order, and adds it to `holds`.
    fn granted(
        &mut self,
        at: usize,
        holds: &mut Vec<Hold>,
        waiting: &[(usize, usize)],
        mut running: Option<&mut Running>,
    ) -> Checked {
        let (key, token, count, owner, deadline, is_shared) = match &self.history.events[at].what {
            What::Record {
                key,
                token,
                holds,
                owner,
                deadline,
                ..
            } => (*key, *token, *holds, owner, *deadline, false),
            What::Share {
                key,
                token,
                owner,
                deadline,
                ..
            } => (*key, *token, 1, owner, *deadline, true),
            _ => return Ok(()),
        };
        let grant = &self.grants[&token];
        if grant.unit != self.history.events[at].unit {
            return self.wrong(Rule::Lost, at, "a hold that had ended is back");
        }
        // The new grant overwrites any exclusive hold. Check that the old hold had a valid reason to end, such as the
        // release that is being executed.
        let before = holds.len();
        for hold in holds.extract_if(.., |hold| !hold.is_shared) {
            self.check_end(at, key, &hold, running.as_deref_mut(), Rule::Beside)?;
        }
        let has_made_room = holds.len() < before && running.is_none();
        // Ignore shares that may have expired, even if the server has not removed them yet.
        let now = self.high[at];
        let beside: Vec<&Hold> = holds.iter().filter(|hold| hold.deadline >= now).collect();
        if !is_shared && !beside.is_empty() {
            return self.wrong(Rule::Beside, at, &format!("beside {beside:?}"));
        }
        let has_expired = matches!(
            at.checked_sub(1).map(|at| &self.history.events[at].what),
            Some(What::Deleted { key: other }) if *other == key
        ) && running.is_none();
        if beside.iter().any(|hold| hold.owner == *owner) {
            return self.wrong(Rule::Twice, at, "a second share");
        }
        let first = grant.first;
        let op = &self.ops()[first];
        self.check_granted_request(at, op, deadline)?;
        let is_sure = grant.maybe.is_empty();
        let permits = self.history.events[at].what.permits();
        if is_sure && op.mode().map(Mode::permits) != Some(permits) {
            return self.wrong(Rule::InPart, at, &format!("not the permits of {op:?}"));
        }
        if let Some(Mode::Limit(limit, _)) = op.mode()
            && is_sure
            && beside.iter().map(|hold| hold.permits).sum::<usize>() + permits > limit
        {
            return self.wrong(Rule::OverLimit, at, &format!("beside {beside:?}"));
        }
        for (other, until) in waiting {
            let came_first = self.began[*other] < self.began[first];
            let is_copy = op.request.is_some() && self.ops()[*other].request == op.request;
            if *other == first || is_copy || *until <= at || !self.ops()[*other].overlaps(op) {
                continue;
            }
            if came_first && is_sure {
                return self.wrong_of(
                    Rule::Overtaken,
                    *other,
                    &format!("overtaken by {first} {op:?} at {at}, waits until {until}"),
                );
            }
            self.counts.compared += 1;
        }
        if grant.at == at {
            let waited = self.history.events[self.began[first].unwrap_or(at)..at]
                .iter()
                .any(|event| matches!(event.what, What::Began(other) if other != first));
            let waited = usize::from(waited);
            self.counts.grants += 1;
            self.counts.waited += waited;
            self.counts.shared += waited * usize::from(is_shared && !beside.is_empty());
            self.counts.several += waited * usize::from(op.keys.len() > 1);
            self.counts.permits += usize::from(permits > 1);
            self.counts.expired += usize::from(has_expired || has_made_room);
            self.counts.kept += usize::from(waited == 1 && op.request.is_some());
        }
        holds.retain(|hold| is_shared && hold.owner != *owner);
        holds.push(Hold {
            owner: owner.clone(),
            token,
            holds: count,
            deadline,
            is_shared,
            permits,
            since: at,
        });
        Ok(())
    }

    /// Checks a write that changes the hold count of an existing grant, such as a re-entry.
    fn more_or_less(
        &self,
        at: usize,
        holds: &mut [Hold],
        running: Option<&mut Running>,
    ) -> Checked {
        let What::Record {
            key,
            token,
            holds: count,
            deadline,
            ..
        } = self.history.events[at].what
        else {
            return self.wrong(Rule::Twice, at, "a share that there was");
        };
        let Some(hold) = holds.iter_mut().find(|hold| hold.token == token) else {
            return Ok(());
        };
        let before = hold.clone();
        (hold.holds, hold.deadline) = (count, deadline);
        if deadline < before.deadline {
            return self.wrong(Rule::Lease, at, "an inner hold made the lease shorter");
        }
        if count == before.holds + 1 && self.grants[&token].request.is_some() {
            self.wrong(Rule::Twice, at, "a copy of a request that counts")
        } else if count == before.holds + 1 {
            Ok(())
        } else if count + 1 == before.holds {
            self.check_end(at, key, &before, running, Rule::Lost)
        } else {
            self.wrong(Rule::Lost, at, "not one hold more or less")
        }
    }

    /// Checks that a new deadline is explained by a renewal, a retry, or an undelivered reply to a `QUEUE` request.
    fn renewed(
        &self,
        at: usize,
        key: usize,
        deadline: i64,
        holds: &mut [Vec<Hold>; KEYS.len()],
        running: Option<&mut Running>,
    ) -> Checked {
        let of = match &self.history.events[at].what {
            What::ShareDeadline { owner, .. } => Some(owner),
            _ => None,
        };
        let hold = match of {
            Some(owner) => holds[key]
                .iter_mut()
                .find(|hold| hold.is_shared && hold.owner == *owner),
            // The event changed the expiry time of a shared lock's key. That time just follows the deadlines of the
            // individual holders, so there is no renewal to check.
            None if holds[key].iter().any(|hold| hold.is_shared) => return Ok(()),
            None => holds[key].first_mut(),
        };
        let Some(hold) = hold else {
            return self.wrong(Rule::Lost, at, "nobody's lease");
        };
        if hold.permits != self.history.events[at].what.permits() {
            return self.wrong(Rule::InPart, at, "not all permits were renewed");
        }
        if let Some(running) = running
            && let op = &self.ops()[running.op]
            && let Kind::Renew { ttl } = op.kind
            && op.owner == hold.owner
            && op.keys.contains(&key)
        {
            running.did.insert(key, false);
            hold.deadline = deadline;
            let made = deadline - ttl;
            if made < self.low[at] || made > self.high[at] {
                return self.wrong(Rule::Lease, at, "not the lease that was asked for");
            }
            return Ok(());
        }
        if self.is_asked_again(at, hold, deadline) {
            hold.deadline = deadline;
            return Ok(());
        }
        self.wrong(Rule::Lease, at, "a renewal that nobody asked for")
    }

    /// Checks that the reply to a finished release or renewal matches its effects.
    fn check_done(&self, at: usize, running: &Running, holds: &[Vec<Hold>; KEYS.len()]) -> Checked {
        let op = &self.ops()[running.op];
        let Outcome::Answers(answers) = &op.outcome else {
            return Ok(());
        };
        if !matches!(op.kind, Kind::Release | Kind::Renew { .. }) {
            return Ok(());
        }
        if answers.len() != op.keys.len() {
            return self.wrong_of(Rule::Answer, running.op, "not an answer for each lock");
        }
        for (key, answer) in op.keys.iter().zip(answers) {
            let did = running.did.get(key);
            let has_still = holds[*key].iter().any(|hold| {
                hold.owner == op.owner
                    && op.is_about(hold.token)
                    && hold.deadline > self.high[at]
                    && Some(hold.since) < self.began[running.op]
            });
            // Whether this release duplicates one that succeeded recently. If so, the server must repeat the original
            // reply, although the hold is gone.
            let was_done = op
                .ends
                .is_some_and(|named| self.is_remembered(&self.ended, &named, at));
            let is_right = match answer {
                1 => did.is_some() || self.may_be_over(running.op),
                0 | -1 => {
                    did.is_none_or(|is_excused| *is_excused)
                        && (!has_still || self.is_repeated(running.op))
                        && !was_done
                }
                _ => false,
            };
            if !is_right {
                return self.wrong_of(Rule::Answer, running.op, "not what was done");
            }
        }
        Ok(())
    }

    /// Checks that a `DEADLOCK` reply to `op` is plausible. A cycle requires that somebody waits for the owner. So the
    /// owner must hold a lock, or be used by a second client, whose request could be ahead in a queue.
    fn check_deadlock(&self, op: usize, holds: &[Vec<Hold>; KEYS.len()]) -> Checked {
        let asked = &self.ops()[op];
        if asked.outcome != Outcome::Error("DEADLOCK".to_owned()) {
            return Ok(());
        }
        let holds_any = holds.iter().flatten().any(|hold| hold.owner == asked.owner);
        let has_others = self.ops().iter().any(|other| {
            other.mode().is_some() && other.owner == asked.owner && other.client != asked.client
        });
        if holds_any || has_others {
            return Ok(());
        }
        self.wrong_of(Rule::Answer, op, "a deadlock of one that holds nothing")
    }

    /// Checks the queues reported by the server against the known waiters and their arrival order.
    fn check_snapshot(
        &self,
        at: usize,
        snapshot: &Snapshot,
        waiting: &[(usize, usize)],
        holds: &[Vec<Hold>; KEYS.len()],
    ) -> Checked {
        for (key, queue) in snapshot.queues.iter().enumerate() {
            let mut before = None;
            for op in queue {
                let Some((first, last)) = self.arrival(*op, at) else {
                    return self.wrong_of(Rule::Queue, *op, &format!("waits for {key} at {at}"));
                };
                if before >= Some(last) {
                    let what = format!("{queue:?} is not in order, {op} came before {before:?}");
                    return self.wrong(Rule::Queue, at, &what);
                }
                before = before.max(Some(first));
                let asked = &self.ops()[*op];
                let is_for_it = asked.keys.contains(&key);
                let may_wait = is_for_it && asked.request.is_some()
                    || is_for_it
                        && matches!(asked.kind, Kind::Acquire { block: Some(_), .. })
                        && self.began[*op].is_some_and(|began| began < at)
                        && self.tokens[*op].is_none_or(|token| {
                            let grant = &self.grants[&token];
                            grant.at > at || !grant.maybe.is_empty()
                        });
                if !may_wait {
                    return self.wrong_of(Rule::Queue, *op, &format!("waits for {key} at {at}"));
                }
            }
            for (op, until) in waiting {
                let asked = &self.ops()[*op];
                let is_there = queue.iter().any(|other| {
                    op == other
                        || asked.request.is_some() && self.ops()[*other].request == asked.request
                });
                if *until > at && asked.keys.contains(&key) && !is_there {
                    return self.wrong_of(
                        Rule::Queue,
                        *op,
                        &format!("does not wait for {key} at {at}, but does until {until}"),
                    );
                }
            }
        }
        if !snapshot.is_quiet {
            return Ok(());
        }
        let rooms = std::array::from_fn(|key| {
            let lasting = holds[key]
                .iter()
                .filter(|hold| hold.deadline >= self.low[at]);
            Room {
                is_taken: lasting.clone().any(|hold| !hold.is_shared),
                in_use: lasting.clone().map(|hold| hold.permits).sum(),
                sharing: lasting.map(|hold| hold.owner.clone()).collect(),
            }
        });
        if let Some(op) = asleep(self.ops(), &snapshot.queues, &rooms) {
            return self.wrong_of(Rule::Asleep, op, &format!("not granted at {at}"));
        }
        // Undelivered grants without a `REQID` must have been undone by now. Skip owners that lost a connection: the
        // server may have sent the reply before it noticed the disconnect, and then it rightly keeps the grant.
        let kept = holds.iter().flatten().find(|hold| {
            let is_unsure = |op: &Op| op.owner == hold.owner && op.outcome == Outcome::Gone;
            let grant = &self.grants[&hold.token];
            hold.deadline > self.high[at]
                && grant.told.is_empty()
                && grant.request.is_none()
                && !self.ops().iter().any(is_unsure)
        });
        match kept {
            Some(hold) => self.wrong(Rule::Untold, at, &format!("not given back: {hold:?}")),
            None => Ok(()),
        }
    }

    /// Checks that every request finished, and that each acquire got a reply that its options allow.
    fn check_answers(&mut self) -> Checked {
        for (index, op) in self.ops().iter().enumerate() {
            if op.outcome == Outcome::Open {
                return self.wrong_of(Rule::Open, index, "never ended");
            }
            let Kind::Acquire { block, .. } = op.kind else {
                continue;
            };
            let form = op.sent_away.map(|(_, form)| form);
            let is_right = match &op.outcome {
                _ if op.request.is_some() => self.is_answer_to_copy(index),
                Outcome::Nil => match block {
                    None => true,
                    Some(_) if form == Some("TIMEOUT") => true,
                    Some(0) => false,
                    // Allow 1 ms for rounding.
                    Some(ms) => op.took + 1 >= ms,
                },
                Outcome::Error(code) => match code.as_str() {
                    "DEADLOCK" => block.is_some(),
                    "UNBLOCKED" => form == Some("ERROR"),
                    _ => false,
                },
                Outcome::Granted(_) | Outcome::Gone => true,
                Outcome::Open | Outcome::Queued | Outcome::Answers(_) => false,
            };
            if !is_right {
                return self.wrong_of(Rule::Answer, index, "not an answer to this");
            }
            self.counts.late += usize::from(op.outcome == Outcome::Error("ENDED".to_owned()));
            self.counts.left += usize::from(self.tokens[index].is_none() && block.is_some());
        }
        Ok(())
    }
}

/// Formats the events near a violation, and all requests and grants of the owners involved.
pub(super) fn around(history: &History, violation: &Violation) -> String {
    let owner_of = |what: &What| match what {
        What::Began(op) => Some(history.ops[*op].owner.clone()),
        What::Record { owner, .. } | What::Share { owner, .. } => Some(owner.clone()),
        _ => None,
    };
    let at = violation.at.unwrap_or(history.events.len());
    let near = at.saturating_sub(60)..at + 60;
    let owners: BTreeSet<String> = match history.events.get(at).map(|event| &event.what) {
        Some(What::Mark(mark)) => {
            let seen = history.snapshots.iter().filter(|seen| seen.mark == *mark);
            let ops = seen.flat_map(|seen| seen.queues.iter().flatten());
            ops.map(|op| history.ops[*op].owner.clone()).collect()
        }
        what => what.and_then(owner_of).into_iter().collect(),
    };
    let mut text = format!("{:?}: {}\n", violation.rule, violation.what);
    for (at, Event { unit, what }) in history.events.iter().enumerate() {
        if !near.contains(&at) && !owner_of(what).is_some_and(|owner| owners.contains(&owner)) {
            continue;
        }
        let op = match what {
            What::Began(op) => format!(" {:?}", history.ops[*op]),
            What::Mark(mark) => format!(" {:?}", history.marks[*mark]),
            _ => String::new(),
        };
        let _ = writeln!(text, "{at} [{unit}] {what:?}{op}");
    }
    text
}
