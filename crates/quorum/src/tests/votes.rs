//! Tests of how a node handles each message: a property test against a model of the rules in `round/mod.rs`, and unit
//! tests for special cases.

use super::key::Key;
use crate::attempt::Attempt;
use crate::node::{Ballot, Extended, Found, Holder, Node, PartEnded, Voted, Window};
use lock::lease::{Deadline, Ttl};
use lock::name::Lock;
use lock::permits::Permits;
use lock::record::{Owner, Record, RequestId};
use lock::rules::{ExclusiveHold, GrantWrite, LockState, Requester, StateAfterRelease};
use lock::time::{MonotonicMicros, MonotonicMillis, Now, UnixMicros, UnixMillis};
use lock::token::{Token, TokenGenerator};
use proptest::prelude::*;
use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};

const LOCK: Lock<'_> = Lock { db: 0, key: b"k" };

fn token(value: u64) -> Token {
    Token::new(value).expect("in range")
}

#[derive(Clone, Copy, Debug)]
struct ModelHold {
    is_shared: bool,
    attempt: u64,
    token: u64,
    /// The last millisecond of the lease.
    until: i64,
}

/// The model's reservation of the lock for one attempt. `until` is a time on the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct ModelPromise {
    is_shared: bool,
    until: u64,
}

/// A reference model of a node. It follows the section "What a node does" in `round/mod.rs`.
#[derive(Debug, Default)]
struct Model {
    holds: BTreeMap<u8, ModelHold>,
    highest: u64,
    ended: BTreeSet<u64>,
    promises: BTreeMap<u64, ModelPromise>,
}

impl Model {
    fn has_room(&self, step: &Step) -> bool {
        let mut others = self
            .promises
            .iter()
            .filter(|(attempt, _)| **attempt != step.attempt);
        !self.ended.contains(&step.attempt)
            && others.all(|(_, promise)| promise.is_shared && step.is_shared)
            && (self.holds.is_empty()
                || step.is_shared
                    && !self.holds.contains_key(&step.owner)
                    && self.holds.values().all(|hold| hold.is_shared))
    }

    /// The owner's hold, which must have `token` if one is given.
    fn own(&self, owner: u8, token: Option<u64>) -> Option<ModelHold> {
        let hold = self.holds.get(&owner).copied();
        hold.filter(|hold| token.is_none_or(|token| token == hold.token))
    }

    /// The hold that matches the owner, attempt and mode of `step`, if any.
    fn of_attempt(&self, step: &Step) -> Option<ModelHold> {
        self.own(step.owner, None)
            .filter(|hold| (hold.is_shared, hold.attempt) == (step.is_shared, step.attempt))
    }

    fn store(&mut self, owner: u8, hold: ModelHold, until: u64) -> u64 {
        self.highest = self.highest.max(hold.token);
        let before = self.promises.get(&hold.attempt);
        let until = before.map_or(until, |before| until.max(before.until));
        let is_shared = hold.is_shared;
        self.promises
            .insert(hold.attempt, ModelPromise { is_shared, until });
        self.holds.insert(owner, hold);
        hold.token
    }

    fn give_up(&mut self, attempt: u64) {
        self.ended.insert(attempt);
        self.promises.remove(&attempt);
    }

    fn end(&mut self, owner: u8, hold: Option<ModelHold>) -> u64 {
        hold.map_or(0, |hold| {
            self.holds.remove(&owner);
            hold.token
        })
    }
}

#[derive(Clone, Copy, Debug)]
enum Message {
    Vote { token: u64 },
    Settle { from: u64, to: u64 },
    Unvote,
    Extend { token: Option<u64> },
    Relock { token: u64, ago: i64, within: u64 },
    Release { token: Option<u64> },
}

#[derive(Clone, Copy, Debug)]
struct Step {
    message: Message,
    owner: u8,
    attempt: u64,
    is_shared: bool,
    ttl: i64,
    /// The milliseconds that pass before this step.
    passed: u64,
    /// The jump of the wall clock before this step, in milliseconds.
    set: i64,
}

