"""Settings of the engine: one model for each section of the file, one docstring for each setting.

Values come from the TOML file, then from `CLUSTERLINK_*` environment variables with `__` between
the levels, then from command line flags. The last source wins. Unknown keys are rejected.
"""

import logging
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Literal, Self

from pydantic import Field, ValidationError, ValidationInfo, field_validator, model_validator

from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.configs.errors import ConfigError
from clusterlink_engine.model.limits import Limits
from clusterlink_engine.security.connection import Security, TlsFiles
from clusterlink_engine.security.sasl import LocalSasl
from clusterlink_engine.security.section import Section
from clusterlink_engine.settings import variables
from clusterlink_engine.settings.api import Api, ApiTls, Certificate, Http, ListenAddress, Role, Token
from clusterlink_engine.settings.messages import first_problem
from clusterlink_proto.link.addresses import bootstrap_addresses

# Other modules import all settings from here.
__all__ = ["Api", "ApiTls", "Certificate", "Http", "Limits", "Role", "Token"]

log = logging.getLogger(__name__)

_LONGEST_TOPIC = 249  # Kafka's limit.


class SettingsError(ClusterlinkError):
    """A setting is invalid. The message is one line that begins with the key."""

    reason = "INVALID_SETTINGS"


class LocalCluster(Security):
    """Local (destination) cluster of this engine. The mirror topics are on this cluster."""

    bootstrap_servers: tuple[str, ...] = Field(min_length=1)
    """Addresses `host:port` of some brokers of the local cluster, as a list or separated by commas. Required,
    unless `properties_file` has them."""

    properties_file: Path | None = None
    """Properties file of a Kafka client, such as `client.properties`, with the addresses, the login and the stores.
    It is read at the start. The other settings of this section take precedence. Default: none."""

    name: str = Field(default="", max_length=64)
    """Name of the cluster in the console and in `clusterlink status`, such as "production"."""

    client_servers: tuple[str, ...] = ()
    """Addresses that applications use for this cluster, if they differ from `bootstrap_servers`. They are shown
    after a failover."""

    sasl: LocalSasl | None = None
    """Credentials. Required for SASL_PLAINTEXT and SASL_SSL, and not allowed for other protocols."""

    tls: TlsFiles | None = None
    """TLS certificates, for SSL and SASL_SSL only. By default the engine trusts the CAs of its machine
    and presents no client certificate."""

    @property
    def servers_for_clients(self) -> tuple[str, ...]:
        """Addresses that applications use."""
        return self.client_servers or self.bootstrap_servers

    @field_validator("bootstrap_servers", "client_servers", mode="before")
    @classmethod
    def _listed(cls, value: Any) -> Any:
        return (value,) if isinstance(value, str) else value

    @field_validator("bootstrap_servers")
    @classmethod
    def _addresses(cls, value: tuple[str, ...], info: ValidationInfo) -> tuple[str, ...]:
        return bootstrap_addresses(value, info.data.get("security_protocol", ""))


class PeerTls(Section):
    """TLS between the processes of one engine on several machines.

    The files are in PEM format and are reloaded when they change.
    """

    certificate_file: Path
    """Certificate of this process, for incoming and outgoing connections. It must be valid for the
    name in `peers.advertised`."""

    key_file: Path
    """Private key of the certificate, unencrypted."""

    ca_file: Path
    """CAs that sign the certificates of the engine's processes. Every client with a certificate of
    these CAs can read the secrets of links, so use CAs that sign nothing else."""


