"""Settings that a local topic keeps when it becomes the mirror again."""

from clusterlink_engine.model import transitions
from tests.support.stored import mirror_topic

_OWN = {"retention.ms": "5", "segment.ms": "6"}


def test_what_config_or_the_tiering_of_the_source_decides_is_not_kept():
    stopped = mirror_topic(phase="STOPPED", stop="FAILOVER", direction="LOCAL_TO_REMOTE", config={"flush.ms": "1"})
    own = _OWN | {"flush.ms": "2", "remote.storage.enable": "false"}
    restored = transitions.restore(
        stopped, start="", replaces="s", partition_count=1, replication_factor=1, source_config=own
    )
    assert (restored.origin.kept_settings, restored.config, restored.remote_config) == (_OWN, stopped.config, {})


def test_a_kept_value_applies_only_while_the_link_does_not_sync_it():
    mirror, source = mirror_topic(kept_settings=_OWN), {"retention.ms": "7"}
    assert mirror.desired_from(source, ["flush.ms"]) == {"retention.ms": "5"}
    assert mirror.desired_from(source, []) == source


def test_a_choice_of_the_user_replaces_a_kept_value_for_good():
    mirror = mirror_topic(phase="ACTIVE", kept_settings=_OWN)
    assert transitions.update(mirror, {"segment.ms": "7"}).origin.kept_settings == {"retention.ms": "5"}
    assert transitions.update(mirror, {}, -1).origin.kept_settings == {"segment.ms": "6"}
