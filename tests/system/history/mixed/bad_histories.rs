//! Tests of the checker, on synthetic histories with at most one planted violation each.

use super::check::{Rule, check};
use super::record::{Event, History, KEYS, Kind, Mode, Named, Op, Outcome, Snapshot, What};

/// The ttl of every request.
const TTL: i64 = 1_000;

/// `BLOCK 0`, which waits indefinitely.
const EVER: Option<i64> = Some(0);

/// Builds a synthetic history.
struct Script {
    history: History,
    now: i64,
    token: i64,
    unit: usize,
}

impl Script {
    fn new() -> Self {
        Self {
            history: History::default(),
            now: 1_000_000,
            token: 0,
            unit: 0,
        }
    }

    fn event(&mut self, what: What) {
        let unit = self.unit;
        self.history.events.push(Event { unit, what });
    }

    fn op(&mut self, owner: &str, keys: &[usize], kind: Kind) -> usize {
        let op = self.history.ops.len();
        self.history.ops.push(Op {
            client: i64::from(owner.as_bytes()[0]),
            owner: owner.to_owned(),
            keys: keys.to_vec(),
            kind,
            request: None,
            ends: None,
            sent: self.now,
            took: 0,
            outcome: Outcome::Open,
            stayed: None,
            sent_away: None,
            was_seen: false,
        });
        self.unit += 1;
        self.event(What::Began(op));
        op
    }

    fn ask(&mut self, owner: &str, keys: &[usize], mode: Mode, block: Option<i64>) -> usize {
        let kind = Kind::Acquire {
            mode,
            ttl: TTL,
            block,
            keep: None,
        };
        self.op(owner, keys, kind)
    }

    /// Records an acquire of lock 0 with `QUEUE keep`, whose reply says that it was queued.
    fn question(&mut self, owner: &str, request: usize, keep: i64) -> usize {
        let kind = Kind::Acquire {
            mode: Mode::Exclusive,
            ttl: TTL,
            block: None,
            keep: Some(keep),
        };
        let op = self.op(owner, &[0], kind);
        self.history.ops[op].request = Some(request);
        self.event(What::Ended(op));
        self.told(op, Outcome::Queued);
        op
    }

    /// Records that `owner` releases lock 0, and that the lock is handed over to the `QUEUE` request `next`. Returns
    /// the new token, which the client of `next` has not fetched yet.
    fn pass_to(&mut self, owner: &str, next: usize) -> i64 {
        let token = self.mint();
        self.release_and(owner, &[0], |script| {
            script.write(next, &[0], token, script.now + TTL);
        });
        token
    }

    /// Records that `owner` releases lock 0, and that the owner of `next` gets it with two holds. `next` is told.
    fn pass_two_holds_to(&mut self, owner: &str, next: usize) {
        let token = self.mint();
        let record = What::Record {
            key: 0,
            token,
            holds: 2,
            owner: self.history.ops[next].owner.clone(),
            request: None,
            deadline: self.now + TTL,
        };
        self.release_and(owner, &[0], |script| script.event(record));
        self.told(next, Outcome::Granted(token));
    }

    /// Records a release of lock 0 that gets the reply `answer`. `ends` is its `TOKEN` or `REQID` option.
    fn release_by(&mut self, owner: &str, request: usize, ends: Named, answer: i64) -> usize {
        let op = self.op(owner, &[0], Kind::Release);
        (self.history.ops[op].request, self.history.ops[op].ends) = (Some(request), Some(ends));
        self.told(op, Outcome::Answers(vec![answer]));
        op
    }

    /// Adds the replication events that grant `keys` to the request `op`.
    fn write(&mut self, op: usize, keys: &[usize], token: i64, deadline: i64) {
        let Op {
            owner,
            kind,
            request,
            ..
        } = &self.history.ops[op];
        let (owner, request) = (owner.clone(), *request);
        let is_shared = matches!(kind, Kind::Acquire { mode, .. } if mode.is_shared());
        let permits = self.history.ops[op].mode().map_or(1, Mode::permits);
        for &key in keys {
            let owner = owner.clone();
            self.event(if is_shared {
                What::Share {
                    key,
                    token,
                    owner,
                    request,
                    deadline,
                    permits,
                }
            } else {
                What::Record {
                    key,
                    token,
                    holds: 1,
                    owner,
                    request,
                    deadline,
                }
            });
        }
    }

