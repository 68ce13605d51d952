"""A gateway whose settings do not fit a cluster."""

import pytest

from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly


def test_status_names_a_gateway_that_cannot_connect_until_it_is_corrected(drill):
    (gateway,) = drill.gateways

    def restart(settings):
        gateway.kill()
        (drill.directory / f"{gateway.name}.toml").write_text(settings)
        gateway.start()

    def reasons():
        return [problem["reason"] for problem in drill.route()["problems"]]

    for side, effect in (("remote", "Their clients cannot work"), ("local", "A switchover is refused")):
        restart(f"[{side}_cluster]\ntls = {{}}\n")
        (reason,) = wait_until(reasons, "the problem")
        assert f"cannot use the {side} cluster: {gateway.name}. {effect}" in reason
        assert "GATEWAY_CANNOT_CONNECT" in drill.engine.run("status", "--verbose", code=1).stdout
    assert "GATEWAY_CANNOT_USE_TARGET" in drill.command("local", "--dry-run", code=1).stdout
    restart("")
    assert not reasons()
    drill.command("local")
