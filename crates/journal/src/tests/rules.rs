use super::{START, at, hold};
use crate::Restoration::{Leave, Write};
use crate::{Hold, InKey, Restoration};
use lock::fence::Token;
use lock::lease::Deadline;

#[test]
fn a_hold_replaces_only_an_earlier_one_and_is_flagged_if_the_data_lacked_it() {
    let held = |token, ms| InKey::Hold(Token::new(token).unwrap(), Deadline(START + ms));
    let own = hold(b"a", 5, 1_000);
    for (in_key, expected) in [
        (InKey::Nothing, Write { lacks_data: true }),
        (InKey::Data, Leave),
        (held(4, 9_000), Write { lacks_data: true }),
        (held(5, 1_000), Write { lacks_data: false }),
        (held(5, 1_001), Leave),
        (held(6, 1), Leave),
    ] {
        assert_eq!(Restoration::of(&own, in_key, at(0)), expected, "{in_key:?}");
        assert_eq!(Restoration::of(&own, in_key, at(1_001)), Leave);
    }
    let flagged = Hold {
        lacks_data: true,
        ..own
    };
    assert_eq!(
        Restoration::of(&flagged, held(5, 1), at(0)),
        Write { lacks_data: true }
    );
}
