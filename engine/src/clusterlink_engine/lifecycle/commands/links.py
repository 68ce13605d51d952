"""Commands for links: create, update, pause, resume and delete."""

import asyncio
import logging
from collections.abc import AsyncIterator, Collection, Mapping
from contextlib import asynccontextmanager, nullcontext
from uuid import uuid4

from clusterlink_engine.admin import own_producer
from clusterlink_engine.base.aio import CallerTurns
from clusterlink_engine.base.errors import (
    AlreadyExistsError,
    FailedPreconditionError,
    InvalidArgumentError,
    LimitExceededError,
)
from clusterlink_engine.base.printable import command_line, counted, some_of
from clusterlink_engine.lifecycle.commands.mirror_topics import check_not_protected
from clusterlink_engine.lifecycle.commands.remote_contact import RemoteContact, new_producer_id
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.steps.producer_blocks import log_kept_block
from clusterlink_engine.model import schema_links
from clusterlink_engine.model.active_side import OlderTopics, following
from clusterlink_engine.model.links import Direction, Link, LinkMode, LinkSpec, RemoteCluster
from clusterlink_engine.model.mirrors import FormerMirror, Phase
from clusterlink_engine.model.protection import check_link_change
from clusterlink_engine.model.recipients import new_recipient, new_way, with_registry_secrets
from clusterlink_engine.model.renaming import check_acl_sync
from clusterlink_engine.model.schema_sync import places_of
from clusterlink_engine.model.secret_fields import secrets_of
from clusterlink_engine.model.specs import check_certificates, check_link
from clusterlink_engine.model.start_offsets import record_name
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.topic_settings import synced_names
from clusterlink_engine.schemas.contact import check_registries
from clusterlink_engine.security.proxy import to_connectors
from clusterlink_engine.settings import Limits
from clusterlink_engine.state.keyring import HOW_TO_MAKE_ONE
from clusterlink_engine.state.records import key_of
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_proto.link.table import CHANGEABLE

log = logging.getLogger(__name__)

_CONTACTED = "The remote cluster accepted the connection. Permissions were not checked."
_NOT_CONTACTED = (
    "The remote cluster was not contacted, because the connection does not change. Permissions were not checked."
)
_NOT_REACHED = "The remote cluster could not be reached, so credentials and permissions were not checked."

_NOT_CONNECTED = "The remote cluster was not contacted, because `clusterlink connect` cannot have connected yet."

_SASL, _TLS, _PROXY = "remote_cluster.sasl", "remote_cluster.tls", "remote_cluster.proxy"
_SCHEMAS = "schema_sync"


