"""The rules of names, properties and topic settings; and when a topic is not the one it was."""

from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.core.batch_header import FailureReason
from clusterlink_engine.core.topic_rules import (
    MAX_PARTITIONS,
    Grow,
    Suspicion,
    TopicObservation,
    claim_about_mirror,
    claim_about_source,
)
from clusterlink_engine.model import names, properties, topic_settings
from clusterlink_engine.model.links import LinkSpec, RemoteCluster, TopicConfigSync
from clusterlink_engine.model.mirrors import MirrorTopic, Origin
from clusterlink_engine.model.setting_damage import damage_of
from clusterlink_engine.model.specs import MirrorTopicSpec, check_certificates, check_link, check_start_offset
from clusterlink_engine.model.states import MirrorError
from clusterlink_engine.security.connection import Tls
from clusterlink_engine.security.sasl import Sasl
from clusterlink_engine.settings import Limits

# Names.


@pytest.mark.parametrize("check", [partial(names.check_name, "link name"), names.check_topic_name])
@pytest.mark.parametrize("name", ["a", "A.b_c-9", "...", "x" * 249])
def test_legal_names_pass(check: Callable[[str, str], None], name: str) -> None:
    check(name, "there")


@pytest.mark.parametrize("check", [partial(names.check_name, "link name"), names.check_topic_name])
@pytest.mark.parametrize(
    ("name", "said"),
    [
        ("", "is empty"),
        ("x" * 250, "has 250 characters; use at most 249"),
        (".", "is invalid; use only letters"),
        ("..", "is invalid; use only letters"),
        ("a b", "is invalid; use only letters"),
        ("a/b", "is invalid; use only letters"),
        ("ä", "is invalid; use only letters"),
        ("a\n", "is invalid; use only letters"),
    ],
)
def test_other_names_are_refused_at_their_field(check: Callable[[str, str], None], name: str, said: str) -> None:
    with pytest.raises(InvalidArgumentError, match=said) as caught:
        check(name, "there")
    assert caught.value.field == "there"


def test_a_prefix_leaves_room_for_a_name() -> None:
    names.check_prefix("x" * 248, "there")
    with pytest.raises(InvalidArgumentError, match="has 249 characters; use at most 248"):
        names.check_prefix("x" * 249, "there")


def test_a_mirror_topics_name_is_prefix_and_source_topic_and_not_too_long() -> None:
    assert names.mirror_topic_name("eu.", "orders", "there") == "eu.orders"
    assert len(names.mirror_topic_name("x" * 12, "y" * 237, "there")) == 249
    with pytest.raises(InvalidArgumentError, match="a name of 250 characters") as caught:
        names.mirror_topic_name("x" * 12, "y" * 238, "there")
    assert caught.value.field == "there"


# Properties.


@pytest.mark.parametrize(
    "entry",
    [each for each in properties.PROPERTIES.values() if isinstance(each, properties.Property)],
    ids=lambda entry: entry.name,
)
def test_each_property_takes_its_range_and_nothing_beyond(entry: properties.Property) -> None:
    assert entry.minimum <= entry.default <= entry.maximum
    assert properties.value_of({}, entry.name) == entry.default
    for value in (entry.minimum, entry.maximum):
        properties.check_config({entry.name: str(value)}, "config")
        assert properties.value_of({entry.name: str(value)}, entry.name) == value
    for value in (entry.minimum - 1, entry.maximum + 1):
        with pytest.raises(
            InvalidArgumentError, match=f"use a whole number from {entry.minimum} to {entry.maximum}"
        ) as caught:
            properties.check_config({entry.name: str(value)}, "config")
        assert caught.value.field == f'config["{entry.name}"]'


@pytest.mark.parametrize("text", ["", "x", "1.5", "1e3", " 1", "1 ", "+1", "--1", "0x10", "١", "9" * 5000])
def test_what_is_no_number_is_refused(text: str) -> None:
    with pytest.raises(InvalidArgumentError, match=r"replica\.fetch\.min\.bytes"):
        properties.check_config({"replica.fetch.min.bytes": text}, "config")


