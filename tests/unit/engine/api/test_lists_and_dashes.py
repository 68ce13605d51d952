"""Lists are counted before they are converted, and suggested commands work for names that begin with a dash."""

import re
import shlex
from functools import partial
from pathlib import Path

import pytest

import clusterlink_engine
from clusterlink_engine.api.plain import from_plain
from clusterlink_engine.api.request_limits import admit_list
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.cli.main import make_parser
from clusterlink_engine.core.failures import foreign_records
from clusterlink_engine.model.links import LinkSpec, RemoteCluster
from clusterlink_engine.model.specs import check_link
from clusterlink_engine.settings import Limits
from clusterlink_proto import v1


@pytest.mark.parametrize("kind", [v1.CreateLinkRequest, v1.UpdateLinkRequest])
def test_a_long_list_is_not_converted(kind: type[v1.CreateLinkRequest]) -> None:
    invalid = [None] * 170_000  # Converting the first entry would raise another error.
    with pytest.raises(InvalidArgumentError, match="has 170,000 entries; at most 500"):
        from_plain({"link": {"acl_sync": {"filters": invalid}}}, kind, partial(admit_list, kind))
    assert not from_plain({"link": {"tasks": invalid}}, kind, partial(admit_list, kind)).link.tasks


def test_a_stored_link_may_have_more_filters_than_a_new_one() -> None:
    data, kind = {"link": {"acl_sync": {"filters": [{}] * 600}}}, v1.UpdateLinkRequest
    assert len(from_plain(data, kind, partial(admit_list, kind)).link.acl_sync.filters) == 600


def test_only_a_stored_link_may_begin_with_a_dash() -> None:
    link = LinkSpec(name="-x", remote=RemoteCluster(bootstrap_servers=("127.0.0.1:1",)))
    check_link(link, Limits(), link)
    with pytest.raises(InvalidArgumentError, match='begins with "-"'):
        check_link(link, Limits())


def test_a_suggested_command_means_the_topic() -> None:
    (command,) = re.findall(r"`clusterlink (.*?)`", str(foreign_records("--all-0", 1, 2)))
    assert make_parser().parse_args(shlex.split(command)).names == ["--all"]


def test_names_get_into_commands_only_by_command_line() -> None:
    by_hand = re.compile(r"clusterlink (mirror|link|verify|events) [^`\"{]*\{")
    sources = Path(clusterlink_engine.__file__).parent.rglob("*.py")
    assert not [
        f"{path.name}: {line.strip()}"
        for path in sources
        for line in path.read_text().splitlines()
        if path.name != "examples.py" and by_hand.search(line)
    ]
