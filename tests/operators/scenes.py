"""Scenes in which users run a link: how it connects, how its topics are named, and which permissions it has."""

import itertools
import json
from typing import NamedTuple

from confluent_kafka.admin import AclOperation, ResourcePatternType, ResourceType

from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks.grants import ENGINE_PREFIX
from clusterlink_engine.checks.permissions import RIGHTS, Feature, Scope
from tests.support import rights

CONNECTIONS = OUTBOUND, INBOUND = "outbound", "inbound"
LAYOUTS = SAME_NAMES, PREFIXED, TWO_SITES = "same-names", "prefixed", "two-sites"
PERMISSIONS = ALL, LISTED, REQUIRED = "all-rights", "listed-rights", "required-rights"
SCHEMAS = NO_REGISTRIES, REGISTRIES = "no-registries", "registries"

LOCAL_PREFIX, REMOTE_PREFIX = "eu.", "us."
"""Prefixes of the mirror topics on each cluster. The remote one has some only if both sites are active."""

ENGINE_USER, LINK_USER, PASSWORD = "engine", "link", "s"

# Beginnings of the names that the link's own team uses. The other team has none of them.
_TOPICS = ("shop-", "mine-", "copy-of-", "site-", LOCAL_PREFIX, REMOTE_PREFIX)
_GROUPS = ("app-",)


class Scene(NamedTuple):
    """Circumstances that last for a whole play.

    Attributes:
        connection: Which side opens the connections of the link.
        layout: Whether mirror topics have a prefix, and whether a second engine mirrors the other way.
        permissions: Those of super users, those that the manual lists, or those without the optional ones.
        schemas: Whether each site has a schema registry, and each write registers a new schema there.
    """

    connection: str = OUTBOUND
    layout: str = SAME_NAMES
    permissions: str = ALL
    schemas: str = NO_REGISTRIES

    def __str__(self):
        return " ".join(["scene", *self])

    @classmethod
    def of(cls, lines):
        """Return the scene that a line of a play names, or the simplest one, and the other lines."""
        named = [cls(*line.split()[1:]) for line in lines if line.startswith("scene ")]
        return next(iter(named), cls()), [line for line in lines if not line.startswith("scene ")]

    @property
    def prefix(self):
        return "" if self.layout == SAME_NAMES else LOCAL_PREFIX

    @property
    def has_login(self):
        return self.permissions != ALL

    def link_properties(self, token_sha256):
        """Return the properties that every link has in this scene."""
        found = {"cluster.link.prefix": self.prefix} if self.prefix else {}
        if self.connection == INBOUND:
            found |= {"connection.mode": "INBOUND", "connector.token.sha256": token_sha256}
        if self.layout == TWO_SITES:
            found |= moving_groups(REMOTE_PREFIX)
        return found

    def granted(self, side, state_topic):
        """Return the permissions of an engine on its `local` cluster, or of a link on its `remote` one."""
        own = {
            Scope.STATE_TOPIC: [state_topic],
            Scope.EVENTS_TOPIC: [f"{state_topic}-events"],
            Scope.SET_ASIDE_TOPIC: [f"{state_topic}-set-aside"],
        }
        found = set()
        for right in filter(self._has, RIGHTS):
            is_of_topics = right.scope.resource_type.name == "TOPIC"
            names = own.get(right.scope, _TOPICS if is_of_topics else _GROUPS)
            if right.scope.value.startswith("the engine's"):
                names = [ENGINE_PREFIX]
            if right.side is Side[side.upper()]:
                found.update(rights.of(right, {right.scope: name}) for name in names)
        if self.permissions == REQUIRED:  # The manual asks for this in place of ALTER on the cluster.
            found.add((ResourceType.TRANSACTIONAL_ID, ENGINE_PREFIX, ResourcePatternType.PREFIXED, AclOperation.WRITE))
        return found

    def _has(self, right):
        if self.permissions == LISTED:
            return True
        # These features need permissions that are optional for the others, so no play of this scene uses them.
        return not right.has_substitute and right.feature not in (Feature.ACLS, Feature.SWITCHOVER)


SCENES = [Scene(*parts) for parts in itertools.product(CONNECTIONS, LAYOUTS, PERMISSIONS)]
# Registries do not depend on the permissions in Kafka.
SCENES += [Scene(schemas=REGISTRIES), Scene(INBOUND, PREFIXED, ALL, REGISTRIES)]


def moving_groups(remote_prefix):
    """Return the properties of a link whose groups move between two sites."""
    entry = {"name": "app-", "patternType": "PREFIXED", "filterType": "INCLUDE", "remotePrefix": remote_prefix}
    return {
        "consumer.offset.sync.enable": "true",
        "consumer.offset.group.filters": json.dumps({"groupFilters": [entry]}),
    }
