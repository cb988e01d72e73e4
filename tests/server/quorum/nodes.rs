//! How a quorum node handles `LOCK.NODE` messages, including late and duplicate ones, and how it behaves when it may
//! have lost its votes.
//!
//! An attempt is a coordinator's numbered try to acquire a lock. `VOTE` grants the lock to an attempt, `SETTLE` changes
//! its token, and `UNVOTE` withdraws it. `EXTEND` renews a hold, `RELOCK` restores a missing one, and `END` releases
//! it.

use std::assert_matches;
use std::ops::RangeInclusive;

use testkit::sharing::{deadline_of, holders, members};
use testkit::waiters::{LONG, wait_in};
use testkit::{
    Flavour, Reply, Server, ServerBuilder, Words, module_path, on_every_server, unix_micros,
    unix_millis, wait_for, wait_until,
};

/// Longer than [`LONG`], so that tests can tell which lease is in effect.
const LONGER: i64 = 4 * LONG;

/// Starts a node that has a synced append-only file and is ready to vote at once.
fn node(flavour: Flavour) -> Server {
    start_node(Server::build(flavour).aof())
}

fn start_node(builder: ServerBuilder) -> Server {
    let node = builder.start().into_new_node();
    assert_eq!(node.call("CONFIG SET lock.quorum-max-ttl 1000000000"), "OK");
    node
}

/// The trailing option for exclusive and for shared mode.
const MODES: [&str; 2] = ["", "SHARED"];

/// Sends `VOTE` for `k`.
fn vote(node: &Server, owner: &str, ttl: i64, token: i64, attempt: u64, mode: &str) -> Reply {
    node.call(format!(
        "LOCK.NODE VOTE k {owner} {ttl} {token} {attempt} {mode}"
    ))
}

/// Sends `SETTLE` for `k`, which replaces the token `from` with `to`.
fn settle(node: &Server, owner: &str, attempt: u64, from: i64, to: i64, mode: &str) -> Reply {
    node.call(format!(
        "LOCK.NODE SETTLE k {owner} {LONG} {attempt} {from} {to} {mode}"
    ))
}

/// The token and the lease deadline of `owner` on `k`, or `None` if `owner` does not hold it.
fn hold(node: &Server, owner: &str) -> Option<(i64, i64)> {
    let info = node.call("LOCK.INFO k");
    let mut grants = info.field("grants").items().iter();
    let grant = grants.find(|grant| *grant.field("owner") == *owner)?;
    let deadline = if node.call("TYPE k") == "zset" {
        deadline_of(node, owner)
    } else {
        node.deadline("k")
    };
    Some((grant.field("token").as_int(), deadline))
}

/// The node's monotonic time in milliseconds, which `EXTEND` reports for a free lock.
fn time(node: &Server) -> i64 {
    let reply = node.call("LOCK.NODE EXTEND free o 1");
    let [Reply::Int(-1), Reply::Int(at)] = reply.items() else {
        panic!("{reply:?}");
    };
    *at
}

/// A token to propose in a vote. Tokens are timestamps, so a token 9 s in the future exceeds any that the node derives
/// from its own clock. The offset is below 10 s, because a proposal further ahead would not raise the tokens of later
/// `LOCK.ACQUIRE` calls.
fn proposal() -> i64 {
    unix_micros() + 9_000_000
}

/// Runs an action that sets a lease of `ttl`. Returns its reply and the range of possible deadlines.
fn leased(node: &Server, ttl: i64, action: impl FnOnce() -> Reply) -> (Reply, RangeInclusive<i64>) {
    let before = unix_millis();
    let reply = action();
    (reply, before + ttl..=node.latest_millis() + ttl)
}

/// Restarts a node without the file that stores an upper bound of its tokens, as after an upgrade from an older
/// release. The node can then learn of earlier tokens only from stored locks.
fn restart_without_ceiling(node: Server) -> Server {
    let stopped = node.kill();
    std::fs::remove_file(stopped.dir().join("appendonlydir/appendonly.aof.tokens")).unwrap();
    stopped.start()
}