    /// The next token.
    fn mint(&mut self) -> i64 {
        self.token += 1;
        self.now * 1_000 + self.token
    }

    /// Records the grant of all locks of `op`, and the reply.
    fn grant(&mut self, op: usize) -> i64 {
        let token = self.mint();
        let keys = self.history.ops[op].keys.clone();
        self.write(op, &keys, token, self.now + TTL);
        self.told(op, Outcome::Granted(token));
        token
    }

    fn told(&mut self, op: usize, outcome: Outcome) {
        self.history.ops[op].outcome = outcome;
    }

    /// Records an acquire that is granted at once.
    fn take(&mut self, owner: &str, keys: &[usize], mode: Mode) -> usize {
        let op = self.ask(owner, keys, mode, None);
        self.grant(op);
        op
    }

    /// Records a successful release. `during` adds the events that the release causes.
    fn release_and(
        &mut self,
        owner: &str,
        keys: &[usize],
        during: impl FnOnce(&mut Self),
    ) -> usize {
        let op = self.op(owner, keys, Kind::Release);
        during(self);
        self.event(What::Ended(op));
        self.told(op, Outcome::Answers(vec![1; keys.len()]));
        op
    }

    /// Records the release of an exclusive lock without a hand-over.
    fn release(&mut self, owner: &str, key: usize) -> usize {
        self.release_and(owner, &[key], |script| {
            script.event(What::Deleted { key });
        })
    }

    /// Records that `owner` releases its share of a lock that still has other holders.
    fn unshare(&mut self, owner: &str, key: usize) -> usize {
        let owner = owner.to_owned();
        self.release_and(&owner.clone(), &[key], |script| {
            script.event(What::Unshared { key, owner });
        })
    }

    /// Records a `CLIENT UNBLOCK` of the waiting request `op`.
    fn unblock(&mut self, op: usize) {
        let by = self.op("x", &[], Kind::SendAway);
        self.event(What::Ended(by));
        self.told(by, Outcome::Answers(vec![1]));
        self.history.ops[op].sent_away = Some((by, "ERROR"));
        self.told(op, Outcome::Error("UNBLOCKED".to_owned()));
    }

    /// Records a snapshot of all queues at the current time. `queue` lists the waiting requests in order, and each is
    /// put in the queue of every lock that it requests.
    fn look(&mut self, queue: &[usize], is_quiet: bool) {
        let mark = self.history.marks.len();
        self.history.marks.push((self.now, self.now));
        self.unit += 1;
        self.event(What::Mark(mark));
        let mut queues: [Vec<usize>; KEYS.len()] = Default::default();
        for op in queue {
            for key in &self.history.ops[*op].keys {
                queues[*key].push(*op);
            }
        }
        self.history.snapshots.push(Snapshot {
            mark,
            queues,
            is_quiet,
        });
    }

    /// Advances the clock by `ms`.
    fn pass(&mut self, ms: i64) {
        self.now += ms;
        self.unit += 1;
    }

    /// Expires all leases, runs the checker, and asserts that it reports `expected`.
    #[track_caller]
    fn finds(mut self, expected: Option<Rule>) {
        self.pass(10 * TTL);
        for key in 0..KEYS.len() {
            self.event(What::Deleted { key });
        }
        let found = check(&self.history).err();
        assert_eq!(
            found.as_ref().map(|violation| violation.rule),
            expected,
            "{found:?}"
        );
    }
}

