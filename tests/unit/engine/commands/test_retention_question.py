"""Check when `mirror update` asks before it changes a retention."""

from types import SimpleNamespace

import pytest

from clusterlink_engine.cli.mirror import commands as mirror_commands
from clusterlink_proto import v1


@pytest.mark.parametrize(
    ("consequences", "retention", "is_changed"),
    [
        pytest.param([], -1, True, id="forever deletes nothing"),
        pytest.param([v1.Consequence(severe=True)], 1000, False, id="shorter"),
        pytest.param([], 1000, True, id="longer"),
    ],
)
def test_only_a_harmless_retention_is_set_without_consent(monkeypatch, consequences, retention, is_changed):
    changes = []

    def update(_, request):
        changes.append(not request.validate_only)
        return v1.MirrorTopic(consequences=consequences)

    monkeypatch.setattr(mirror_commands, "ask", update)
    monkeypatch.setattr(mirror_commands, "is_confirmed", lambda *_: False)
    monkeypatch.setattr(mirror_commands, "show_mirror", lambda *_: 0)
    mirror_commands._update(
        None, SimpleNamespace(name="orders", link="", retention=retention, deletion_protection=None)
    )
    assert any(changes) is is_changed
