//! Tests of how messages are encoded.

use crate::job::{Job, Task};
use crate::link::Sent;
use crate::requests::{command_of, reply_to};
use lock::lease::Ttl;
use lock::time::MonotonicMillis;
use lock::token::Token;
use quorum::attempt::Attempt;
use quorum::round::Message;
use redis::Value;

/// A `RELOCK` restores a hold in that hold's own mode, even if another node reported a hold in the other mode.
/// Restoring a writer's hold as a share would let readers in.
#[test]
fn relock_sends_shared_only_for_the_attempt_that_a_node_reported_as_shared() {
    let ttl = Ttl::from_millis(1_000).expect("a ttl");
    for holds in [
        [(1, "shared"), (2, "exclusive")],
        [(2, "exclusive"), (1, "shared")],
    ] {
        let job = Job::new(b"k", b"o", Task::Renew { ttl, token: None });
        for (attempt, mode) in holds {
            let reply = vec![
                Value::Int(5),
                Value::Int(attempt),
                Value::BulkString(mode.into()),
            ];
            let sent = Sent::Replied(Value::Array(reply));
            reply_to(&job, Message::Renew { token: None }, sent);
        }
        for (attempt, is_shared) in [(1, true), (2, false)] {
            let relock = Message::Relock {
                token: Token::MIN,
                attempt: Attempt(attempt),
                at: MonotonicMillis(0),
                within: 1,
            };
            let command = command_of(&job, relock, None).get_packed_command();
            assert_eq!(command.ends_with(b"SHARED\r\n"), is_shared, "{holds:?}");
        }
    }
}
