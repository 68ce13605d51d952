"""A new command or option of the product joins the plays, or is left out with a reason."""

from clusterlink_engine.model.properties import ATTRIBUTES, PROPERTIES
from tests.operators import effects, repertoire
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
