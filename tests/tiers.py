"""Which test runs when.

| tier | marker | command |
| --- | --- | --- |
| quick | none | `make test` |
| long | `long` | `make test-all`, as CI runs it for each change |
| release | `release` | `make test-release`, as CI runs it each night |

A test gets its marker from a decorator, or from the tables here. tests/run.py runs a tier in stages, one for each call
of pytest, and `stages_of()` gives each test at least one of them.
"""

import itertools
from collections.abc import Set
from enum import StrEnum
from typing import Final

# An entry of the first four tables is a directory of tests/, a file, a test, or one case of a test.
LONG: Final = {
    "client/test_callers.py",
    "client/test_failover.py",
    "client/test_manual.py",
    "client/test_scans.py",
    "client/test_waitaof.py",
    "crashes/",
    "differential/",
    "docker/",
    "installation/",
    "interop/",
    "manual/",
    "operation/",
    "processes/deploy/drills/test_application.py",
    "processes/deploy/drills/test_clocks.py",
    "processes/deploy/drills/test_lossy_proxy.py",
    "processes/deploy/test_backends.py",
    "processes/deploy/test_combined_faults.py",
    "processes/deploy/test_connecting.py::test_commands_by_tls",
    "processes/deploy/test_demo.py",
    "processes/deploy/test_examples.py::test_the_examples_of_faults_pass_after_a_test_that_leaves_no_memory",
    "processes/deploy/test_hosts_and_zones.py",
    "processes/deploy/test_hotkeys.py",
    "processes/deploy/test_kubernetes.py::test_the_nodes_form_a_cluster_that_stays_ready_without_one_shard",
    "processes/deploy/test_local_servers.py::test_a_password_protects_the_nodes",
    "processes/deploy/test_monitoring.py",
    "processes/deploy/test_new_nodes.py",
    "processes/deploy/test_out_of_reach.py",
    "processes/deploy/test_partitions.py",
    "processes/deploy/test_portable.py",
    "processes/deploy/test_pytest_plugin.py",
    "processes/deploy/test_replacement.py",
    "processes/deploy/test_starts.py",
    "processes/deploy/test_sync_tools.py",
    "processes/deploy/test_tour.py",
    "processes/deploy/test_up.py",
    "processes/node/shell/test_free_memory.py",
    "processes/node/shell/test_process.py",
    "processes/test_in_sync.py::test_either_node_serves_alone",
    "releases/",
    "simulation/failover/test_handovers.py",
    "simulation/failover/test_in_sync_sets.py",
    "simulation/failover/test_late_orders.py",
    "simulation/failover/test_only_copies.py",
    "simulation/failover/test_unannounced_changes.py",
    "simulation/failover/test_useless_primaries.py",
    "simulation/slot_moves/test_atomic_moves.py",
    "simulation/sync/test_omitted_rules.py",
    "simulation/test_large_clusters.py",
    "simulation/test_membership.py",
    "simulation/test_seeds.py::test_a_seed_gives_the_same_run_in_another_process",
    "simulation/test_seeds.py::test_a_seed_gives_the_same_run_interpreted_and_compiled",
    "simulation/test_stuck_states.py",
    "simulation/test_unheard_promotions.py",
    "unit/deploy/drills/test_planted_faults.py",
    "unit/node/cluster/test_large_rules.py",
    "unit/node/cluster/test_replica_migration.py",
    "unit/node/keyspace/test_expiry.py",
    "unit/node/keyspace/test_key_table.py",
    "unit/node/keyspace/test_snapshots.py",
    "unit/node/scripting/test_memory.py",
    "unit/node/scripting/test_sandbox.py",
    "unit/node/server/test_cron.py",
    "unit/node/server/test_eviction.py",
    "unit/node/server/test_growth.py",
    "unit/node/server/test_memory_limit.py",
    "unit/node/server/test_slot_migration.py",
}
# The exceptions from LONG, so that `make test` has some comparisons with redis-server.
QUICK: Final = {
    "differential/test_server_commands.py",
    "differential/test_transactions.py",
    "interop/test_clients.py",
}
RELEASE: Final = {
    # Other ways to deploy and to install, and other systems.
    "docker/test_compose.py::test_a_rolling_upgrade_loses_no_write",
    "docker/test_compose.py::test_a_shard_is_added_and_removed",
    "docker/test_compose.py::test_an_application_waits_for_form_which_changes_nothing",
    "docker/test_compose.py::test_ten_kills_with_immediate_restart_lose_nothing_that_reached_a_replica",
    "docker/test_compose.py::test_the_tools_work_from_this_machine_as_from_inside",
    "docker/test_compose_build.py",
    "docker/test_compose_proxy.py",
    "docker/test_drills.py",
    "docker/test_hosts.py",
    "docker/test_one_container.py::test_a_container_with_a_password_becomes_healthy",
    "docker/test_one_container.py::test_a_primary_in_the_container_can_be_killed",
    "docker/test_one_container.py::test_redis_cli_and_the_tools_know_the_password_of_the_container",
    "installation/test_installation.py::test_from_a_git_url",
    "installation/test_installation.py::test_from_the_wheel_on_the_python_of_conda_forge",
    "installation/test_installation.py::test_from_the_wheel_with_the_lowest_dependencies",
    "installation/test_installation.py::test_the_plugin_works_with_an_old_pytest_and_pluggy",
    "installation/test_installation.py::test_the_shown_command_and_that_of_the_manual_compile",
    "kubernetes/",
    "manual/test_install.py::test_a_new_installation_passes_the_readmes_test_and_finds_a_failing_seed",
    "processes/deploy/test_portable.py::test_the_demo_heals",
    # The benchmarks.
    "interop/test_bench_peers.py",
    "interop/test_tools.py::test_a_benchmark",
    "processes/deploy/test_bench.py",
    "processes/deploy/test_bench_growth.py::test_the_command_compares_with_the_peers_that_have_a_command",
    "processes/deploy/test_bench_growth.py::test_the_node_runs_every_case_without_an_error",
    "processes/deploy/test_bench_libraries.py",
    # The client and the tools on servers other than Trivet.
    "client/test_failover.py::test_clusters_of_newer_servers",
    "interop/test_drills.py::test_a_primary_behind_redis_sentinel_takes_writes_beside_its_successor",
    "interop/test_tools.py::test_a_cluster",
    "interop/test_tools.py::test_a_drill",
    "processes/deploy/test_backends.py::test_a_sentinel_replaces_a_killed_primary",
    # Further forms of what a test of the long tier does: with another mode, framework, fault or number of rounds.
    "client/recipes/test_data_under_faults.py::test_200_callers_cause_one_load[blocking-None]",
    "client/recipes/test_data_under_faults.py::test_200_callers_cause_one_load[blocking-primary_paused]",
    "manual/test_development.py::test_more_random_cases",
    "manual/test_drills.py::test_the_first_drill_writes_a_report",
    "manual/test_frameworks.py::test_celery_needs_only_the_url",
    "manual/test_operation.py::test_a_fourth_shard_is_added_and_removed",
    "manual/test_sync.py",
    "operation/test_backup.py::test_a_change_during_a_restore",
    "operation/test_backup.py::test_a_restore_continues_after_idle_connections_were_closed",
    "operation/test_backup.py::test_redis_as_source_and_target",
    "operation/test_backup.py::test_three_shards_to_five_and_to_one",
    "operation/test_backup.py::test_tls_and_a_user_with_few_rights",
    "operation/test_launcher.py",
    "operation/test_moving.py::test_a_copy_runs_beside_its_original_whose_sentinel_port_is_taken",
    "operation/test_moving.py::test_the_copy_of_a_synchronous_cluster_serves_and_forgets_its_original",
    "operation/test_restarts.py::test_a_node_is_replaced_at_its_address_and_gets_the_secret_of_the_bus",
    "operation/test_sync.py::test_a_backup_is_restored",
    "operation/test_sync.py::test_a_primary_is_replaced",
    "operation/test_sync.py::test_a_shard_is_added_and_removed",
    "operation/test_sync.py::test_the_mode_stays_after_a_move_to_other_ports",
    "processes/deploy/test_demo.py::test_the_demo_heals_and_says_so",
    "processes/deploy/test_out_of_reach.py::test_sentinels_are_found_at_their_external_endpoints",
    "processes/deploy/test_pytest_plugin.py::test_five_failovers_in_a_session",
    "processes/deploy/test_sync_tools.py::test_a_drill_finds_no_anomaly[random --duration 10 --target no-cluster]",
    "processes/deploy/test_tour.py::test_the_simulation_finds_nothing",
    "simulation/test_mends.py::test_a_failure_is_reported_with_its_seed_its_fewest_faults_and_a_timeline",
}
# The marker `variants`: the first case of a test keeps its tier, and its further long cases get the marker `release`.
VARIANTS: Final = {
    "client/recipes/test_contenders.py::test_tokens_counts_and_jobs_survive_faults",
    "client/recipes/test_limits.py::test_concurrent_callers_get_exactly_the_limit",
    "client/test_failover.py::test_a_primary_dies_or_freezes",
    "client/test_hosts.py::test_green_threads",
    "client/test_hosts.py::test_tls_with_a_context_from_before_the_patch",
    "client/test_hosts.py::test_web_servers",
    "client/test_interruptions.py::test_a_handler_raises",
    "client/test_interruptions.py::test_a_handler_raises_in_a_callback_of_asyncio",
    "client/test_interruptions.py::test_a_handler_uses_the_client",
    "client/test_names.py::test_a_slow_lookup_is_not_a_failure_to_connect",
    "interop/test_digests.py::test_a_link_that_was_broken_for_longer_than_the_timeout",
    "interop/test_migrating.py",
    "interop/test_migrating_newer.py",
    "interop/test_rebalancing.py",
    "interop/test_replication.py::test_under_load_nothing_is_missed",
    "interop/test_snapshots.py::test_redis_loads_our_snapshots",
    "interop/test_snapshots.py::test_we_load_snapshots_of_redis",
    "interop/test_tools.py::test_a_primary_with_a_replica_and_a_sentinel",
    "operation/test_backup.py::test_a_change_during_a_backup",
    "processes/deploy/test_backends.py::test_a_cluster_replaces_a_killed_primary",
    "processes/deploy/test_examples.py",
    "processes/deploy/test_seeds.py::test_async_tests_and_fixtures_run_for_each_seed",
    "processes/deploy/test_seeds.py::test_each_example_fails_and_passes_when_it_is_mended",
    "processes/deploy/test_seeds_progress.py",
    "processes/deploy/test_starts.py::test_a_folder_can_have_any_name",
    "simulation/client/test_recipes.py",
    "simulation/test_mends.py::test_a_seed_fails_without_the_mend_and_passes_with_it",
}
# The tests of modules that mypyc compiles.
COMPILED: Final = (
    "differential/",
    "interop/",
    "processes/node/",
    "processes/wire/",
    "simulation/",
    "unit/node/",
    "unit/wire/",
)
# The exceptions from COMPILED: sentinels are interpreted in both builds.
ONLY_INTERPRETED: Final = ("interop/test_redis_sentinel.py", "interop/test_sentinel_clusters.py")
# The simulation of applications replaces parts of Python, so the release tier repeats its tests on a newer one.
ALSO_OTHER_PYTHON: Final = ("simulation/application/", "processes/deploy/test_verdicts.py")
MARKERS: Final = ("long", "release", "interpreted", "benchmark")


