//! Unit tests and property tests for the rules of a round.

use super::node::{Node, Sender};
use crate::attempt::Attempt;
use crate::round::{
    Counts, MAX_NODES, Message, NodeReply, Nodes, Outcome, Request, Round, Stake, Step, validity,
};
use lock::lease::{MAX_TTL_MS, Ttl};
use lock::time::{MonotonicMicros, MonotonicMillis};
use lock::token::Token;
use proptest::prelude::*;
use std::assert_matches;
use std::collections::VecDeque;

const ATTEMPT: Attempt = Attempt(1);
const TTL: i64 = 1_000;
/// The validity of a lock with [`TTL`] if no time has passed.
const LONGEST: u64 = 1_000 - 10 - 2;
const NO_LOCK: NodeReply = NodeReply::NoLock {
    at: MonotonicMillis(77),
};
const RELEASED: NodeReply = NodeReply::Released(ATTEMPT);
const ACQUIRE_ANSWERS: [NodeReply; 3] = [NodeReply::Refused, NodeReply::Failed, NodeReply::Unknown];

fn token(value: u64) -> Token {
    Token::new(value).expect("in range")
}

fn granted(value: u64) -> NodeReply {
    NodeReply::Granted(token(value))
}

fn renewed(value: u64) -> NodeReply {
    NodeReply::Renewed {
        token: token(value),
        attempt: ATTEMPT,
    }
}

fn ttl() -> Ttl {
    Ttl::from_millis(TTL).expect("in range")
}

fn acquire() -> Request {
    Request::Acquire {
        ttl: ttl(),
        token: token(5),
        attempt: ATTEMPT,
    }
}

fn renew() -> Request {
    let token = None;
    Request::Renew { ttl: ttl(), token }
}

fn at(millis: u64) -> MonotonicMicros {
    MonotonicMicros(1_000_000 + millis * 1_000)
}

fn begin(request: Request, nodes: usize) -> Round {
    let nodes = Nodes::new(nodes).expect("a few");
    let (round, steps) = Round::new(request, nodes, at(0));
    assert_eq!(steps.len(), nodes.count());
    assert_eq!(sent_to(&steps), (0..nodes.count()).collect::<Vec<_>>());
    round
}

/// Feeds `replies` to the round as those of nodes 0, 1 and so on, without delay. Returns the resulting steps.
fn all_answer(round: &mut Round, replies: &[NodeReply]) -> Vec<Step> {
    let steps = |(node, reply): (usize, &NodeReply)| round.replied(node, *reply, at(0));
    replies.iter().enumerate().flat_map(steps).collect()
}

fn outcomes(steps: &[Step]) -> Vec<Outcome> {
    let outcome = |step: &Step| match step {
        Step::Reply(outcome) => Some(*outcome),
        Step::Send { .. } => None,
    };
    steps.iter().filter_map(outcome).collect()
}

fn sent_to(steps: &[Step]) -> Vec<usize> {
    let node = |step: &Step| match step {
        Step::Send { node, .. } => Some(*node),
        Step::Reply(_) => None,
    };
    steps.iter().filter_map(node).collect()
}

fn send(node: usize, message: Message) -> Step {
    Step::Send { node, message }
}

fn settle(node: usize, from: u64, to: u64) -> Step {
    let (attempt, from, to) = (ATTEMPT, token(from), token(to));
    send(node, Message::Settle { attempt, from, to })
}

fn unvotes(nodes: usize) -> Vec<Step> {
    let attempt = ATTEMPT;
    let message = Message::Unvote { attempt };
    (0..nodes).map(|node| send(node, message)).collect()
}

fn acquired(value: u64, validity: u64) -> Outcome {
    let token = token(value);
    Outcome::Acquired { token, validity }
}

/// The coordinator gives up on slow nodes sooner if less is at stake, which would cost a renewal its lock.
#[test]
fn only_an_undecided_renewal_has_a_lease_at_stake() {
    let mut renewal = begin(renew(), 3);
    assert_eq!(renewal.stake(), Stake::Lease);
    all_answer(&mut renewal, &[renewed(5); 2]);
    assert_eq!(renewal.stake(), Stake::Nothing);
    let mut acquisition = begin(acquire(), 3);
    assert_eq!(acquisition.stake(), Stake::Nothing);
    all_answer(&mut acquisition, &[granted(5), granted(6)]);
    assert_eq!(acquisition.stake(), Stake::Reply);
}