def test_an_unknown_property_is_refused_with_those_that_are_known() -> None:
    with pytest.raises(InvalidArgumentError, match=r"use one of replica\.fetch\.max\.bytes, .*metadata\.max\.age\.ms"):
        properties.check_config({"fetch.max.bytes": "1"}, "config")


def test_a_property_that_is_an_attribute_is_refused_with_the_attribute() -> None:
    for name, attribute in (
        ("cluster.link.prefix", "topic_prefix"),
        ("mirror.start.offset.spec", "mirror_start_offset"),
    ):
        with pytest.raises(InvalidArgumentError, match=f"use the attribute {attribute} instead"):
            properties.check_config({name: "x"}, "config")


# Topic settings.

_SOURCE = {
    "cleanup.policy": "compact",
    "max.message.bytes": "2000000",
    "message.timestamp.type": "LogAppendTime",
    "compression.type": "zstd",
    "retention.ms": "60000",
    "retention.bytes": "1",
    "segment.ms": "1000",
    "min.insync.replicas": "2",
    "unclean.leader.election.enable": "true",
    "leader.replication.throttled.replicas": "*",
}
_KNOWN = {*_SOURCE, *topic_settings.FORCED}


def mirrored(replication_factor: int = 3, **changes: object) -> dict[str, str]:
    arguments: dict[str, object] = {"known": _KNOWN, "include": (), "overrides": {}, **changes}
    source = arguments.pop("source", _SOURCE)
    return topic_settings.mirror_settings(source, replication_factor=replication_factor, **arguments)  # type: ignore[arg-type]


@pytest.mark.parametrize("value", [9223372036854775000, 9223372036854770000, 9 * 10**18, 2**63 - 1])
def test_a_large_tolerance_of_timestamps_is_no_mark(value) -> None:
    assert not topic_settings.is_mirror({"message.timestamp.after.max.ms": str(value)})


@pytest.mark.parametrize(
    ("other", "has_older_records", "is_kept"),
    [
        ({}, False, False),
        ({}, True, True),
        ({"retention.ms": "-1"}, False, True),
        ({"retention.bytes": "8"}, False, True),
    ],
)
def test_a_former_source_keeps_its_retention_if_following_would_change_it(other, has_older_records, is_kept) -> None:
    own = {"retention.ms": "5", "retention.bytes": "9"}
    kept = topic_settings.kept_retention({**own, "segment.ms": "1"}, own | other, has_older_records=has_older_records)
    assert kept == (own if is_kept else {})


def test_an_own_retention_never_expires_the_keys_of_a_compacted_topic() -> None:
    assert mirrored(retention={"retention.ms": "5"})["retention.ms"] == "-1"
    assert (
        mirrored(retention={"retention.ms": "5"}, source={**_SOURCE, "cleanup.policy": "compact,delete"})[
            "retention.ms"
        ]
        == "5"
    )


def test_a_mirror_has_the_sources_settings_and_what_mirroring_needs() -> None:
    assert mirrored() == {
        "cleanup.policy": "compact",
        "compression.type": "producer",
        "max.decompressed.message.bytes": "2147483639",
        "max.message.bytes": "2147483647",
        "message.timestamp.after.max.ms": str(
            2**63 - 2 - 1009 * 60_001
        ),  # The marks carry the retention of the source.
        "message.timestamp.before.max.ms": str(2**63 - 2 - 1009 * 2),
        "message.timestamp.difference.max.ms": str(2**63 - 2 - 1009 * 60_001),
        "message.timestamp.type": "CreateTime",
        "min.insync.replicas": "2",
        "retention.bytes": "-1",
        "retention.ms": "-1",
        "segment.ms": "1000",
        "unclean.leader.election.enable": "false",
    }


def test_what_the_local_cluster_does_not_know_is_left_out() -> None:
    assert set(mirrored(known={"segment.ms", "retention.ms"})) == {"segment.ms", "retention.ms"}


def test_an_include_list_replaces_the_configurable_ones_but_not_the_others() -> None:
    wanted = mirrored(include=("segment.bytes",))
    assert "segment.ms" not in wanted
    assert wanted["cleanup.policy"] == "compact"
    assert wanted["retention.ms"] == "-1"