fn step() -> impl Strategy<Value = Step> {
    let number = || 1..12_u64;
    let message = prop_oneof![
        4 => number().prop_map(|token| Message::Vote { token }),
        3 => (number(), number()).prop_map(|(from, to)| Message::Settle { from, to }),
        1 => Just(Message::Unvote),
        2 => prop::option::of(number()).prop_map(|token| Message::Extend { token }),
        2 => (number(), -3..4_i64, 0..3_u64)
            .prop_map(|(token, ago, within)| Message::Relock { token, ago, within }),
        1 => prop::option::of(number()).prop_map(|token| Message::Release { token }),
    ];
    (
        message,
        0..3_u8,
        0..8_u64,
        prop::bool::weighted(0.6),
        1..30_i64,
        0..8_u64,
        prop_oneof![9 => Just(0), 1 => -40..40_i64],
    )
        .prop_map(
            |(message, owner, attempt, is_shared, ttl, passed, set)| Step {
                message,
                owner,
                attempt,
                is_shared,
                ttl,
                passed,
                set,
            },
        )
}

/// Executes a message on the real node logic, and applies the result to `key`. Returns the token in the reply, or 0 for
/// a refusal. A successful renewal or release returns `token * 100 + attempt`.
fn play(key: &mut Key, fence: &mut TokenGenerator, node: &mut Node, step: &Step, now: Now) -> u64 {
    let name = [step.owner];
    let owner = Owner::new(&name).expect("in range");
    let ttl = Ttl::from_millis(step.ttl).expect("in range");
    let attempt = Attempt(step.attempt);
    let ballot = Ballot::new(owner, ttl, attempt, step.is_shared);
    let id = attempt.id();
    let request = id.as_request();
    let before = key.clone();
    let state = before.state(step.owner, request);
    assert_eq!(ballot.as_acquire().requester().request_id, request);
    let found = found(&state, now);
    let of_owner = before.state(step.owner, Requester::for_owner(owner).request_id);
    let found_by_owner = Found {
        state: &of_owner,
        ..found
    };
    let holder = |it: Option<u64>| Holder {
        owner,
        token: it.map(token),
        of_share: before.request_of_share(step.owner),
    };
    let voted = match step.message {
        Message::Vote { token: it } => node.vote(&found, &ballot, token(it), None, fence),
        Message::Settle { from, to } => {
            node.settle(&found, &ballot, (token(from), token(to)), fence)
        }
        Message::Relock {
            token: it,
            ago,
            within,
        } => {
            let at = MonotonicMillis(now.monotonic.as_millis().0.saturating_add_signed(-ago));
            node.relock(&found, &ballot, token(it), Window { at, within }, fence)
        }
        Message::Unvote => {
            let unvoted = node.unvote(&found, owner, attempt, None);
            if let Some((_, remainder)) = &unvoted {
                key.end(step.owner, remainder);
            }
            return unvoted.map_or(0, |(token, _)| token.expect("a token").get());
        }
        Message::Extend { token: it } => {
            return match node.extend(&found_by_owner, &holder(it), ttl) {
                Extended::Until(token, of, deadline) => {
                    key.move_deadline(step.owner, deadline);
                    token.get() * 100 + of.0
                }
                Extended::NotYours => 0,
                Extended::NoLock(at) => {
                    assert_eq!(at, now.monotonic.as_millis());
                    0
                }
            };
        }
        Message::Release { token: it } => {
            return match node.end(&found_by_owner, &holder(it)) {
                PartEnded::By(token, of, remainder) => {
                    key.end(step.owner, &remainder);
                    token.get() * 100 + of.0
                }
                PartEnded::NotYours | PartEnded::NoLock => 0,
            };
        }
    };
    match voted {
        Voted::Granted(token, write) | Voted::Settled(token, write) => {
            key.grant(step.owner, request.expect("an id"), token, &write);
            token.get()
        }
        Voted::Kept(token, deadline) => {
            key.move_deadline(step.owner, deadline);
            token.get()
        }
        Voted::Refused => 0,
        Voted::NoTokenLeft => panic!("far from the end"),
    }
}