class Peers(Section):
    """Connections between engine processes on different machines.

    Processes on the same machine do not need these settings.
    """

    listen: ListenAddress = ""
    """Address `host:port` for the other processes of the engine. Requires `peers.tls`. If the port
    is in use, the process tries the next 63 ports, so several processes can run on one machine.
    Port 0 selects any free port. Default: none, so processes on other machines only stand by."""

    advertised: str = ""
    """Host name or IP address at which the other processes reach this one, without a port. Default:
    the host of `peers.listen`, or the name of this machine if that is 0.0.0.0 or `::`. So all machines can
    have the same settings."""

    tls: PeerTls | None = None
    """TLS settings. Required if `peers.listen` is set."""

    @model_validator(mode="after")
    def _is_protected(self) -> Self:
        if self.listen and self.tls is None:
            raise ValueError(
                "tls is required with listen, because processes exchange the secrets of links; set peers.tls"
            )
        return self


class RemoteSite(Section):
    """Settings of a process that runs near the remote cluster of a link, to write the reversed mirror topics from there."""

    link: str = ""
    """Name of the link at whose remote site this process runs. The process then never leads, gets only the partitions
    that are written to the remote cluster of this link, and needs no `state.key_file`. Default: none, so the process
    runs near the local cluster."""

    bootstrap_servers: tuple[str, ...] = ()
    """Addresses `host:port` at which this process reaches the remote cluster, if they differ from those of the link."""

    @model_validator(mode="after")
    def _names_its_link(self) -> Self:
        if self.bootstrap_servers and not self.link:
            raise ValueError("link is required with bootstrap_servers; set remote_site.link")
        if self.bootstrap_servers:
            bootstrap_addresses(self.bootstrap_servers, "")
        return self


class State(Section):
    """Storage of links, mirror topics and their history."""

    topic: str = Field(default="_clusterlink", pattern=r"^[a-zA-Z0-9._-]{1,249}$")
    """Compacted topic on the local cluster that stores the state. Engines with different topics are
    independent of each other."""

    replication_factor: int = Field(default=-1, ge=-1, le=32767)
    """Replication factor with which the state topic is created. Default -1: three, or the number of
    brokers if there are fewer."""

    key_file: Path | None = None
    """File with the key that encrypts the secrets of links: 32 bytes in base64, as printed by
    `clusterlink state-key new`. If the file has several lines, the first key encrypts and all keys
    decrypt. Without a key, the engine stores no secrets."""

    key: str | None = Field(default=None, repr=False)
    """The key as text instead of a file, intended for the environment variable
    CLUSTERLINK_STATE__KEY. It is never printed."""

    @model_validator(mode="after")
    def _one_source_of_keys(self) -> Self:
        if self.key_file is not None and self.key is not None:
            raise ValueError("key and key_file are both set; remove one of them")
        return self


class Events(Section):
    """History of links and mirror topics, which is also the audit log of the API."""

    topic: str = Field(default="", pattern=r"^(_[a-zA-Z0-9._-]{1,248})?$")
    """Topic on the local cluster that stores the events. The name must begin with `_`, because links do
    not mirror such topics automatically. Default: the name of the state topic followed by `-events`."""

    retention_ms: int = Field(default=90 * 24 * 60 * 60 * 1000, ge=60 * 60 * 1000)
    """Time in milliseconds for which events are kept. Default 7776000000, which is 90 days."""


class SetAside(Section):
    """Records that the active topics lack. Their topic is named like the state topic, followed by `-set-aside`."""

    max_bytes: int = Field(default=10 * 1024**3, ge=1024)
    """Size of the waiting records of a link up to which the engine sets more aside by itself. Default 10 GiB. It
    protects the local disks from a former source whose producers go on. A failback or undo is not bound by it."""