on_every_server! {
    fn a_vote_grants_a_free_lock_under_the_proposed_token_or_a_higher_one(flavour) {
        let node = node(flavour);
        for mode in MODES {
            node.call("DEL k");
            let token = proposal();
            let (granted, deadlines) = leased(&node, LONG, || vote(&node, "o", LONG, token, 7, mode));
            assert_eq!(granted, token, "{mode}");
            let (stored, deadline) = hold(&node, "o").unwrap();
            assert_eq!(stored, token);
            assert!(deadlines.contains(&deadline), "{deadline} is not in {deadlines:?}");
            // If the proposed token is too low, the node uses this lock's last token plus 1.
            node.call("DEL k");
            assert_eq!(vote(&node, "o", LONG, token - 5, 8, mode), token + 1, "{mode}");
            // A plain `LOCK.ACQUIRE` gets the next higher token, and a later vote on `k` must exceed that token too. A
            // vote on another key may still use the low proposal, `token - 5`.
            node.call("DEL k");
            let third = node.call("LOCK.ACQUIRE k o 100000").as_int();
            assert_eq!(third, token + 2, "{mode}");
            node.call("DEL k");
            assert_eq!(vote(&node, "o", LONG, token - 5, 9, mode), token + 3, "{mode}");
            let other = node.call(("LOCK.NODE", "VOTE", "other", "o", LONG, token - 5, 7));
            assert_eq!(other, token - 5, "{mode}");
            node.call("DEL other");
        }
    }

    fn vote_stores_its_attempt_number_as_the_locks_request_id(flavour) {
        let node = node(flavour);
        let token = proposal();
        assert_eq!(vote(&node, "o", LONG, token, u64::MAX, ""), token);
        let record = format!("lk1r:{token}:1:18:q:ffffffffffffffff:o");
        assert_eq!(node.call("GET k"), record.as_str());
        node.call("DEL k");
        assert_eq!(vote(&node, "o", LONG, token, 0, "SHARED"), token + 1);
        let members = members(&node, "k");
        assert_eq!(members[&b"r:18:q:0000000000000000:o"[..]], -(token + 1));
        assert_eq!(members.len(), 4);
    }

    fn a_repeated_vote_gets_its_token_again_and_never_a_shorter_lease(flavour) {
        let node = node(flavour);
        for mode in MODES {
            node.call("DEL k");
            let token = vote(&node, "o", LONG, 5, 7, mode).as_int();
            let (again, deadlines) =
                leased(&node, LONGER, || vote(&node, "o", LONGER, token + 100, 7, mode));
            assert_eq!(again, token, "{mode}");
            let (stored, deadline) = hold(&node, "o").unwrap();
            assert_eq!(stored, token);
            assert!(deadlines.contains(&deadline), "{mode}");
            assert_eq!(vote(&node, "o", 1, 5, 7, mode), token);
            assert_eq!(hold(&node, "o"), Some((token, deadline)), "{mode}");
        }
    }

    fn a_vote_is_refused_when_somebody_else_has_the_lock(flavour) {
        let node = node(flavour);
        for (taken, modes) in [
            ("LOCK.NODE VOTE k o 100000 5 7", &MODES[..]),
            ("LOCK.NODE VOTE k x 100000 5 8", &MODES),
            ("LOCK.ACQUIRE k o 100000", &MODES),
            ("LOCK.ACQUIRE k o 100000 REQID 8", &MODES),
            ("LOCK.NODE VOTE k x 100000 5 8 SHARED", &MODES[..1]),
            // In the next two cases, the owner already has a share, from another attempt or from `LOCK.ACQUIRE`.
            ("LOCK.NODE VOTE k o 100000 5 7 SHARED", &MODES),
            ("LOCK.ACQUIRE k o 100000 SHARED", &MODES),
            ("SET k o", &MODES),
            ("HSET k o 1", &MODES),
        ] {
            for mode in modes {
                node.call("DEL k");
                node.call(taken);
                let mut witness = node.witness();
                assert!(vote(&node, "o", LONG, proposal(), 8, mode).is_nil(), "{mode} {taken}");
                witness.saw_nothing(taken);
            }
        }
        node.call("DEL k");
        node.call("RPUSH k o");
        assert_eq!(vote(&node, "o", LONG, 5, 8, "").error_code(), Some("WRONGTYPE"));
    }

    fn shared_votes_of_different_owners_stay_separate_even_with_same_token(flavour) {
        let node = node(flavour);
        let first = vote(&node, "a", LONG, proposal(), 1, "SHARED").as_int();
        let second = vote(&node, "b", LONG, 5, 2, "SHARED").as_int();
        assert_eq!(second, first + 1);
        assert_eq!(holders(&node, "k"), [b"a", b"b"]);
        // `SETTLE` gives the share of `b` the same token as that of `a`. The shares must stay separate, so withdrawing
        // the vote for `a` removes only the members of `a` from the sorted set.
        assert_eq!(settle(&node, "b", 2, second, first, "SHARED"), first);
        assert_eq!(hold(&node, "a").unwrap().0, first);
        assert_eq!(hold(&node, "b").unwrap().0, first);
        let before = members(&node, "k");
        assert_eq!(node.call("LOCK.NODE UNVOTE k a 1"), 1);
        let mut left = before;
        left.retain(|member, _| !member.ends_with(b"a"));
        assert_eq!(members(&node, "k"), left);
        let renewed = node.call(format!("LOCK.NODE EXTEND k b {LONG} TOKEN {first}"));
        let expected = vec![Reply::Int(first), Reply::bulk("2"), Reply::bulk("shared")];
        assert_eq!(renewed, Reply::Array(expected));
        assert_eq!(node.call("LOCK.RELEASE k b"), 1);
        assert_eq!(node.call("EXISTS k"), 0);
    }

    fn node_settle_command_replaces_the_token_only_if_old_token_owner_and_attempt_match(flavour) {
        let node = node(flavour);
        for mode in MODES {
            node.call("DEL k");
            let token = vote(&node, "o", LONG, proposal(), 7, mode).as_int();
            for (from, to) in [(token, token + 50), (token + 50, token - 50)] {
                assert_eq!(settle(&node, "o", 7, from, to, mode), to, "{mode}");
                assert_eq!(hold(&node, "o").unwrap().0, to, "{mode}");
                // A duplicate `SETTLE` succeeds again.
                assert_eq!(settle(&node, "o", 7, from, to, mode), to, "{mode}");
            }
            let stored = node.snapshot();
            // A late `SETTLE` is refused, since its `from` token is no longer stored.
            for (from, to) in [(token, token + 50), (token + 50, token), (token + 1, token + 2)] {
                assert!(settle(&node, "o", 7, from, to, mode).is_nil(), "{mode}");
            }
            for (owner, attempt) in [("o", 8), ("x", 7)] {
                let refused = settle(&node, owner, attempt, token - 50, token, mode);
                assert!(refused.is_nil(), "{mode} {owner} {attempt}");
            }
            let other = if mode.is_empty() { "SHARED" } else { "" };
            assert!(settle(&node, "o", 7, token - 50, token, other).is_nil(), "{mode}");
            assert_eq!(node.snapshot(), stored, "{mode}");
            // The stored token rose to `token + 50` and was then lowered. The node remembers the highest value, so its
            // next vote must be `token + 51`.
            node.call("DEL k");
            assert_eq!(vote(&node, "o", LONG, 5, 9, mode), token + 51, "{mode}");
            // `SETTLE` does not grant a free lock.
            node.call("DEL k");
            assert!(settle(&node, "o", 7, token, token, mode).is_nil(), "{mode}");
            assert_eq!(node.call("EXISTS k"), 0);
        }
    }

    fn node_settle_command_can_lengthen_the_lease_but_never_shortens_it(flavour) {
        let node = node(flavour);
        for mode in MODES {
            node.call("DEL k");
            let token = vote(&node, "o", LONGER, proposal(), 7, mode).as_int();
            let (_, deadline) = hold(&node, "o").unwrap();
            assert_eq!(settle(&node, "o", 7, token, token + 1, mode), token + 1);
            assert_eq!(hold(&node, "o"), Some((token + 1, deadline)), "{mode}");
            let request = format!("LOCK.NODE SETTLE k o {} 7 {token} {} {mode}", 2 * LONGER, token + 1);
            let (settled, deadlines) = leased(&node, 2 * LONGER, || node.call(request));
            assert_eq!(settled, token + 1);
            let (_, deadline) = hold(&node, "o").unwrap();
            assert!(deadlines.contains(&deadline), "{mode}");
        }
    }

    fn node_unvote_command_removes_only_the_holds_of_the_given_acquire_attempt(flavour) {
        let node = node(flavour);
        for (attempt, mode) in (7..).zip(MODES) {
            node.call("DEL k");
            vote(&node, "o", LONG, 5, attempt, mode);
            let mut witness = node.witness();
            for other in ["o 2", "x 2", &format!("x {attempt}")] {
                assert_eq!(node.call(format!("LOCK.NODE UNVOTE k {other}")), 0, "{mode} {other}");
            }
            witness.saw_nothing("votes of others");
            let unvote = format!("LOCK.NODE UNVOTE k o {attempt}");
            assert_eq!(node.call(&unvote), 1, "{mode}");
            assert_eq!(node.call("EXISTS k"), 0, "{mode}");
            assert_eq!(node.call(&unvote), 0, "{mode}");
        }
        // `o` re-enters the voted lock twice. A single `UNVOTE` must remove all three holds.
        vote(&node, "o", LONG, 5, 9, "");
        node.call(("LOCK.RACQUIRE", "k", "o", LONG));
        node.call(("LOCK.RACQUIRE", "k", "o", LONG));
        assert_eq!(node.call("LOCK.NODE UNVOTE k o 9"), 1);
        assert_eq!(node.call("EXISTS k"), 0);
        // `UNVOTE` must leave these locks alone: their owner matches, but they are not quorum locks.
        for taken in [
            "LOCK.ACQUIRE k o 100000",
            "LOCK.ACQUIRE k o 100000 REQID 7",
            "LOCK.ACQUIRE k o 100000 SHARED REQID 7",
            "SET k o",
            "HSET k o 1",
        ] {
            node.call("DEL k");
            node.call(taken);
            assert_eq!(node.call("LOCK.NODE UNVOTE k o 7"), 0, "{taken}");
            assert_eq!(node.call("EXISTS k"), 1, "{taken}");
        }
    }

    fn node_end_command_removes_all_of_the_owners_holds_and_returns_the_attempt_number(flavour) {
        let node = node(flavour);
        let mut attempt = u64::MAX;
        for mode in MODES {
            for with_token in [false, true] {
                let token = vote(&node, "o", LONG, 5, attempt, mode).as_int();
                if mode.is_empty() {
                    node.call(("LOCK.RACQUIRE", "k", "o", LONG));
                } else {
                    vote(&node, "p", LONG, 5, attempt - 1, mode);
                }
                let mut witness = node.witness();
                for other in ["x".to_owned(), format!("o TOKEN {}", token + 1)] {
                    assert_eq!(node.call(format!("LOCK.NODE END k {other}")), 0, "{mode} {other}");
                }
                witness.saw_nothing("holds of others");
                let words = if with_token { format!("TOKEN {token}") } else { String::new() };
                let ended = node.call(format!("LOCK.NODE END k o {words}"));
                assert_eq!(ended, Reply::bulk(attempt.to_string()), "{mode}");
                assert!(hold(&node, "o").is_none(), "{mode}");
                if !mode.is_empty() {
                    assert_eq!(node.call("LOCK.NODE END k p"), Reply::bulk((attempt - 1).to_string()));
                }
                assert_eq!(node.call("EXISTS k"), 0, "{mode}");
                assert_eq!(node.call("LOCK.NODE END k o"), -1, "{mode}");
                attempt -= 2;
            }
        }
        // `END` must leave these locks alone: their owner matches, but they are not quorum locks.
        for taken in [
            "LOCK.ACQUIRE k o 100000",
            "LOCK.ACQUIRE k o 100000 REQID 7",
            "LOCK.ACQUIRE k o 100000 SHARED",
            "SET k o",
            "HSET k o 1",
        ] {
            node.call("DEL k");
            node.call(taken);
            let mut witness = node.witness();
            assert_eq!(node.call("LOCK.NODE END k o"), 0, "{taken}");
            witness.saw_nothing(taken);
        }
        node.call("DEL k");
        node.call("RPUSH k o");
        assert_eq!(node.call("LOCK.NODE END k o").error_code(), Some("WRONGTYPE"));
    }

    /// Once `UNVOTE` or `END` has ended an acquire attempt, a delayed `VOTE` or `RELOCK` (which restores a missing
    /// hold) of that attempt is refused.
    fn node_refuses_to_grant_or_restore_a_lock_for_an_acquire_attempt_that_has_ended(flavour) {
        let node = node(flavour);
        let mut attempt = 0;
        for mode in MODES {
            for end in ["LOCK.NODE UNVOTE k o $attempt", "LOCK.NODE END k o"] {
                for votes_first in [true, false] {
                    attempt += 1;
                    let end = end.replace("$attempt", &attempt.to_string());
                    let is_ended = votes_first || end.contains("UNVOTE");
                    if votes_first {
                        assert!(vote(&node, "o", LONG, 5, attempt, mode).as_int() > 0);
                    }
                    node.call(&end);
                    assert_eq!(node.call("EXISTS k"), 0, "{end}");
                    let mut witness = node.witness();
                    let at = time(&node);
                    let relock = format!("LOCK.NODE RELOCK k o {LONG} 5 {attempt} {at} {LONG} {mode}");
                    if is_ended {
                        assert!(vote(&node, "o", LONG, 5, attempt, mode).is_nil(), "{end}");
                        assert!(node.call(relock).is_nil(), "{end}");
                        witness.saw_nothing(&end);
                    } else {
                        // `END` carries no attempt number, and there was no hold to read it from. So the node does not
                        // know that this attempt has ended, and accepts its `RELOCK`.
                        assert_eq!(node.call(relock), 5, "{end}");
                        node.call("DEL k");
                    }
                    // A new attempt by the same owner is granted.
                    attempt += 1;
                    assert!(vote(&node, "o", LONG, 5, attempt, mode).as_int() > 0, "{end}");
                    node.call("DEL k");
                }
            }
        }
    }

    fn node_extend_command_renews_the_lease_and_returns_token_attempt_and_mode(flavour) {
        let node = node(flavour);
        for mode in MODES {
            for attempt in [0, 7, u64::MAX] {
                node.call("DEL k");
                let token = vote(&node, "o", LONG, proposal(), attempt, mode).as_int();
                let shown = if mode.is_empty() { "exclusive" } else { "shared" };
                let expected = Reply::Array(vec![
                    Reply::Int(token),
                    Reply::bulk(attempt.to_string()),
                    Reply::bulk(shown),
                ]);
                for words in [String::new(), format!("TOKEN {token}")] {
                    let request = format!("LOCK.NODE EXTEND k o {LONGER} {words}");
                    let (renewed, deadlines) = leased(&node, LONGER, || node.call(request));
                    assert_eq!(renewed, expected, "{mode}");
                    let (_, deadline) = hold(&node, "o").unwrap();
                    assert!(deadlines.contains(&deadline), "{mode}");
                }
                // `EXTEND` never shortens a lease.
                let before = hold(&node, "o");
                assert_eq!(node.call("LOCK.NODE EXTEND k o 1"), expected, "{mode}");
                assert_eq!(hold(&node, "o"), before, "{mode}");
                let mut witness = node.witness();
                assert_eq!(node.call(format!("LOCK.NODE EXTEND k o 100000 TOKEN {}", token + 1)), 0, "{mode}");
                let of_other = node.call("LOCK.NODE EXTEND k x 100000");
                if mode.is_empty() {
                    assert_eq!(of_other, 0);
                } else {
                    // The lock is shared, and `x` is not a holder. The node replies as if it were free, so a
                    // coordinator can restore `x`'s share.
                    assert_matches!(of_other.items(), [Reply::Int(-1), Reply::Int(_)], "{of_other:?}");
                }
                witness.saw_nothing("renewals of others");
            }
        }
    }

    fn node_extend_command_returns_0_for_a_lock_not_created_by_a_quorum_vote(flavour) {
        let node = node(flavour);
        for taken in [
            "LOCK.ACQUIRE k o 100000",
            "LOCK.ACQUIRE k o 100000 REQID 7",
            "LOCK.ACQUIRE k o 100000 REQID q:7",
            "LOCK.ACQUIRE k o 100000 REQID q:000000000000000G",
            "LOCK.ACQUIRE k o 100000 SHARED",
            "LOCK.ACQUIRE k o 100000 SHARED REQID 7",
            "SET k o",
            "HSET k o 1",
        ] {
            node.call("DEL k");
            node.call(taken);
            let mut witness = node.witness();
            assert_eq!(node.call("LOCK.NODE EXTEND k o 200000"), 0, "{taken}");
            witness.saw_nothing(taken);
        }
    }

    fn node_extend_command_returns_the_nodes_clock_if_the_lock_is_free(flavour) {
        let node = node(flavour);
        let first = time(&node);
        wait_until("time to pass", || time(&node) > first);
        assert_eq!(node.call("EXISTS k"), 0);
    }

    fn node_relock_command_restores_a_missing_lock_with_exactly_the_given_token(flavour) {
        let node = node(flavour);
        for mode in MODES {
            node.call("DEL k");
            let highest = node.call("LOCK.ACQUIRE other o 100000").as_int();
            node.call("DEL other");
            // `RELOCK` restores a missing hold with exactly the given token, whether that is below or above the node's
            // highest token.
            for token in [highest - 1_000, highest + 1_000_000] {
                node.call("DEL k");
                let no_lock = node.call(("LOCK.NODE", "EXTEND", "k", "o", LONG));
                let at = no_lock.items()[1].as_int();
                let request = format!("LOCK.NODE RELOCK k o {LONG} {token} 7 {at} {LONG} {mode}");
                let (granted, deadlines) = leased(&node, LONG, || node.call(&request));
                assert_eq!(granted, token, "{mode}");
                let (stored, deadline) = hold(&node, "o").unwrap();
                assert_eq!(stored, token, "{mode}");
                assert!(deadlines.contains(&deadline), "{mode}");
                // The lock is now held, so even a duplicate `RELOCK` is refused.
                assert!(node.call(&request).is_nil(), "{mode}");
                let renewed = node.call(format!("LOCK.NODE EXTEND k o {LONG} TOKEN {token}"));
                assert_eq!(*renewed.items()[1].as_text(), *"7", "{mode}");
            }
            node.call("DEL k");
            let next = node.call(("LOCK.NODE", "VOTE", "k", "o", LONG, 5, 9)).as_int();
            assert!(next > highest + 1_000_000, "{mode}: the token was seen");
        }
    }

    fn node_relock_command_is_refused_outside_its_time_window(flavour) {
        let node = node(flavour);
        for mode in MODES {
            node.call("FLUSHALL");
            let mut witness = node.witness();
            let now = time(&node);
            for (at, within) in [
                (now - 2, 1),
                (0, now - 1),
                // `at` is a time that the coordinator read from this node's clock. A value in the future may date from
                // before a restart of the node, so its age is unknown and the request is refused.
                (now + LONGER, LONG),
                (i64::MAX, LONG),
            ] {
                let request = format!("LOCK.NODE RELOCK k o {LONG} 5 7 {at} {within} {mode}");
                assert!(node.call(request).is_nil(), "{mode} {at} {within}");
            }
            witness.saw_nothing("late messages");
            let wide = i64::MAX;
            let request = format!("LOCK.NODE RELOCK k o {LONG} 5 7 0 {wide} {mode}");
            assert_eq!(node.call(request), 5, "{mode}");
        }
    }

    fn node_relock_command_is_refused_if_it_conflicts_with_an_existing_holder(flavour) {
        let node = node(flavour);
        for (taken, mode) in [
            ("LOCK.NODE VOTE k x 100000 5 8", ""),
            ("LOCK.NODE VOTE k x 100000 5 8", "SHARED"),
            ("LOCK.NODE VOTE k x 100000 5 8 SHARED", ""),
            ("LOCK.NODE VOTE k o 100000 5 8", ""),
            ("LOCK.NODE VOTE k o 100000 5 8 SHARED", "SHARED"),
            ("LOCK.ACQUIRE k o 100000", ""),
            ("SET k o", ""),
        ] {
            node.call("DEL k");
            node.call(taken);
            let at = time(&node);
            let mut witness = node.witness();
            let reply = node.call(format!("LOCK.NODE RELOCK k o {LONG} 5 7 {at} {LONG} {mode}"));
            assert!(reply.is_nil(), "{taken} {mode}");
            witness.saw_nothing(taken);
        }
        node.call("DEL k");
        node.call("LOCK.NODE VOTE k x 100000 5 8 SHARED");
        let at = time(&node);
        let reply = node.call(format!("LOCK.NODE RELOCK k o {LONG} 5 7 {at} {LONG} SHARED"));
        assert_eq!(reply, 5, "there is room beside another share");
        assert_eq!(holders(&node, "k"), [b"o", b"x"]);
    }

    /// Delayed messages of an acquire attempt neither restore its old token nor disturb a later holder.
    fn delayed_messages_neither_restore_old_token_nor_disturb_next_holder(flavour) {
        let node = node(flavour);
        for (attempt, mode) in (1..).zip(MODES) {
            node.call("DEL k");
            let token = vote(&node, "a", LONG, proposal(), attempt, mode).as_int();
            assert_eq!(settle(&node, "a", attempt, token, token + 10, mode), token + 10);
            node.call("DEL k");
            // The lock is free again. A late `SETTLE` is refused, and a late `VOTE` gets a new token.
            assert!(settle(&node, "a", attempt, token, token + 10, mode).is_nil(), "{mode}");
            assert_eq!(vote(&node, "a", LONG, token, attempt, mode), token + 11, "{mode}");
            assert!(settle(&node, "a", attempt, token, token + 10, mode).is_nil(), "{mode}");
            let unvote = format!("LOCK.NODE UNVOTE k a {attempt}");
            assert_eq!(node.call(&unvote), 1, "{mode}");
            // Once `b` holds the lock, the late messages of `a` change nothing.
            let next = vote(&node, "b", LONG, 5, 9, "").as_int();
            assert_eq!(next, token + 12);
            let stored = node.snapshot();
            assert!(vote(&node, "a", LONG, token, attempt, mode).is_nil(), "{mode}");
            assert!(settle(&node, "a", attempt, token, token + 10, mode).is_nil(), "{mode}");
            assert_eq!(node.call(&unvote), 0, "{mode}");
            assert_eq!(node.call("LOCK.NODE EXTEND k a 100000"), 0, "{mode}");
            assert_eq!(node.snapshot(), stored, "{mode}");
        }
    }

    fn expired_vote_frees_the_lock_for_another_owner(flavour) {
        let node = node(flavour);
        for (attempt, mode) in (10..).zip(MODES) {
            node.call("DEL k");
            let token = vote(&node, "a", 1, proposal(), attempt, mode).as_int();
            // A second, longer share keeps the key alive after the first one expires.
            if !mode.is_empty() {
                vote(&node, "c", LONG, 5, 3, mode);
            }
            wait_until("the hold to lapse", || hold(&node, "a").is_none());
            assert!(settle(&node, "a", attempt, token, token + 1, mode).is_nil(), "{mode}");
            assert_eq!(node.call(format!("LOCK.NODE UNVOTE k a {attempt}")), 0, "{mode}");
            assert!(vote(&node, "b", LONG, 5, 2, mode).as_int() > token, "{mode}");
        }
    }

    /// If a key expires early, as after a clock jump, the node still honours its vote. Unrelated releases and deletions
    /// must not cancel that vote.
    fn unrelated_releases_do_not_make_a_node_forget_a_vote_whose_key_expired_early(flavour) needs(databases) {
        let node = node(flavour);
        for (attempt, commands) in [
            (1, vec!["LOCK.RELEASE k x"]),
            (2, vec!["LOCK.MRELEASE 1 k x"]),
            (3, vec!["SELECT 3", "LOCK.ACQUIRE k x 100000", "LOCK.RELEASE k x"]),
            (4, vec!["SELECT 3", "SET k v", "DEL k", "FLUSHDB"]),
        ] {
            assert!(vote(&node, "o", LONG, 5, attempt, "").as_int() > 0);
            assert_eq!(node.call("PEXPIRE k 100"), 1);
            wait_until("the lease to end", || node.call("EXISTS k") == 0);
            node.raw().pipeline(&commands);
            assert!(vote(&node, "p", LONG, 5, 10 + attempt, "").is_nil(), "{commands:?}");
            node.call(format!("LOCK.NODE UNVOTE k o {attempt}"));
        }
    }

    fn vote_does_not_overtake_client_blocked_on_the_node(flavour) {
        let node = node(flavour);
        for (attempt, end) in [
            (7, "LOCK.NODE UNVOTE k o 7"),
            (2, "LOCK.NODE END k o"),
            (3, "LOCK.RELEASE k o"),
        ] {
            vote(&node, "o", LONG, 5, attempt, "");
            let mut waiter = node.raw();
            wait_in(&node, &mut waiter, "w", 0);
            assert!(vote(&node, "x", LONG, 5, 8, "").is_nil());
            assert!(node.call(end).error_code().is_none(), "{end}");
            assert!(waiter.read().as_int() > 0, "{end}");
            assert!(vote(&node, "x", LONG, 5, 8, "").is_nil());
            assert_eq!(node.call("LOCK.RELEASE k w"), 1);
        }
        // A later shared vote does not overtake an exclusive waiter.
        vote(&node, "o", LONG, 5, 9, "SHARED");
        let mut waiter = node.raw();
        wait_in(&node, &mut waiter, "w", 0);
        assert!(vote(&node, "x", LONG, 5, 8, "SHARED").is_nil());
        let at = time(&node);
        let relock = format!("LOCK.NODE RELOCK k x {LONG} 5 8 {at} {LONG} SHARED");
        assert!(node.call(relock).is_nil());
        assert_eq!(node.call("LOCK.NODE UNVOTE k o 9"), 1);
        assert!(waiter.read().as_int() > 0);
    }

    /// A client that waits with `LOCK.ACQUIRE` on a node stays blocked while a quorum lock is held there, and is
    /// granted when that lease expires.
    fn client_blocked_on_node_is_granted_when_quorum_lease_expires(flavour) {
        let node = node(flavour);
        let token = vote(&node, "o", LONG, 5, 7, "").as_int();
        let mut waiter = node.raw();
        wait_in(&node, &mut waiter, "w", 0);
        assert_eq!(settle(&node, "o", 7, token, token + 1, ""), token + 1);
        assert!(!waiter.has_reply());
        // Shorten the lease with the local `LOCK.RENEW`, since `LOCK.NODE` messages never shorten one.
        assert_eq!(node.call("LOCK.RENEW k o 20"), 1);
        assert!(waiter.read().as_int() > token);
    }

    fn node_messages_replicate_as_native_commands(flavour) {
        let node = node(flavour);
        let bare = Server::build(flavour).without_module().start();
        let mut stream = node.replication_stream();
        let mut events = node.events();
        let token = proposal();
        let (low, high) = (token - 10, token + 10);
        let now = time(&node);
        let at_any_time = format!("{now} 100000000");
        let steps = [
            (format!("LOCK.NODE VOTE k o {LONG} {token} 7"), "SET k * PXAT *",
                &["set", "expire", "lock.acquired"][..]),
            (format!("LOCK.NODE VOTE k o {LONG} {token} 7"), "PEXPIREAT k *",
                &["expire", "lock.renewed"]),
            (format!("LOCK.NODE SETTLE k o {LONG} 7 {token} {high}"), "SET k * PXAT *",
                &["set", "expire", "lock.renewed"]),
            (format!("LOCK.NODE SETTLE k o {LONG} 7 {token} {high}"), "PEXPIREAT k *",
                &["expire", "lock.renewed"]),
            (format!("LOCK.NODE SETTLE k o {LONG} 7 {token} {low}"), "", &[]),
            (format!("LOCK.NODE VOTE k o {LONG} {token} 8"), "", &[]),
            (format!("LOCK.NODE EXTEND k o {LONG}"), "PEXPIREAT k *", &["expire", "lock.renewed"]),
            (format!("LOCK.NODE EXTEND k x {LONG}"), "", &[]),
            ("LOCK.NODE UNVOTE k o 5".to_owned(), "", &[]),
            ("LOCK.NODE UNVOTE k o 7".to_owned(), "DEL k", &["lock.released", "del"]),
            (format!("LOCK.NODE VOTE k o {LONG} {token} 7"), "", &[]),
            (format!("LOCK.NODE EXTEND k o {LONG}"), "", &[]),
            ("LOCK.NODE END k o".to_owned(), "", &[]),
            (format!("LOCK.NODE SETTLE k o {LONG} 7 {token} {high}"), "", &[]),
            (format!("LOCK.NODE RELOCK k o {LONG} {low} 9 1 1"), "", &[]),
            (format!("LOCK.NODE RELOCK k o {LONG} {low} 9 {at_any_time}"), "SET k * PXAT *",
                &["set", "expire", "lock.acquired"]),
            ("LOCK.NODE END k o".to_owned(), "DEL k", &["lock.released", "del"]),
            (format!("LOCK.NODE VOTE k o {LONG} {token} 6 SHARED"),
                "MULTI, ZADD k 0 lk1s * o:o * t:o * r:18:q:0000000000000006:o, PEXPIREAT k *, EXEC",
                &["zadd", "expire", "lock.acquired"]),
            (format!("LOCK.NODE RELOCK k p 1000 {low} 8 {at_any_time} SHARED"),
                "ZADD k * o:p * t:p * r:18:q:0000000000000008:p", &["zadd", "lock.acquired"]),
            (format!("LOCK.NODE SETTLE k p 1000 8 {low} {high} SHARED"),
                "ZADD k * o:p * t:p * r:18:q:0000000000000008:p", &["zadd", "lock.renewed"]),
            ("LOCK.NODE EXTEND k p 2000".to_owned(), "ZADD k * o:p", &["zadd", "lock.renewed"]),
            ("LOCK.NODE END k p".to_owned(), "ZREM k r:18:q:0000000000000008:p t:p o:p",
                &["lock.released", "zrem"]),
            ("LOCK.NODE UNVOTE k o 6".to_owned(), "DEL k", &["lock.released", "del"]),
        ];
        for (command, expected, expected_events) in steps {
            let reply = node.call(&command);
            assert_eq!(reply.error_code(), None, "{command}: {reply:?}");
            let writes = stream.writes(&node);
            let patterns: Vec<&str> = expected.split(", ").filter(|part| !part.is_empty()).collect();
            let fits = writes.len() == patterns.len()
                && writes.iter().zip(&patterns).all(|(write, pattern)| write.matches(pattern));
            assert!(fits, "{command}: {writes:?}");
            let seen: Vec<String> =
                events.so_far().iter().map(|event: &Words| event.text(1).to_owned()).collect();
            assert_eq!(seen, expected_events, "{command}");
            for write in &writes {
                bare.call(write);
            }
            assert_eq!(bare.snapshot(), node.snapshot(), "{command}");
        }
    }

    fn newly_started_node_replies_novote(flavour) {
        let node = Server::start(flavour);
        let at = time(&node);
        let requests = [
            "LOCK.NODE VOTE k o 50000 5 7".to_owned(),
            "LOCK.NODE SETTLE k o 50000 7 5 6".to_owned(),
            format!("LOCK.NODE RELOCK k o 50000 5 7 {at} 50000"),
        ];
        let mut witness = node.witness();
        for request in &requests {
            for mode in MODES {
                let refused = node.call(format!("{request} {mode}"));
                assert_eq!(refused.error_code(), Some("NOVOTE"), "{request}");
            }
        }
        witness.saw_nothing("a node that does not vote");
        // The pause in voting does not affect these commands.
        assert!(node.call("LOCK.ACQUIRE other o 100000").as_int() > 0);
        assert_eq!(node.call("LOCK.NODE UNVOTE k o 7"), 0);
        assert_eq!(node.call("LOCK.NODE EXTEND k o 50000").items()[0], -1);
    }

    fn new_node_starts_voting_after_quorum_max_ttl(flavour) {
        let node = Server::build(flavour).module_args(&["quorum-max-ttl", "300"]).start();
        let (before, token) = wait_for("the node to vote", || {
            let before = unix_micros();
            match node.call("LOCK.NODE VOTE k o 300 5 7") {
                Reply::Int(token) => Some((before, token)),
                refused => {
                    assert_eq!(refused.error_code(), Some("NOVOTE"));
                    None
                }
            }
        });
        // The proposed token was only 5, but a new node raises its tokens to its Unix time when it begins to vote.
        assert!(token > before, "{token} is not after {before}");
        // The node has finished its initial pause in voting. `lock.quorum-max-ttl` determines the length of that
        // pause, but raising the setting now must not restart it.
        assert_eq!(node.call("CONFIG SET lock.quorum-max-ttl 100000000"), "OK");
        node.call("DEL k");
        assert!(vote(&node, "o", LONG, 5, 7, "").as_int() > 0);
    }

    fn node_crashed_with_appendfsync_everysec_replies_novote(flavour) {
        let setting = "lock.quorum-max-ttl";
        let node = Server::build(flavour)
            .aof()
            .config("appendfsync", "everysec")
            .config(setting, "1")
            .start();
        wait_until("the node to vote", || vote(&node, "o", 1, 5, 7, "").error_code().is_none());
        assert_eq!(node.call(("CONFIG", "SET", setting, 50_000)), "OK");
        assert_eq!(node.call("CONFIG REWRITE"), "OK");
        let node = node.kill().start();
        assert_eq!(vote(&node, "o", 1, 5, 7, "").error_code(), Some("NOVOTE"));
        // The node still refuses to vote with `appendfsync always`, which cannot recover votes lost in the crash.
        assert_eq!(node.call("CONFIG SET appendfsync always"), "OK");
        assert_eq!(vote(&node, "o", 1, 5, 7, "").error_code(), Some("NOVOTE"));
        // Lowering `lock.quorum-max-ttl` does not let the node vote sooner, since grants from before the restart keep
        // their longer leases.
        assert_eq!(node.call(("CONFIG", "SET", setting, 1)), "OK");
        assert_eq!(vote(&node, "o", 1, 5, 7, "").error_code(), Some("NOVOTE"));
    }

    fn tokens_keep_rising_after_a_node_restarts_and_releases_a_lock_loaded_from_disk(flavour) {
        let node = start_node(Server::build(flavour).trusted_aof());
        let ahead = unix_micros() + 3_600_000_000;
        assert_eq!(vote(&node, "o", LONG, ahead, 7, ""), ahead);
        let node = restart_without_ceiling(node);
        assert_eq!(node.call("LOCK.NODE END k o"), "7");
        assert_eq!(vote(&node, "x", 50_000, 5, 8, ""), ahead + 1);
    }

    fn node_crashed_with_appendfsync_always_keeps_votes_and_votes_at_once(flavour) {
        let node = start_node(Server::build(flavour).trusted_aof());
        let token = vote(&node, "o", LONG, proposal(), 7, "").as_int();
        assert_eq!(settle(&node, "o", 7, token, token + 10, ""), token + 10);
        node.call("LOCK.NODE VOTE shared a 50000 5 8 SHARED");
        let stored = node.snapshot();
        let node = restart_without_ceiling(node);
        assert_eq!(node.snapshot(), stored);
        assert_eq!(node.call("CONFIG SET lock.quorum-max-ttl 1000000000"), "OK");
        assert_eq!(vote(&node, "o", LONG, 5, 7, ""), token + 10);
        assert!(vote(&node, "x", LONG, 5, 8, "").is_nil());
        let before = unix_micros();
        let renewed = node.call(format!("LOCK.NODE EXTEND k o {LONG} TOKEN {}", token + 10));
        assert_eq!(renewed.items()[0], token + 10);
        assert_eq!(node.call("LOCK.NODE UNVOTE k o 7"), 1);
        // Since its restart, the node has read `token + 10` from the stored lock. Its next vote must exceed that token,
        // although the lock is now gone.
        assert_eq!(vote(&node, "x", LONG, 5, 8, ""), token + 11);
        assert!(token > before, "the proposal was ahead of the clock");
    }

    /// A node refuses to vote right after a crash and restart if its persistence settings can lose writes.
    /// `no-appendfsync-on-rewrite` can lose them during a rewrite.
    fn crashed_node_replies_novote_if_persistence_settings_can_lose_writes(flavour) {
        for (name, value, error) in [
            ("appendfsync", "always", None),
            ("no-appendfsync-on-rewrite", "yes", Some("NOVOTE")),
            ("appendfsync", "everysec", Some("NOVOTE")),
            ("appendfsync", "no", Some("NOVOTE")),
            ("appendonly", "no", Some("NOVOTE")),
        ] {
            let node = Server::build(flavour).trusted_aof().config(name, value).start();
            assert_eq!(vote(&node, "o", 1, 5, 4, "").error_code(), Some("NOVOTE"), "a new node with {name} {value}");
            let node = node.into_new_node();
            assert!(node.call("LOCK.NODE VOTE other o 50000 5 6").as_int() > 0);
            let reply = vote(&node.kill().start(), "o", 1, 5, 7, "");
            assert_eq!(reply.error_code(), error, "{name} {value}");
        }
    }

    /// A newly promoted replica refuses to vote. It has only the data that its primary sent, so it may be missing
    /// votes, including any that it cast itself earlier.
    fn promoted_replica_replies_novote_until_quiet_end(flavour) {
        let primary = node(flavour);
        let token = vote(&primary, "o", LONG, 5, 7, "").as_int();
        let replica = Server::build(flavour).aof().replica_of(&primary).start();
        let setting = "lock.quorum-max-ttl";
        assert_eq!(replica.call(("CONFIG", "SET", setting, 1_000_000)), "OK");
        wait_until("the replica to have the vote", || hold(&replica, "o").is_some());
        let refused = replica.call("LOCK.NODE VOTE other o 50000 5 8");
        assert_eq!(refused.error_code(), Some("READONLY"));
        // The witness is a replica, to which the pause of plain locks would be announced.
        assert_eq!(replica.call("CONFIG SET lock.failover-quiet 0"), "OK");
        assert_eq!(replica.call("REPLICAOF NO ONE"), "OK");
        let mut witness = replica.witness();
        for request in ["LOCK.NODE VOTE other o 50000 5 8", "LOCK.NODE SETTLE k o 50000 7 5 6"] {
            assert_eq!(replica.call(request).error_code(), Some("NOVOTE"), "{request}");
        }
        witness.saw_nothing("a promoted replica");
        // Inherited holds can still be renewed and ended.
        assert_eq!(replica.call("LOCK.NODE EXTEND k o 50000").items()[0], token);
        assert_eq!(replica.call("LOCK.NODE END k o"), Reply::bulk("7"));
        let before = unix_micros();
        assert_eq!(replica.call("LOCK.QUIET END"), "OK");
        let granted = replica.call("LOCK.NODE VOTE other o 1 5 8").as_int();
        assert!(granted > before, "{granted} is not after {before}");
        // A second promotion makes the node refuse to vote again.
        for role in ["127.0.0.1 1", "NO ONE"] {
            assert_eq!(replica.call(format!("REPLICAOF {role}")), "OK");
        }
        let refused = replica.call("LOCK.NODE VOTE other o 50000 5 8");
        assert_eq!(refused.error_code(), Some("NOVOTE"));
    }

    fn a_module_that_is_loaded_into_a_running_server_votes_at_once(flavour) {
        let node = Server::build(flavour).without_module().start();
        wait_until("the server to have run for a while", || {
            node.info_number("server", "uptime_in_seconds") >= 3
        });
        let path = module_path();
        let path = path.to_str().unwrap();
        assert_eq!(node.call(("MODULE", "LOAD", path, "quorum-max-ttl", 1_000)), "OK");
        let before = unix_micros();
        assert!(vote(&node, "o", 1_000, 5, 7, "").as_int() > before);
    }

    fn node_messages_with_ttl_over_quorum_max_ttl_are_refused(flavour) {
        let node = node(flavour);
        assert_eq!(node.call("CONFIG SET lock.quorum-max-ttl 1000"), "OK");
        let mut witness = node.witness();
        let error = "ERR ttl is longer than lock.quorum-max-ttl allows: 1000 ms";
        let at = time(&node);
        for command in [
            "LOCK.NODE VOTE k o 1001 5 7".to_owned(),
            "LOCK.NODE VOTE k o 9007199254740991 5 7 SHARED".to_owned(),
            "LOCK.NODE SETTLE k o 1001 7 5 5".to_owned(),
            "LOCK.NODE EXTEND k o 1001".to_owned(),
            format!("LOCK.NODE RELOCK k o 1001 5 7 {at} 100000"),
        ] {
            assert_eq!(node.call(&command), Reply::Error(error.to_owned()), "{command}");
        }
        witness.saw_nothing("a ttl that is too long");
        assert!(vote(&node, "o", 1_000, 5, 7, "").as_int() > 0);
    }

    fn token_more_than_a_day_ahead_of_node_clock_is_refused(flavour) {
        let node = node(flavour);
        let day = 86_400_000_000;
        let token = vote(&node, "o", LONG, 5, 7, "").as_int();
        let mut witness = node.witness();
        let (ahead, at) = (unix_micros() + 2 * day, time(&node));
        for (command, name) in [
            (format!("LOCK.NODE VOTE free o {LONG} {ahead} 7"), "token"),
            (format!("LOCK.NODE SETTLE k o {LONG} 7 {token} {ahead}"), "to"),
            (format!("LOCK.NODE RELOCK free o {LONG} {ahead} 7 {at} {LONG}"), "token"),
        ] {
            let error = format!("ERR {name} is ahead of the clock of this server by more than a day");
            assert_eq!(node.call(&command), Reply::Error(error), "{command}");
        }
        witness.saw_nothing("tokens of a wrong clock");
        assert_eq!(node.call(("LOCK.NODE", "VOTE", "free", "o", LONG, unix_micros() + day / 2, 7)).error_code(), None);
    }

    fn invalid_node_argument_gets_error_that_names_it(flavour) {
        let node = node(flavour);
        let mut witness = node.witness();
        let unit = |name: &str| if name == "ttl" { "; give it in milliseconds" } else { "" };
        let position = |name: &str| if name == "ttl" { ", as a plain number right after the owner" } else { "" };
        let no_integer = |name: &str| format!("ERR {name} is not an integer or out of range{}{}", unit(name), position(name));
        let positive = |name: &str| format!("ERR {name} must be positive{}", unit(name));
        let negative = |name: &str| format!("ERR {name} is negative");
        let commands = [
            "LOCK.NODE VOTE k o $ttl $token $attempt",
            "LOCK.NODE SETTLE k o $ttl $attempt $from $to",
            "LOCK.NODE UNVOTE k o $attempt",
            "LOCK.NODE EXTEND k o $ttl",
            "LOCK.NODE RELOCK k o $ttl $token $attempt $at $within",
        ];
        let right = [
            ("$ttl", "1000"), ("$token", "5"), ("$attempt", "7"), ("$from", "5"), ("$to", "6"),
            ("$at", "5"), ("$within", "5"),
        ];
        for (place, name) in right.map(|(place, _)| (place, &place[1..])) {
            for value in [
                "x", "1.5", "01", "+1", "0x1", "-", "1e3", "18446744073709551616",
                "9223372036854775808", "-1", "0",
            ] {
                let error = match (name, value) {
                    ("attempt", "9223372036854775808" | "0")
                    | ("at" | "within", "0") => continue,
                    ("ttl" | "token" | "from" | "to", "-1" | "0") => positive(name),
                    (_, "-1") => negative(name),
                    _ => no_integer(name),
                };
                for command in commands.iter().filter(|command| command.split(' ').any(|word| word == place)) {
                    let words: Vec<&str> = command
                        .split(' ')
                        .map(|word| {
                            if word == place {
                                return value;
                            }
                            let right = right.iter().find(|(place, _)| *place == word);
                            right.map_or(word, |(_, value)| value)
                        })
                        .collect();
                    assert_eq!(node.call(&words), Reply::Error(error.clone()), "{words:?}");
                }
            }
        }
        witness.saw_nothing("wrong arguments");
    }
}
