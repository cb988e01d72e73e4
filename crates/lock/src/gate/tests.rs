//! The gate's arithmetic, and which event ends which pause. [`crate::failover`] has the models of whole shards.

use super::heartbeat::RECOVERY_MS;
use super::*;
use crate::failover::Standing;
use crate::lease::Ttl;
use crate::models::gates::{self, DEFAULTS, WithReplicas, strict, strict_turn};
use crate::refusal::Refusal;
use crate::time::{MonotonicMillis, Now, UnixMicros, UnixMillis};

const DAY_MS: u64 = 86_400_000;

fn clocks(wall_ms: u64, monotonic_ms: u64) -> Now {
    Now {
        wall: UnixMicros(wall_ms * 1_000),
        monotonic: MonotonicMillis(monotonic_ms).as_micros(),
    }
}

fn at(ms: u64) -> Now {
    clocks(ms, ms)
}

fn gate(settings: Settings) -> Gate {
    let mut gate = Gate::default();
    gate.configure(settings);
    gate
}

fn promoted() -> Gate {
    let mut gate = gate(DEFAULTS);
    gate.on_promotion(false, true, at(0));
    gate
}

/// The monotonic clock can stop while a virtual machine is paused, and the wall clock can be set back.
#[test]
fn gap_of_over_2_seconds_on_either_clock_is_a_stall_at_the_strict_level() {
    for (now, is_stall) in [
        (at(2_000), false),
        (clocks(2_001, 0), true),
        (clocks(0, 2_001), true),
    ] {
        let mut gate = Gate::default();
        assert!(!strict_turn(&mut gate, at(0)));
        let expected = u64::from(is_stall) * RECOVERY_MS;
        assert_eq!(gate.left_ms(None, now), expected, "before the cron");
        assert_eq!(strict_turn(&mut gate, now), is_stall);
        assert_eq!(gate.left_ms(None, now), expected, "after the cron");
    }
}

#[test]
fn stall_does_not_shorten_a_pause_and_means_nothing_without_replicas() {
    let mut paused = gate(strict(100_000));
    paused.on_start(0, true, MonotonicMillis(0));
    strict_turn(&mut paused, at(0));
    assert!(strict_turn(&mut paused, at(3_000)));
    assert_eq!(paused.left_ms(None, at(3_000)), 98_002);

    let mut alone = gate(DEFAULTS);
    alone.update(&WithReplicas(0), at(0));
    assert!(!alone.update(&WithReplicas(0), at(60_000)));
    assert_eq!(alone.status(at(60_000)), None);
}

#[test]
fn quiet_time_lasts_the_rest_of_the_lease_plus_a_drift_margin() {
    for (passed_ms, left) in [(0, 1_012), (1_011, 1), (1_012, 0), (9_000, 0)] {
        let mut gate = gate(strict(1_000));
        gate.on_start(passed_ms, true, MonotonicMillis(500));
        assert_eq!(gate.left_ms(None, at(500)), left);
    }
    let mut gate = gate(strict(u64::MAX));
    gate.on_start(0, true, MonotonicMillis(2_000));
    assert!(gate.is_paused(None, at(u64::MAX / 1_000)));
}

#[test]
fn pending_countdown_has_no_end_and_counts_from_its_start() {
    let mut gate = gate(strict(1_000));
    gate.on_start(5_000, false, MonotonicMillis(0));
    assert_eq!(
        (gate.left_ms(None, at(90_000)), gate.until(None)),
        (1_012, None)
    );
    gate.start_countdown(MonotonicMillis(90_000));
    assert_eq!(gate.until(None), Some(MonotonicMillis(91_012)));
    gate.set_isolation_doubt(Some(Doubt::Unconfirmed));
    assert_eq!(gate.until(None), None);
}

#[test]
fn each_piece_of_evidence_ends_only_the_pause_that_it_is_about() {
    type Event = fn(&mut Gate);
    let cases: [(Event, &[Cause]); 5] = [
        (Gate::on_complete_aof, &[Cause::Promotion, Cause::Unfenced]),
        (
            Gate::on_lost_leases_given_up,
            &[Cause::Promotion, Cause::Unfenced],
        ),
        (
            Gate::on_lossless_promotion,
            &[Cause::Crash, Cause::Unfenced],
        ),
        (|gate| gate.configure(Settings::default()), &[Cause::Crash]),
        (|gate| gate.on_operators_word(MonotonicMillis(0)), &[]),
    ];
    for (number, (event, expected)) in cases.into_iter().enumerate() {
        let mut gate = gate(DEFAULTS);
        gate.on_lost_leases(1_000, MonotonicMillis(0));
        gate.on_promotion(false, true, at(0));
        gate.on_restart(
            Standing {
                replicas: 1,
                ..Standing::default()
            },
            MonotonicMillis(0),
        );
        gate.on_replicaof_no_one(at(0));
        event(&mut gate);
        let left: Vec<Cause> = gate.pauses.iter().map(|pause| pause.cause).collect();
        assert_eq!(left, expected, "case {number}");
    }
}

#[test]
fn pause_is_passed_on_to_a_restart_without_its_drift_margin() {
    let mut gate = gate(DEFAULTS);
    gate.on_lost_leases(30_000, MonotonicMillis(0));
    assert_eq!(gate.unknown_leases_ms(MonotonicMillis(200)), 29_800);
    assert_eq!(
        promoted().unknown_leases_ms(MonotonicMillis(10_000)),
        57_000
    );
}