class Links:
    """Commands for the links of the local cluster."""

    def __init__(self, context: LeaderContext, local: Cluster, limits: Limits, contact: RemoteContact) -> None:
        self._state, self._local_worker, self._processes = context
        self._local = local
        self._contact = contact
        self._limits = limits
        self._turns = CallerTurns()
        self._registry_warnings: dict[str, list[str]] = {}

    def take_registry_warnings(self, name: str) -> list[str]:
        """Return what the last command for a link has found wrong with its schema registries, although it has succeeded."""
        return self._registry_warnings.pop(name, [])

    async def create(self, spec: LinkSpec, client_token: str, *, validate_only: bool, replaces: str = "") -> Link:
        """Create a link. With `validate_only`, only check the request, without contacting a cluster.

        Args:
            spec: Settings of the link.
            client_token: Token of the request. A repeated request returns the same link.
            validate_only: Only check the request.
            replaces: Name of a link that the caller deletes next. Until then, both exist, so the
                limit of links is doubled.

        Raises:
            RequestError: The request is invalid, a limit is reached, or the name is taken.
            KafkaError: A cluster could not be reached. Nothing was stored.
        """
        wanted = await self.validated(spec)
        async with self._state.locked("link", spec.name, validate_only=validate_only):
            existing = self._state.links.get(spec.name)
            if existing is not None and client_token and existing.client_token == client_token:
                return existing
            self._check_available(spec, replaces)
            self._check_connector(spec)
            self._check_secrets(wanted)
            if validate_only:
                return wanted
            link = wanted.model_copy(update={"link_id": uuid4().hex, "client_token": client_token})
            others: list[OlderTopics] = []
            if spec.connection_mode == "INBOUND":  # A connector is refused until its link exists.
                link = _before_contact(link)
            else:
                link, others = await self._contact.first_contact(link)
            warnings = await check_registries(link, None)
            link = link.model_copy(update={"producer_id": await own_producer.init_producer_id(self._local)})
            await self._state.write(link, *others, guard=lambda: self._check_available(spec, replaces))
        self._registry_warnings[link.name] = warnings
        log.info("link %s to cluster %s created", link.name, link.remote.cluster_id or "of its connectors")
        return link

    async def validated(self, spec: LinkSpec) -> Link:
        """Return a link that is not stored and has no ids yet.

        Raises:
            InvalidArgumentError: A value of the link is invalid.
        """
        await self._check(spec)
        return Link(**{**dict(spec), "link_id": "", "producer_id": -1})

    async def update(self, spec: LinkSpec, fields: Collection[str], *, validate_only: bool) -> Link:
        """Change some fields of a link.

        Args:
            spec: Name of the link and the new values. Fields that are not listed in `fields` are
                ignored.
            fields: Names from `CHANGEABLE`.
            validate_only: Only check the request.

        Raises:
            RequestError: The request is invalid, or would send a stored secret to a server for which
                it was not provided.
            KafkaError: The remote cluster could not be reached at its new address. Nothing was
                changed.
        """
        async with self._state.locked("link", spec.name, validate_only=validate_only):
            link = self._state.link(spec.name)
            changed = _merged(link, spec, fields)
            _check_mode(link, changed.mode)
            self._check_cluster(link, changed)
            await self._check(changed, link)
            check_link_change(link, changed, self._state.routes.values())
            self._check_overrides(changed)
            check_acl_sync(changed, self._state.mirrors_of(link.name))
            self._check_schema_sync(changed, link)
            self._check_connector(changed, link)
            self._check_secrets(changed, fields)
            if _SASL not in fields:
                _check_recipient(link, changed.remote)
            if _SCHEMAS not in fields:
                _check_registry_recipient(link, changed.remote)
            if validate_only:
                return changed
            changed, _ = await self.try_out(changed, link, fields)
            if changed == link:
                return link
            is_another = changed.remote.cluster_id != link.remote.cluster_id
            if is_another and link.remote_producer_id >= 0:
                # The new cluster may give the earlier id to another client.
                changed = changed.model_copy(update={"remote_producer_id": await new_producer_id(changed)})

            def check_again() -> None:
                self._check_cluster(link, changed)
                check_acl_sync(changed, self._state.mirrors_of(link.name))
                self._check_schema_sync(changed, link)

            # A new cluster has none of the synchronized ACLs, which would look as if its owner had revoked them all.
            gone = [key_of("acls", link.name)] if is_another and link.name in self._state.acls else []
            leaves_registry = link.schema_sync and places_of(changed.schema_sync) != places_of(link.schema_sync)
            if leaves_registry:
                gone.append(key_of("modes", link.name))
            async with self._without_registries(link) if leaves_registry else nullcontext():
                await self._state.write(changed, gone=gone, guard=check_again)
            if changed.paused and not link.paused:
                for mirror in self._state.mirrors_of(link.name):
                    await self._processes.wait_until_stopped(mirror.name)
            self._local_worker[link.name].run_syncs_now()
        log.info("link %s updated", link.name)
        return changed

    async def try_out(self, link: Link, stored: Link | None, fields: Collection[str]) -> tuple[Link, str]:
        """Contact the remote cluster as the creation or update of a link does.

        Args:
            link: Link that `create` or `update` has validated.
            stored: Link before the update. None for a new link.
            fields: Fields of the update.

        Returns:
            Link with the id of its remote cluster, and sentences about what was checked.

        Raises:
            FailedPreconditionError: The cluster cannot be reached, refuses the credentials, or is the wrong one.
            KafkaError: The cluster rejects a request.
        """
        link, note = await self._try_cluster(link, stored, fields)
        self._registry_warnings[link.name] = await check_registries(link, stored)
        return link, note

    async def _try_cluster(self, link: Link, stored: Link | None, fields: Collection[str]) -> tuple[Link, str]:
        hashed = link.remote.connector_token_sha256
        if hashed and (stored is None or not stored.has_made_contact):
            return _before_contact(link), _NOT_CONNECTED
        if stored is not None and hashed != stored.remote.connector_token_sha256:
            is_another = link.remote.cluster_id != stored.remote.cluster_id
            return _before_contact(link) if is_another else link, _NOT_CONNECTED
        if stored is None or link.remote != stored.remote:
            remote = await self._contact.with_cluster_id(link, is_first=stored is None)
            return link.model_copy(update={"remote": remote}), _CONTACTED
        if not {_SASL, _TLS, _PROXY}.intersection(fields):
            return link, _NOT_CONTACTED
        return link, _CONTACTED if await self._contact.try_credentials(link) else _NOT_REACHED

    def _check_schema_sync(self, spec: LinkSpec, stored: Link | None = None, replaces: str = "") -> None:
        """Raise FailedPreconditionError if a new or changed schema sync would not be the only one."""
        if stored is None or spec.schema_sync != stored.schema_sync:
            others = [link for link in self._state.links.values() if link.name != replaces]
            schema_links.check_link(spec, others, self._state.mirrors_of(spec.name))

    @asynccontextmanager
    async def _without_registries(self, link: Link) -> AsyncIterator[None]:
        """Give the schema registries of a link their modes back, while the caller stores it without them."""
        runtime = self._local_worker.find(link.name)
        served = [other for other in self._state.links.values() if schema_links.copies_schemas_of(link, other)]
        async with runtime.schema_sync.released() if runtime and link.schema_sync else nullcontext("") as warning:
            yield
        warnings = [warning] if warning else []
        if names := [other.name for other in served if other.name != link.name and not self._state.schema_link(other)]:
            warnings.append(
                f"The link has also copied the schemas for {some_of(names)}. Give `schema_sync` to one of those."
            )
        if warnings:
            self._registry_warnings.setdefault(link.name, []).extend(warnings)

    def _check_connector(self, spec: LinkSpec, stored: Link | None = None) -> None:
        """Raise RequestError if a new token of a link could not be used, or would also work for another link."""
        hashed, at = spec.remote.connector_token_sha256, "link.remote_cluster.connector_token_sha256"
        if not hashed or (stored is not None and stored.remote.connector_token_sha256 == hashed):
            return
        if (way := to_connectors(hashed)) is None or way.is_closed:
            text = "The engine accepts no connectors, so the link cannot be INBOUND; set api.connector_listen in its settings."
            raise FailedPreconditionError(text, field="link.connection_mode", reason="NO_CONNECTOR_LISTENER")
        for other in self._state.links.values():
            if other.name != spec.name and other.remote.connector_token_sha256 == hashed:
                text = f'The link "{other.name}" has this token already; make another one.'
                raise FailedPreconditionError(text, field=at, reason="TOKEN_IN_USE")

    async def set_paused(self, name: str, *, paused: bool) -> Link:
        """Pause or resume all mirror topics of a link. This has no effect if the link is in that state."""
        wanted = self._state.link(name).model_copy(update={"paused": paused})
        return await self.update(wanted, ("paused",), validate_only=False)

    async def delete(self, name: str) -> None:
        """Delete a link that has no mirror topics.

        Raises:
            NotFoundError: The link does not exist.
            FailedPreconditionError: The link has routes or mirror topics.
        """
        async with self._state.locked("link", name):
            self.check_empty(name)
            mirrors = list(self._state.mirrors_of(name))
            async with self._without_registries(self._state.link(name)):
                await self._state.transact(lambda: self._removal_changes(name))
        for mirror in mirrors:
            log_kept_block(mirror)
        log.info("link %s deleted", name)

    def _removal_changes(self, name: str) -> Mapping[str, Stored | None]:
        """Return the changes that delete a link with its stopped mirror topics and all other records of it.

        The ACLs that the link has synchronized remain on the cluster. Only the record that it
        created them is deleted.
        """
        self.check_empty(name)
        topics = {mirror.name for mirror in self._state.mirrors_of(name)}
        mirrors = [key_of("mirror", topic) for topic in topics]
        keys = [key_of(kind, name) for kind in ("acls", "modes", "contact", "older")]
        keys.append(key_of("older", record_name(name)))
        own = [key for key in keys if self._state.get(key) is not None]
        former = [key_of("former", topic) for topic, record in self._state.former.items() if record.link == name]
        changes: dict[str, Stored | None] = dict.fromkeys(
            [*mirrors, *self._state.group_keys(topics), *own, *former, key_of("link", name)]
        )
        # The link that copies its schemas must go on knowing that these applications use the local registry.
        owner = self._state.schema_link(self._state.links[name])
        if owner is not None and owner.name != name:
            moved = topics.union(topic for topic, record in self._state.former.items() if record.link == name)
            changes |= {key_of("former", topic): FormerMirror(name=topic, link=owner.name) for topic in moved}
        return changes

    async def _check(self, spec: LinkSpec, stored: Link | None = None) -> None:
        """Raise InvalidArgumentError if a value of the link is invalid, and the stored link does not have it yet."""
        check_link(spec, self._limits, stored)
        if spec.remote.tls is not None or spec.schema_sync is not None:
            # Viewers can validate changes all the time, and each check takes up to 100 ms of CPU time.
            async with self._turns:
                await asyncio.to_thread(check_certificates, spec)

    def _check_available(self, spec: LinkSpec, replaces: str) -> None:
        """Raise RequestError if the name or the prefix of a new link is taken, or if there are too many links."""
        links = self._state.links
        if spec.name in links:
            raise AlreadyExistsError(
                f'The link "{spec.name}" already exists; import it, or choose another name.',
                field="link.name",
                reason="LINK_EXISTS",
            )
        if len(links) >= self._limits.max_links * (2 if replaces in links else 1):
            raise LimitExceededError(
                f"The local cluster already has {counted(len(links), 'link')}, which is the maximum. Delete a link, or "
                "increase `limits.max_links` in the settings of the engine.",
                field="link.name",
                reason="TOO_MANY_LINKS",
                metadata={"max_links": str(self._limits.max_links)},
            )
        for other in links.values():
            if spec.topic_prefix and other.topic_prefix == spec.topic_prefix:
                raise AlreadyExistsError(
                    f'The link "{other.name}" already uses the topic prefix "{spec.topic_prefix}"; choose another prefix.',
                    field="link.topic_prefix",
                    reason="PREFIX_EXISTS",
                )
        self._check_schema_sync(spec, replaces=replaces)

    def check_empty(self, name: str, *, except_automatic: bool = False) -> None:
        """Raise FailedPreconditionError if a link has routes or live mirror topics, or if something of it is protected."""
        if self._state.link(name).deletion_protection:
            command = command_line("link update", [name], config="deletion.protection=false")
            raise FailedPreconditionError(
                f'The link "{name}" has deletion protection, so nothing was deleted. First run `{command}`, or apply '
                "deletion_protection = false in Terraform.",
                field="name",
                reason="DELETION_PROTECTED",
            )
        for mirror in self._state.mirrors_of(name):
            check_not_protected(mirror)
        if routes := sorted(route.name for route in self._state.routes.values() if route.link == name):
            raise FailedPreconditionError(
                f'The link "{name}" has routes ({some_of(routes)}); delete them first with `clusterlink route delete`.',
                field="name",
                reason="LINK_HAS_ROUTES",
            )
        live = [mirror for mirror in self._state.mirrors_of(name) if mirror.phase is not Phase.STOPPED]
        mirrors = [mirror for mirror in live if not (except_automatic and mirror.automatic)]
        if mirrors:
            names = some_of([mirror.name for mirror in mirrors])
            hint = (
                ' They were created automatically, so `clusterlink link delete --detach`, or on_destroy = "DETACH" in '
                "Terraform, does both."
            )
            count = counted(len(mirrors), "mirror topic")
            raise FailedPreconditionError(
                f'The link "{name}" has {count} ({names}); delete them first: '
                f"`{command_line('mirror delete', link=name, all=True)}` keeps their topics."
                + (hint if all(mirror.automatic for mirror in mirrors) else ""),
                field="name",
                reason="LINK_HAS_MIRROR_TOPICS",
            )

    def _check_cluster(self, link: Link, changed: Link) -> None:
        """Raise RequestError if a link would get another remote cluster while mirror topics follow the present one."""
        if changed.remote.cluster_id == link.remote.cluster_id:
            return
        if not changed.remote.cluster_id:
            raise InvalidArgumentError(
                "The cluster id is empty; name the id of the remote cluster that was built again.",
                field="link.remote_cluster.cluster_id",
            )
        if mirrors := following(self._state.mirrors_of(link.name), link.name, Direction.REMOTE_TO_LOCAL):
            raise FailedPreconditionError(
                f'The link "{link.name}" cannot change to the cluster {changed.remote.cluster_id}, because these mirror '
                f"topics still follow {link.remote.cluster_id}: {some_of([mirror.name for mirror in mirrors])}. If that "
                f"cluster is lost, first run `{command_line('mirror failover', link=link.name, all=True)}`.",
                field="link.remote_cluster.cluster_id",
                reason="LINK_FOLLOWS_CLUSTER",
            )

    def _check_overrides(self, spec: LinkSpec) -> None:
        """Raise InvalidArgumentError if the link would synchronize a setting that one of its mirror topics sets itself."""
        names = synced_names(spec.topic_config_sync.include)
        for mirror in self._state.mirrors_of(spec.name):
            synced = [name for name in mirror.config if name in names]
            if synced:
                raise InvalidArgumentError(
                    f'The mirror topic "{mirror.name}" sets "{synced[0]}" itself; remove the setting from its `config`, or '
                    "from `topic_config_sync.include` of the link.",
                    field="link.topic_config_sync.include",
                )

    def _check_secrets(self, link: Link, fields: Collection[str] = (_SASL, _TLS, _PROXY, _SCHEMAS)) -> None:
        """Check that the secrets of a request can be encrypted.

        The result depends only on the fields of the request, not on whether a secret equals the
        stored one. Otherwise a viewer, who may validate an update, could guess passwords.

        Raises:
            FailedPreconditionError: The request contains a secret, and the engine has no key.
        """
        if self._state.can_encrypt:
            return
        for secret in secrets_of(link):
            if any(secret.request.startswith(f"link.{field}.") for field in fields):
                raise FailedPreconditionError(
                    f"The engine has no key to encrypt the secrets of the link, so it does not store them; {HOW_TO_MAKE_ONE}.",
                    field=secret.request,
                    reason="NO_STATE_KEY",
                )


