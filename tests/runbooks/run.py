"""Follows the operator's pages and the doctor's advice on real deployments.

`make test-runbooks` builds what this needs, and puts tools/ and the package on the module path.
"""

import argparse
import sys
import time
import zlib
from functools import partial
from pathlib import Path
from unittest import SkipTest

import acl_roles
import addresses
import advice
import best_effort
import data_safety
import discovery
import first_installation
import hold_back
import levels
import loading
import pods
import pools
import readme
import refusals
import resharding
import restarted_sentinel
import restarts
import script_guards
import set_up
import set_up_plans
import spread
import upgrade
from workers import run_cases

from testkit import flavours, runbook
from testkit.deployments import Monitored, Quorum, Replicated, Sharded, Single
from testkit.repeats import Raised


def cases():
    """A test, the server that it runs on by default, and any layout. The slow ones come first."""
    redis, valkey = flavours.newest("redis"), flavours.newest("valkey")
    oldest = flavours.oldest("redis")
    return [
        (best_effort.to_strict_and_back, valkey, best_effort.ClusterOfSix),
        (best_effort.to_strict_and_back, redis, best_effort.WatchedPair),
        (best_effort.to_strict_and_back, oldest, best_effort.PlainPair),
        (best_effort.to_strict_and_back, valkey, best_effort.OneServer),
        (best_effort.install_roll_back_and_upgrade, redis, best_effort.ClusterOfSix),
        (best_effort.set_up_to_removal, redis, best_effort.ClusterOfSix),
        (best_effort.install_roll_back_and_upgrade, redis, best_effort.WatchedPair),
        (best_effort.install_roll_back_and_upgrade, valkey, best_effort.WatchedPair),
        (best_effort.install_roll_back_and_upgrade, oldest, best_effort.PlainPair),
        (best_effort.set_up_to_removal, redis, best_effort.WatchedPair),
        (best_effort.set_up_to_removal, valkey, best_effort.WatchedPair),
        (best_effort.set_up_to_removal, valkey, best_effort.PlainPair),
        (best_effort.set_up_to_removal, oldest, best_effort.OneServer),
        (best_effort.forgotten_flag, redis),
        (upgrade.upgrade, redis, Monitored),
        (upgrade.upgrade, valkey, Monitored),
        (refusals.hanging_sentinel, valkey),
        (pods.rollout, redis, pods.Pods),
        (pods.rollout, redis, pods.TwoPodsAtTheDefaults),
        (pods.sentinel_outlasts_closed_connections, redis),
        (upgrade.restart_nodes_without_persistence, redis),
        (upgrade.upgrade, valkey, Sharded),
        (upgrade.upgrade, oldest, Replicated),
        (upgrade.upgrade, redis, Quorum),
        (upgrade.upgrade, valkey, Quorum),
        (resharding.change_a_cluster, redis),
        (resharding.change_a_cluster, valkey),
        (upgrade.slow_files, oldest),
        (script_guards.refused_proof, redis),
        (refusals.sentinel_logins, valkey),
        (first_installation.install, redis, Monitored),
        (first_installation.install, redis, Sharded),
        (advice.with_replicas, redis, Monitored),
        (advice.with_replicas, valkey, Sharded),
        (advice.with_replicas, oldest, Replicated),
        (advice.differences, oldest),
        (advice.quorum, redis),
        (advice.denied_votes, redis),
        (advice.one_server, flavours.oldest("valkey")),
        (discovery.stray_replica, redis),
        (discovery.stray_behind_running_replica, redis),
        (discovery.stray_replica_without_rights, redis),
        (discovery.stray_replica_without_list_of_shards, redis),
        (discovery.cluster_forecasts, redis),
        (discovery.stray_replica_behind_nat, redis),
        (resharding.open_slots, oldest),
        (addresses.with_replicas, redis, addresses.ClusterWithNames),
        (addresses.with_replicas, oldest, addresses.ClusterWithMappedPorts),
        (addresses.with_replicas, valkey, addresses.ClusterWithBoth),
        (addresses.with_replicas, valkey, addresses.ReplicasWithBoth),
        (addresses.with_replicas, redis, addresses.SentinelsWithBoth),
        (addresses.quorum, redis),
        (addresses.inside_a_cluster, valkey),
        (refusals.repeated_lines, redis),
        (first_installation.install, valkey, Replicated),
        (first_installation.install, oldest, Single),
        (first_installation.install_with_tls, oldest),
        (first_installation.persistence_of_replicas, redis),
        (first_installation.primary_without_persistence, redis),
        (first_installation.hand_back_after_removal, valkey),
        (levels.setup_weakens_no_strict_deployment, redis),
        (levels.setup_keeps_checks_and_own_settings, valkey),
        (levels.doctor_excuses_only_the_strict_settings, redis),
        (levels.doctor_excuses_a_quick_sentinel, redis),
        (levels.doctor_judges_a_quorum_strictly, redis),
        (levels.remove_shard_leaves_the_last_replica, redis),
        (levels.remove_shard_works_without_replicas, redis),
        (set_up.doctor_warns_of_a_relative_dir, redis),
        (set_up.doctor_warns_of_a_missing_dir_without_a_configuration_file, redis),
        (spread.crowded_host, redis),
        (script_guards.wrong_nodes_of_a_cluster, redis),
        (script_guards.wrong_nodes_of_a_cluster, valkey),
        (script_guards.emptied_shard_that_joined_another, redis),
        (script_guards.emptied_shard_that_joined_another, valkey),
        (script_guards.shard_with_a_stopped_replica, redis),
        (script_guards.node_that_just_joined_and_replica_that_stays, redis),
        (script_guards.quorum_behind_mapped_ports, redis),
        (script_guards.wrong_servers_to_restart, redis),
        (script_guards.files_or_service_of_another_server, redis),
        (set_up_plans.slow_snapshot, redis),
        *((set_up_plans.changed_settings, server) for server in (oldest, redis, valkey)),
        (set_up_plans.promised_quiet_time, redis),
        (set_up_plans.words_of_released_modules, redis),
        (set_up_plans.role_on_the_command_line_without_the_module, redis),
        *((set_up.unsafe_restarts, server) for server in (oldest, valkey)),
        *((set_up.doctor_finds_leftovers, server) for server in (oldest, redis, valkey)),
        *((set_up.doubtful_snapshots, server) for server in (oldest, valkey)),
        (set_up.no_wildcard_includes_a_backup, redis),
        (set_up.a_crash_frees_no_lock, redis),
        (set_up.files_keep_their_form, oldest),
        (set_up.adds_only_what_is_missing, redis),
        (set_up.logins, valkey),
        (set_up.unsaved_role, redis),
        (set_up.one_replica_without_a_failover, redis),
        (set_up.unfit_servers, redis),
        (set_up.shared_files, redis),
        (acl_roles.saved_roles_pass_and_differences_are_reported, valkey),
        (acl_roles.remove_deletes_lock_commands_from_roles, valkey),
        (acl_roles.setup_refuses_an_included_role_under_sentinel, valkey),
        (pools.holder_renews_while_waiters_queue_over_its_pool, redis),
        (resharding.slot_open_on_replica, valkey),
        (data_safety.whole_life, oldest),
        (data_safety.whole_life, valkey),
        *((data_safety.verdicts_match_restarts, server) for server in (oldest, redis, valkey)),
        (data_safety.repair_default_user, oldest),
        (data_safety.repair_after_lossy_restart, oldest),
        (data_safety.unsaved_rights_in_included_file, oldest),
        (data_safety.unsaved_rights_with_dir_on_command_line, oldest),
        (data_safety.default_user_that_is_on, oldest),
        (data_safety.repair_shared_folder, redis),
        (data_safety.repair_renamed_command, valkey),
        (data_safety.hidden_set_commands, redis),
        (data_safety.other_refusals, redis),
        (script_guards.command_lines, redis),
        (script_guards.unfit_shard, valkey),
        (script_guards.repairs_out_of_order, oldest),
        (script_guards.repair_without_configuration_file, oldest),
        (script_guards.file_switched_off_by_hand, valkey),
        (hold_back.sentinel_promotes_no_stale_replica, redis),
        (hold_back.sentinel_promotes_no_stale_replica, valkey),
        (restarted_sentinel.failover_by_an_older_sentinel_promotes_the_replica_in_sync, redis),
        (restarted_sentinel.failover_by_an_older_sentinel_promotes_the_replica_in_sync, valkey),
        *(
            (test, server)
            for test in (
                hold_back.sync_or_promotion_ends_the_hold,
                hold_back.other_restarts_hold_nothing_back,
                hold_back.the_operators_priority_stays,
                hold_back.a_rewrite_does_not_save_the_zero,
                hold_back.a_kill_does_not_keep_the_zero,
            )
            for server in (oldest, redis, valkey)
        ),
        (advice.lax_cluster, redis),
        (hold_back.the_last_replica_is_held_back_only_if_the_other_is, redis),
        (advice.cluster_without_its_primary, redis),
        *(
            (test, server)
            for test in (
                readme.readme_steps_keep_the_data_and_satisfy_the_doctor,
                readme.readme_steps_do_not_restart_a_server_that_saves_nothing,
                restarts.pages_keep_late_writes_by_shutdown_save,
                restarts.plan_warns_until_the_first_snapshot_has_ended,
                restarts.pasted_blocks_start_no_server_after_a_refusal,
                restarts.advice_before_a_restart_keeps_data_and_users,
                restarts.remedy_for_unsaved_users_replaces_their_lines,
                restarts.frozen_primary_killed_after_the_promotion_loses_no_data,
                restarts.sentinel_keeps_a_saved_user,
                restarts.hidden_includes_give_no_false_advice,
                restarts.unsaved_primary_moves_to_strict_by_a_failover,
            )
            for server in (oldest, redis, valkey)
        ),
        (loading.load_while_running, oldest),
        (loading.load_while_running, valkey),
        (loading.remove, oldest),
        (loading.remove, redis),
        (loading.remove, valkey),
    ]