def test_own_settings_win_over_the_sources_and_lose_against_what_mirroring_needs() -> None:
    wanted = mirrored(include=("segment.bytes",), overrides={"segment.ms": "7", "retention.ms": "9"})
    assert wanted["segment.ms"] == "7"
    assert wanted["retention.ms"] == "-1"


@pytest.mark.parametrize(
    ("source", "replication_factor", "wanted"),
    [("1", 1, "1"), ("2", 1, "1"), ("1", 2, "1"), ("2", 2, "2"), ("1", 3, "2"), ("3", 3, "3"), ("5", 3, "3")],
)
def test_in_sync_replicas_can_be_met_and_survive_a_broker_where_there_are_three(
    source: str, replication_factor: int, wanted: str
) -> None:
    settings = mirrored(replication_factor, source={**_SOURCE, "min.insync.replicas": source})
    assert settings["min.insync.replicas"] == wanted


def test_rubbish_for_in_sync_replicas_does_not_break_the_sync() -> None:
    overrides = {"min.insync.replicas": "many"}
    assert mirrored(1, include=("segment.ms",), overrides=overrides)["min.insync.replicas"] == "1"


def test_synced_names_are_the_fixed_ones_and_the_included_ones() -> None:
    assert topic_settings.synced_names(()) == topic_settings.ALWAYS | topic_settings.CONFIGURABLE
    assert topic_settings.synced_names(("segment.ms",)) == topic_settings.ALWAYS | {"segment.ms"}
    assert not topic_settings.ALWAYS & topic_settings.CONFIGURABLE


@pytest.mark.parametrize("name", ["leader.replication.throttled.replicas", "remote.storage.enable", "x"])
def test_what_cannot_be_synced_cannot_be_included(name: str) -> None:
    with pytest.raises(InvalidArgumentError, match="cannot be synchronized") as caught:
        topic_settings.check_include(("segment.ms", name), "include")
    assert caught.value.field == "include"


def test_a_synced_setting_is_not_a_mirror_topics_own() -> None:
    topic_settings.check_overrides({"segment.ms": "1"}, ("retention.ms",), "config")
    topic_settings.check_overrides({"remote.storage.enable": "false"}, (), "config")
    with pytest.raises(InvalidArgumentError, match="remove it here") as caught:
        topic_settings.check_overrides({"cleanup.policy": "delete"}, ("retention.ms",), "config")
    assert caught.value.field == 'config["cleanup.policy"]'
    with pytest.raises(InvalidArgumentError, match="remove it from the link's include list"):
        topic_settings.check_overrides({"segment.ms": "1"}, (), "config")


# Specs.

NO_PEM = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"
SASL: dict[str, Any] = {"sasl": Sasl(mechanism="PLAIN", username="u", password="hidden")}  # noqa: S106 - not a real one


def a_link(name: str = "l", servers: tuple[str, ...] = ("a:1",), **changes: Any) -> LinkSpec:
    remote = {key: changes.pop(key) for key in ("security_protocol", "sasl", "tls") if key in changes}
    return LinkSpec(name=name, remote=RemoteCluster(bootstrap_servers=servers, **remote), **changes)


def sasl_link(**changes: Any) -> LinkSpec:
    return a_link(**{"security_protocol": "SASL_PLAINTEXT", **SASL, **changes})


