use super::{START, at, hold};
use crate::{Hold, InKey, Restoration};
use lock::lease::Deadline;
use lock::token::Token;

#[test]
fn a_hold_replaces_only_an_earlier_one_and_is_flagged_unless_an_aof_has_it() {
    let held = |token, ms| InKey::Hold(Token::new(token).unwrap(), Deadline(START + ms));
    let own = hold(b"a", 5, 1_000);
    let flagged = Hold {
        lacks_data: true,
        ..own
    };
    for (in_key, is_written, lacks_data) in [
        (InKey::Nothing, true, true),
        (InKey::Data, false, true),
        (held(4, 9_000), true, true),
        (held(5, 999), true, true),
        (held(5, 1_000), false, false),
        (held(5, 1_001), false, false),
        (held(6, 1), false, false),
    ] {
        let expected = Restoration {
            is_written,
            lacks_data,
        };
        assert_eq!(
            Restoration::of(&own, in_key, true, at(0)),
            expected,
            "{in_key:?}"
        );
        assert!(!Restoration::of(&own, in_key, true, at(1_001)).is_written);
        assert!(Restoration::of(&own, in_key, false, at(0)).lacks_data);
        assert!(Restoration::of(&flagged, in_key, true, at(0)).lacks_data);
    }
}
