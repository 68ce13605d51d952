"""A new command or option of the product joins the plays, or is left out with a reason."""

import shlex
from typing import get_args

from clusterlink_engine.cli.link.arguments import new_link
from clusterlink_engine.cli.main import make_parser
from clusterlink_engine.model.filters import Filter
from clusterlink_engine.model.links import LinkMode, LinkSpec
from clusterlink_engine.model.properties import ATTRIBUTES, PROPERTIES
from clusterlink_proto import v1
from tests.operators import effects, repertoire
from tests.operators.scenes import SCENES
from tests.operators.shrinking import shrink


def test_the_effect_of_each_command_is_checked():
    assert repertoire.commands().keys() == effects.CHECKED, "add it to effects.py, or to COMMANDS_LEFT_OUT"
    assert repertoire.COMMANDS_LEFT_OUT.keys() <= repertoire.all_commands().keys()


def test_each_flag_has_values():
    flags = [(flag, action) for found in repertoire.commands().values() for flag, action in found.items()]
    known = {*repertoire.FLAGS_LEFT_OUT, *repertoire.STEERED_FLAGS}
    unknown = {flag for flag, action in flags if flag not in known and not repertoire.values_of(flag, action)}
    assert not unknown, "add it to FLAG_VALUES, or to FLAGS_LEFT_OUT"
    assert known | repertoire.FLAG_VALUES.keys() <= {flag for flag, _ in flags}


def test_each_property_of_a_link_is_an_option():
    options = {name.partition("=")[0] for name in repertoire.OPTIONS}
    names = {name for name in (*PROPERTIES, *ATTRIBUTES) if not name.startswith(tuple(repertoire.ATTRIBUTES_LEFT_OUT))}
    assert names <= options, "add it to OPTIONS, or to ATTRIBUTES_LEFT_OUT"


def _drawn_links():
    """Yield the link of each scene with each option that fits it."""
    for scene in SCENES:
        own = [f"--config={name}={value}" for name, value in scene.link_properties("0" * 64).items()]
        for option in repertoire.OPTIONS.values():
            if option.level == "link" and repertoire.fits(scene, option.words):
                words = ["link", "create", "dr", "--remote-bootstrap-server=east:9092", *shlex.split(option.words)]
                yield new_link(make_parser().parse_args([*words, *own]))


def _choices(model, field):
    """Return the values that a field can have. For free text, return whether it is set."""
    return set(get_args(model.model_fields[field].annotation)) or {False, True}


def test_each_kind_of_link_and_filter_is_drawn():
    links = list(_drawn_links())
    assert {link.connection_mode or "OUTBOUND" for link in links} == _choices(LinkSpec, "connection_mode")
    assert {v1.LinkMode.Name(link.mode).rpartition("_")[2] for link in links} == set(LinkMode)
    assert {bool(link.topic_prefix) for link in links} == {False, True}

    of_groups = [entry for link in links for entry in link.consumer_offset_sync.group_filters]
    of_topics = [entry for link in links for entry in link.auto_create_mirror_topics.filters]
    for field in Filter.model_fields.keys() - {"name"}:
        choices = _choices(Filter, field)
        for filters in (of_groups, of_topics) if field != "remote_prefix" else (of_groups,):
            drawn = {getattr(entry, field) for entry in filters}
            assert choices == (set(map(bool, drawn)) if True in choices else drawn), f"no scene draws each {field}"


def test_a_play_loses_the_topics_steps_and_flags_that_do_not_matter():
    lines = [
        "create shop-1 on remote partitions=2 retention.ms=5",
        "create shop-10 on remote",
        "clusterlink link create dr --remote-bootstrap-server $REMOTE --include-groups '*' --mode BIDIRECTIONAL",
        "write shop-10 on remote",
        "kill engine",
        "clusterlink mirror reverse-and-start shop-1 --together --yes",
    ]

    def fails(fewer):
        return all(word in " ".join(fewer) for word in ("retention.ms", "BIDIRECTIONAL", "reverse"))

    assert shrink(lines, fails) == [
        "create shop-1 on remote retention.ms=5",
        "clusterlink link create dr --remote-bootstrap-server $REMOTE --mode BIDIRECTIONAL",
        "clusterlink mirror reverse-and-start shop-1 --yes",
    ]