/// The coordinator decides by these which nodes get a message again, and which may hold the winner's lock.
#[test]
fn round_reports_which_nodes_granted_and_which_failed() {
    let mut round = begin(acquire(), 5);
    assert_eq!(round.start(), at(0));
    let replies = [
        granted(5),
        NodeReply::Refused,
        NodeReply::Failed,
        NodeReply::Unknown,
    ];
    all_answer(&mut round, &replies);
    let nodes = |has: fn(&Round, usize) -> bool| -> Vec<usize> {
        (0..5).filter(|node| has(&round, *node)).collect()
    };
    assert_eq!(nodes(Round::has_granted), [0]);
    assert_eq!(nodes(Round::has_failed), [2, 3]);
    assert_eq!(
        replies.map(NodeReply::is_stored),
        [true, false, false, false]
    );
}

#[test]
fn renewal_does_not_change_the_token_of_another_attempts_hold() {
    let other = NodeReply::Renewed {
        token: token(4),
        attempt: Attempt(2),
    };
    let mut round = begin(renew(), 3);
    let steps = all_answer(&mut round, &[other, renewed(5), renewed(5)]);
    assert_eq!(outcomes(&steps).len(), 1);
    assert_eq!(sent_to(&steps), []);
}

/// After `withdraw` has undone the vote on node 0, the round must not grant the lock, whatever the nodes reply.
#[test]
fn acquire_fails_once_a_vote_is_withdrawn_whatever_the_nodes_reply() {
    for others in [
        [granted(5); 2],
        [NodeReply::Refused, granted(6)],
        [NodeReply::Refused; 2],
    ] {
        let mut round = begin(acquire(), 3);
        assert!(!round.is_withdrawn());
        assert_eq!(round.withdraw([0].into_iter().collect()), unvotes(1));
        assert!(round.is_withdrawn());
        let steps = all_answer(&mut round, &[granted(5), others[0], others[1]]);
        assert_eq!(outcomes(&steps), [Outcome::NotAcquired]);
        assert_eq!(steps[..3], unvotes(3));
    }
}

#[test]
fn majority_is_more_than_half_of_the_configured_nodes() {
    assert_eq!(Nodes::new(0), None);
    assert_eq!(Nodes::new(MAX_NODES + 1), None);
    for (nodes, majority) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (6, 4), (15, 8)] {
        assert_eq!(Nodes::new(nodes).map(Nodes::majority), Some(majority));
    }
}

#[test]
fn validity_is_ttl_minus_elapsed_time_and_clock_drift() {
    let of = |millis, elapsed| validity(Ttl::from_millis(millis).expect("in range"), elapsed);
    assert_eq!(of(1_000, 0), Some(988));
    assert_eq!(of(1_000, 1), Some(987));
    assert_eq!(of(1_000, 1_000), Some(987));
    assert_eq!(of(1_000, 1_001), Some(986));
    assert_eq!(of(1_000, 987_000), Some(1));
    assert_eq!(of(1_000, 987_001), None);
    assert_eq!(of(1_000, u64::MAX), None);
    assert_eq!(of(3, 0), Some(1));
    assert_eq!(of(2, 0), None);
    assert_eq!(of(1, 0), None);
    assert!(of(MAX_TTL_MS, u64::MAX).is_none_or(|left| left < u64::MAX / 1_000));
}

#[test]
fn acquire_succeeds_once_a_majority_grants_the_same_token() {
    let mut round = begin(acquire(), 3);
    assert_eq!(round.replied(2, granted(5), at(3)), []);
    assert!(!round.is_done());
    let steps = round.replied(0, granted(5), at(7));
    assert_eq!(steps, [Step::Reply(acquired(5, LONGEST - 7))]);
    assert!(!round.is_done());
    assert_eq!(round.replied(1, granted(5), at(8)), []);
    assert!(round.is_done());
}

/// Grants from two of four nodes do not acquire the lock, even if the other two never reply (redlock-py PR#6).
#[test]
fn acquire_gets_noquorum_with_grants_from_only_half_the_nodes() {
    let mut round = begin(acquire(), 4);
    let steps = all_answer(&mut round, &[granted(5), granted(5)]);
    assert_eq!(steps, []);
    assert_eq!(round.replied(2, NodeReply::Unknown, at(1)), []);
    let steps = round.replied(3, NodeReply::Unknown, at(2));
    assert_eq!(steps[..4], unvotes(4));
    let counts = Counts {
        agreed: 2,
        unknown: 2,
        ..Counts::default()
    };
    assert_eq!(steps[4..], [Step::Reply(Outcome::NoQuorum(counts))]);
}

#[test]
fn acquire_succeeds_with_a_single_configured_node() {
    let mut round = begin(acquire(), 1);
    let steps = round.replied(0, granted(9), at(1));
    assert_eq!(steps, [Step::Reply(acquired(9, LONGEST - 1))]);
    assert!(round.is_done());
}