class Replication(Section):
    """Data path of this process."""

    buffer_bytes: int = Field(default=256 * 1024 * 1024, ge=1024 * 1024)
    """Memory for fetched records that are not yet acknowledged, for all links of this process
    together. Default 256 MiB. Records for a single local broker can use about half of it. In
    addition, the responses in flight can take up to 144 MiB together."""

    produce_connections: int = Field(default=2, ge=1, le=16)
    """Connections to each local broker for writing records. One more is opened for filling
    gaps. Default 2, because a broker handles the requests of a connection one after another."""

    seed_connections: int = Field(default=4, ge=1, le=16)
    """Further connections to each broker for partitions that write fillers: in the first copy of an
    old or compacted topic. Each one keeps a core of the broker busy. Default 4, half of the
    default of num.io.threads."""

    max_bytes_per_second: int = Field(default=0, ge=0)
    """Limit for the bytes of records that are read per second, for all links and processes of this
    engine together. Each process gets a share in proportion to its partitions. Default 0: no limit.
    Protected topics of a synchronous route are exempt. To limit a single link,
    set its property cluster.link.io.max.bytes.per.second."""

    min_free_disk_bytes: int | None = Field(default=None, ge=0)
    """Copying to a partition pauses while a disk with one of its replicas has no more than these
    bytes free. Default: 5 % of the disk, but at most 10 GiB. 0 never pauses. It applies to both
    clusters. Brokers report their space from Kafka 3.3 on, if the engine may DESCRIBE the cluster."""

    watch_interval_ms: int = Field(default=2000, ge=100)
    """Interval in milliseconds at which the log end of an idle mirror partition is read to detect
    foreign writes. Default 2000. If a broker leads more mirror partitions than this value, the
    interval is one millisecond for each partition."""

    grace_ms: int = Field(default=2000, ge=0)
    """Time in milliseconds to wait after a leader responds again, before an uncertain log end is
    read and trusted. Default 2000."""

    request_timeout_ms: int = Field(default=30000, ge=1000)
    """Longest time in milliseconds to wait for a response of a local broker. Default 30000."""

    gap_filling: Literal["auto", "markers", "transactions"] = "auto"
    """How offsets are filled that consumers must not see. `markers` writes control batches and
    needs the permission ALTER on the local cluster. `transactions` is slower, and a partition can
    fail if a broker dies during the write. `auto`, the default, uses markers if the cluster allows
    them."""

    merge_batches: Literal["auto", "off"] = "auto"
    """Whether small batches are merged. `auto`, the default, merges those of a backlog, up to 500
    records, and 1 MB or the max.message.bytes of the source topic. Records, offsets and timestamps do not
    change. `off` never merges, so batches also keep their bytes."""

    rack: str = Field(default="", max_length=255, pattern=r"^[^\x00-\x1f\x7f]*$")
    """Rack or zone of this process. If a source has an in-sync replica on a broker with this
    broker.rack, records are read from there. It replaces the property client.rack of a link. Default:
    none, so only that property counts."""

    record_code: Literal["auto", "python"] = "auto"
    """Code that splits fetched data into batches and encodes batches. `auto`, the default, uses
    compiled code if a C compiler was available when the engine was installed. The log and the
    metric clusterlink_record_code_compiled show which code is in use. `python` never uses compiled
    code."""

    write_guard: Literal["auto", "off"] = "auto"
    """Whether an ACL denies all writes to mirror topics. `auto`, the default, creates the ACL if
    the engine is a super user of the local cluster, because the ACL does not apply to super users.
    `off` never creates it. The engine detects foreign writes in either case."""

    session_ms: int = Field(default=6000, ge=2000, le=60000)
    """Time in milliseconds without a heartbeat after which another engine process takes over the
    work of this one. Default 6000, which is the minimum that brokers accept unless
    group.min.session.timeout.ms is changed. Use the same value for all engines on a state topic: if
    one dies while another starts or stops, all of them wait for the session of the dead one."""