#[test]
fn checker_accepts_valid_history() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Shared);
    script.take("b", &[0], Mode::Limit(2, 1));
    let writer = script.ask("c", &[0], Mode::Exclusive, EVER);
    let reader = script.ask("d", &[0], Mode::Shared, EVER);
    let many = script.ask("e", &[0, 1], Mode::Exclusive, EVER);
    let late = script.ask("f", &[0], Mode::Reentrant, Some(10));
    script.look(&[writer, reader, many, late], false);
    script.unshare("a", 0);
    script.release_and("b", &[0], |script| {
        script.event(What::Deleted { key: 0 });
        script.grant(writer);
    });
    script.pass(20);
    script.told(late, Outcome::Nil);
    script.history.ops[late].took = 20;
    script.look(&[reader, many], true);
    script.pass(TTL);
    script.event(What::Deleted { key: 0 });
    script.grant(reader);
    script.release_and("d", &[0], |script| {
        script.event(What::Deleted { key: 0 });
        script.grant(many);
    });
    script.look(&[], true);
    script.finds(None);
}

#[test]
fn checker_reports_writer_granted_while_reader_holds() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Shared);
    script.take("b", &[0], Mode::Exclusive);
    script.finds(Some(Rule::Beside));
}

#[test]
fn checker_reports_reader_granted_while_writer_holds() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Exclusive);
    script.take("b", &[0], Mode::Shared);
    script.finds(Some(Rule::Beside));
}

#[test]
fn checker_reports_two_simultaneous_writers() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Exclusive);
    script.take("b", &[1, 0], Mode::Exclusive);
    script.finds(Some(Rule::Beside));
}

#[test]
fn checker_treats_lease_as_held_through_its_last_millisecond() {
    for (ms, expected) in [(TTL, Some(Rule::Beside)), (TTL + 1, None)] {
        let mut script = Script::new();
        script.take("a", &[0], Mode::Shared);
        script.pass(ms);
        let writer = script.ask("b", &[0], Mode::Exclusive, None);
        script.grant(writer);
        script.finds(expected);
    }
}

#[test]
fn checker_reports_one_holder_over_the_limit() {
    for (limit, expected) in [
        (1, Some(Rule::OverLimit)),
        (2, Some(Rule::OverLimit)),
        (3, None),
    ] {
        let mut script = Script::new();
        script.take("a", &[0], Mode::Limit(4, 1));
        script.take("b", &[0], Mode::Shared);
        script.take("c", &[0], Mode::Limit(limit, 1));
        script.finds(expected);
    }
}

#[test]
fn checker_reports_multi_permit_grant_over_the_limit() {
    for (permits, expected) in [(2, None), (3, Some(Rule::OverLimit))] {
        let mut script = Script::new();
        script.take("a", &[0], Mode::Limit(5, 3));
        script.take("b", &[0], Mode::Limit(5, permits));
        script.finds(expected);
    }
}

#[test]
fn checker_reports_grant_of_fewer_permits_than_requested() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Limit(5, 3));
    if let Some(Event {
        what: What::Share { permits, .. },
        ..
    }) = script.history.events.last_mut()
    {
        *permits = 2;
    }
    script.finds(Some(Rule::InPart));
}

#[test]
fn checker_accepts_grant_after_previous_permit_expired() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Limit(1, 1));
    script.pass(TTL + 1);
    script.take("b", &[0], Mode::Limit(1, 1));
    script.finds(None);
}

#[test]
fn checker_reports_macquire_that_omits_a_key() {
    let mut script = Script::new();
    let several = script.ask("a", &[0, 1, 2], Mode::Exclusive, None);
    let token = script.mint();
    script.write(several, &[0, 2], token, script.now + TTL);
    script.told(several, Outcome::Granted(token));
    script.finds(Some(Rule::InPart));
}

#[test]
fn checker_reports_macquire_written_non_atomically() {
    let mut script = Script::new();
    let several = script.ask("a", &[0, 1], Mode::Exclusive, EVER);
    let token = script.mint();
    script.write(several, &[0], token, script.now + TTL);
    script.unit += 1;
    script.write(several, &[1], token, script.now + TTL);
    script.told(several, Outcome::Granted(token));
    script.finds(Some(Rule::InPart));
}

#[test]
fn checker_reports_partial_macquire_for_disconnected_client() {
    let mut script = Script::new();
    let several = script.ask("a", &[0, 1], Mode::Exclusive, EVER);
    let token = script.mint();
    script.write(several, &[0], token, script.now + TTL);
    script.told(several, Outcome::Gone);
    script.finds(Some(Rule::InPart));
}

