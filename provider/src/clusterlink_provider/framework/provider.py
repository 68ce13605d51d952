"""The interfaces that a provider implements, and the context of each call.

A context contains the input of a call and collects its result. Update `context.state` immediately
after each change of the real object, because Terraform stores this state even if the call fails
afterwards.
"""

import threading
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Generic, Protocol, TypeVar

from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.identity import Identity
from clusterlink_provider.framework.paths import Path
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.schema import Schema

# The session that ConfigureProvider creates for all later calls. It is None while the provider's
# configuration is unknown.
S = TypeVar("S")


@dataclass(slots=True)
class Context(Generic[S]):
    """Context of every call: the session, and the messages for the user."""

    session: S | None
    diagnostics: Diagnostics = field(default_factory=Diagnostics)


@dataclass(slots=True)
class StateContext(Context[S]):
    """Context of a read. Set `state` to None if the object no longer exists.

    `knows_place` says that the state was written with the same provider's configuration, as far as an identity shows it.
    """

    knows_place: bool = False
    state: Object | None = None
    private: dict[str, Any] = field(default_factory=dict)


@dataclass(slots=True)
class PlanContext(Context[S]):
    """Context of a plan.

    The framework fills `planned` and `replace`, and the resource may change both.

    `prior` is None for a create, `planned` is None for a destroy.

    Terraform plans each change again when it applies it, and since version 1.16 says so
    (`is_applied`). Do not report an error then if the create reports it too: it would end the apply
    before Terraform restores an object that `create_before_destroy` has set aside, and the next
    apply would destroy that object.

    `is_destroying` says that the command is known to be a destroy, and no plan of a configuration.
    """

    prior: Object | None = None
    config: Object = field(default_factory=dict)
    planned: Object | None = None
    is_applied: bool = False
    is_destroying: bool = False
    replace: set[Path] = field(default_factory=set)
    private: dict[str, Any] = field(default_factory=dict)


@dataclass(slots=True)
class ApplyContext(Context[S]):
    """Context of an apply. `state` starts as the prior state; the resource updates it after each step."""

    prior: Object | None = None
    planned: Object = field(default_factory=dict)
    config: Object = field(default_factory=dict)
    state: Object | None = None
    private: dict[str, Any] = field(default_factory=dict)


@dataclass(slots=True)
class ActionContext(Context[S]):
    """Context of an operation. `cancelled` is set when Terraform does not wait for its end any more."""

    cancelled: threading.Event = field(default_factory=threading.Event)


@dataclass(frozen=True, slots=True)
class Found:
    """An existing object that a search has found, with a name for people."""

    display_name: str
    state: Object


class Resource(Protocol[S]):
    """A resource type."""

    type_name: str
    schema: Schema
    identity: Identity

    def validate(self, config: Object, diagnostics: Diagnostics) -> None:
        """Check rules between attributes. Parts of the configuration may be unknown."""

    def record_existing(self, session: S, state: Object) -> None:
        """Record that Terraform's state contains an object, before the object is read or planned."""

    def read(self, context: StateContext[S]) -> None:
        """Update the state from the real object."""

    def plan(self, context: PlanContext[S]) -> None:
        """Apply the resource's own rules to a plan."""

    def create(self, context: ApplyContext[S]) -> None:
        """Create the object."""

    def update(self, context: ApplyContext[S]) -> None:
        """Update the object in place."""

    def delete(self, context: ApplyContext[S]) -> None:
        """Delete the object. An object that no longer exists is not an error."""

    def import_state(self, identifier: str, diagnostics: Diagnostics) -> Object:
        """Return a minimal state for the id of an import. `read` completes it."""

    def import_identity(self, session: S, identity: Object, diagnostics: Diagnostics) -> Object:
        """Return a minimal state for the identity of an import. `read` completes it."""

    def identify(self, session: S, state: Object) -> Object:
        """Return the identity of an object. Parts of it may be unknown or null, as in the state."""

    def chosen(self, session: S | None, state: Object) -> Object:
        """Return the computed values that a configuration must set, because a plan would change them otherwise."""


class DataSource(Protocol[S]):
    """A data source type."""

    type_name: str
    schema: Schema

    def read(self, context: Context[S], config: Object) -> Object:
        """Return the data for a configuration without unknown values."""


class ListResource(Protocol[S]):
    """A search for the objects of a resource type. Both have the same type name.

    `schema` describes the `config` block of a `list` block.
    """

    type_name: str
    schema: Schema

    def find(self, context: Context[S], config: Object) -> Sequence[Found]:
        """Return all objects that match a configuration without unknown values."""


class Action(Protocol[S]):
    """An operation that is not part of any object's state."""

    type_name: str
    schema: Schema

    def validate(self, config: Object, diagnostics: Diagnostics) -> None:
        """Check rules between attributes. Parts of the configuration may be unknown."""

    def plan(self, context: Context[S], config: Object) -> None:
        """Report what the operation would do. Parts of the configuration may be unknown."""

    def invoke(self, context: ActionContext[S], config: Object) -> Iterator[str]:
        """Perform the operation, and yield messages about its progress.

        End soon after `context.cancelled` was set, because nothing else ends the operation.
        """


class Provider(Protocol[S]):
    """A provider with its configuration schema and everything that it offers, by type name."""

    schema: Schema
    resources: Mapping[str, Resource[S]]
    data_sources: Mapping[str, DataSource[S]]
    list_resources: Mapping[str, ListResource[S]]
    actions: Mapping[str, Action[S]]

    def configure(self, config: Object, diagnostics: Diagnostics) -> S | None:
        """Start a session, or return None without an error if the configuration is not known yet."""

    def stop(self, session: S) -> None:
        """Stop retrying, because the user asked Terraform to stop."""