#[test]
fn acquire_stores_highest_token_on_a_majority_before_replying() {
    let mut round = begin(acquire(), 5);
    assert_eq!(all_answer(&mut round, &[granted(5), granted(9)]), []);
    let steps = round.replied(2, granted(7), at(1));
    assert_eq!(steps, [settle(0, 5, 9), settle(2, 7, 9)]);
    // Nodes 0 to 2 are a majority, so the round has chosen their highest token, 9. Node 3 then grants 11, too late to
    // change that choice, and must be told to store 9 too.
    assert_eq!(round.replied(3, granted(11), at(2)), [settle(3, 11, 9)]);
    assert_eq!(round.replied(3, granted(9), at(3)), []);
    let steps = round.replied(2, granted(9), at(4));
    assert_eq!(steps, [Step::Reply(acquired(9, LONGEST - 4))]);
    assert_eq!(round.replied(0, NodeReply::Unknown, at(5)), []);
    assert!(!round.is_done());
    assert_eq!(round.replied(4, granted(6), at(6)), [settle(4, 6, 9)]);
    assert!(round.is_done());
    assert_eq!(round.replied(4, granted(9), at(7)), []);
}

#[test]
fn node_that_fails_to_store_the_token_does_not_count_towards_majority() {
    for reply in [
        NodeReply::Refused,
        NodeReply::Failed,
        NodeReply::Unknown,
        granted(6),
    ] {
        let mut round = begin(acquire(), 3);
        let steps = all_answer(&mut round, &[granted(5), granted(9)]);
        assert_eq!(steps, [settle(0, 5, 9)]);
        assert_eq!(round.replied(0, reply, at(1)), []);
        // Node 0 did not confirm token 9, so only node 1 counts as storing it. Node 2 decides the round: its grant
        // completes a majority, and its refusal fails the acquire.
        let mut other = round.clone();
        let steps = other.replied(2, granted(9), at(2));
        assert_eq!(steps, [Step::Reply(acquired(9, LONGEST - 2))]);
        let steps = round.replied(2, NodeReply::Refused, at(2));
        assert_eq!(steps[..3], unvotes(3));
        assert_eq!(outcomes(&steps), [Outcome::NotAcquired]);
        assert!(round.is_done());
    }
}

#[test]
fn successful_acquire_sends_nothing_more_to_node_that_did_not_grant() {
    for reply in ACQUIRE_ANSWERS {
        let mut round = begin(acquire(), 3);
        all_answer(&mut round, &[granted(5), granted(5)]);
        assert_eq!(round.replied(2, reply, at(1)), []);
        assert!(round.is_done());
    }
}

#[test]
fn differing_token_of_a_node_is_not_corrected_if_it_replies_after_validity_expires() {
    let mut round = begin(acquire(), 3);
    all_answer(&mut round, &[granted(5), granted(5)]);
    assert_eq!(round.replied(2, granted(6), at(LONGEST)), []);
    assert!(round.is_done());
}

/// The lock is not granted if the majority replies only after the lock's validity has run out (node-redlock#369).
#[test]
fn acquire_gets_noquorum_if_majority_replies_after_validity_expires() {
    let mut round = begin(acquire(), 3);
    assert_eq!(round.replied(0, granted(5), at(1)), []);
    let mut late = round.clone();
    let steps = late.replied(1, granted(5), at(LONGEST));
    assert_eq!(steps[..3], unvotes(3));
    let counts = Counts {
        agreed: 2,
        unknown: 1,
        ..Counts::default()
    };
    assert_eq!(outcomes(&steps), [Outcome::NoQuorum(counts)]);
    assert!(late.is_done());

    let steps = round.replied(1, granted(5), at(LONGEST - 1));
    assert_eq!(steps, [Step::Reply(acquired(5, 1))]);
}

#[test]
fn acquire_without_replies_gets_noquorum_at_its_deadline() {
    let mut round = begin(acquire(), 3);
    let deadline = round.deadline().expect("one");
    assert_eq!(deadline, at(LONGEST));
    assert_eq!(round.time_passed(MonotonicMicros(deadline.0 - 1_000)), []);
    let steps = round.time_passed(deadline);
    assert_eq!(steps[..3], unvotes(3));
    let counts = Counts {
        unknown: 3,
        ..Counts::default()
    };
    assert_eq!(outcomes(&steps), [Outcome::NoQuorum(counts)]);
    assert_eq!(round.deadline(), None);
    assert_eq!(round.time_passed(deadline), []);
}

#[test]
fn acquire_gets_noquorum_if_token_write_back_misses_the_deadline() {
    let mut round = begin(acquire(), 3);
    all_answer(&mut round, &[granted(5), granted(9)]);
    let steps = round.time_passed(at(LONGEST));
    assert_eq!(steps[..3], unvotes(3));
    let counts = Counts {
        agreed: 1,
        unknown: 2,
        ..Counts::default()
    };
    assert_eq!(outcomes(&steps), [Outcome::NoQuorum(counts)]);
}

