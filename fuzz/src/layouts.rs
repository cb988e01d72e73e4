//! Fuzzes the parsers of stored locks: strings, hashes and sorted sets. Any client can write arbitrary data to these.

use lock::lease::Deadline;
use lock::record::{MAX_HOLDS, Owner, Record, RequestId};
use lock::rules::{
    ExclusiveHold, Layout, LockState, ReleaseDecision, RenewDecision, Requester, StateAfterRelease,
    release, renew,
};
use lock::share;
use lock::token::Token;
use lock::{lease::Ttl, time::UnixMicros};

/// Parses `data` in turn as a string value, a hash entry, a sorted set member and a score.
pub(crate) fn parse(data: &[u8]) {
    record(data);
    hold(data);
    let (owner, count) = data
        .iter()
        .position(|byte| *byte == 0)
        .map_or((data, &b"1"[..]), |end| (&data[..end], &data[end + 1..]));
    hash(owner, count);
    member(data);
    if let Some(bytes) = data.first_chunk() {
        score(f64::from_le_bytes(*bytes));
    }
}

/// Checks that a parsed record encodes back to the same bytes, and that its token and hold count are in range.
fn record(data: &[u8]) {
    if let Some(record) = Record::parse(data) {
        assert_eq!(record.encode().as_slice(), data);
        assert!((1..=Token::MAX).contains(&record.token.get()));
        assert!((1..=MAX_HOLDS).contains(&record.hold_count));
    }
}

/// Checks that any string reads as a held lock, with `Layout::Plain` if and only if it is not a valid `Record`.
fn hold(data: &[u8]) {
    let deadline = Some(Deadline(5_000));
    let hold = ExclusiveHold::of_string(data, deadline);
    assert_eq!(Record::parse(data).is_none(), hold.layout == Layout::Plain);
    used(&hold);
}

/// Checks the lock stored as a hash with the single field `owner`, if the field's value `count` is a valid hold count.
fn hash(owner: &[u8], count: &[u8]) {
    if let Some(hold) = ExclusiveHold::of_hash(owner.to_vec(), count, None) {
        assert_eq!(hold.layout, Layout::Hash);
        used(&hold);
    }
}

/// Checks that another owner cannot release `hold`. If its own owner has a valid name, also checks that this owner can
/// release and renew it.
fn used(hold: &ExclusiveHold<'_>) {
    assert!(hold.hold_count >= 1);
    let state = LockState::Exclusive(hold.clone());
    let other = Owner::new(b"nobody else has this name").expect("in range");
    if !hold.is_held_by(other) {
        assert_eq!(release(&state, other, None), ReleaseDecision::NotYours);
    }
    let Some(owner) = Owner::new(&hold.owner) else {
        return;
    };
    assert!(hold.is_held_by(owner));
    let ReleaseDecision::Ended(token, remainder) = release(&state, owner, None) else {
        panic!("the owner cannot end {hold:?}");
    };
    assert_eq!(token, hold.token());
    match remainder {
        StateAfterRelease::Free => assert!(hold.hold_count == 1 || hold.layout == Layout::Plain),
        StateAfterRelease::HashCount(left) => assert_eq!(left, hold.hold_count - 1),
        StateAfterRelease::Record(put) => {
            let left = Record::parse(&put.value).expect("what is written can be read");
            assert_eq!(left.hold_count, hold.hold_count - 1);
            assert_eq!(left.owner, owner);
            assert_eq!(Some(left.token), token);
            assert_eq!(put.deadline, hold.deadline);
        }
        StateAfterRelease::OtherShares => panic!("nobody shares {hold:?}"),
    }
    let ttl = Ttl::from_millis(10).expect("in range");
    let renewed = renew(&state, owner, token, ttl, UnixMicros(1_000_000));
    assert_eq!(renewed, RenewDecision::Until(token, Deadline(1_010)));
    let _ = state.hold_of(Requester::for_owner(owner).owner);
}

/// Checks that a sorted set member parses as at most one kind (holder, token or request id), and encodes back to the
/// same bytes.
fn member(data: &[u8]) {
    let holder = share::owner_of_holder_member(data);
    let token = share::owner_of_token_member(data);
    let grant = share::owner_of_token_scored_member(data);
    if let Some(owner) = holder {
        assert_eq!(share::holder_member(owner).as_slice(), data);
        assert_eq!((token, grant), (None, None));
    }
    if let Some(owner) = token {
        assert_eq!(share::token_member(owner).as_slice(), data);
        assert_eq!(grant, Some(owner));
    }
    if let Some(owner) = grant.filter(|_| token.is_none()) {
        let request: RequestId<'_> = share::request_id_of(data, owner).expect("it has a request");
        assert_eq!(share::request_member(request, owner).as_slice(), data);
    }
    if data == share::MARK {
        assert_eq!((holder, token, grant), (None, None, None));
    }
}

/// Checks that a score never parses as both a deadline and a token, and that the parsed value matches the score.
fn score(score: f64) {
    let deadline = share::deadline_of_score(score);
    let token = share::token_of_score(score);
    assert!(deadline.is_none() || token.is_none());
    if let Some(Deadline(at)) = deadline {
        assert!((1..=share::MAX_DEADLINE.0).contains(&at));
        assert!((share::integer_to_score(at) - score.trunc()).abs() < 0.5);
    }
    if let Some(token) = token {
        let exact = share::integer_to_score(share::score_of_token(token));
        assert_eq!(exact.to_bits(), score.to_bits());
    }
}
