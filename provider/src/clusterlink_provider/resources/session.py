"""The session of one Terraform command: the engine, its links, and the names in the state and the plan.

Terraform calls the provider from many threads, so locks guard the names. The session reads the
lists of links and mirror topics only once, so a plan of 300 resources needs three requests. These
lists become outdated during apply. Use them only to refresh a state or to check a plan.
"""

import threading
from collections import Counter
from collections.abc import Callable, Hashable, Iterable
from contextlib import AbstractContextManager, nullcontext
from enum import Enum
from typing import Generic, TypeVar

from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient
from clusterlink_provider.engine_errors import try_read
from clusterlink_provider.framework.cty import Unknown
from clusterlink_provider.framework.diagnostics import DiagnosticError
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import Context, PlanContext
from clusterlink_provider.resources.activity import Activity
from clusterlink_provider.resources.equal_warnings import EqualWarnings
from clusterlink_provider.resources.planned_copies import PlannedCopies

T = TypeVar("T")


class _SharedFetch(Generic[T]):
    """A value that the first caller fetches for all others.

    If a fetch fails, all callers that waited for it get the same error. Otherwise each of them
    would fail after its own retries. A later call fetches again.
    """

    def __init__(self, fetch: Callable[[], T]) -> None:
        self._fetch = fetch
        self._lock = threading.Lock()
        self._values: list[T] = []
        self._failures: list[DiagnosticError] = []

    def get(self) -> T:
        seen = len(self._failures)
        with self._lock:
            if not self._values:
                if len(self._failures) > seen:
                    raise self._failures[-1]
                try:
                    self._values.append(self._fetch())
                except DiagnosticError as error:
                    self._failures.append(error)
                    raise
            return self._values[0]


class Planned(Enum):
    """What the plan does with an object in the state.

    Terraform forces a replacement for `-replace`, `replace_triggered_by` and a tainted object. The provider only sees
    that a create of the same name follows. A tainted object has no plan before that.
    """

    NO_CHANGE = 1
    UPDATE = 2
    REPLACEMENT = 3
    FORCED_REPLACEMENT = 4


class NamesInState:
    """The objects of one type that Terraform's state contains, and what the plan does with them."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._names: dict[str, Object] = {}
        self._plans: dict[str, Planned] = {}

    def add(self, state: Object) -> None:
        """Add an object in the state."""
        if isinstance(name := state.get("name"), str):
            with self._lock:
                self._names[name] = state

    def state_of(self, name: str) -> Object | None:
        """Return the stored state of an object, or None if the state did not contain it."""
        with self._lock:
            return self._names.get(name)

    def record_change(self, context: "PlanContext[Session]") -> None:
        """Record what a plan does with an object that stays in the configuration."""
        if context.prior is not None and context.planned is not None:
            change = Planned.NO_CHANGE if context.planned == context.prior else Planned.UPDATE
            self.record_plan(context.prior["name"], Planned.REPLACEMENT if context.replace else change)

    def record_plan(self, name: str, plan: Planned) -> None:
        """Record what the plan does with an object."""
        with self._lock:
            self._plans[name] = plan

    def planned(self, name: str) -> Planned | None:
        """Return what the plan does with an object, or None if it was not planned yet."""
        with self._lock:
            return self._plans.get(name)

    def contains(self, name: str) -> bool:
        """Return whether the state contained an object of this name.

        Terraform plans a replacement as a create, so this tells a replacement from a new object.
        """
        with self._lock:
            return name in self._names


class PlannedNames:
    """The names of the objects of one type that a plan creates and destroys.

    A replacement that keeps the name does not count.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._created: set[str] = set()
        self._destroyed: set[str] = set()

    def record(self, name: str, *, is_created: bool) -> bool:
        """Record a create or a destroy. Return whether the plan has the other one for the same name.

        Terraform plans both in parallel, so only the later one learns of the other.
        """
        own, other = (self._created, self._destroyed) if is_created else (self._destroyed, self._created)
        with self._lock:
            own.add(name)
            return name in other

    def creates_any(self, names: Iterable[str]) -> bool:
        """Return whether a create of one of these names was planned so far."""
        with self._lock:
            return not self._created.isdisjoint(names)

    def destroys(self, name: str) -> bool:
        """Return whether a destroy of this name was planned so far."""
        with self._lock:
            return name in self._destroyed