#[test]
fn checker_reports_overtaken_waiter() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Shared);
    let writer = script.ask("b", &[0], Mode::Exclusive, EVER);
    script.take("c", &[0], Mode::Shared);
    script.unshare("a", 0);
    script.release_and("c", &[0], |script| {
        script.event(What::Deleted { key: 0 });
        script.grant(writer);
    });
    script.finds(Some(Rule::Overtaken));
}

#[test]
fn checker_reports_overtaken_macquire_waiter() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Exclusive);
    let several = script.ask("b", &[0, 1], Mode::Exclusive, EVER);
    script.take("c", &[1], Mode::Exclusive);
    script.release("c", 1);
    script.release_and("a", &[0], |script| {
        script.event(What::Deleted { key: 0 });
        script.grant(several);
    });
    script.finds(Some(Rule::Overtaken));
}

#[test]
fn checker_reports_overtaken_waiter_even_if_it_later_leaves() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Shared);
    let writer = script.ask("b", &[0], Mode::Exclusive, EVER);
    script.take("c", &[0], Mode::Shared);
    script.unblock(writer);
    script.finds(Some(Rule::Overtaken));
}

#[test]
fn checker_accepts_grant_after_earlier_waiter_has_left() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Shared);
    let writer = script.ask("b", &[0], Mode::Exclusive, EVER);
    script.unblock(writer);
    script.take("c", &[0], Mode::Shared);
    script.finds(None);
}

#[test]
fn checker_accepts_grant_if_earlier_waiter_may_have_timed_out() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Shared);
    let writer = script.ask("b", &[0], Mode::Exclusive, Some(5));
    script.look(&[writer], false);
    script.history.ops[writer].stayed = Some(0);
    script.pass(4);
    script.take("c", &[0], Mode::Shared);
    script.told(writer, Outcome::Nil);
    script.history.ops[writer].took = 5;
    script.finds(None);
}

#[test]
fn checker_reports_falling_token() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Exclusive);
    script.release("a", 0);
    script.token -= 1;
    let other = script.ask("b", &[0], Mode::Exclusive, None);
    let token = script.mint() - 5;
    script.write(other, &[0], token, script.now + TTL);
    script.told(other, Outcome::Granted(token));
    script.finds(Some(Rule::Token));
}

#[test]
fn checker_reports_one_grant_returned_to_two_requests() {
    let mut script = Script::new();
    let one = script.ask("a", &[0], Mode::Exclusive, None);
    let token = script.grant(one);
    let other = script.ask("a", &[0], Mode::Exclusive, None);
    script.told(other, Outcome::Granted(token));
    script.finds(Some(Rule::Twice));
}

#[test]
fn checker_reports_two_grants_for_one_request() {
    let mut script = Script::new();
    let one = script.ask("a", &[0], Mode::Exclusive, EVER);
    script.grant(one);
    script.release("a", 0);
    script.grant(one);
    script.finds(Some(Rule::Untold));
}

#[test]
fn checker_reports_second_share_for_same_owner() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Shared);
    script.take("a", &[0], Mode::Shared);
    script.finds(Some(Rule::Twice));
}

#[test]
fn checker_reports_grant_to_timed_out_waiter() {
    let mut script = Script::new();
    let one = script.ask("a", &[0], Mode::Exclusive, Some(5));
    script.pass(6);
    script.grant(one);
    script.told(one, Outcome::Nil);
    script.history.ops[one].took = 6;
    script.finds(Some(Rule::Untold));
}

#[test]
fn checker_reports_grant_to_already_unblocked_client() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Exclusive);
    let other = script.ask("b", &[0], Mode::Exclusive, EVER);
    script.unblock(other);
    script.release_and("a", &[0], |script| {
        script.grant(other);
    });
    script.told(other, Outcome::Error("UNBLOCKED".to_owned()));
    script.finds(Some(Rule::Untold));
}

#[test]
fn checker_reports_grant_missing_from_replication_stream() {
    let mut script = Script::new();
    let one = script.ask("a", &[0], Mode::Exclusive, None);
    script.told(one, Outcome::Granted(1));
    script.finds(Some(Rule::Unfounded));
}

