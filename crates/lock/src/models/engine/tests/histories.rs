//! Random and chosen histories on which the engine must agree with the model.

use super::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn engine_matches_the_model_on_random_histories(
        history in prop::collection::vec(any::<[u8; 8]>().prop_map(Op::from), 1..120),
    ) {
        check(history)?;
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    /// In the general histories, requests for permits seldom meet on one lock.
    #[test]
    fn engine_matches_the_model_on_random_histories_of_one_semaphore(
        history in prop::collection::vec(any::<[u8; 8]>(), 1..120),
    ) {
        check(history.into_iter().map(|[kind, _, owner, mode, request, ttl, number, _]| {
            Op::from([kind, 0, owner, mode | 3, request, ttl, number, 1])
        }))?;
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::with_cases(300)
    })]

    #[test]
    fn deadlock_search_at_its_step_limit_reports_no_false_deadlock(
        changes in prop::collection::vec((any::<Index>(), any::<[u8; 8]>()), 0..4),
        later in prop::collection::vec(any::<[u8; 8]>(), 0..40),
        max_steps in 1..6_usize,
    ) {
        let mut history = a_waiting_reader_releases_its_share();
        for (index, bytes) in changes {
            history.insert(index.index(history.len()), bytes.into());
        }
        history.extend(later.into_iter().map(Op::from));
        check_with_steps(history, max_steps)?;
    }
}

/// Builds a history that can leave a stale entry in the deadlock search's cache, which random histories almost
/// never do.
///
/// Owner "a" holds a share of lock 0, and waits for lock 2, which owner "c" holds. Then "c" requests lock 0. With a
/// low step limit, the search can cache "a" as a waiting holder of lock 0 but miss the cycle, so "c" is queued.
///
/// Then "a" releases its share and requests lock 2 again. The search for that request must not treat "a" as a
/// holder of lock 0, or it could report a false deadlock.
fn a_waiting_reader_releases_its_share() -> Vec<Op> {
    let ask = |owner, lock, mode| {
        let (locks, wait_kind) = (vec![lock], WaitKind::Block(None));
        Op::Ask(Params {
            locks,
            mode,
            ..params(owner, wait_kind)
        })
    };
    let read = |owner, lock| ask(owner, lock, Mode::SHARED);
    let write = |owner, lock| ask(owner, lock, Mode::Exclusive { reentrant: false });
    let holds = [read("a", 0), read("b", 0), write("a", 1), write("c", 2)];
    let waits = [write("a", 2), write("d", 1), write("e", 0), write("c", 0)];
    [&holds[..], &waits, &[Op::Release(0, 0), write("a", 2)]].concat()
}

/// `QUEUE 0` does not remove a `BLOCK` request with the same id. Once that request is granted, a further copy must
/// get the grant too, not `ENDED`.
#[test]
fn retry_gets_the_grant_of_its_blocked_original_even_after_a_cancel_with_queue_0() {
    let ask = |wait_kind| {
        Op::Ask(Params {
            ttl: 22,
            request: Some(0),
            ..params("a", wait_kind)
        })
    };
    let history = [
        ask(WaitKind::No),
        Op::Quiet(0),
        ask(WaitKind::Block(None)),
        ask(WaitKind::GiveUp),
        Op::Pass(12),
        ask(WaitKind::No),
    ];
    check(history).unwrap();
}

#[test]
fn release_cancels_the_holders_retries_that_wait_for_a_quiet_time_to_end() {
    let ask = |wait_kind| {
        Op::Ask(Params {
            request: Some(0),
            ..params("a", wait_kind)
        })
    };
    let history = [
        ask(WaitKind::No),
        Op::Quiet(2),
        ask(WaitKind::Block(None)),
        ask(WaitKind::Keep(20, None)),
        Op::Release(0, 0),
        Op::Pass(8),
    ];
    check(history).unwrap();
}
