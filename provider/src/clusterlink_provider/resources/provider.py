"""The provider's own configuration: the connection to the engine, and the check of its version."""

import os
import pathlib
import re
from collections.abc import Mapping
from typing import Final

from clusterlink_proto.channel import PROXY_VARIABLE, SERVER_NAME_VARIABLE, CredentialsError, Tls, addresses
from clusterlink_proto.link.addresses import quoted
from clusterlink_proto.operations.table import OPERATIONS
from clusterlink_proto.versions import why_too_old
from clusterlink_provider import __version__
from clusterlink_provider.engine_client import EngineClient
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.paths import Path
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import Action, DataSource, ListResource, Resource
from clusterlink_provider.framework.schema import Attribute, Schema, optional
from clusterlink_provider.resources import durations, validators
from clusterlink_provider.resources.actions.check_link import CheckLinkAction
from clusterlink_provider.resources.actions.failback import FailbackAction
from clusterlink_provider.resources.actions.failover import FailoverAction
from clusterlink_provider.resources.actions.mirror_changes import MirrorTopicAction
from clusterlink_provider.resources.actions.reverse import ReverseAction
from clusterlink_provider.resources.actions.truncate_and_restore import TruncateAndRestoreAction
from clusterlink_provider.resources.actions.verify import VerifyAction
from clusterlink_provider.resources.data_sources.consumer_groups import ConsumerGroupsDataSource
from clusterlink_provider.resources.data_sources.engine import EngineDataSource
from clusterlink_provider.resources.data_sources.link import LinkDataSource, LinksDataSource
from clusterlink_provider.resources.data_sources.link_readiness import LinkReadinessDataSource
from clusterlink_provider.resources.data_sources.mirror_topic import MirrorTopicDataSource, MirrorTopicsDataSource
from clusterlink_provider.resources.data_sources.route import RouteDataSource, RoutesDataSource
from clusterlink_provider.resources.link.resource import LinkResource
from clusterlink_provider.resources.mirror_topic.resource import MirrorTopicResource
from clusterlink_provider.resources.route.action import SwitchoverAction
from clusterlink_provider.resources.route.failover import RouteFailoverAction
from clusterlink_provider.resources.route.resource import RouteResource
from clusterlink_provider.resources.searches import LinkSearch, MirrorTopicSearch, RouteSearch
from clusterlink_provider.resources.session import Session

DEFAULT_ENDPOINT: Final = "127.0.0.1:7171"
ENDPOINT_VARIABLE: Final = "CLUSTERLINK_ENDPOINT"
CA_VARIABLE: Final = "CLUSTERLINK_CA_FILE"
TOKEN_VARIABLE: Final = "CLUSTERLINK_TOKEN"  # noqa: S105 - the name of the variable
# Long enough for an engine that is starting, and short enough to report a missing one soon.
_CONNECT_SECONDS = 10.0
_ENDPOINT = re.compile(r"^(unix:.+|[^\s/:,]+:\d{1,5}|\[[0-9a-fA-F:]+\]:\d{1,5})$")