/// Builds the node's input for a lock in `state`, with no single-server request (such as `LOCK.ACQUIRE`) waiting for
/// it.
fn found<'a>(state: &'a LockState<'a>, now: Now) -> Found<'a> {
    Found {
        lock: LOCK,
        state,
        is_queued: false,
        now,
    }
}

/// Executes a message on the model, and returns the expected result of [`play`].
fn expect(model: &mut Model, step: &Step, now: Now) -> u64 {
    let &Step { owner, attempt, .. } = step;
    let until = now.wall.as_millis().0 + step.ttl;
    let promised = now.monotonic.as_millis().0 + step.ttl.unsigned_abs();
    let new = |token| ModelHold {
        is_shared: step.is_shared,
        attempt,
        token,
        until,
    };
    let again = |hold: ModelHold, token| ModelHold {
        token,
        until: hold.until.max(until),
        ..hold
    };
    match step.message {
        Message::Vote { token } => match model.of_attempt(step) {
            Some(hold) => model.store(owner, again(hold, hold.token), promised),
            None if model.has_room(step) => {
                let token = token.max(model.highest + 1);
                model.store(owner, new(token), promised)
            }
            None => 0,
        },
        Message::Settle { from, to } => match model.of_attempt(step) {
            Some(hold) if [from, to].contains(&hold.token) => {
                model.store(owner, again(hold, to), promised)
            }
            _ => 0,
        },
        Message::Relock { token, ago, within } => {
            if (0..i64::try_from(within).expect("small")).contains(&ago) && model.has_room(step) {
                model.store(owner, new(token), promised)
            } else {
                0
            }
        }
        Message::Unvote => {
            model.give_up(attempt);
            let hold = model.own(owner, None);
            model.end(owner, hold.filter(|hold| hold.attempt == attempt))
        }
        Message::Extend { token } => model.own(owner, token).map_or(0, |hold| {
            model.store(owner, again(hold, hold.token), promised) * 100 + hold.attempt
        }),
        Message::Release { token } => {
            let Some(hold) = model.own(owner, token) else {
                return 0;
            };
            model.give_up(hold.attempt);
            model.end(owner, Some(hold)) * 100 + hold.attempt
        }
    }
}

proptest! {
    #[test]
    fn node_matches_reference_model_on_random_messages(steps in prop::collection::vec(step(), 1..80)) {
        let (mut key, mut fence, mut model) = (Key::default(), TokenGenerator::default(), Model::default());
        let mut node = Node::default();
        let (mut monotonic, mut ahead) = (100, 100);
        for step in steps {
            monotonic += step.passed;
            ahead += step.set;
            let wall = UnixMillis((ahead + i64::try_from(monotonic).expect("small")).max(1));
            let now = Now {
                wall: wall.as_micros(),
                monotonic: MonotonicMillis(monotonic).as_micros(),
            };
            key.expire(wall);
            model.holds.retain(|_, hold| hold.until >= wall.0);
            model.promises.retain(|_, promise| promise.until >= monotonic);
            let expected = expect(&mut model, &step, now);
            prop_assert_eq!(play(&mut key, &mut fence, &mut node, &step, now), expected, "{:?}", step);
            for owner in 0..3 {
                let name = [owner];
                let name = Owner::new(&name).expect("in range");
                let own = key.state(owner, None).hold_of(name);
                let own = own.map(|own| (own.token.map(Token::get), own.deadline));
                let hold = model.holds.get(&owner);
                let hold = hold.map(|hold| (Some(hold.token), Some(Deadline(hold.until))));
                prop_assert_eq!(own, hold, "{:?}", step);
            }
            node.reclaim_memory(now, 1);
        }
        node.reclaim_memory(Now { monotonic: MonotonicMillis(monotonic + 100).as_micros(), ..Now::default() }, 100);
        prop_assert!(node.is_idle());
    }
}