#[test]
fn failing_acquire_replies_as_soon_as_its_outcome_is_certain() {
    let (no, bad, lost) = (NodeReply::Refused, NodeReply::Failed, NodeReply::Unknown);
    for (replies, outcome) in [
        // In these cases the round must end as soon as three of the five nodes have refused (`NotAcquired`), or three
        // have failed or timed out (`NoQuorum`, written as `None` here).
        (&[no, no, no][..], Some(Outcome::NotAcquired)),
        (&[no, no, granted(5), no], Some(Outcome::NotAcquired)),
        (&[bad, lost, no, bad], None),
        (&[bad, lost, lost], None),
        // In these cases the first three replies already rule out a grant, but do not determine the outcome. The round
        // must go on until three nodes have either granted or refused (`NotAcquired`), or three have failed or timed
        // out (`NoQuorum`).
        (
            &[no, bad, lost, granted(5), granted(5)],
            Some(Outcome::NotAcquired),
        ),
        (&[no, bad, lost, no, granted(5)], Some(Outcome::NotAcquired)),
        (&[no, bad, lost, no, no], Some(Outcome::NotAcquired)),
        (&[no, bad, lost, lost], None),
        (&[no, no, lost, granted(5)], Some(Outcome::NotAcquired)),
    ] {
        let mut round = begin(acquire(), 5);
        let (last, before) = replies.split_last().expect("some");
        assert_eq!(all_answer(&mut round, before), [], "{replies:?}");
        let steps = round.replied(before.len(), *last, at(1));
        assert_eq!(steps[..5], unvotes(5), "{replies:?}");
        let [told] = outcomes(&steps)[..] else {
            panic!("{steps:?}");
        };
        match outcome {
            Some(outcome) => assert_eq!(told, outcome, "{replies:?}"),
            None => assert_matches!(told, Outcome::NoQuorum(_), "{replies:?}"),
        }
        assert!(round.is_done());
        for node in replies.len()..5 {
            assert_eq!(round.replied(node, granted(5), at(2)), []);
        }
    }
}

#[test]
fn failed_acquire_is_noquorum_unless_a_majority_granted_or_refused() {
    let outcome = |replies: &[NodeReply]| {
        let mut round = begin(acquire(), replies.len());
        outcomes(&all_answer(&mut round, replies))[0]
    };
    let (no, bad, lost) = (NodeReply::Refused, NodeReply::Failed, NodeReply::Unknown);
    assert_eq!(outcome(&[no, no, granted(5)]), Outcome::NotAcquired);
    assert_eq!(outcome(&[no, granted(5), bad]), Outcome::NotAcquired);
    let counts = Counts {
        agreed: 1,
        failed: 1,
        unknown: 1,
        ..Counts::default()
    };
    assert_eq!(outcome(&[bad, granted(5), lost]), Outcome::NoQuorum(counts));
    // Two refusals from four nodes rule out a grant. The outcome is still `NoQuorum`, because `NotAcquired` needs a
    // grant or refusal from three nodes.
    let counts = Counts {
        refused: 2,
        failed: 1,
        unknown: 1,
        ..Counts::default()
    };
    assert_eq!(outcome(&[no, no, bad, lost]), Outcome::NoQuorum(counts));
    let counts = Counts {
        agreed: 1,
        failed: 1,
        unknown: 1,
        outstanding: 1,
        ..Counts::default()
    };
    let replies = [granted(5), bad, lost, granted(5)];
    assert_eq!(outcome(&replies), Outcome::NoQuorum(counts));
}

#[test]
fn reply_of_the_wrong_kind_counts_as_node_failure() {
    for reply in [renewed(5), RELEASED, NodeReply::NotYours, NO_LOCK] {
        let mut round = begin(acquire(), 1);
        let steps = round.replied(0, reply, at(0));
        assert_matches!(outcomes(&steps)[..], [Outcome::NoQuorum(counts)] if counts.failed == 1);
    }
    let mut round = begin(renew(), 1);
    assert_matches!(
        outcomes(&round.replied(0, granted(5), at(0)))[..],
        [Outcome::NoQuorum(_)]
    );
    let mut round = begin(acquire(), 1);
    assert_eq!(round.replied(1, granted(5), at(0)), []);
    assert_eq!(round.replied(usize::MAX, granted(5), at(0)), []);
}

#[test]
fn renewal_succeeds_only_if_majority_replies_within_validity() {
    let mut round = begin(renew(), 3);
    assert_eq!(round.replied(0, renewed(5), at(1)), []);
    let mut late = round.clone();
    let told = Outcome::Renewed {
        token: token(5),
        validity: LONGEST - 2,
    };
    assert_eq!(round.replied(1, renewed(5), at(2)), [Step::Reply(told)]);
    assert_eq!(round.replied(2, NodeReply::NotYours, at(2)), []);
    assert!(round.is_done());

    let steps = late.replied(1, renewed(5), at(LONGEST));
    assert_matches!(steps[..], [Step::Reply(Outcome::NoQuorum(counts))] if counts.agreed == 2,
        "{steps:?}"
    );
    assert!(late.is_done());
}

