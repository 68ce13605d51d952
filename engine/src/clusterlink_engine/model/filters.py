"""Filters for names: LITERAL, PREFIXED or REGEX, and INCLUDE or EXCLUDE. EXCLUDE takes precedence."""

from collections.abc import Callable, Collection, Iterable
from typing import Literal, NamedTuple

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.model.patterns import matcher
from clusterlink_engine.model.stored import Stored
from clusterlink_proto.link.filters import ANY, FILTER_TYPES, PATTERN_TYPES, mistake_in


class Filter(Stored):
    """Filter for names. The name `*` with LITERAL matches every name. A REGEX must match the whole name."""

    name: str
    pattern_type: Literal["LITERAL", "PREFIXED", "REGEX"] = "LITERAL"
    filter_type: Literal["INCLUDE", "EXCLUDE"] = "INCLUDE"
    remote_prefix: str = ""
    """Only for groups that move between two active sites. See `model.two_sites`."""


def select(filters: Collection[Filter], names: Iterable[str]) -> list[str]:
    """Return the names that a filter includes and no filter excludes, in the order of `names`.

    If a cluster determines the number of names, call this in a thread. It takes about a microsecond
    for each name, regardless of the number of filters. Patterns are compiled in each call, so pass all names at once.
    """
    includes, excludes = (_Names.of(entry for entry in filters if entry.filter_type == kind) for kind in FILTER_TYPES)
    return [name for name in names if includes.have(name) and not excludes.have(name)]


class _Names(NamedTuple):
    """Names, prefixes and patterns of all filters of one type."""

    literals: frozenset[str]
    prefixes: tuple[str, ...]
    matches: Callable[[str], bool]

    @classmethod
    def of(cls, filters: Iterable[Filter]) -> "_Names":
        by_type: dict[str, set[str]] = {kind: set() for kind in PATTERN_TYPES}
        for entry in filters:
            by_type[entry.pattern_type].add(entry.name)
        literals, prefixes, patterns = (by_type[kind] for kind in PATTERN_TYPES)
        return cls(frozenset(literals), ("",) if ANY in literals else tuple(prefixes), matcher(patterns))

    def have(self, name: str) -> bool:
        return name in self.literals or name.startswith(self.prefixes) or self.matches(name)


def named(filters: Collection[Filter]) -> set[str]:
    """Return the names that the filters select literally."""
    names = (entry.name for entry in filters if entry.pattern_type == "LITERAL" and entry.name != ANY)
    return set(select(filters, names))


def remote_prefixes(filters: Collection[Filter], groups: Collection[str]) -> dict[str, str]:
    """Return those of some groups that move between two sites, with the prefix that local topics have at the other one."""
    excludes = [entry for entry in filters if entry.filter_type == "EXCLUDE"]
    return {
        name: entry.remote_prefix
        for entry in filters
        if entry.remote_prefix
        for name in select([entry, *excludes], groups)
    }


def written(entry: Filter) -> str:
    """Return the name of a filter as the command line writes it."""
    return f"{entry.name}*" if entry.pattern_type == "PREFIXED" else entry.name


def patterns_of(filters: Iterable[Filter]) -> list[str]:
    """Return the regular expressions of the filters."""
    return [entry.name for entry in filters if entry.pattern_type == "REGEX"]


def make_filter(name: str, pattern_type: str, filter_type: str, field: str, *, of_topics: bool = False) -> Filter:
    """Create a filter from the fields of a request. Empty types mean LITERAL and INCLUDE.

    Args:
        name: Name, beginning of names, `*`, or a regular expression, which `model.specs` checks.
        pattern_type: LITERAL, PREFIXED, REGEX, or empty.
        filter_type: INCLUDE, EXCLUDE, or empty.
        field: Field of the request that an error refers to.
        of_topics: Whether the filter selects topics, whose names allow fewer characters than other
            names.

    Raises:
        InvalidArgumentError: The name is missing or cannot match anything, or a type is unknown.
    """
    if not name:
        raise InvalidArgumentError('A filter needs a name; use "*" to match every name.', field=field)
    for value, known in ((pattern_type, PATTERN_TYPES), (filter_type, FILTER_TYPES)):
        if value and value not in known:
            raise InvalidArgumentError(
                f'A filter has the unknown type "{value}"; use {", ".join(known[:-1])} or {known[-1]}.', field=field
            )
    made = Filter.model_validate(
        {"name": name, "pattern_type": pattern_type or "LITERAL", "filter_type": filter_type or "INCLUDE"}
    )
    if mistake := mistake_in(name, made.pattern_type, of_topics=of_topics):
        raise InvalidArgumentError(mistake, field=field)
    return made


def check_filters(filters: Collection[Filter], field: str) -> None:
    """Raise InvalidArgumentError if no filter includes anything, because that is most likely a mistake."""
    if not any(entry.filter_type == "INCLUDE" for entry in filters):
        raise InvalidArgumentError(
            "The feature is enabled, but no filter of type INCLUDE selects names; add one, for example with the "
            'name "*".',
            field=field,
        )
