"""Invariant 2: a topic has the settings that its owner chose, apart from the documented ones of a mirror.

Invariant 7: after a promote or a failback, its explicit settings are those that its owner set. The only others are the
defaults of the other cluster that differ from those of its own, because the topic would change without them.

The rules are those of the pages "Settings of mirror topics" and "Fail back", and use no code of the engine.
"""

from tests.operators.snapshot import LOCAL, REMOTE, Violation

RETENTION, POLICY, MAX_BYTES = "retention.ms", "cleanup.policy", "max.message.bytes"

_FORCED = {
    "compression.type": "producer",
    "message.timestamp.type": "CreateTime",
    MAX_BYTES: "2147483647",
    RETENTION: "-1",
    "retention.bytes": "-1",
}
_LIMITS = (RETENTION, "retention.bytes")
_ALWAYS_SYNCED = (POLICY, MAX_BYTES, "message.timestamp.type")
_MARK = "message.timestamp.after.max.ms"  # On a mirror it has one of many large values.
_BLOCKED = "78"

# Defaults of all settings that are compared. Seeding changes the last four for a while.
_KAFKA = {
    POLICY: "delete",
    MAX_BYTES: "1048588",
    "retention.bytes": "-1",
    _MARK: "3600000",
    "segment.ms": "604800000",
    "delete.retention.ms": "86400000",
    "min.compaction.lag.ms": "0",
    "min.cleanable.dirty.ratio": "0.5",
}
_DEFAULTS = {
    REMOTE: _KAFKA | {RETENTION: "-1", "compression.type": "producer", "message.timestamp.type": "CreateTime"},
    LOCAL: _KAFKA | {RETENTION: "604800000", "compression.type": "gzip", "message.timestamp.type": "LogAppendTime"},
}

_SEGMENT_BYTES = {REMOTE: str(256 << 20), LOCAL: str(64 << 20)}