class Stage(StrEnum):
    """The values of pytest's option --stage."""

    QUICK = "quick"
    LONG = "long"
    COMPILED = "compiled"
    CONTAINERS = "containers"
    RELEASE_INTERPRETED = "release-interpreted"
    RELEASE_COMPILED = "release-compiled"
    RELEASE_CONTAINERS = "release-containers"
    OTHER_PYTHON = "other-python"
    KUBERNETES = "kubernetes"
    BENCHMARKS = "benchmarks"


def entries_for(test_id: str) -> set[str]:
    """Return the entries that would include a test or a file."""
    return {test_id.partition("/")[0] + "/", test_id.partition("::")[0], test_id.partition("[")[0], test_id}


def listed_markers(test_id: str) -> set[str]:
    """Return the markers that the tables give a test, or all tests of a file."""
    entries = entries_for(test_id)
    tables = {"long": set() if entries & QUICK else LONG, "release": RELEASE, "variants": VARIANTS}
    return {marker for marker, table in tables.items() if entries & table}


def stages_of(path: str, markers: Set[str]) -> set[Stage]:
    """Return the stages that run a test with these markers."""
    is_release = "release" in markers
    if path.startswith("kubernetes/"):
        return {Stage.KUBERNETES}
    if path.startswith("docker/"):
        return {Stage.RELEASE_CONTAINERS if is_release else Stage.CONTAINERS}
    stages = {Stage.BENCHMARKS} if "benchmark" in markers else set()
    if path.startswith(ALSO_OTHER_PYTHON):
        stages.add(Stage.OTHER_PYTHON)
    is_quick = "long" not in markers and not is_release
    if is_quick:
        stages.add(Stage.QUICK)
    if path.startswith(COMPILED) and not path.startswith(ONLY_INTERPRETED) and "interpreted" not in markers:
        # This stage repeats the tests of the other tiers with all their seeds.
        stages.add(Stage.RELEASE_COMPILED)
        # A simulation spends most of its time in interpreted code, so a quick one need not run in both builds.
        if not is_release and not (is_quick and path.startswith("simulation/")):
            stages.add(Stage.COMPILED)
        if not is_quick and path.startswith(("processes/", "unit/")):
            stages.add(Stage.RELEASE_INTERPRETED)
    elif is_release:
        stages.add(Stage.RELEASE_INTERPRETED)
    elif "long" in markers:
        stages.add(Stage.LONG)
    return stages


def possible_stages(path: str) -> set[Stage]:
    """Return the stages that the tests of a file can have, whatever their decorators."""
    choices = (itertools.combinations(MARKERS, count) for count in range(len(MARKERS) + 1))
    return {
        stage
        for markers in itertools.chain.from_iterable(choices)
        for stage in stages_of(path, listed_markers(path).union(markers))
    }