@pytest.mark.parametrize(
    ("spec", "field"),
    [
        (a_link("", ("a:1",)), "link.name"),
        (a_link("l", ()), "link.remote_cluster.bootstrap_servers"),
        (a_link("l", ("a",)), "link.remote_cluster.bootstrap_servers"),
        (a_link("l", ("a:0",)), "link.remote_cluster.bootstrap_servers"),
        (a_link("l", ("a:1",), security_protocol="SSL", **SASL), "link.remote_cluster.sasl"),
        (a_link("l", ("a:1",), security_protocol="SASL_SSL"), "link.remote_cluster.sasl"),
        (a_link("l", ("a:1",), tls=Tls()), "link.remote_cluster.tls"),
        (a_link("l", ("a:1",), security_protocol="SASL_PLAINTEXT"), "link.remote_cluster.sasl"),
        (a_link("l", ("a:1",), **SASL), "link.remote_cluster.sasl"),
        (a_link("l", ("a:1",), mirror_start_offset="yesterday"), "link.mirror_start_offset"),
        (a_link("l", ("a:1",), topic_prefix="x" * 249), "link.topic_prefix"),
        (
            a_link("l", ("a:1",), topic_config_sync=TopicConfigSync(interval_ms=999)),
            "link.topic_config_sync.interval_ms",
        ),
        (a_link("l", ("a:1",), topic_config_sync=TopicConfigSync(include=("x",))), "link.topic_config_sync.include"),
        (a_link("l", ("a:1",), config={"x": "1"}), 'link.config["x"]'),
    ],
)
def test_a_wrong_link_is_refused_at_its_field(spec: LinkSpec, field: str) -> None:
    with pytest.raises(InvalidArgumentError) as caught:
        check_link(spec, Limits())
    assert caught.value.field == field
    assert "hidden" not in str(caught.value)


def test_certificates_that_cannot_be_used_are_refused_at_their_field() -> None:
    spec = a_link("l", ("a:1",), security_protocol="SSL", tls=Tls(ca_pem=NO_PEM))
    with pytest.raises(InvalidArgumentError) as caught:
        check_certificates(spec)
    assert caught.value.field == "link.remote_cluster.tls"


def test_a_spec_does_not_show_its_password() -> None:
    assert "hidden" not in repr(sasl_link())


@pytest.mark.parametrize(
    "start",
    [
        "earliest",
        "latest",
        "1970-01-01T00:00:00Z",
        "2026-01-31T23:59:59.5+02:00",
        "2026-01-31T00:00:00.123456789Z",
        "2024-02-29T00:00:00-12:30",
    ],
)
def test_a_mirror_can_begin_at_an_end_or_at_a_time(start: str) -> None:
    check_start_offset(start, "there")


@pytest.mark.parametrize(
    ("start", "said"),
    [
        ("", "Invalid start offset"),
        ("EARLIEST", "Invalid start offset"),
        ("2026-01-31", "Invalid start offset"),
        ("2026-01-31T00:00:00", "Invalid start offset"),
        ("2026-01-31T00:00Z", "Invalid start offset"),
        ("2026-01-31 00:00:00Z", "Invalid start offset"),
        ("2026-02-30T00:00:00Z", "Invalid start offset"),
        ("2026-W05-1T00:00:00Z", "Invalid start offset"),
        ("20260131T000000Z", "Invalid start offset"),
        ("1969-12-31T23:59:59Z", "before 1970"),
        ("1970-01-01T00:00:00+00:01", "before 1970"),
    ],
)
def test_other_beginnings_are_refused(start: str, said: str) -> None:
    with pytest.raises(InvalidArgumentError, match=said) as caught:
        check_start_offset(start, "there")
    assert caught.value.field == "there"


def test_a_right_link_passes() -> None:
    for spec in (
        a_link(security_protocol="SSL"),
        sasl_link(security_protocol="SASL_SSL", tls=Tls()),
        sasl_link(mirror_start_offset="2026-01-31T00:00:00Z"),
        a_link(
            servers=("a:1", "[::1]:2"),
            topic_prefix="x.",
            topic_config_sync=TopicConfigSync(interval_ms=1000),
            config={"replica.fetch.min.bytes": "5"},
        ),
    ):
        check_link(spec, Limits())


@pytest.mark.parametrize(
    ("spec", "field"),
    [
        (MirrorTopicSpec("l", ""), "mirror_topic.source_topic"),
        (MirrorTopicSpec("l", "a/b"), "mirror_topic.source_topic"),
        (MirrorTopicSpec("l", "__consumer_offsets"), "mirror_topic.source_topic"),
        (MirrorTopicSpec("l", "y" * 248), "mirror_topic.source_topic"),
        (MirrorTopicSpec("l", "orders", name="a/b"), "mirror_topic.name"),
        (MirrorTopicSpec("l", "orders", name="y" * 250), "mirror_topic.name"),
        (MirrorTopicSpec("l", "orders", name="__consumer_offsets"), "mirror_topic.name"),
    ],
)
def test_a_wrong_mirror_topic_name_is_refused_at_its_field(spec: MirrorTopicSpec, field: str) -> None:
    with pytest.raises(InvalidArgumentError) as caught:
        spec.mirror_name("x.")
    assert caught.value.field == field