#[test]
fn renewal_needs_a_majority_with_the_same_token_and_attempt() {
    let other = NodeReply::Renewed {
        token: token(5),
        attempt: Attempt(2),
    };
    for second in [renewed(6), other] {
        let mut round = begin(renew(), 3);
        assert_eq!(all_answer(&mut round, &[renewed(5), second]), []);
        let mut none = round.clone();
        let steps = none.replied(2, NO_LOCK, at(0));
        assert_eq!(steps, [Step::Reply(Outcome::NoLock)]);
        let steps = round.replied(2, renewed(5), at(0));
        assert_matches!(steps[0],
            Step::Reply(Outcome::Renewed { token: told, .. }) if told == token(5));
        // Nodes 0 and 2 renewed the same hold, with token 5. If node 1 has that hold under token 6, it must get a
        // `SETTLE` that corrects the token. If it has the hold of another attempt (`other`), it must get nothing.
        let settles = if second == other {
            vec![]
        } else {
            vec![settle(1, 6, 5)]
        };
        assert_eq!(steps[1..], settles);
    }
}

/// A successful renewal restores the lock on nodes that lost it (redsync#186).
#[test]
fn successful_renewal_restores_lock_on_nodes_that_lost_it() {
    let relock = |node, within| {
        send(
            node,
            Message::Relock {
                token: token(5),
                attempt: ATTEMPT,
                at: MonotonicMillis(77),
                within,
            },
        )
    };
    let mut round = begin(renew(), 5);
    let replies = [NO_LOCK, renewed(5), renewed(5)];
    assert_eq!(all_answer(&mut round, &replies), []);
    let steps = round.replied(3, renewed(5), at(4));
    assert_eq!(steps[1..], [relock(0, LONGEST - 4)]);
    let mut late = round.clone();
    let steps = round.replied(4, NO_LOCK, at(6));
    assert_eq!(steps, [relock(4, LONGEST - 6)]);
    assert_eq!(late.replied(4, NO_LOCK, at(LONGEST)), []);
    assert!(round.is_done());
}

#[test]
fn failed_renewal_distinguishes_no_lock_not_yours_and_noquorum() {
    let outcome = |replies: &[NodeReply]| {
        let mut round = begin(renew(), replies.len());
        let steps = all_answer(&mut round, replies);
        let [Step::Reply(outcome)] = steps[..] else {
            panic!("{steps:?}");
        };
        outcome
    };
    let (not_yours, bad, lost) = (NodeReply::NotYours, NodeReply::Failed, NodeReply::Unknown);
    assert_eq!(outcome(&[NO_LOCK, NO_LOCK, bad]), Outcome::NoLock);
    assert_eq!(outcome(&[NO_LOCK, not_yours, bad]), Outcome::NotYours);
    assert_eq!(
        outcome(&[renewed(5), not_yours, NO_LOCK]),
        Outcome::NotYours
    );
    assert_eq!(outcome(&[lost, not_yours, NO_LOCK]), Outcome::NotYours);
    assert_eq!(outcome(&[renewed(5), NO_LOCK, NO_LOCK]), Outcome::NoLock);
    for replies in [
        [renewed(5), NO_LOCK, lost],
        [renewed(5), not_yours, bad],
        [renewed(5), lost, bad],
        [NO_LOCK, lost, bad],
    ] {
        assert_matches!(outcome(&replies), Outcome::NoQuorum(_), "{replies:?}");
    }
    // Node 0 lacks the lock and node 1 times out. The client may still hold the lock on nodes 1 and 2, so the round
    // must wait for node 2 before it reports the lock as lost.
    let mut round = begin(renew(), 3);
    assert_eq!(all_answer(&mut round, &[NO_LOCK, lost]), []);
    assert_eq!(
        outcomes(&round.replied(2, not_yours, at(0))),
        [Outcome::NotYours]
    );
}

