"""What the engine says and what both clusters contain at one moment, in plain values."""

import json
import re
from dataclasses import dataclass
from typing import NamedTuple

from google.protobuf.json_format import MessageToDict

from clusterlink_proto import v1
from tests.operators.logs import Log

LOCAL, REMOTE = "local", "remote"
LINK, ROUTE = "dr", "apps"
TOPIC_FILTERS, GROUP_FILTERS = "auto.create.mirror.topics.filters", "consumer.offset.group.filters"


class Violation(AssertionError):  # noqa: N818 - the word of the field
    """Broken invariant. Plays fail for the same reason if their violations have the same `kind`."""

    def __init__(self, invariant, kind, detail):
        super().__init__(f"Invariant {invariant}, {kind}: {detail}")
        self.kind = kind


class Place(NamedTuple):
    """Name of a topic on one side of the link."""

    name: str
    side: str

    def __str__(self):
        return f"{self.name} on {self.side}"


class Mirror:
    """Mirror topic as the engine describes it. `place` and `source` follow the direction."""

    def __init__(self, message):
        self.message = message
        self.name = message.name
        self.state = v1.MirrorTopicState.Name(message.state).removeprefix("MIRROR_TOPIC_STATE_")
        self.stop = v1.MirrorTopicStop.Name(message.stop).removeprefix("MIRROR_TOPIC_STOP_") if message.stop else ""
        self.is_reversed = message.direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
        self.is_stopped = self.state == "STOPPED"
        self.is_copying = self.state in ("ACTIVE", "DEGRADED")
        self.is_pending = not self.is_stopped and (self.state.startswith("PENDING") or bool(self.stop))
        places = Place(message.source_topic, REMOTE), Place(message.name, LOCAL)
        self.source, self.place = places[::-1] if self.is_reversed else places
        # Plays also run on earlier commits, whose API lacks this field.
        self.has_kept_retention = "keptRetention" in MessageToDict(message)

    def __str__(self):
        why = self.message.error_message or self.message.state_detail
        return f"{self.name} ({self.state}, from {self.source.side}{f': {why}' if why else ''})"

    def outside_ranges(self, records):
        """Return the records that are in no diverged range."""
        ranges = getattr(self.message, "diverged_ranges", ())
        return {
            record
            for record in records
            if not any(
                each.partition == record.partition and each.first_offset <= record.offset < each.end_offset
                for each in ranges
            )
        }

    @property
    def desired_state(self):
        """Everything that only a command may change."""
        message = self.message
        return {
            "direction": self.source.side,
            "stopped": self.is_stopped,
            "paused": message.paused,
            "retention": message.retention_ms,
            "config": dict(message.config),
        }


@dataclass
class Snapshot:
    """State of a play.

    Attributes:
        link: The link, if it exists.
        properties: Its properties by name.
        mirrors: Its mirror topics by name.
        route: Its route, if it exists.
        logs: Topics of the clusters that run.
        running: Sides whose clusters run.
        is_cut: Whether the network between the engine and the remote cluster is down.
        remote_id: Id of the cluster that is at the remote address now.
        local_id: Id of the local cluster.
    """

    link: v1.Link | None
    properties: dict[str, str]
    mirrors: dict[str, Mirror]
    route: v1.Route | None
    logs: dict[Place, Log]
    running: set[str]
    is_cut: bool
    remote_id: str
    local_id: str

    @property
    def is_built_again(self):
        """Whether another cluster has replaced the one that the link knows."""
        return self.link is not None and self.link.remote_cluster.cluster_id != self.remote_id

    @property
    def is_connected(self):
        """Whether nothing keeps the link from working."""
        is_up = REMOTE in self.running and not self.is_cut
        return is_up and self.link is not None and not self.link.paused and not self.is_built_again

    @property
    def active_side(self):
        """Side on which producers write to all mirror topics, or None if they differ."""
        sides = {(mirror.place if mirror.is_stopped else mirror.source).side for mirror in self.mirrors.values()}
        return None if len(sides) > 1 else next(iter(sides), REMOTE)

    def has_source(self, mirror):
        """Return whether the topic that was mirrored still exists."""
        return mirror.source in self.logs and self.logs[mirror.source].id == mirror.message.source_topic_id

    def mirror_at(self, place):
        """Return the mirror topic to which a topic belongs on either side, or None."""
        return next((mirror for mirror in self.mirrors.values() if place in (mirror.source, mirror.place)), None)

    def source_name(self, place):
        """Return the name that a topic has without a prefix."""
        mirror = self.mirror_at(place)
        return mirror.message.source_topic if mirror else place.name

    @property
    def selects_group(self):
        """Whether the link copies the offsets of the play's group, under its own name."""
        is_renamed = self.properties["consumer.group.prefix.enable"] == "true"
        return self.properties["consumer.offset.sync.enable"] == "true" and not is_renamed

    def syncs(self, mirror):
        """Return whether the offsets of the play's group are being copied for a mirror topic."""
        return self.selects_group and self.is_connected and mirror.is_copying and self.has_source(mirror)

    def records(self, place):
        """Return the records of a topic, which need not exist."""
        return self.logs[place].records if place in self.logs else set()

    def filters(self, name, kind):
        """Return the INCLUDE or EXCLUDE filters of a property, as the command line writes them."""
        (entries,) = json.loads(self.properties.get(name) or '{"": []}').values()
        chosen = [entry for entry in entries if entry["filterType"] == kind]
        return [entry["name"] + "*" * (entry["patternType"] == "PREFIXED") for entry in chosen]

    def selects(self, topic):
        """Return whether the link mirrors topics of this name automatically."""

        def matches(kind):
            patterns = self.filters(TOPIC_FILTERS, kind)
            return any(re.fullmatch(one.replace("*", ".*"), topic) for one in patterns)

        is_enabled = self.properties.get("auto.create.mirror.topics.enable") == "true"
        return is_enabled and matches("INCLUDE") and not matches("EXCLUDE")

    def unmirrored(self, side):
        """Return the topics of a side that belong to no mirror topic, and have no namesake on the other side."""
        taken = {place for mirror in self.mirrors.values() for place in (mirror.source, mirror.place)}
        prefix = self.properties.get("cluster.link.prefix", "")
        others = {place.name.removeprefix(prefix) for place in self.logs if place.side != side}
        return [place for place in sorted(self.logs.keys() - taken) if place.side == side and place.name not in others]