def test_a_right_mirror_topic_name_passes() -> None:
    assert MirrorTopicSpec("l", "orders").mirror_name("x.") == "x.orders"
    assert MirrorTopicSpec("l", "orders", name="x.orders").mirror_name("x.") == "x.orders"
    assert MirrorTopicSpec("l", "y" * 249, name="short").mirror_name("x.") == "short"


@pytest.mark.parametrize("factor", [-1, 32768])
def test_an_impossible_replication_factor_is_refused(factor: int) -> None:
    MirrorTopicSpec("l", "orders", replication_factor=0).check(())
    with pytest.raises(InvalidArgumentError, match=f"factor {factor} is invalid"):
        MirrorTopicSpec("l", "orders", replication_factor=factor).check(())


# Topics that are not what they were.


def seen(topic_id: str = "id", partitions: int = 3) -> TopicObservation:
    return TopicObservation("orders", topic_id, partitions)


MISSING, FORBIDDEN = TopicObservation("orders"), TopicObservation("orders", error="TOPIC_AUTHORIZATION_FAILED")


@pytest.mark.parametrize(
    ("sighting", "claim"),
    [
        (seen(), None),
        (FORBIDDEN, None),
        (MISSING, MirrorError.SOURCE_TOPIC_MAY_BE_DELETED),
        (seen(topic_id="other"), MirrorError.SOURCE_TOPIC_ID_CHANGED),
        (seen(topic_id="other", partitions=5), MirrorError.SOURCE_TOPIC_ID_CHANGED),
        (seen(partitions=2), MirrorError.SOURCE_PARTITIONS_DECREASED),
        (seen(partitions=4), Grow(4)),
    ],
)
def test_what_a_broker_claims_about_a_source_topic(
    sighting: TopicObservation, claim: MirrorError | Grow | None
) -> None:
    found = claim_about_source("id", 3, sighting)
    if isinstance(found, FailureReason):
        assert found.error is claim
        assert '"orders"' in found.message
    else:
        assert found == claim


@pytest.mark.parametrize(
    ("sighting", "said"),
    [
        (seen(), None),
        (seen(partitions=9), None),
        (FORBIDDEN, None),
        (MISSING, "Another client deleted the mirror topic"),
        (seen(topic_id="other"), "Its id is now other, and was id before"),
    ],
)
def test_what_a_broker_claims_about_a_mirror_topic(sighting: TopicObservation, said: str | None) -> None:
    found = claim_about_mirror("id", sighting)
    if said is None:
        assert found is None
    else:
        assert found is not None
        assert found.error is MirrorError.MIRROR_TOPIC_CHANGED
        assert said in found.message


def test_a_source_does_not_decide_alone_how_many_partitions_are_made() -> None:
    many = seen(partitions=1_000_000)
    assert claim_about_source("id", 3, many) == Grow(MAX_PARTITIONS)
    assert claim_about_source("id", MAX_PARTITIONS, many) is None


def test_a_claim_counts_when_several_brokers_agree_for_a_while() -> None:
    claim, other = claim_about_mirror("id", MISSING), claim_about_mirror("id", seen("other"))

    def outcome(*said: tuple[float, str, FailureReason | None], brokers: int = 3) -> FailureReason | None:
        suspicion = Suspicion()
        for now, broker, what in said:
            suspicion.hear(what, broker, now, longest_silence=60)
        return suspicion.confirmed(said[-1][0], min_seconds=10.0, brokers=brokers)

    assert outcome((0, "a", claim), (10, "b", claim)) == claim
    assert outcome((0, "a", claim), (9, "b", claim)) is None
    assert outcome((0, "a", claim), (60, "a", claim)) is None  # it may be cut off from the others
    assert outcome((0, "", claim), (60, "a", claim)) is None  # the unknown broker may be the same one
    assert outcome((0, "a", claim), (10, "a", claim), brokers=1) == claim
    assert outcome((0, "a", claim), (5, "b", None), (10, "a", claim)) is None
    assert outcome((0, "a", claim), (5, "b", other), (10, "a", claim)) is None
    assert outcome((0, "a", claim), (61, "b", claim)) is None  # the mirror topic was paused, for example
    assert outcome((0, "a", claim), (61, "b", claim), (71, "a", claim)) == claim