class Tally:
    """The number of times that something has happened, for each key."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._counts: Counter[Hashable] = Counter()

    def add(self, key: Hashable) -> int:
        """Count one more, and return the new number."""
        with self._lock:
            self._counts[key] += 1
            return self._counts[key]


class KnownLinks:
    """The links of the engine, together with the changes that this session plans."""

    def __init__(self, fetch: Callable[[], Iterable[v1.Link]]) -> None:
        self._existing: _SharedFetch[dict[str, v1.Link]] = _SharedFetch(lambda: {link.name: link for link in fetch()})
        self._lock = threading.Lock()
        # Prefixes by name of the links that this session will create. A prefix may still be
        # unknown.
        self._planned: dict[str, str | Unknown] = {}
        self._deleted: set[str] = set()
        self._updated: set[str] = set()
        self._with_new_mode: set[str] = set()
        self._applied: set[str] = set()

    def existing(self) -> dict[str, v1.Link]:
        """Return the links by name, without those that this session deletes."""
        links = self._existing.get()
        with self._lock:
            return {name: link for name, link in links.items() if name not in self._deleted}

    def get(self, name: str) -> v1.Link | None:
        """Return a link of the engine, even if this session deletes it."""
        return self._existing.get().get(name)

    def record_creation(self, name: str, prefix: str | Unknown) -> tuple[set[str], list[str]]:
        """Add a link that will be created.

        Returns:
            The names of all links after the apply, and the names of links with the same prefix that
            were added before. Terraform plans links in parallel, so only the later one of two
            conflicting links is reported.
        """
        existing = self.existing()
        with self._lock:
            self._planned.pop(name, None)
            prefixes = {**{other: link.topic_prefix for other, link in existing.items()}, **self._planned}
            self._planned[name] = prefix
            others = [other for other, taken in prefixes.items() if prefix and taken == prefix and other != name]
            return existing.keys() | self._planned.keys(), sorted(others)

    def record_deletion(self, name: str) -> None:
        """Record that a link is replaced or was deleted."""
        with self._lock:
            self._deleted.add(name)

    def record_update(self, name: str, mask: Iterable[str]) -> None:
        """Record that these fields of a link will be updated."""
        with self._lock:
            self._updated.add(name)
            if "mode" in mask:
                self._with_new_mode.add(name)

    def with_known_mode(self, name: str) -> v1.Link | None:
        """Return a link, or None if it does not exist or this session changes its mode."""
        link = self.existing().get(name)
        with self._lock:
            return None if name in self._with_new_mode else link

    def record_apply(self, name: str) -> None:
        """Record that a planned link was created or updated."""
        with self._lock:
            self._applied.add(name)

    def is_applied(self, name: str) -> bool:
        """Return whether this session has created or updated the link, so that it is not a plan any more."""
        with self._lock:
            return name in self._applied

    def is_unchanged(self, name: str) -> bool:
        """Return whether the link exists and this session does not change it.

        Only then are checks against it useful.
        """
        with self._lock:
            if name in self._planned or name in self._updated:
                return False
        return name in self.existing()

    def prefix_of(self, name: str) -> str | Unknown | None:
        """Return the prefix that a link will have, or None if the link is not known."""
        with self._lock:
            if name in self._planned:
                return self._planned[name]
        link = self.existing().get(name)
        return None if link is None else link.topic_prefix


class Session:
    """The connection to one engine, for one Terraform command.

    Attributes:
        client: Client of the engine.
        engine: Version, limits and local cluster of the engine.
        has_operators: Whether operators own failover and failback, so that no apply undoes their steps.
        problems_are_drift: Whether a problem of a link that needs a user makes its plan not empty.
        activity: Calls for mirror topics and routes that are running.
        links: Links of the engine, with the planned changes.
        link_names: Links in Terraform's state.
        mirror_names: Mirror topics in Terraform's state.
        replaced_mirrors: Those of them that the plan replaces by one with another name.
        route_names: Routes in Terraform's state.
        planned_links: Links that the plan creates and destroys.
        planned_mirrors: Mirror topics that the plan creates and destroys.
        planned_routes: Routes that the plan creates and destroys.
        planned_copies: Topics that the plan copies from their start.
        planned_stops: Number of promotes and failovers that the plan has had so far, by link and status.
        cutover_warnings: Number of promotes of the plan that have had a cause for a warning, by link and cause.
        plan_errors: Number of times that a limit of the whole plan was exceeded, so that it is reported once.
        operator_warnings: Number of resources that had a reason to warn of what operators did, by link.
        problem_warnings: Number of resources that have looked for the problems of their link, by link.
        problem_carriers: Number of mirror topics that could carry these problems as drift, by link.
        equal_warnings: Warnings of mirror topics, so that equal ones are shown once.
        replacing_sources: Source topics of the mirror topics that replace others.
        missing_sources: Number of source topics that the plan has not found, by link.
        missed_arrivals: Kinds of objects for which an apply has waited in vain. See `late_arrivals`.
    """

    def __init__(
        self, client: EngineClient, engine: v1.Engine, *, has_operators: bool = False, problems_are_drift: bool = False
    ) -> None:
        self.client = client
        self.engine = engine
        self.has_operators, self.problems_are_drift = has_operators, problems_are_drift
        self.activity = Activity(client.wait)
        self.missed_arrivals: set[str] = set()
        self.links = KnownLinks(client.list_links)
        self.link_names = NamesInState()
        self.mirror_names = NamesInState()
        self.replaced_mirrors = NamesInState()
        self.route_names = NamesInState()
        self.planned_links = PlannedNames()
        self.planned_mirrors = PlannedNames()
        self.planned_routes = PlannedNames()
        self.planned_copies = PlannedCopies(client)
        self.planned_stops = Tally()
        self.cutover_warnings = Tally()
        self.plan_errors = Tally()
        self.missing_sources = Tally()
        self.operator_warnings = Tally()
        self.problem_warnings, self.problem_carriers = Tally(), Tally()
        self.equal_warnings = EqualWarnings(self.activity)
        self.replacing_sources: set[object] = set()
        self._mirror_topics: _SharedFetch[dict[tuple[str, str], v1.MirrorTopic]] = _SharedFetch(
            lambda: {(topic.link, topic.name): topic for topic in client.list_mirror_topics()}
        )
        self._routes = _SharedFetch(client.list_routes)
        self._status = _SharedFetch(client.get_status)

    def status(self) -> v1.Status:
        """Return what needs attention, as this session has first read it."""
        return self._status.get()

    def read_link(self, name: str) -> v1.Link | None:
        """Return a link from the list that this session has read, or None if it does not exist.

        A link that is not in the list is requested by name, because Terraform must only forget a
        link if the engine says that it does not exist.
        """
        link = self.links.get(name)
        if link is None:
            return self.client.get_link(name)
        return self.client.require_link(link, name, f"read the link {name}")

    def read_mirror_topic(self, name: str, link: str) -> v1.MirrorTopic | None:
        """Return a mirror topic in the same way."""
        topic = self._mirror_topics.get().get((link, name))
        if topic is None:
            return self.client.get_mirror_topic(name, link)
        return self.client.require_mirror_topic(topic, name, link, f"read the mirror topic {name}")

    def mirror_topics_of(self, link: str) -> list[v1.MirrorTopic]:
        """Return the mirror topics of a link from the list that this session has read, sorted by name."""
        return sorted(
            (topic for topic in self._mirror_topics.get().values() if topic.link == link), key=lambda topic: topic.name
        )

    def routes_of(self, link: str) -> list[v1.Route]:
        """Return the routes of a link from the list that this session has read, sorted by name."""
        return [route for route in self._routes.get() if route.link == link]

    def cluster(self, link: str, *, is_remote: bool) -> str:
        """Return one cluster of a link for a message, with its id if that is known."""
        found = try_read(lambda: self.links.get(link)) if is_remote else None
        remote_id = "" if found is None else found.remote_cluster.cluster_id
        side, cluster_id = ("remote", remote_id) if is_remote else ("local", self.engine.local_cluster_id)
        return f"the {side} cluster (id {cluster_id})" if cluster_id else f"the {side} cluster"


def running(context: Context[Session]) -> AbstractContextManager[None]:
    """Count a call for a mirror topic or a route as running, for the calls that wait for those."""
    return nullcontext() if context.session is None else context.session.activity.running()


def require(context: Context[Session]) -> Session:
    """Return the session for a call that needs one.

    Raises:
        DiagnosticError: The provider's configuration is not known yet.
    """
    if context.session is None:
        raise DiagnosticError.of(
            "Provider not configured",
            "The provider's `endpoint`, `token` or `tls` is not known yet. Use values that do not depend on other resources, "
            "or apply those resources first with -target.",
        )
    return context.session