fn ballot(is_shared: bool) -> Ballot<'static> {
    let owner = Owner::new(b"o").expect("in range");
    Ballot::new(
        owner,
        Ttl::from_millis(10).expect("in range"),
        Attempt(7),
        is_shared,
    )
}

/// A record of the owner `o`, with this request id and hold count.
fn record(id: Option<&[u8]>, holds: u64) -> Vec<u8> {
    let record = Record {
        token: token(5),
        hold_count: holds,
        request_id: id.map(|id| RequestId::new(id).expect("in range")),
        owner: Owner::new(b"o").expect("in range"),
    };
    record.encode().to_vec()
}

/// Identifies the owner `o` in a renewal or release, without requiring a particular token.
fn holder() -> Holder<'static> {
    Holder {
        owner: Owner::new(b"o").expect("in range"),
        token: None,
        of_share: None,
    }
}

const ID: &[u8] = b"q:0000000000000007";
const NOW: Now = Now {
    wall: UnixMicros(1_000_000),
    monotonic: MonotonicMicros(7_000_000),
};

#[test]
fn node_refuses_to_vote_for_or_restore_a_free_lock_that_has_waiters() {
    let (mut node, mut fence) = (Node::default(), TokenGenerator::default());
    let window = Window {
        at: NOW.monotonic.as_millis(),
        within: 1,
    };
    let found = Found {
        is_queued: true,
        ..found(&LockState::Free, NOW)
    };
    for is_shared in [false, true] {
        let ballot = ballot(is_shared);
        let voted = node.vote(&found, &ballot, token(5), None, &mut fence);
        assert_eq!(voted, Voted::Refused);
        let voted = node.relock(&found, &ballot, token(5), window, &mut fence);
        assert_eq!(voted, Voted::Refused);
    }
}

#[test]
fn node_messages_do_not_change_a_hold_that_their_attempt_did_not_create() {
    let (mut node, mut fence) = (Node::default(), TokenGenerator::default());
    let ballot = ballot(false);
    for value in [
        record(None, 1),
        record(Some(b"7"), 1),
        record(Some(b"q:7"), 1),
        record(Some(b"q:0000000000000008"), 1),
        b"o".to_vec(),
        b"q:0000000000000007".to_vec(),
    ] {
        let is_attempt = value.ends_with(b"8:o");
        let state = LockState::Exclusive(ExclusiveHold::of_string(&value, None));
        let found = found(&state, NOW);
        let voted = node.vote(&found, &ballot, token(9), None, &mut fence);
        assert_eq!(voted, Voted::Refused);
        let voted = node.settle(&found, &ballot, (token(5), token(9)), &mut fence);
        assert_eq!(voted, Voted::Refused);
        assert_eq!(node.unvote(&found, ballot.owner, Attempt(7), None), None);
        let extended = node.extend(&found, &holder(), ballot.ttl);
        if is_attempt {
            assert_eq!(extended, Extended::Until(token(5), Attempt(8), None));
        } else {
            assert_eq!(extended, Extended::NotYours);
        }
    }
}

#[test]
fn changing_the_token_keeps_the_reentry_count_and_undoing_the_vote_frees_the_lock() {
    let (mut node, mut fence) = (Node::default(), TokenGenerator::default());
    let ballot = ballot(false);
    let value = record(Some(ID), 3);
    let state = LockState::Exclusive(ExclusiveHold::of_string(&value, Some(Deadline(1_005))));
    let found = found(&state, NOW);
    let settled = node.settle(&found, &ballot, (token(5), token(4)), &mut fence);
    let Voted::Settled(to, GrantWrite::Record(put)) = settled else {
        panic!("{settled:?}");
    };
    assert_eq!((to, put.deadline), (token(4), Some(Deadline(1_010))));
    assert_eq!(put.value.as_slice(), b"lk1r:4:3:18:q:0000000000000007:o");
    let unvoted = node.unvote(&found, ballot.owner, Attempt(7), None);
    assert_eq!(unvoted, Some((Some(token(5)), StateAfterRelease::Free)));
}

