"""One test on real clusters for each main promise of the README. None of them waits for the night.

Each entry has the words of the README and the id of the test. `tests/unit/test_test_runs.py` checks both.
"""

PROMISES = {
    "the demo in any folder": (
        "tests/packaging/test_distribution.py::test_from_a_git_url_the_demo_mirrors_a_topic_without_terraform"
    ),
    "clusterlink demo --switchover": (
        "tests/integration/deployment/test_demo.py::test_applications_move_there_and_back_and_ctrl_c_leaves_nothing"
    ),
    "clusterlink demo --disaster": "tests/integration/deployment/test_demo.py::test_applications_survive_a_disaster",
    "with every command": "tests/operators/test_plays.py::test_every_command_has_its_effect_and_loses_no_record",
    "in random sequences": "tests/operators/test_plays.py::test_a_few_drawn_plays",
    "moves running clients to the other cluster and back": (
        "tests/switchover/test_switchover.py::test_java_applications_move_there_and_back"
    ),
    "Mirrors stay exact through an": (
        "tests/upgrade/test_from_the_release.py::test_processes_are_replaced_while_records_are_in_flight[kill]"
    ),
    # `make test` runs the same test with the compiled modules.
    "transactions, compacted topics, and logs that do not start at offset 0": (
        "tests/exactness/test_kinds_of_source.py::test_every_kind_of_source_with_the_python_modules"
    ),
    "For an RPO of zero": "tests/switchover/test_synchronous.py::test_a_disaster_loses_nothing_although_the_gateway_dies_too",
    "keep-others-from-writing-to-mirror-topics) prevents that": (
        "tests/integration/cutover/test_write_guard.py::"
        "test_no_other_client_writes_to_a_mirror_topic_until_it_is_a_normal_topic[failover-transactions]"
    ),
    "No apply undoes a disaster recovery": (
        "tests/acceptance/test_recovery.py::test_no_apply_undoes_a_failover_or_its_failback"
    ),
    "A promote waits for running applications": (
        "tests/applications/test_moves.py::test_an_application_that_runs_during_a_promote_continues_exactly[Streams-seed0]"
    ),
    "Streams and Connect": (
        "tests/applications/test_moves.py::test_an_application_that_runs_during_a_promote_continues_exactly[Connect-seed0]"
    ),
    "A failover loses the records that had not arrived yet, and consumers repeat some": (
        "tests/applications/test_moves.py::"
        "test_a_failover_skips_nothing_and_repeats_at_most_what_its_preview_says[ConsumerGroup-seed0]"
    ),
    "another takes over": "tests/faults/test_two_engines.py::test_a_process_that_is_killed_is_replaced",
    "It needs Kafka 2.8 or newer": "tests/integration/clusters/test_versions.py::test_a_cluster_with_zookeeper[2.8.2-False]",
    "2.4 as a source": "tests/integration/clusters/test_old_sources.py::test_records_and_groups_are_mirrored_and_promoted[2.4]",
    "Terraform 1.0 or newer": "tests/acceptance/test_other_versions.py::test_terraform_and_opentofu[terraform-oldest]",
    "continue where they stopped": (
        "tests/integration/syncs/test_consumer_offsets.py::"
        "test_a_consumer_goes_on_where_it_was_in_the_middle_of_a_transactional_stream[failover]"
    ),
    "you get slower Python code": (
        "tests/packaging/test_compiling.py::test_a_wheel_without_compiled_code_is_for_all[no-compiler]"
    ),
    "If the source goes down, it shows which records are missing": "tests/console/test_outage.py::test_an_outage",
    "failover drill": "tests/acceptance/test_actions.py::test_a_drill",
    "`terraform init` and `terraform apply` create both": "tests/acceptance/test_examples.py::test_the_quick_start",
    "disaster recovery with failover and failback": "tests/integration/interfaces/test_commands.py::test_failback",
    "its copying stops and the error says why": (
        "tests/integration/copying/test_failures.py::test_a_foreign_write_while_records_are_copied"
    ),
    "that partition fails until you repair it": (
        "tests/integration/recovery/test_in_place.py::test_a_repair_continues_the_failed_partition_alone"
    ),
    "exits with 2 if there is drift": "tests/acceptance/test_life.py::test_drift_paused",
    "existing links and mirror topics with `import` blocks": (
        "tests/acceptance/test_examples.py::test_what_exists_is_imported_and_nothing_changes"
    ),
    "`clusterlink verify` checks both sides": (
        "tests/integration/copying/test_verify.py::test_a_broken_mirror_is_found[a changed byte]"
    ),
}