#[test]
fn release_outcome_follows_the_majority_of_replies() {
    let outcome = |replies: &[NodeReply]| {
        let mut round = begin(Request::Release { token: None }, replies.len());
        assert_eq!(round.deadline(), None);
        let steps = all_answer(&mut round, replies);
        assert!(round.is_done());
        let [outcome] = outcomes(&steps)[..] else {
            panic!("{steps:?}");
        };
        outcome
    };
    let (yes, not_yours, lost) = (RELEASED, NodeReply::NotYours, NodeReply::Unknown);
    assert_eq!(outcome(&[yes, yes, lost]), Outcome::Released);
    assert_eq!(outcome(&[NO_LOCK, yes, yes]), Outcome::Released);
    assert_eq!(outcome(&[NO_LOCK, NO_LOCK, yes]), Outcome::NoLock);
    assert_eq!(outcome(&[not_yours, NO_LOCK, lost]), Outcome::NotYours);
    assert_eq!(outcome(&[yes, yes, NO_LOCK, NO_LOCK]), Outcome::NoLock);
    let counts = Counts {
        agreed: 1,
        refused: 1,
        unknown: 1,
        ..Counts::default()
    };
    assert_eq!(outcome(&[yes, NO_LOCK, lost]), Outcome::NoQuorum(counts));
}

#[test]
fn successful_release_undoes_the_vote_on_nodes_that_did_not_confirm_the_release() {
    let unvote = |node, attempt| send(node, Message::Unvote { attempt });
    let released = Step::Reply(Outcome::Released);
    for other in [
        NodeReply::NotYours,
        NO_LOCK,
        NodeReply::Failed,
        NodeReply::Unknown,
        NodeReply::Released(Attempt(2)),
    ] {
        // Two nodes release the hold, and one replies `other`. That node may still have the hold, or get it from a late
        // `VOTE`. So it must be sent an `UNVOTE`, whether it replies before or after the round is decided.
        let mut round = begin(Request::Release { token: None }, 3);
        assert_eq!(all_answer(&mut round, &[RELEASED, other]), []);
        let steps = round.replied(2, RELEASED, at(0));
        assert_eq!(steps, [released, unvote(1, ATTEMPT)]);
        assert!(round.is_done());
        let mut round = begin(Request::Release { token: None }, 3);
        assert_eq!(all_answer(&mut round, &[RELEASED, RELEASED]), [released]);
        assert!(!round.is_done());
        assert_eq!(round.replied(2, other, at(1)), [unvote(2, ATTEMPT)]);
        assert!(round.is_done());
    }
    // If all nodes have ended the hold, there is nothing to send.
    let mut round = begin(Request::Release { token: None }, 3);
    let replies = [RELEASED, RELEASED, RELEASED];
    assert_eq!(all_answer(&mut round, &replies), [released]);
    // Nodes 0 and 1 each release a hold, but of different attempts, so neither attempt has a majority. The round cannot
    // tell which hold the client meant, and so must send no `UNVOTE`.
    let mut round = begin(Request::Release { token: None }, 3);
    let other = NodeReply::Released(Attempt(2));
    let told = Step::Reply(Outcome::NoLock);
    assert_eq!(all_answer(&mut round, &[RELEASED, other, NO_LOCK]), [told]);
    assert!(round.is_done());
}

/// Runs an acquire with every combination of grant, refusal, error and timeout from three and four nodes, in every
/// order. The order may change how early the round is decided, but not the decision.
#[test]
fn acquire_outcome_is_independent_of_reply_order() {
    let replies = [
        granted(5),
        NodeReply::Refused,
        NodeReply::Failed,
        NodeReply::Unknown,
    ];
    for nodes in [3, 4] {
        let majority = nodes / 2 + 1;
        for combination in 0..4usize.pow(u32::try_from(nodes).expect("small")) {
            let said: Vec<_> = (0..nodes)
                .map(|node| {
                    replies[combination / 4usize.pow(u32::try_from(node).expect("small")) % 4]
                })
                .collect();
            let replied = said
                .iter()
                .filter(|it| matches!(it, NodeReply::Granted(_) | NodeReply::Refused))
                .count();
            let is_granted = said.iter().filter(|it| **it == replies[0]).count() >= majority;
            for order in orders(nodes) {
                let mut round = begin(acquire(), nodes);
                let mut steps = Vec::new();
                for node in order {
                    let more = round.replied(node, said[node], at(1));
                    assert!(more.is_empty() || steps.is_empty());
                    steps.extend(more);
                    assert_eq!(round.replied(node, granted(8), at(1)), []);
                }
                assert!(round.is_done());
                if is_granted {
                    assert_eq!(steps, [Step::Reply(acquired(5, LONGEST - 1))]);
                } else {
                    assert_eq!(steps[..nodes], unvotes(nodes));
                    let [outcome] = outcomes(&steps)[..] else {
                        panic!("{steps:?}");
                    };
                    assert_eq!(outcome == Outcome::NotAcquired, replied >= majority);
                }
            }
        }
    }
}

fn orders(count: usize) -> Vec<Vec<usize>> {
    if count == 0 {
        return vec![vec![]];
    }
    let mut all = Vec::new();
    for shorter in orders(count - 1) {
        for place in 0..count {
            let mut order = shorter.clone();
            order.insert(place, count - 1);
            all.push(order);
        }
    }
    all
}