class Settings(Section):
    """All settings of `clusterlink serve`."""

    local_cluster: LocalCluster
    api: Api = Api()
    peers: Peers = Peers()
    remote_site: RemoteSite = RemoteSite()
    http: Http = Http()
    limits: Limits = Limits()
    state: State = State()
    events: Events = Events()
    set_aside: SetAside = SetAside()
    replication: Replication = Replication()
    workers: int = Field(default=1, ge=1, le=64)
    """Processes that share the work on this machine. Each one can use the memory of
    `replication.buffer_bytes`. Default 1. More processes than CPU cores bring no benefit."""

    log_level: Literal["debug", "info", "warning", "error"] = "info"
    """Minimum severity of the printed log lines. Default info."""

    @property
    def events_topic(self) -> str:
        """Name of the topic that stores the events."""
        derived = f"{self.state.topic}-events"
        return self.events.topic or (derived if derived.startswith("_") else f"_{derived}")

    @property
    def set_aside_topic(self) -> str:
        """Name of the topic that stores the records that are set aside."""
        stem, suffix = f"_{self.state.topic.removeprefix('_')}", "-set-aside"
        return stem[: _LONGEST_TOPIC - len(suffix)] + suffix

    @field_validator("log_level", mode="before")
    @classmethod
    def _in_any_case(cls, value: Any) -> Any:
        return value.lower() if isinstance(value, str) else value

    @model_validator(mode="after")
    def _events_have_a_topic(self) -> Self:
        if self.events_topic == self.state.topic:
            raise ValueError("events.topic is the same topic as state.topic, which is compacted; choose another name")
        if self.set_aside_topic in (self.state.topic, self.events_topic):
            raise ValueError(
                f'"{self.set_aside_topic}" is for records that are set aside; choose another state.topic or events.topic'
            )
        if len(self.events_topic) > _LONGEST_TOPIC:
            raise ValueError("events.topic is required, because the name of the state topic is too long to derive it")
        return self

    @model_validator(mode="after")
    def _http_is_protected(self) -> Self:
        self.http.check(self.api)
        return self

    @model_validator(mode="after")
    def _callers_are_no_processes(self) -> Self:
        """Reject the same CA file for callers and processes, because callers could read the secrets of all links."""
        for name, tls in (("api", self.api.tls), ("http", self.http.tls)):
            if self.peers.tls is not None and tls is not None and tls.client_ca_file == self.peers.tls.ca_file:
                raise ValueError(
                    f"{name}.tls.client_ca_file and peers.tls.ca_file are the same file, so every caller with a "
                    "certificate could act as "
                    "a process of the engine; set peers.tls.ca_file to CAs that sign nothing else"
                )
        return self


def load(
    path: Path | None, environment: Mapping[str, str] = os.environ, flags: Mapping[str, Any] | None = None
) -> Settings:
    """Load the settings from the file, the environment and the flags (nested by section).

    Raises:
        SettingsError: The file cannot be read, a key is unknown or a value is invalid. The message
            names the key.
    """
    from clusterlink_engine.settings import sources  # Slow to import, and most commands need only the models.

    try:
        given = variables.of_engine(environment)
        values = sources.gather(path, sources.from_variables(Settings, given), dict(flags or {}))
    except ConfigError as error:
        raise SettingsError(str(error)) from error
    if isinstance(section := values.get("local_cluster"), dict) and isinstance(section.get("properties_file"), str):
        values["local_cluster"] = sources.merged(_in_properties(Path(section["properties_file"])), section)
    try:
        return Settings.model_validate(values)
    except ValidationError as error:
        raise SettingsError(first_problem(error, Settings, given)) from error


def _in_properties(path: Path) -> dict[str, Any]:
    """Return the values of a properties file for the section `local_cluster`."""
    from clusterlink_engine.configs.local_cluster import section_in  # Slow to import.

    try:
        values, warnings = section_in(path)
    except ConfigError as error:
        raise SettingsError(f"local_cluster.properties_file: {error}") from error
    for warning in warnings:
        log.warning("local_cluster.properties_file: %s", warning)
    return values


def has_local_cluster(environment: Mapping[str, str]) -> bool:
    """Return whether environment variables describe the local cluster, so that no file is needed."""
    return any(name.startswith(f"{variables.PREFIX}LOCAL_CLUSTER__") for name in environment)
