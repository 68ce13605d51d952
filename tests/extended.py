"""Tests that every change needs, but that `make test` leaves to `make test-extended`.

`make test` keeps the main paths on real Kafka and Terraform: apply, limits, drift, import, every kind of log, and a disaster
in each scene.
"""

import pytest

# Beginnings of test ids below tests/.
EXTENDED = (
    "acceptance/provider_shell/",
    "acceptance/test_examples.py",
    "acceptance/test_matrix.py",
    "acceptance/test_messages.py",
    "acceptance/test_random_configurations.py",
    "acceptance/test_saved_plans.py",
    "acceptance/test_security.py",
    "acceptance/test_transitions.py",
    "console/",
    "exactness/test_rights.py",
    "fake_broker/test_marker_writer.py",
    "fake_broker/test_round_trips.py",
    "faults/",
    "fuzz/",
    "hosts/",
    "integration/security/test_authentication.py",
    "integration/copying/test_chain_guards.py",
    "integration/copying/test_coming_and_going.py",
    "integration/interfaces/test_commands.py",
    "integration/harness/test_comparison.py",
    "integration/status/test_events.py",
    "integration/copying/test_failures.py",
    "integration/recovery/test_in_place.py",
    "integration/security/test_inbound.py",
    "integration/recovery/test_last_copies.py",
    "integration/recovery/test_late_failback.py",
    "integration/status/test_link_check.py",
    "integration/recovery/test_many_topics.py",
    "integration/copying/test_merging.py",
    "integration/status/test_monitoring.py",
    "integration/status/test_outside_changes.py",
    "integration/recovery/test_operations.py",
    "integration/status/test_readiness.py",
    "integration/recovery/test_rebuilding.py",
    "integration/deployment/test_remote_site.py",
    "integration/interfaces/test_bad_requests.py",
    "integration/recovery/test_running_producers.py",
    "integration/security/test_secrets_at_rest.py",
    "integration/security/test_sessions.py",
    "integration/cutover/test_stopping.py",
    "integration/security/test_tls.py",
    "integration/status/test_true_numbers.py",
    "integration/recovery/test_failover_and_failback.py",
    "integration/copying/test_verify",
    "integration/clusters/test_versions.py",
    "integration/clusters/test_wire_messages.py",
    "integration/cutover/test_write_guard.py",
    "operators/test_plays.py",
    "packaging/",
    "property/test_provider_plans.py",
    "property/test_splitting.py",
    "transcript/test_recovery_stories.py",
    "transcript/test_route_stories.py",
    "unit/provider/test_hostile_engine.py",
)

# Tests with these fixtures or with `whole_machine` are extended too, unless they are kept.
_OWN_CLUSTERS = {"start_cluster", "_secured_clusters"}
KEPT = ("exactness/test_grown_topics.py", "exactness/test_kinds_of_source.py", "switchover/test_failover.py")


def is_extended(item: pytest.Item) -> bool:
    """Return whether `make test` leaves a test out although it is not slow."""
    name = item.nodeid.removeprefix("tests/")
    is_costly = _OWN_CLUSTERS.intersection(getattr(item, "fixturenames", ())) or item.get_closest_marker(
        "whole_machine"
    )
    return name.startswith(EXTENDED) or (bool(is_costly) and not name.startswith(KEPT))
