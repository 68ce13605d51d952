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
    "integration/test_authentication.py",
    "integration/test_chain_guards.py",
    "integration/test_coming_and_going.py",
    "integration/test_commands.py",
    "integration/test_comparison.py",
    "integration/test_events.py",
    "integration/test_failures.py",
    "integration/test_in_place.py",
    "integration/test_inbound.py",
    "integration/test_last_copies.py",
    "integration/test_late_failback.py",
    "integration/test_link_check.py",
    "integration/test_many_topics.py",
    "integration/test_merging.py",
    "integration/test_monitoring.py",
    "integration/test_observed.py",
    "integration/test_operations.py",
    "integration/test_readiness.py",
    "integration/test_rebuilding.py",
    "integration/test_remote_site.py",
    "integration/test_requests.py",
    "integration/test_running_producers.py",
    "integration/test_secrets_at_rest.py",
    "integration/test_sessions.py",
    "integration/test_stopping.py",
    "integration/test_tls.py",
    "integration/test_true_numbers.py",
    "integration/test_two_commands.py",
    "integration/test_verify",
    "integration/test_versions.py",
    "integration/test_wire_messages.py",
    "integration/test_write_guard.py",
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