#[test]
fn status_names_exactly_the_ttls_that_are_granted() {
    let gate = promoted();
    let status = gate.status(at(1_000)).expect("a pause");
    assert_eq!(
        (status.left_ms, status.first),
        (Some(66_602), Some((30_000, 36_302)))
    );
    for ms in 37_000..38_000 {
        let status = gate.status(at(ms)).expect("a pause");
        let is_granted = |ttl| !gate.is_paused(Some(Ttl::clamped(ttl)), at(ms));
        assert_eq!(status.granted_ttl_ms > 0, is_granted(2), "at {ms}");
        assert_eq!(status.first.is_none(), is_granted(2), "at {ms}");
        if status.granted_ttl_ms > 0 {
            assert!(
                is_granted(status.granted_ttl_ms) && !is_granted(status.granted_ttl_ms + 1),
                "at {ms}"
            );
        }
    }
    assert_eq!(gate.status(at(67_602)), None);
}

#[test]
fn lost_replica_bars_only_renewals_above_the_cap() {
    let mut gate = Gate::default();
    gates::lose_replica(&mut gate, at(0));
    assert_eq!(gate.check_renewal(Ttl::clamped(60_000), at(0)), Ok(()));
    assert_eq!(
        gate.check_renewal(Ttl::clamped(60_001), at(0)),
        Err(Refusal::LongLease)
    );
    let status = gate.status(at(0)).expect("a limit");
    assert_eq!(
        (
            status.cause,
            status.granted_ttl_ms,
            gate.left_ms(None, at(0))
        ),
        (Cause::LostReplica, 60_000, 0)
    );
}

#[test]
fn lost_replica_bars_no_lease_that_max_ttl_covers() {
    let mut gate = Gate::default();
    gates::lose_replica(&mut gate, at(0));
    gate.configure(Settings {
        max_ttl_quiet_ms: 100_000,
        ..DEFAULTS
    });
    assert_eq!(gate.check_renewal(Ttl::clamped(60_001), at(0)), Ok(()));
    assert_eq!(gate.status(at(0)), None);
}

#[test]
fn replicas_are_told_of_a_covered_lease_above_the_usual_one_for_at_least_a_day() {
    let mut gate = gate(DEFAULTS);
    let mut mark_after = |ttl, ms| {
        gate.update(&WithReplicas(1), at(ms));
        gate.on_lease(Ttl::clamped(ttl));
        (gate.mark(at(ms)), gate.uncovered_lease_ms())
    };
    assert_eq!(mark_after(30_000, 0), (Mark::Nothing, None));
    assert_eq!(mark_after(600_000, 0), (Mark::Nothing, Some(600_000)));
    assert_eq!(
        mark_after(60_000, DAY_MS - 1),
        (Mark::Lease(60_000), Some(600_000))
    );
    assert_eq!(
        mark_after(45_000, 2 * DAY_MS - 1),
        (Mark::Lease(60_000), Some(600_000))
    );
    assert_eq!(mark_after(1, 2 * DAY_MS), (Mark::Lease(45_000), None));
    assert_eq!(mark_after(1, 3 * DAY_MS), (Mark::Nothing, None));
}

#[test]
fn marks_are_read_as_they_were_written() {
    for (mark, name) in [
        (Mark::Nothing, ""),
        (Mark::Paused(UnixMillis(17)), "redis-lock-quiet-until-17"),
        (Mark::Lease(45_000), "redis-lock-lease-45000"),
    ] {
        assert_eq!(
            (mark.to_string().as_str(), Mark::parse(name.as_bytes())),
            (name, mark)
        );
    }
    assert_eq!(Mark::parse(b"redis-lock-lease-\xff"), Mark::Nothing);
}

#[test]
fn paused_primary_sends_acquirers_away_once_it_knows_its_successor() {
    let (mut gate, ttl) = (gate(DEFAULTS), Ttl::clamped(30_000));
    let standing = Standing {
        replicas: 1,
        sentinels: 1,
        term: Some(0),
        longest_lease_ms: 0,
    };
    gate.on_restart(standing, MonotonicMillis(0));
    gate.on_lost_leases(30_000, MonotonicMillis(0));
    gate.update(&WithReplicas(0), at(0));
    assert_eq!(gate.check_acquire(ttl, at(0)), Ok(()));

    let hello = format!("10.0.0.1,26379,{},1,main,10.0.0.2,6379,1", "a".repeat(40));
    for ms in (100..6_000).step_by(100) {
        gate.on_hello(hello.as_bytes(), MonotonicMillis(ms));
        gate.update(&WithReplicas(0), at(ms));
    }
    assert!(gate.is_paused(Some(ttl), at(6_000)));
    assert_eq!(
        gate.check_acquire(ttl, at(6_000)),
        Err(Refusal::Fenced(FenceCause::Successor))
    );
}

#[test]
fn operators_word_leaves_a_primary_its_live_sentinels() {
    let mut gate = gate(DEFAULTS);
    gates::lose_replica(&mut gate, at(0));
    gate.on_operators_word(MonotonicMillis(0));
    for ms in (100..6_000).step_by(100) {
        gate.update(&WithReplicas(0), at(ms));
    }
    assert_eq!(gate.doubt(), Some(Doubt::Fenced(FenceCause::Silence)));
}