/// What happens to the messages to one node.
#[derive(Clone, Copy, Debug)]
enum Fate {
    Normal,
    /// The node replies with an error and does nothing.
    Broken,
    /// No message reaches the node.
    Lost,
    /// Messages arrive, but all replies are lost.
    Mute,
}

#[derive(Clone, Debug)]
struct Plan {
    fate: Fate,
    highest: u64,
    /// Somebody else holds the lock.
    is_held: bool,
}

fn plan() -> impl Strategy<Value = Plan> {
    let fate = prop_oneof![
        6 => Just(Fate::Normal),
        1 => Just(Fate::Broken),
        1 => Just(Fate::Lost),
        1 => Just(Fate::Mute),
    ];
    let held = prop::bool::weighted(0.2);
    (fate, 0..8u64, held).prop_map(|(fate, highest, is_held)| Plan {
        fate,
        highest,
        is_held,
    })
}

/// A round and its nodes, connected by in-order queues.
struct Network {
    round: Round,
    nodes: Vec<Node>,
    plans: Vec<Plan>,
    queues: Vec<VecDeque<Message>>,
    outcomes: Vec<Outcome>,
    sent: Vec<Message>,
    now: u64,
}

impl Network {
    fn new(request: Request, plans: &[Plan]) -> Self {
        let count = Nodes::new(plans.len()).expect("a few");
        let (round, steps) = Round::new(request, count, at(0));
        let mut network = Self {
            round,
            nodes: Vec::new(),
            plans: plans.to_vec(),
            queues: vec![VecDeque::new(); plans.len()],
            outcomes: Vec::new(),
            sent: Vec::new(),
            now: 0,
        };
        for plan in plans {
            let mut node = Node {
                highest: plan.highest,
                ..Node::default()
            };
            if plan.is_held {
                let message = Message::Vote {
                    token: token(1),
                    attempt: Attempt(99),
                };
                let sender = Sender {
                    owner: 9,
                    ttl: 1_000_000,
                    is_shared: false,
                    waiter: None,
                };
                node.handle(message, sender, 0, None);
            }
            network.nodes.push(node);
        }
        network.execute_steps(steps);
        network
    }

    fn execute_steps(&mut self, steps: Vec<Step>) {
        for step in steps {
            match step {
                Step::Send { node, message } => {
                    self.queues[node].push_back(message);
                    self.sent.push(message);
                }
                Step::Reply(outcome) => self.outcomes.push(outcome),
            }
        }
    }

    /// Delivers one message, if there is any.
    fn deliver(&mut self, pick: prop::sample::Index) -> bool {
        let busy: Vec<_> = (0..self.queues.len())
            .filter(|node| !self.queues[*node].is_empty())
            .collect();
        if busy.is_empty() {
            return false;
        }
        let index = busy[pick.index(busy.len())];
        let Some(message) = self.queues[index].pop_front() else {
            return false;
        };
        let now = u32::try_from(self.now).expect("soon");
        let sender = Sender {
            owner: 1,
            ttl: u32::try_from(TTL).expect("short"),
            is_shared: false,
            waiter: None,
        };
        let mut handle = || self.nodes[index].handle(message, sender, now, None);
        let reply = match self.plans[index].fate {
            Fate::Normal => handle(),
            Fate::Broken => NodeReply::Failed,
            Fate::Lost => NodeReply::Unknown,
            Fate::Mute => {
                handle();
                NodeReply::Unknown
            }
        };
        let was_done = self.round.is_done();
        let steps = self.round.replied(index, reply, at(self.now));
        assert!(!was_done || steps.is_empty(), "{steps:?} after the end");
        self.execute_steps(steps);
        true
    }

    fn holders(&self) -> Vec<(usize, Token)> {
        let hold = |(index, node): (usize, &Node)| {
            let hold = node.hold().filter(|hold| hold.owner == 1)?;
            Some((index, hold.token))
        };
        self.nodes.iter().enumerate().filter_map(hold).collect()
    }

