//! Tests of the rules for shares and for other libraries' locks, which [the model](crate::models) of one exclusive lock
//! does not reach.

use super::*;
use crate::lease::MAX_TTL_MS;

const NOW: UnixMicros = UnixMicros(1_000_000);
const SHARE_DEADLINE: Deadline = Deadline(6_000);

fn alice() -> Owner<'static> {
    Owner::new(b"alice").expect("an owner")
}

fn ttl(ms: i64) -> Ttl {
    Ttl::from_millis(ms).expect("a ttl")
}

/// A lock of which Alice holds a share. `has_same_request_id` says whether the share has the requester's `REQID`.
fn shared(is_repeated: bool) -> LockState<'static> {
    LockState::Shared(SharedLockView {
        own_share: Some(Share {
            token: Some(Token::MIN),
            deadline: SHARE_DEADLINE,
            permits: Permits::ONE,
            has_same_request_id: is_repeated,
        }),
        permits_in_use: None,
        next_expiry: SHARE_DEADLINE,
        highest_token: Some(Token::MIN),
    })
}

/// Asks for a share as Alice. `granted` is the token that the replay cache has for the request.
fn acquire_share(state: &LockState<'_>, ms: i64, granted: Option<Token>) -> AcquireDecision {
    let asked = Acquire {
        owner: alice(),
        ttl: ttl(ms),
        request_id: RequestId::new(b"request"),
        mode: Mode::SHARED,
        replayed_token: granted,
    };
    acquire(state, &asked, false, NOW, &mut TokenGenerator::default())
}

#[test]
fn shared_acquire_is_a_retry_if_the_share_or_the_replay_cache_has_its_request_id() {
    let repeated = AcquireDecision::Repeated(Token::MIN, None);
    assert_eq!(acquire_share(&shared(true), 1, None), repeated);
    assert_eq!(acquire_share(&shared(false), 1, Some(Token::MIN)), repeated);
    assert_eq!(
        acquire_share(&shared(false), 1, None),
        AcquireDecision::Busy
    );
}

#[test]
fn retry_of_a_shared_acquire_extends_the_lease_but_never_shortens_it() {
    for (ms, deadline) in [(4_999, None), (5_000, None), (5_001, Some(Deadline(6_001)))] {
        let expected = AcquireDecision::Repeated(Token::MIN, deadline);
        assert_eq!(acquire_share(&shared(true), ms, None), expected, "{ms}");
    }
}

#[test]
fn renew_caps_only_the_deadline_of_a_share() {
    let renew = |state: &LockState<'_>| renew(state, alice(), None, ttl(MAX_TTL_MS), NOW);
    let capped = RenewDecision::Until(Some(Token::MIN), MAX_DEADLINE);
    assert_eq!(renew(&shared(false)), capped);
    let exclusive = LockState::Exclusive(ExclusiveHold::of_string(b"alice", None));
    let whole = RenewDecision::Until(None, Deadline(1_000 + MAX_TTL_MS));
    assert_eq!(renew(&exclusive), whole);
}

#[test]
fn hash_is_a_held_lock_only_if_its_count_is_positive() {
    let hold = |count: &[u8]| ExclusiveHold::of_hash(b"alice".to_vec(), count, None);
    for (count, holds) in [(b"1", 1), (b"2", 2)] {
        let hold = hold(count).expect("a lock");
        assert!(hold.is_held_by(alice()));
        assert_eq!((hold.hold_count, hold.layout), (holds, Layout::Hash));
    }
    for count in ["0", "-1", "x", ""] {
        assert_eq!(hold(count.as_bytes()), None, "{count}");
    }
}