/// A record in place of the share would replace the other readers' shares too.
#[test]
fn changing_the_token_of_a_share_writes_a_share() {
    let (mut node, mut fence) = (Node::default(), TokenGenerator::default());
    let ballot = ballot(true);
    let request = ballot.as_acquire().request_id;
    let share = |end| GrantWrite::Share(Deadline(end), Permits::ONE);
    let mut key = Key::default();
    key.grant(b'o', request.expect("an id"), token(5), &share(1_005));
    let state = key.state(b'o', request);
    let settled = node.settle(
        &found(&state, NOW),
        &ballot,
        (token(5), token(6)),
        &mut fence,
    );
    assert_eq!(settled, Voted::Settled(token(6), share(1_010)));
}

#[test]
fn repeated_vote_and_renewal_add_no_expiry_to_a_lock_without_a_ttl() {
    let (mut node, mut fence) = (Node::default(), TokenGenerator::default());
    let ballot = ballot(false);
    let value = record(Some(ID), 1);
    let state = LockState::Exclusive(ExclusiveHold::of_string(&value, None));
    let found = found(&state, NOW);
    let voted = node.vote(&found, &ballot, token(9), None, &mut fence);
    assert_eq!(voted, Voted::Kept(token(5), None));
    let extended = node.extend(&found, &holder(), ballot.ttl);
    assert_eq!(extended, Extended::Until(token(5), Attempt(7), None));
}

/// A node refuses other attempts for the whole lease of 10 ms, even though the key has vanished after 3 ms, as it would
/// if the wall clock jumped forward.
#[test]
fn node_refuses_other_votes_for_whole_lease_when_key_expires_early() {
    let (mut node, mut fence) = (Node::default(), TokenGenerator::default());
    let first = ballot(false);
    let free = found(&LockState::Free, NOW);
    let voted = node.vote(&free, &first, token(5), None, &mut fence);
    assert_matches!(voted, Voted::Granted(..));
    let later = |ms: u64| {
        let monotonic = MonotonicMicros(NOW.monotonic.0 + ms * 1_000);
        found(&LockState::Free, Now { monotonic, ..NOW })
    };
    let other = Ballot::new(first.owner, first.ttl, Attempt(8), false);
    for ms in [3, 10] {
        let voted = node.vote(&later(ms), &other, token(6), None, &mut fence);
        assert_eq!(voted, Voted::Refused);
    }
    let voted = node.vote(&later(11), &other, token(6), None, &mut fence);
    assert_matches!(voted, Voted::Granted(..));
    // The attempt `other` now holds the lock. Delete its key. Unlike an early expiry, a deletion frees the lock at
    // once, so the attempt `first` must get the lock although the lease of `other` has not run out.
    node.key_deleted(LOCK, NOW);
    assert!(node.is_idle());
    let voted = node.vote(&later(12), &first, token(7), None, &mut fence);
    assert_matches!(voted, Voted::Granted(..));
}

#[test]
fn request_to_restore_a_missing_hold_is_accepted_only_inside_its_time_window() {
    let ballot = ballot(false);
    for (now, is_open) in [(99, false), (100, true), (104, true), (105, false)] {
        let monotonic = MonotonicMillis(now).as_micros();
        let window = Window {
            at: MonotonicMillis(100),
            within: 5,
        };
        let found = found(&LockState::Free, Now { monotonic, ..NOW });
        let voted = Node::default().relock(
            &found,
            &ballot,
            token(5),
            window,
            &mut TokenGenerator::default(),
        );
        assert_eq!(voted != Voted::Refused, is_open, "{now}");
    }
}
