//! A node keeps a lock reserved for its lease on the monotonic clock. In these tests the key is always missing, as
//! after a jump of the wall clock, so only the promise can refuse a vote.

use crate::attempt::Attempt;
use crate::node::{Ballot, Found, Node, Voted};
use lock::lease::Ttl;
use lock::name::Lock;
use lock::record::Owner;
use lock::rules::LockState;
use lock::time::{MonotonicMillis, Now, UnixMicros};
use lock::token::{Token, TokenGenerator};

const READ: bool = true;
const WRITE: bool = false;

fn missing_at(ms: u64) -> Found<'static> {
    Found {
        lock: Lock { db: 0, key: b"k" },
        state: &LockState::Free,
        is_queued: false,
        now: Now {
            wall: UnixMicros(1_000_000),
            monotonic: MonotonicMillis(ms).as_micros(),
        },
    }
}

fn owner() -> Owner<'static> {
    Owner::new(b"o").expect("in range")
}

/// Whether the node grants `attempt` a lease of `ttl` at the time `ms`.
fn grants(node: &mut Node, attempt: u64, is_shared: bool, ttl: u64, ms: u64) -> bool {
    let ballot = Ballot::new(owner(), Ttl::clamped(ttl), Attempt(attempt), is_shared);
    let fence = &mut TokenGenerator::default();
    let voted = node.vote(&missing_at(ms), &ballot, Token::MIN, None, fence);
    matches!(voted, Voted::Granted(..))
}

fn unvote(node: &mut Node, attempt: u64, ms: u64) {
    node.unvote(&missing_at(ms), owner(), Attempt(attempt), None);
}

#[test]
fn repeated_vote_with_a_shorter_ttl_does_not_shorten_the_promise() {
    for mode in [READ, WRITE] {
        let mut node = Node::default();
        assert!(grants(&mut node, 1, mode, 100, 0));
        assert!(grants(&mut node, 1, mode, 10, 1));
        assert!(!grants(&mut node, 2, WRITE, 10, 100));
        assert!(grants(&mut node, 2, WRITE, 10, 101));
    }
}

#[test]
fn unvote_ends_only_the_promise_of_its_own_attempt() {
    for mode in [READ, WRITE] {
        let mut node = Node::default();
        assert!(grants(&mut node, 1, mode, 100, 0));
        unvote(&mut node, 2, 1);
        assert!(!grants(&mut node, 3, WRITE, 10, 2));
        unvote(&mut node, 1, 3);
        assert!(grants(&mut node, 3, WRITE, 10, 4));
    }
}

#[test]
fn readers_promise_outlasts_a_later_reader() {
    for ms in [5, 10] {
        let mut node = Node::default();
        assert!(grants(&mut node, 1, READ, 10, 0));
        assert!(grants(&mut node, 2, READ, 10, ms));
        unvote(&mut node, 2, ms);
        assert!(!grants(&mut node, 3, WRITE, 10, ms), "at {ms}");
    }
}

#[test]
fn writers_promise_refuses_readers_also_if_it_follows_an_expired_reader() {
    let mut node = Node::default();
    assert!(grants(&mut node, 1, READ, 10, 0));
    assert!(grants(&mut node, 2, WRITE, 10, 11));
    assert!(!grants(&mut node, 3, READ, 10, 12));
}

#[test]
fn promise_is_kept_by_reclaim_memory_until_it_has_expired() {
    let mut node = Node::default();
    assert!(grants(&mut node, 1, WRITE, 10, 0));
    node.reclaim_memory(missing_at(10).now, 10);
    assert!(!node.is_idle());
    assert!(!grants(&mut node, 2, WRITE, 10, 10));
    node.reclaim_memory(missing_at(11).now, 10);
    assert!(!node.remembers(missing_at(11).lock));
}
