"""Running applications move to the other cluster and back. `-s` shows their pauses."""

from tests.switchover import roles
from tests.switchover.applications import Librdkafka


def test_applications_move_there_and_back(drill):
    drill.start(Librdkafka((roles.IDEMPOTENT, roles.TRANSACTIONAL, roles.EAGER, roles.KIP_848), drill.directory))
    drill.switch("local")
    drill.switch("remote")
    drill.finish("remote")