    fn is_reached(&self, node: usize) -> bool {
        matches!(self.plans[node].fate, Fate::Normal | Fate::Mute)
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    /// With random node faults (`Fate`) and a random order of replies, the client gets exactly one outcome. It gets the
    /// lock only if a majority stores its token, and a failed attempt leaves no hold on any node.
    #[test]
    fn acquire_under_random_faults_holds_a_majority_or_is_undone_on_all_nodes(
        plans in prop::collection::vec(plan(), 1..=MAX_NODES),
        picks in prop::collection::vec((any::<prop::sample::Index>(), 0..40u64), 60),
    ) {
        let count = plans.len();
        let mut network = Network::new(acquire(), &plans);
        for (pick, passes) in picks {
            network.now += passes;
            if !network.deliver(pick) {
                break;
            }
            if let [Outcome::Acquired { token, validity }] = network.outcomes[..] {
                let have = network.holders().iter().filter(|(_, it)| *it == token).count();
                prop_assert!(have > count / 2);
                prop_assert!(validity <= LONGEST);
            }
        }
        prop_assert!(network.round.is_done());
        prop_assert_eq!(network.outcomes.len(), 1);
        let unvoted = network.sent.iter().filter(|it| matches!(it, Message::Unvote { .. })).count();
        if let Outcome::Acquired { token, .. } = network.outcomes[0] {
            prop_assert_eq!(unvoted, 0);
            // Every working node that has the lock must end up with the client's token. The exception is a history that
            // outlasts the lock's validity (`LONGEST`), after which the round stops correcting tokens.
            for (node, held) in network.holders() {
                let is_told = matches!(plans[node].fate, Fate::Normal) && network.now < LONGEST;
                prop_assert!(held == token || !is_told);
            }
        } else {
            prop_assert_eq!(unvoted, count);
            prop_assert_eq!(network.holders(), []);
        }
    }

    /// No matter when a client disconnects during an acquire, no reachable node keeps the client's hold, and the round
    /// produces no further outcome.
    #[test]
    fn client_disconnect_undoes_acquire_on_every_reachable_node(
        plans in prop::collection::vec(plan(), 1..=7),
        before in 0..20usize,
        picks in prop::collection::vec(any::<prop::sample::Index>(), 40),
    ) {
        let count = plans.len();
        let mut network = Network::new(acquire(), &plans);
        for pick in &picks[..before] {
            network.deliver(*pick);
        }
        let has_failed = network.sent.iter().any(|it| matches!(it, Message::Unvote { .. }));
        let told = network.outcomes.len();
        let steps = network.round.client_gone();
        prop_assert_eq!(&steps, &if has_failed { vec![] } else { unvotes(count) });
        network.execute_steps(steps);
        prop_assert!(network.round.is_done());
        prop_assert_eq!(network.round.client_gone(), []);
        prop_assert_eq!(network.round.deadline(), None);
        for pick in picks {
            network.deliver(pick);
        }
        prop_assert_eq!(network.outcomes.len(), told);
        for (node, _) in network.holders() {
            prop_assert!(!network.is_reached(node));
        }
    }

    /// redsync#151: a renewal releases nothing. If it fails, it sends nothing more. If it succeeds, it only sends
    /// `RELOCK` to nodes that lack the lock, and `SETTLE` to nodes that have another token.
    #[test]
    fn renewal_never_releases_the_lock_on_any_node(
        replies in prop::collection::vec(
            prop_oneof![
                3 => (5..7u64).prop_map(renewed),
                1 => Just(NodeReply::NotYours),
                1 => Just(NO_LOCK),
                1 => Just(NodeReply::Failed),
                1 => Just(NodeReply::Unknown),
            ],
            1..=MAX_NODES,
        ),
        order in any::<prop::sample::Index>(),
        slow in 0..400u64,
    ) {
        let count = replies.len();
        let mut round = begin(renew(), count);
        let mut steps = Vec::new();
        for turn in 0..count {
            let node = (turn + order.index(count)) % count;
            let now = at(turn as u64 * slow);
            steps.extend(round.replied(node, replies[node], now));
            if turn % 3 == 0 {
                prop_assert_eq!(round.client_gone(), []);
            }
        }
        prop_assert!(round.is_done());
        let [outcome] = outcomes(&steps)[..] else {
            return Err(TestCaseError::fail(format!("{steps:?}")));
        };
        let agreed = |value| replies.iter().filter(|it| **it == renewed(value)).count();
        let best = agreed(5).max(agreed(6));
        if let Outcome::Renewed { token, .. } = outcome {
            prop_assert!(agreed(token.get()) > count / 2);
            for step in steps {
                match step {
                    Step::Send { node, message: Message::Relock { .. } } => {
                        prop_assert_eq!(replies[node], NO_LOCK);
                    }
                    Step::Send { node, message: Message::Settle { from, .. } } => {
                        prop_assert_eq!(replies[node], renewed(from.get()));
                        prop_assert!(from != token);
                    }
                    Step::Send { message, .. } => {
                        return Err(TestCaseError::fail(format!("{message:?}")));
                    }
                    Step::Reply(_) => {}
                }
            }
        } else {
            prop_assert_eq!(steps.len(), 1);
            // If a majority renewed the lock but replied too late, the outcome must be `NoQuorum` rather than a lost
            // lock.
            prop_assert!(best <= count / 2 || matches!(outcome, Outcome::NoQuorum(_)));
            if matches!(outcome, Outcome::NotYours) {
                prop_assert!(replies.contains(&NodeReply::NotYours));
            }
        }
    }
}
