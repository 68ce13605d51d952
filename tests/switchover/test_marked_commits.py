"""franz-go with `AutoCommitMarks` commits only positions that it ranks above the last one, by their epochs first."""

import pytest

from tests.switchover import roles
from tests.switchover.applications import FRANZ_GO, OLD_FRANZ_GO, FranzGo


@pytest.mark.nightly
@pytest.mark.empty_topics  # The group must start without committed offsets.
@pytest.mark.parametrize("version", [OLD_FRANZ_GO, FRANZ_GO])
def test_a_new_group_commits_its_marks_on_a_cluster_with_lower_leader_epochs(drill, version):
    drill.start(FranzGo((roles.IDEMPOTENT, roles.MARKS), drill.directory, version))
    drill.switch("local")
    drill.finish("local")