#[test]
fn checker_reports_reply_with_another_owners_token() {
    let mut script = Script::new();
    let one = script.ask("a", &[0], Mode::Exclusive, None);
    let token = script.grant(one);
    script.told(one, Outcome::Nil);
    let other = script.ask("b", &[0], Mode::Exclusive, EVER);
    script.told(other, Outcome::Granted(token));
    script.finds(Some(Rule::Unfounded));
}

#[test]
fn checker_reports_lease_that_differs_from_requested_ttl() {
    let is_wrong = Some(Rule::Lease);
    for (ahead, more, expected) in [
        (0, -1, is_wrong),
        (0, 0, None),
        (0, 1, is_wrong),
        (1, -1, is_wrong),
        (1, 1, None),
        (1, 2, is_wrong),
    ] {
        let mut script = Script::new();
        script.history.clock_ahead_ms = ahead;
        let one = script.ask("a", &[0], Mode::Exclusive, None);
        let token = script.mint();
        script.write(one, &[0], token, script.now + TTL + more);
        script.told(one, Outcome::Granted(token));
        script.look(&[], true);
        script.finds(expected);
    }
}

#[test]
fn checker_reports_lock_deleted_without_release_or_expiry() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Exclusive);
    script.event(What::Deleted { key: 0 });
    script.look(&[], false);
    script.finds(Some(Rule::Lost));
}

#[test]
fn checker_accepts_removal_before_a_grant_only_if_the_share_expires_before_the_next_transaction() {
    for (stall, expected) in [(1, Some(Rule::Lost)), (2, None)] {
        let mut script = Script::new();
        script.take("a", &[0], Mode::Shared);
        script.pass(TTL - 2);
        let next = script.ask("b", &[0], Mode::Shared, None);
        script.event(What::Deleted { key: 0 });
        script.grant(next);
        script.pass(stall);
        script.look(&[], false);
        script.finds(expected);
    }
}

#[test]
fn checker_reports_share_removed_by_another_owners_release() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Shared);
    script.take("b", &[0], Mode::Shared);
    script.release_and("b", &[0], |script| {
        let owner = "a".to_owned();
        script.event(What::Unshared { key: 0, owner });
    });
    script.look(&[], false);
    script.finds(Some(Rule::Lost));
}

#[test]
fn checker_reports_release_reply_that_contradicts_its_effect() {
    for answer in [-1, 0] {
        let mut script = Script::new();
        script.take("a", &[0], Mode::Exclusive);
        let release = script.release("a", 0);
        script.told(release, Outcome::Answers(vec![answer]));
        script.look(&[], false);
        script.finds(Some(Rule::Answer));
    }
    let mut script = Script::new();
    script.take("a", &[0], Mode::Exclusive);
    script.release_and("a", &[0], |_| ());
    script.finds(Some(Rule::Answer));
}

#[test]
fn checker_reports_hold_that_reappears_after_release() {
    let mut script = Script::new();
    let one = script.take("a", &[0], Mode::Exclusive);
    let Outcome::Granted(token) = script.history.ops[one].outcome else {
        panic!("granted");
    };
    script.release("a", 0);
    script.unit += 1;
    script.write(one, &[0], token, script.now + TTL);
    script.finds(Some(Rule::Lost));
}

#[test]
fn checker_reports_grantable_waiter_left_blocked() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Shared);
    let writer = script.ask("b", &[0], Mode::Exclusive, EVER);
    let reader = script.ask("c", &[0], Mode::Shared, EVER);
    script.look(&[writer, reader], true);
    script.unblock(writer);
    script.look(&[reader], true);
    script.unblock(reader);
    script.finds(Some(Rule::Asleep));
}

#[test]
fn checker_reports_waiter_that_never_gets_a_reply() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Exclusive);
    script.ask("b", &[0], Mode::Exclusive, EVER);
    script.finds(Some(Rule::Open));
}

#[test]
fn checker_reports_nil_reply_before_block_timeout() {
    for (block, took) in [(Some(0), 100), (Some(50), 48)] {
        let mut script = Script::new();
        script.take("a", &[0], Mode::Exclusive);
        let other = script.ask("b", &[0], Mode::Exclusive, block);
        script.told(other, Outcome::Nil);
        script.history.ops[other].took = took;
        script.look(&[], false);
        script.history.ops[other].stayed = Some(0);
        script.history.snapshots.clear();
        script.finds(Some(Rule::Answer));
    }
}