class Choices:
    """What the owner of one topic has chosen.

    Attributes:
        values: Values that each setting may have in a normal topic. There are several if the source has changed one,
            because a failover can come before the change is copied.
        role: "normal", "mirror", or "detached", which keeps the settings of a mirror.
        retention: Retention that it has as a mirror. Empty if it deletes records when its source does.
        named: Settings that must be explicit in a normal topic, because its owner has set them.
        may_name: Settings that may be explicit. None if any may, as after a failover.
    """

    def __init__(self, side, chosen=None):
        self._side = side
        self.values = {} if chosen is None else {name: {(_DEFAULTS[side] | chosen)[name]} for name in _DEFAULTS[side]}
        self.role = "normal"
        self.retention = {}
        self.named, self.may_name = set(chosen or ()), set(chosen or ())
        self._owned, self._named_at_source = set(chosen or ()), set()
        self._is_kept = self._is_blocked = False
        self._has_owner = True  # A detached mirror that becomes a source has settings that no owner has chosen.
        self._wish = 0
        self._unsynced, self._latest = {}, {}
        self._longer = set()  # Retentions of its source that replace a shorter default at a failover.

    @property
    def follows(self):
        """Whether the topic deletes records when its source does."""
        return self.role == "mirror" and not self.retention

    @property
    def is_compacted(self):
        return any("compact" in policy for policy in self.values.get(POLICY, ()))

    @property
    def shortest_ms(self):
        """Age after which Kafka may delete records, or None."""
        if not any("delete" in policy for policy in self.values.get(POLICY, ())):
            return None
        values = (self.values if self.role == "normal" else self.retention).get(RETENTION, ())
        return min((int(value) for value in values if value != "-1"), default=None)

    def choose(self, name, value):
        """Note that a client has changed a setting. The engine undoes that on a mirror."""
        self.values[name] = {value} | (self.values.get(name, set()) if self.role == "mirror" else set())
        self._owned.add(name)
        if self.may_name is not None:
            self.may_name.add(name)
        # The engine may have set the same value, so that the owner's choice leaves no trace.
        if self.role == "normal" and all(value != defaults[name] for defaults in _DEFAULTS.values()):
            self.named.add(name)

    def be_mirror(self, mirror, source, include):
        """Note that the topic is the mirror of a topic with the choices `source`, and syncs the settings `include`."""
        synced = {name for name in _DEFAULTS[LOCAL] if not include or name in (*include, *_ALWAYS_SYNCED)}
        wish = mirror.message.retention_ms if self._side == LOCAL else 0
        if self.role == "normal" and self.values:
            self._unsynced = {name: set(values) for name, values in self.values.items() if name not in synced}
            for name in self._unsynced if self.may_name is None else ():  # It has these only from before its failover.
                self._unsynced[name].add(_DEFAULTS[self._side][name])
            self._is_kept = self._keeps_retention(mirror, source, wish)
            self.retention = {name: self.values[name] for name in _LIMITS} if self._is_kept else {}
        elif wish != self._wish and (wish or self.role == "mirror"):
            self._is_kept = False
        elif mirror.has_kept_retention and not self._is_kept and self.values:  # A restore decides that later.
            self._is_kept, self.retention = True, {name: self.values[name] for name in _LIMITS}
        if not self._is_kept:
            self.retention = {RETENTION: {str(wish)}, "retention.bytes": {"-1"}} if wish else {}
        self.role, self._wish, self._is_blocked = "mirror", wish, False
        self._has_owner &= source._has_owner
        self._owned |= source._owned | mirror.message.config.keys() | self.retention.keys()
        self._named_at_source = source.named & synced
        self._latest = {name: set(source.values[name]) for name in synced if name in source.values}
        for name, default in _DEFAULTS[self._side].items():
            own = (
                {mirror.message.config[name]} if name in mirror.message.config else self._unsynced.get(name, {default})
            )
            self.values[name] = self.values.get(name, set()) | self._latest.get(name, set() if name in synced else own)
        if self._side == LOCAL and RETENTION not in (*synced, *mirror.message.config):
            default = int(_DEFAULTS[LOCAL][RETENTION])
            self._longer |= {value for value in source.values.get(RETENTION, ()) if not 0 <= int(value) <= default}
        self.values |= self.retention
        self._latest |= self.retention

    def _keeps_retention(self, mirror, source, wish):
        if wish:
            return wish > 0 and any(not 0 <= int(value) <= wish for value in self.values[RETENTION])
        # With equal retentions the engine may keep it or not, and has to do what it says.
        return mirror.has_kept_retention or any(not self.values[name] & source.values[name] for name in _LIMITS)

    def be_normal(self, *, is_orderly=True, is_blocked=False):
        """Note that producers own the topic. After an orderly stop it has the latest settings of its source."""
        if self.role == "mirror" and is_orderly:
            self.values |= self._latest
        elif self.role == "mirror" and not self.retention:
            self.values[RETENTION] |= self._longer
        if self.role == "mirror":
            self.named |= self._named_at_source if is_orderly else set()
            self.may_name = set(self._owned) if is_orderly else None
        self._has_owner &= self.role != "detached"
        self.role, self._is_blocked = "normal", is_blocked

    def be_alone(self):
        """Note that no mirror topic refers to the topic. A producer block stays, as the preview of a deletion says."""
        if self.role == "mirror":
            self.role = "detached"
        if self._is_blocked:
            self._is_blocked = False
            self.choose(MAX_BYTES, _BLOCKED)

    def compare(self, place, settings):
        """Yield a violation for each setting that the topic should not have. A mirror must be up to date."""
        if not self._has_owner:
            return
        if self.role == "normal":
            wanted = self.values | ({MAX_BYTES: {_BLOCKED}} if self._is_blocked else {})
        else:
            wanted = self.values | self._latest | {name: {value} for name, value in _FORCED.items()}
            wanted |= {} if self.values[POLICY] == {"compact"} else self.retention
            del wanted[_MARK]
        for name, values in wanted.items():
            if settings[name] not in values:
                detail = f"{place} ({self.role}) has {name}={settings[name]}, not {' or '.join(sorted(values))}"
                yield Violation(2, f"wrong {name}", detail)

    def compare_explicit(self, place, explicit):
        """Yield a violation if a normal topic has other explicit settings than its owner has set."""
        if self.may_name is None or self._is_blocked or not self._has_owner:
            return
        other = LOCAL if self._side == REMOTE else REMOTE
        own, carried = ({**_DEFAULTS[side], "segment.bytes": _SEGMENT_BYTES[side]} for side in (self._side, other))
        needed = {name for name, value in explicit.items() if value == carried.get(name) != own.get(name)}
        if pinned := explicit.keys() - self.may_name - needed:
            yield Violation(7, "settings are pinned", f"no owner has set these settings of {place}: {sorted(pinned)}")
        if dropped := self.named - explicit.keys():
            yield Violation(7, "settings are dropped", f"{place} has defaults for {sorted(dropped)}")

    def confirm(self, settings):
        """Note which of several allowed values a normal topic has got."""
        if self.role == "normal":
            self.values |= {name: {settings[name]} for name, values in self.values.items() if settings[name] in values}