def _valid_endpoint(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    if not all(map(_ENDPOINT.match, addresses(value))) or ("@" in value and not value.startswith("unix:")):
        shown = quoted(value).replace("An address", "another address")
        form = "host:port for each address, with commas between" if re.search(r"[\s,]", value) else "host:port"
        diagnostics.error("Invalid endpoint", f'Expected {form}, for example "{DEFAULT_ENDPOINT}", got {shown}.', path)


def _pem(description: str, *, sensitive: bool = False) -> Attribute:
    return Attribute(description=description, type=cty.STRING, optional=True, sensitive=sensitive)


class ClusterlinkProvider:
    """The provider for the links, mirror topics and routes of one engine."""

    schema = Schema(
        description="Manages the links, mirror topics and routes of a clusterlink engine.",
        attributes={
            "endpoint": optional(
                f"Address of the engine's API (`host:port`), or several with commas between. The provider goes on to "
                "the next if one does not respond or has no leader. Default: the environment variable "
                f"`{ENDPOINT_VARIABLE}`, or `{DEFAULT_ENDPOINT}` if that is not set.",
                cty.STRING,
                _valid_endpoint,
                if_empty="An empty address could select another engine.",
            ),
            "token": Attribute(
                description=f"Token for the engine's API. Create one with `clusterlink token new`. Except on the engine's own "
                f"machine, a token requires `tls`. Default: the environment variable `{TOKEN_VARIABLE}`.",
                type=cty.STRING,
                optional=True,
                sensitive=True,
            ),
            "proxy_url": Attribute(
                description="HTTP proxy for the connection to the engine: `http://HOST:PORT`, or "
                "`http://USER:PASSWORD@HOST:PORT`. It must allow CONNECT. Default: the environment variable "
                f"`{PROXY_VARIABLE}`. `HTTPS_PROXY` has no effect, but `no_proxy` exempts hosts.",
                type=cty.STRING,
                optional=True,
                sensitive=True,
            ),
            "failover_managed_by": optional(
                "Who fails over and back. With `TERRAFORM`, the configuration must follow each such step before an apply "
                "succeeds again. With `OPERATORS`, plan and apply leave these steps alone, and warn once for the link. "
                "Default: `TERRAFORM`.",
                cty.STRING,
                validators.one_of("TERRAFORM", "OPERATORS"),
            ),
            "problems_are_drift": optional(
                "Whether a plan is not empty while a link has a problem that does not end by itself, such as a refused login. "
                "So `terraform plan -detailed-exitcode` exits with 2. No apply is blocked. Default `false`: the plan only "
                "warns.",
                cty.BOOL,
            ),
            "connect_timeout": optional(
                "Time for which the provider waits for an engine that does not respond yet, such as `2m` if the same run "
                f"creates it. Default `{_CONNECT_SECONDS:g}s`.",
                cty.STRING,
                durations.valid_duration,
            ),
            "tls": Attribute(
                description="TLS settings for the connection to the engine. `{}` enables TLS with the defaults below. "
                f"Default: no TLS, unless the environment variable `{CA_VARIABLE}` is set.",
                optional=True,
                nested={
                    "ca_pem": _pem(
                        "CA certificates (PEM) to trust for the engine. Default: those in the file that the environment "
                        f"variable `{CA_VARIABLE}` names, or else those that the system trusts."
                    ),
                    "certificate_pem": _pem("Client certificate (PEM) for the engine. Default: none."),
                    "key_pem": _pem("Private key (PEM) of `certificate_pem`. Required with it.", sensitive=True),
                    "server_name": optional(
                        "Host name that the engine's certificate must have. Default: the environment variable "
                        f"`{SERVER_NAME_VARIABLE}`, or the host of each address in `endpoint`.",
                        cty.STRING,
                    ),
                },
            ),
        },
    )

    def __init__(self, environment: Mapping[str, str] = os.environ) -> None:
        self._environment = environment
        resources: tuple[Resource[Session], ...] = (LinkResource(), MirrorTopicResource(), RouteResource())
        sources: tuple[DataSource[Session], ...] = (
            ConsumerGroupsDataSource(),
            LinkReadinessDataSource(),
            EngineDataSource(),
            LinkDataSource(),
            LinksDataSource(),
            MirrorTopicDataSource(),
            MirrorTopicsDataSource(),
            RouteDataSource(),
            RoutesDataSource(),
        )
        searches: tuple[ListResource[Session], ...] = (LinkSearch(), MirrorTopicSearch(), RouteSearch())
        actions: tuple[Action[Session], ...] = (
            *(MirrorTopicAction(row) for row in OPERATIONS.values() if row.action),  # Those below replace some of them.
            CheckLinkAction(),
            FailbackAction(),
            FailoverAction(),
            ReverseAction(),
            RouteFailoverAction(),
            SwitchoverAction(),
            TruncateAndRestoreAction(),
            VerifyAction(),
        )
        self.resources: Mapping[str, Resource[Session]] = {item.type_name: item for item in resources}
        self.data_sources: Mapping[str, DataSource[Session]] = {item.type_name: item for item in sources}
        self.list_resources: Mapping[str, ListResource[Session]] = {item.type_name: item for item in searches}
        self.actions: Mapping[str, Action[Session]] = dict(sorted({item.type_name: item for item in actions}.items()))

    def configure(self, config: Object, diagnostics: Diagnostics) -> Session | None:
        """Connect to the engine and check its version."""
        if not cty.is_wholly_known(config):
            return None
        given, tls = config.get("endpoint"), config.get("tls")
        endpoint = given or self._environment.get(ENDPOINT_VARIABLE) or DEFAULT_ENDPOINT
        if given is None:
            _valid_endpoint(endpoint, (), diagnostics)
            if diagnostics.has_errors:
                return None
        token = config.get("token") or self._environment.get(TOKEN_VARIABLE, "")
        proxy = config.get("proxy_url") or self._environment.get(PROXY_VARIABLE, "")
        try:
            client = EngineClient(endpoint, token=token, tls=self._tls(tls), proxy=proxy)
        except CredentialsError as error:
            diagnostics.error(
                "Invalid credentials",
                f"{error} Check the provider's `endpoint`, `token`, `proxy_url` and `tls` settings.",
            )
            return None
        engine = client.get_engine(
            durations.seconds(limit) if (limit := config.get("connect_timeout")) else _CONNECT_SECONDS
        )
        if reason := why_too_old(endpoint, engine.version, "provider", __version__):
            diagnostics.error("Engine is too old", reason)
            return None
        has_operators = config.get("failover_managed_by") == "OPERATORS"
        return Session(
            client, engine, has_operators=has_operators, problems_are_drift=bool(config.get("problems_are_drift"))
        )

    def _tls(self, given: Object | None) -> Tls | None:
        name = self._environment.get(CA_VARIABLE)
        if (given is not None or name) and not (given or {}).get("server_name"):
            given = {**(given or {}), "server_name": self._environment.get(SERVER_NAME_VARIABLE) or None}
        if not name or (given or {}).get("ca_pem") is not None:
            return None if given is None else Tls(**given)
        try:
            ca_pem = pathlib.Path(name).read_text(encoding="utf-8", errors="replace")
        except OSError as error:
            raise CredentialsError(f'{CA_VARIABLE} is "{name}", which cannot be read: {error.strerror}.') from error
        return Tls(**{**(given or {}), "ca_pem": ca_pem})

    def stop(self, session: Session) -> None:
        """Stop retrying. Calls that are in progress continue."""
        session.client.stop()