#[test]
fn checker_reports_deadlock_error_for_client_that_holds_nothing() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Exclusive);
    let other = script.ask("b", &[0], Mode::Exclusive, EVER);
    script.told(other, Outcome::Error("DEADLOCK".to_owned()));
    script.finds(Some(Rule::Answer));
}

#[test]
fn checker_reports_queue_listing_with_wrong_order_or_members() {
    for queue in [&[2, 1][..], &[2], &[1], &[1, 2, 0]] {
        let mut script = Script::new();
        script.take("a", &[0], Mode::Exclusive);
        let one = script.ask("b", &[0], Mode::Exclusive, EVER);
        let other = script.ask("c", &[0], Mode::Shared, EVER);
        script.look(queue, false);
        script.unblock(one);
        script.unblock(other);
        script.finds(Some(Rule::Queue));
    }
}

#[test]
fn checker_reports_undelivered_grant_that_is_not_undone() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Exclusive);
    let other = script.ask("b", &[0], Mode::Exclusive, EVER);
    script.release_and("a", &[0], |script| {
        script.grant(other);
    });
    script.unblock(other);
    script.look(&[], true);
    script.finds(Some(Rule::Untold));
}

#[test]
fn checker_reports_lock_left_over_at_end_of_run() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Exclusive);
    assert_eq!(
        check(&script.history).err().map(|found| found.rule),
        Some(Rule::LeftBehind)
    );
}

#[test]
fn checker_accepts_requests_of_one_owner_granted_together() {
    for (untold, told) in [
        (Mode::Exclusive, Mode::Reentrant),
        (Mode::Reentrant, Mode::Reentrant),
    ] {
        let mut script = Script::new();
        script.take("b", &[0], Mode::Exclusive);
        let gone = script.ask("a", &[0], untold, EVER);
        let other = script.ask("a", &[0], told, EVER);
        script.look(&[gone, other], false);
        script.pass_two_holds_to("b", other);
        script.told(gone, Outcome::Gone);
        script.look(&[], true);
        script.finds(None);
    }
}

/// Both grants have a hold whose reply was lost. Only the last request can explain that of the second grant.
#[test]
fn checker_matches_reentries_with_lost_replies_to_the_right_grants() {
    let mut script = Script::new();
    for is_unblocked in [false, true] {
        script.take("b", &[0], Mode::Exclusive);
        let first = script.ask("a", &[0], Mode::Exclusive, EVER);
        let lost = script.ask("a", &[0], Mode::Reentrant, EVER);
        script.pass_two_holds_to("b", first);
        if is_unblocked {
            script.unblock(lost);
        } else {
            script.told(lost, Outcome::Gone);
        }
        script.pass(TTL + 1);
        script.event(What::Deleted { key: 0 });
    }
    script.finds(None);
}

#[test]
fn checker_reports_more_undelivered_grants_than_unanswered_requests() {
    for (grants, expected) in [(2, None), (3, Some(Rule::Untold))] {
        let mut script = Script::new();
        let lost = [(); 2].map(|()| script.ask("a", &[0], Mode::Exclusive, EVER));
        for _ in 0..grants {
            script.grant(lost[0]);
            script.pass(TTL + 1);
            script.event(What::Deleted { key: 0 });
        }
        for op in lost {
            script.told(op, Outcome::Gone);
        }
        script.finds(expected);
    }
}

#[test]
fn checker_reports_a_reentry_that_was_granted_before_it_was_requested() {
    let mut script = Script::new();
    script.take("b", &[0], Mode::Exclusive);
    let first = script.ask("a", &[0], Mode::Exclusive, EVER);
    script.pass_two_holds_to("b", first);
    let late = script.ask("a", &[0], Mode::Reentrant, EVER);
    script.told(late, Outcome::Gone);
    script.finds(Some(Rule::Untold));
}

