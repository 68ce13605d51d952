"""The schema registries of both sites in a play, and invariant 8: each record can be read at each site that has it."""

from tests.operators.snapshot import LOCAL, REMOTE, Violation
from tests.support.fake_registry import FakeRegistry, RefusalError
from tests.support.registries import avro


class Registries:
    """Two registries, and the schema of each record. Applications call them directly, so a cut network spares them."""

    def __init__(self, stack):
        self.servers = {side: stack.enter_context(FakeRegistry()) for side in (REMOTE, LOCAL)}
        self._schemas = {}

    def link_properties(self, interval_ms):
        urls = {f"schema.sync.{side}.url": server.url for side, server in self.servers.items()}
        return urls | {"schema.sync.ms": interval_ms}

    def register(self, place, records, snapshot):
        """Give records a new schema in the registry of their site. The topics of the link's applications need that."""
        used = {mirror.place if mirror.is_stopped else mirror.source for mirror in snapshot.mirrors.values()}
        if place.side == LOCAL and place not in used:
            return
        schema = avro("Record", f"f{len(self._schemas)}")
        try:
            stored = self.servers[place.side].schemas.register(f"{place.name}-value", {"schema": schema})
        except RefusalError as error:
            raise Violation(8, "an application cannot register a schema", f"{place}: {error}") from error
        self._schemas.update(dict.fromkeys(records, (stored["id"], schema)))

    def unreadable(self, snapshot):
        """Yield violations for the records of mirror topics whose schemas a registry lacks, while the link can copy."""
        if snapshot.link is None or snapshot.link.paused or snapshot.is_cut or REMOTE not in snapshot.running:
            return
        for place in (place for mirror in snapshot.mirrors.values() for place in (mirror.source, mirror.place)):
            for record in snapshot.records(place) & self._schemas.keys():
                number, schema = self._schemas[record]
                if (found := self._schema(place.side, number)) != schema:
                    yield Violation(
                        8, "a record is unreadable", f"{place} has {record}, whose id {number} means {found}"
                    )

    def locked_out(self, snapshot):
        """Yield a violation if applications have moved to a registry that refuses their schemas."""
        has_moved = any(mirror.place.side == LOCAL and mirror.is_stopped for mirror in snapshot.mirrors.values())
        if has_moved and self.servers[LOCAL].schemas.mode_of("") != "READWRITE":
            yield Violation(8, "the local registry stays locked", "a mirror topic is stopped")

    def _schema(self, side, number):
        try:
            return self.servers[side].schemas.by_id(number)["schema"]
        except RefusalError:
            return None