def _check_mode(link: Link, wanted: LinkMode) -> None:
    if link.mode is LinkMode.BIDIRECTIONAL and wanted is not link.mode:
        raise InvalidArgumentError(
            f'The link "{link.name}" is BIDIRECTIONAL, and cannot become {wanted}, because its mirror topics may have been '
            "reversed. It does not write to the remote cluster unless they are.",
            field="link.mode",
            reason="IMMUTABLE_FIELD",
        )


def _check_recipient(link: Link, wanted: RemoteCluster) -> None:
    """Raise FailedPreconditionError if an update without `sasl` would send the stored secret to a new place."""
    if recipient := new_recipient(link.remote, wanted):
        raise FailedPreconditionError(
            f'The secret of the link "{link.name}" was provided for {", ".join(link.remote.bootstrap_servers)} over '
            f"{link.remote.security_protocol}, and this update would send it {recipient}. Nothing was changed. Provide the "
            "secret again with the update: `sasl` in the API, --password-file or --keytab-file on the command line.",
            field=f"link.{_SASL}",
            reason="SECRET_NEEDED",
        )


def _check_registry_recipient(link: Link, wanted: RemoteCluster) -> None:
    """Raise FailedPreconditionError if an update without `schema_sync` would send the registry's password another way."""
    if link.schema_sync and link.schema_sync.remote.password and (way := new_way(link.remote, wanted)):
        raise FailedPreconditionError(
            f"This update would send the password for {link.schema_sync.remote.url} {way}. Nothing was changed. Provide it "
            "again with the update: `schema_sync` in the API, schema.sync.remote.password on the command line.",
            field=f"link.{_SCHEMAS}",
            reason="SECRET_NEEDED",
        )


def _before_contact(link: Link) -> Link:
    """Return a link that waits for its first contact. See `lifecycle.first_contacts`."""
    return link.model_copy(update={"is_id_unconfirmed": bool(link.remote.cluster_id)})


def _merged(link: Link, spec: LinkSpec, fields: Collection[str]) -> Link:
    """Return a link with the named fields taken from `spec`."""
    changes: dict[str, object] = {}
    remote: dict[str, object] = {}
    for field in fields:
        if field not in CHANGEABLE:
            raise InvalidArgumentError(
                f'The field "{field}" of a link cannot be changed. These fields can: {", ".join(CHANGEABLE)}.',
                field=f"link.{field}",
                reason="IMMUTABLE_FIELD",
            )
        group, _, name = field.rpartition(".")
        if group:
            remote[name] = getattr(spec.remote, name)
        else:
            changes[name] = getattr(spec, name)
    merged = link.model_copy(update={**changes, "remote": link.remote.model_copy(update=remote)})
    return merged.model_copy(update={_SCHEMAS: with_registry_secrets(link, merged)})