#[test]
fn checker_expects_a_polling_waiter_to_keep_its_position_unless_its_queue_entry_expired() {
    for (keep, expected) in [(100, Some(Rule::Overtaken)), (20, None)] {
        let mut script = Script::new();
        script.take("a", &[0], Mode::Exclusive);
        script.question("b", 1, keep);
        script.look(&[], false);
        script.history.snapshots.clear();
        script.pass(50);
        let next = script.question("c", 2, 100);
        let again = script.question("b", 1, 100);
        script.pass_to("a", next);
        script.pass_to("c", again);
        script.look(&[], false);
        script.finds(expected);
    }
}

#[test]
fn checker_reports_grant_to_expired_queued_request() {
    for (ms, expected) in [(10, None), (30, Some(Rule::Abandoned))] {
        let mut script = Script::new();
        script.take("a", &[0], Mode::Exclusive);
        let gone = script.question("b", 1, 20);
        script.look(&[gone], false);
        script.pass(ms);
        script.pass_to("a", gone);
        script.look(&[], false);
        script.finds(expected);
    }
}

#[test]
fn checker_reports_late_retry_queued_after_its_lock_was_released() {
    for (answer, expected) in [
        (Outcome::Error("ENDED".to_owned()), None),
        (Outcome::Queued, Some(Rule::Twice)),
    ] {
        let mut script = Script::new();
        script.take("a", &[0], Mode::Exclusive);
        let asked = script.question("b", 1, 100);
        let token = script.pass_to("a", asked);
        let release = script.release_by("b", 1, Named::Token(token), 1);
        script.event(What::Deleted { key: 0 });
        script.event(What::Ended(release));
        let copy = script.question("b", 1, 100);
        script.told(copy, answer);
        script.look(&[], false);
        script.finds(expected);
    }
}

#[test]
fn checker_reports_duplicate_release_with_a_different_reply() {
    for (answer, expected) in [(1, None), (0, Some(Rule::Answer)), (-1, Some(Rule::Answer))] {
        let mut script = Script::new();
        script.take("a", &[0], Mode::Exclusive);
        let asked = script.question("b", 1, 100);
        script.pass_to("a", asked);
        let release = script.release_by("b", 1, Named::Request(1), 1);
        script.event(What::Deleted { key: 0 });
        script.event(What::Ended(release));
        let copy = script.release_by("b", 1, Named::Request(1), answer);
        script.event(What::Ended(copy));
        script.look(&[], false);
        script.finds(expected);
    }
}

#[test]
fn checker_reports_duplicate_release_that_ends_the_next_hold() {
    let mut script = Script::new();
    script.take("a", &[0], Mode::Exclusive);
    let first = script.question("b", 1, 100);
    let token = script.pass_to("a", first);
    let release = script.release_by("b", 1, Named::Token(token), 1);
    script.event(What::Deleted { key: 0 });
    script.event(What::Ended(release));
    let second = script.question("b", 2, 100);
    let token_of_second = script.mint();
    script.write(second, &[0], token_of_second, script.now + TTL);
    let copy = script.release_by("b", 1, Named::Token(token), 1);
    script.event(What::Deleted { key: 0 });
    script.event(What::Ended(copy));
    script.look(&[], false);
    script.finds(Some(Rule::Lost));
}

#[test]
fn checker_reports_a_retry_that_shortens_the_lease_of_a_grant_already_received() {
    for (was_claimed, expected) in [(false, None), (true, Some(Rule::Lease))] {
        let mut script = Script::new();
        script.take("a", &[0], Mode::Exclusive);
        let asked = script.question("b", 1, 5 * TTL);
        let token = script.mint();
        script.release_and("a", &[0], |script| {
            script.write(asked, &[0], token, script.now + 5 * TTL);
        });
        if was_claimed {
            let first = script.question("b", 1, 5 * TTL);
            script.told(first, Outcome::Granted(token));
        }
        let claim = script.op("b", &[0], script.history.ops[asked].kind);
        script.history.ops[claim].request = Some(1);
        let deadline = script.now + TTL;
        script.event(What::KeyDeadline { key: 0, deadline });
        script.event(What::Ended(claim));
        script.told(claim, Outcome::Granted(token));
        script.look(&[], false);
        script.finds(expected);
    }
}