def guards_data(case):
    """Whether the case follows steps that could cost an operator's data."""
    test = case[0]
    modules = (
        acl_roles,
        data_safety,
        first_installation,
        hold_back,
        levels,
        loading,
        readme,
        restarts,
        script_guards,
        set_up,
        set_up_plans,
    )
    # The other cases of that module wait for whole quiet times, or for a cluster's elections.
    if test is best_effort.set_up_to_removal:
        return case[2] is not best_effort.ClusterOfSix
    return test.__module__ in (module.__name__ for module in modules)


def sample(cases):
    """One upgrade, and each test that guards data once per layout. Its name chooses the server."""
    groups = {}
    for case in filter(guards_data, cases):
        test, _, *layout = case
        groups.setdefault((test, *layout), []).append(case)
    chosen = [its[zlib.crc32(its[0][0].__name__.encode()) % len(its)] for its in groups.values()]
    return [next(case for case in cases if case[0] is upgrade.upgrade), *chosen]


def describe(case):
    test, flavour, *layout = case
    return " ".join([test.__name__, *(kind.__name__ for kind in layout), "on", flavour])


def run_case(options, case):
    """Returns the blocks that it ran, or its error."""
    test, *arguments = case
    started = time.monotonic()
    try:
        result = {*(test(options, *arguments) or []), *runbook.followed}
    except SkipTest as need:
        print(f"left out: {describe(case)}, which needs {need}", flush=True)
        return set()
    except Exception as error:
        result = Raised.of(error)
        print(result.output)
    verdict = "FAILED" if isinstance(result, Raised) else "ok"
    print(f"{verdict:7}{describe(case)}  {time.monotonic() - started:.0f} s", flush=True)
    return result


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("last", type=Path, help="absolute folder with the last release's modules")
    parser.add_argument("program", type=Path, help="absolute path of redis-lock")
    parser.add_argument("--on", nargs="*", help="run every case on these servers, or on `all`")
    parser.add_argument("-k", nargs="*", default=[], help="run the cases with any of these words")
    parser.add_argument("--sample", action="store_true", help="run the cases of the gate")
    options = parser.parse_args()
    chosen = sample(cases()) if options.sample else cases()
    if options.on:
        names = ["" if name == "all" else name for name in options.on]
        servers = [server for name in names for server in flavours.installed(name)]
        everywhere = ((test, server, *rest) for server in servers for test, _, *rest in chosen)
        chosen = list(dict.fromkeys(everywhere))
    if options.k:
        chosen = [case for case in chosen if any(word in describe(case) for word in options.k)]
    results = run_cases(partial(run_case, options), chosen, describe, 8)
    numbers = range(len(first_installation.BLOCKS))
    blocks = {*runbook.blocks(), *best_effort.BLOCKS, *(f"setup: {number}" for number in numbers)}
    skipped = blocks.difference(*results)
    if skipped and not (options.on or options.k or options.sample):
        sys.exit(f"no case executes these blocks: {', '.join(skipped)}")


if __name__ == "__main__":
    main()