# What settings mean.


@pytest.mark.parametrize(
    ("one", "other", "same"),
    [
        ("0.50", "0.5", True),
        ("1", "1.0", True),
        ("1e3", " 1000", True),
        ("9223372036854775807", "9223372036854775806", False),
        ("delete,compact", "compact, delete", True),
        ("delete", "compact,delete", False),
        ("TRUE", "true", True),
        ("true", "false", False),
        ("", " ", True),
        ("", "0", False),
        ("gzip", "zstd", False),
    ],
)
def test_values_of_settings_are_compared_by_meaning(one: str, other: str, same: bool) -> None:
    assert topic_settings.same_value(one, other) is topic_settings.same_value(other, one) is same


def test_only_a_cluster_without_the_old_limit_gets_a_raised_value() -> None:
    low = {"segment.bytes": "14", "segment.ms": "1"}
    assert topic_settings.raised_to_legal(low, {"segment.bytes"}) == {"segment.bytes": "1048576"}
    assert topic_settings.raised_to_legal(low, {"segment.bytes", "message.downconversion.enable"}) == {}
    assert mirrored(source={**_SOURCE, **low}, known={"segment.bytes"}) == {"segment.bytes": "1048576"}


def test_a_normal_topic_gets_its_own_settings_and_defaults_for_the_others() -> None:
    own = topic_settings.own_settings({"retention.ms": "7", "cleanup.policy": "compact", "gone": "1"}, _KNOWN)
    assert own == {**dict.fromkeys(topic_settings.FORCED), "retention.ms": "7", "cleanup.policy": "compact"}


@pytest.mark.parametrize(
    ("own", "present", "harm"),
    [
        ({}, {"cleanup.policy": "compact"}, None),  # nothing was stored yet
        ({"cleanup.policy": "delete"}, {"cleanup.policy": "delete", "retention.ms": "1"}, None),  # moves the log start
        ({"cleanup.policy": "delete"}, {"cleanup.policy": "delete,compact"}, "Kafka may have removed records"),
        (
            {"cleanup.policy": "delete"},
            {"message.timestamp.type": "LogAppendTime"},
            "the timestamp of the copy",
        ),
        ({"cleanup.policy": "compact"}, {"cleanup.policy": "delete", "retention.ms": "-1"}, None),
        (
            {"cleanup.policy": "compact"},
            {"cleanup.policy": "delete", "retention.bytes": "9"},
            "retention.bytes may have",
        ),
        (
            {"cleanup.policy": "compact", "delete.retention.ms": "86400000"},
            {"cleanup.policy": "compact", "delete.retention.ms": "0"},
            "tombstones may be gone",
        ),
        (
            {"cleanup.policy": "compact", "min.compaction.lag.ms": "5"},
            {"cleanup.policy": "compact", "min.compaction.lag.ms": "6"},
            None,
        ),
    ],
)
def test_what_changed_settings_may_have_done(own: dict[str, str], present: dict[str, str], harm: str | None) -> None:
    found = damage_of("orders", own, present, own)
    assert harm in found if harm else not found


def test_a_retention_that_had_no_effect_gets_none_from_the_policy_of_the_source():
    own = {"cleanup.policy": "compact", "retention.ms": "1000", "retention.bytes": "-1"}
    origin = Origin(kept_retention=topic_settings.kept_retention(own, own, has_older_records=True))
    mirror = MirrorTopic(
        name="a",
        link="l",
        source_topic="a",
        source_topic_id="s",
        partition_count=1,
        replication_factor=1,
        origin=origin,
    )
    assert mirror.own_retention["retention.ms"] == "-1"
    assert mirror.changed(desired=own).overrides["retention.ms"] == "1000"
    assert mirror.changed(desired={"cleanup.policy": "delete"}).overrides["retention.ms"] == "-1"
