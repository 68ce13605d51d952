"""The fields of a link that its user chooses.

Conversions, Terraform's schema, Kafka's properties, the console's form and the stored format follow this table.
"Where to change what" in docs/contributing/design.md says what else a new field needs.
"""

from collections.abc import Iterable, Iterator

from clusterlink_proto.link.field import Field, Kind
from clusterlink_proto.link.filters import FILTER_TYPES, PATTERN_TYPES
from clusterlink_proto.link.security import (
    AWS_MSK_IAM,
    GSSAPI,
    OAUTHBEARER,
    PASSWORD_MECHANISMS,
    SASL_MECHANISMS,
    SECURITY_PROTOCOLS,
)

_KIB = 1024
# Users bring the whole bundle of their system: Debian's has 220 KB, and that of certifi 290 KB with its comments.
_CA_BUNDLE = 400 * _KIB

_OAUTH = (
    Field(
        "token_endpoint_url",
        "URL of the token endpoint for the client credentials grant. It must use https, except on the engine's own machine.",
        required=True,
        kafka_name="sasl.oauthbearer.token.endpoint.url",
        label="Token endpoint",
    ),
    Field(
        "client_id",
        "Client id that the engine sends to the token endpoint.",
        required=True,
        kafka_name="sasl.oauthbearer.client.credentials.client.id",
        label="Client id",
    ),
    Field(
        "client_secret",
        "Client secret.",
        required=True,
        secret=True,
        max_size=16 * _KIB,
        kafka_name="sasl.oauthbearer.client.credentials.client.secret",
        label="Client secret",
    ),
    Field(
        "scope",
        "Scopes to request, separated by spaces.",
        if_unset="none, so the token endpoint decides",
        max_size=4 * _KIB,
        kafka_name="sasl.oauthbearer.scope",
        label="Scope",
    ),
    Field(
        "parameters",
        "Further parameters of the token request, such as `audience`.",
        Kind.MAP,
        on_change="A change is made in place; do not put secrets here.",
        kafka_name="sasl.oauthbearer.parameters",
    ),
    Field(
        "extensions",
        "SASL extensions that brokers receive with the token, such as `logicalCluster`.",
        Kind.MAP,
        kafka_name="sasl.oauthbearer.extensions",
    ),
    Field(
        "ca_pem",
        "CA certificates (PEM) that the engine trusts for the token endpoint.",
        if_unset="those that the engine's machine trusts",
        max_size=_CA_BUNDLE,
        kafka_name="https.ca.pem",
    ),
)

SASL = (
    Field(
        "mechanism",
        "SASL mechanism: `PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512`, `OAUTHBEARER`, `AWS_MSK_IAM` or `GSSAPI` (Kerberos). "
        "`PLAIN` sends the password itself and `OAUTHBEARER` the token, so use them with `SASL_SSL`.",
        required=True,
        choices=SASL_MECHANISMS,
        kafka_name="sasl.mechanism",
        label="Mechanism",
    ),
    Field(
        "username",
        "Name of the user; for `AWS_MSK_IAM` the access key id, and for `GSSAPI` the principal. Required, except with "
        "`OAUTHBEARER` or `aws_role_arn`.",
        needed_by=(*PASSWORD_MECHANISMS, AWS_MSK_IAM, GSSAPI),
        kafka_name="sasl.username",
        in_jaas=True,
        label="User name",
    ),
    Field(
        "password",
        "Password of the user (for `AWS_MSK_IAM` the secret access key).",
        secret=True,
        max_size=16 * _KIB,
        needed_by=(*PASSWORD_MECHANISMS, AWS_MSK_IAM),
        kafka_name="sasl.password",
        in_jaas=True,
        label="Password",
    ),
    Field(
        "oauth",
        "Source of the tokens for `OAUTHBEARER`. Required with that mechanism, and not allowed with others.",
        Kind.GROUP,
        _OAUTH,
        needed_by=(OAUTHBEARER,),
    ),
    Field(
        "aws_region",
        "AWS region of the cluster, such as `eu-central-1`. Required with `AWS_MSK_IAM`, and not allowed with other "
        "mechanisms.",
        needed_by=(AWS_MSK_IAM,),
        kafka_name="aws.region",
        label="AWS region",
    ),
    Field(
        "aws_role_arn",
        "Role that the engine assumes for `AWS_MSK_IAM`, instead of an access key. It must be in the engine's setting "
        "`limits.aws_role_arns`.",
        allowed_with=(AWS_MSK_IAM,),
        replaces=("username", "password"),
        kafka_name="aws.role.arn",
        label="AWS role (ARN)",
        hint="Instead of an access key. The settings of the engine must allow it.",
    ),
    Field(
        "keytab",
        "Keytab of the principal for `GSSAPI`, as `filebase64` returns it.",
        secret=True,
        max_size=64 * _KIB,
        needed_by=(GSSAPI,),
        kafka_name="sasl.kerberos.keytab.base64",
        in_jaas=True,
        label="Keytab (base64)",
        hint="The output of: base64 FILE",
    ),
    Field(
        "kerberos_service_name",
        "First part of the brokers' principals for `GSSAPI`.",
        if_unset="`kafka`",
        allowed_with=(GSSAPI,),
        kafka_name="sasl.kerberos.service.name",
        label="Kerberos service of the brokers",
        hint="Leave it empty for kafka.",
    ),
)

_TLS = (
    Field(
        "ca_pem",
        "CA certificates (PEM) that the engine trusts for the brokers.",
        if_unset="those that the engine's machine trusts",
        max_size=_CA_BUNDLE,
        kafka_name="ssl.truststore.certificates",
        label="Trusted CAs (PEM)",
        hint="Leave it empty to trust those of the engine's machine.",
    ),
    Field(
        "certificate_pem",
        "Client certificate (PEM) of the engine for mutual TLS, followed by its intermediate certificates.",
        max_size=64 * _KIB,
        on_change="A change is made in place, and sends the private key again.",
        kafka_name="ssl.keystore.certificate.chain",
        label="Client certificate (PEM)",
    ),
    Field(
        "key_pem",
        "Private key (PEM, not encrypted) of `certificate_pem`.",
        secret=True,
        max_size=16 * _KIB,
        goes_with="certificate_pem",
        kafka_name="ssl.keystore.key",
        label="Private key (PEM)",
    ),
    Field(
        "accept_any_server_name",
        "Whether to accept broker certificates that were issued for another host name. This is insecure: any server with a "
        "certificate of a trusted CA can then pretend to be a broker.",
        Kind.FLAG,
        default=False,
        kafka_name="ssl.endpoint.identification.algorithm",
    ),
)

_PROXY = (
    Field(
        "url",
        "`socks5://HOST:PORT`, or `http://HOST:PORT` for a proxy that allows CONNECT.",
        required=True,
        on_change="A change is made in place, and sends the secret of `sasl` again.",
        kafka_name="proxy.url",
        label="Proxy",
        hint="socks5://HOST:PORT or http://HOST:PORT. Leave it empty to connect directly.",
    ),
    Field(
        "username",
        "Name of the user, if the proxy requires a login.",
        kafka_name="proxy.username",
        label="Login for the proxy",
    ),
    Field("password", "Password of `username`.", secret=True, goes_with="username", label="Password for the proxy"),
)

REMOTE_CLUSTER = (
    Field(
        "bootstrap_servers",
        "Addresses of brokers of the remote cluster, in any order: `host:port`, or `SASL_SSL://host:port` if that is the "
        "security protocol.",
        Kind.TEXTS,
        required=True,
        on_change="A change is made in place, and the new addresses must belong to the same cluster, unless `cluster_id` "
        "changes too.",
        kafka_name="bootstrap.servers",
        label="Bootstrap servers of the remote cluster",
        hint="HOST:PORT, separated by commas.",
    ),
    Field(
        "cluster_id",
        "Id of the remote cluster.",
        if_unset="the id that the cluster reports; if you set it, the engine refuses to connect to any other cluster",
        on_change="A change is made in place, and confirms that the cluster was built again; the engine refuses it while a "
        "live mirror topic has its source there.",
    ),
    Field(
        "security_protocol",
        "Security protocol of the remote cluster: `PLAINTEXT` (no encryption), `SSL` (encryption, and authentication if a "
        "client certificate is set), `SASL_PLAINTEXT` (authentication without encryption) or `SASL_SSL` (both).",
        default="PLAINTEXT",
        choices=SECURITY_PROTOCOLS,
        kafka_name="security.protocol",
        label="Security protocol",
    ),
    Field(
        "sasl",
        "Authentication to the remote cluster. Required with `SASL_PLAINTEXT` and `SASL_SSL`, and not allowed with other "
        "protocols.",
        Kind.GROUP,
        SASL,
        needed_by=("SASL_SSL", "SASL_PLAINTEXT"),
        kafka_name="sasl.jaas.config",
    ),
    Field(
        "tls",
        "Certificates for `SSL` and `SASL_SSL`. Default: the CA certificates that the engine's machine trusts, and no "
        "client certificate.",
        Kind.GROUP,
        _TLS,
        allowed_with=("SSL", "SASL_SSL"),
    ),
    Field(
        "proxy",
        "Proxy for all connections to the brokers and to the token endpoint. It resolves their host names. Default: none.",
        Kind.GROUP,
        _PROXY,
    ),
    Field(
        "connector_token_sha256",
        "SHA-256 hash, in hexadecimal digits, of the token of `clusterlink connect`. Required with the connection mode "
        "`INBOUND`.",
        kafka_name="connector.token.sha256",
    ),
)

NAME_FILTER = (
    Field("name", "Name, prefix or regular expression to match; `*` with `LITERAL` matches every name.", required=True),
    Field(
        "pattern_type",
        "`LITERAL` (match the whole name), `PREFIXED` (match the beginning) or `REGEX` (match the whole name with a regular "
        "expression in the syntax of RE2).",
        default="LITERAL",
        choices=PATTERN_TYPES,
    ),
    Field(
        "filter_type", "`INCLUDE` or `EXCLUDE`. `EXCLUDE` takes precedence.", default="INCLUDE", choices=FILTER_TYPES
    ),
)

GROUP_FILTER = (
    *NAME_FILTER,
    Field(
        "remote_prefix",
        "For groups that move between two active sites: the `topic_prefix` of the other site's link from this cluster. Their "
        "offsets on those mirrors are copied back, and they follow the site that has their members.",
        may_be_left_out=True,
    ),
)

ACL_FILTER = (
    Field("resource_type", "Type of the resource, such as `TOPIC` or `GROUP`; `ANY` matches all.", default="ANY"),
    Field("resource_name", "Name of the resource, as in the ACL; an empty string matches all."),
    Field("pattern_type", "Pattern type of the ACL: `LITERAL`, `PREFIXED` or `ANY`.", default="ANY"),
    Field("principal", "Principal, such as `User:app`; an empty string matches all."),
    Field("host", "Host of the client, as in the ACL; an empty string matches all."),
    Field("operation", "Operation, such as `READ` or `WRITE`; `ANY` matches all.", default="ANY"),
    Field("permission_type", "Permission of the ACL: `ALLOW`, `DENY` or `ANY`.", default="ANY"),
)


def _switch(name: str, meaning: str, kafka_name: str, kept: str) -> Field:
    """Return a flag of a feature. `kept` is what remains after a change."""
    on_change = f"A change is made in place, and {kept} are kept."
    return Field(name, meaning, Kind.FLAG, default=False, on_change=on_change, kafka_name=kafka_name)


def _interval(default: int, kafka_name: str) -> Field:
    """Return the interval of a sync. The engine applies its setting `limits.min_sync_interval_ms` instead of the minimum."""
    meaning = "Interval between two runs, in milliseconds; at least 1000."
    return Field("interval_ms", meaning, Kind.NUMBER, default=default, minimum=1000, kafka_name=kafka_name)


def _filters(name: str, meaning: str, kafka_name: str, parts: tuple[Field, ...] = NAME_FILTER) -> Field:
    return Field(name, f"{meaning} Required with `enable`.", Kind.FILTERS, parts, max_size=500, kafka_name=kafka_name)


_TOPIC_CONFIG_SYNC = (
    _interval(5000, "topic.config.sync.ms"),
    Field(
        "include",
        "Names of the topic settings to copy.",
        Kind.TEXTS,
        if_unset="the engine's list",
        if_empty="An empty set could mean the engine's list, or no settings.",
        on_change="A change is made in place; removing the attribute restores the engine's list.",
        kafka_name="topic.config.sync.include",
    ),
)

_CONSUMER_OFFSET_SYNC = (
    _switch(
        "enable",
        "Whether to copy the offsets of consumer groups.",
        "consumer.offset.sync.enable",
        kept="offsets that were committed",
    )._replace(
        if_unset="true for a new link without `topic_prefix`, and false with one. An existing link keeps its value, "
        "unless Terraform has set it"
    ),
    _interval(30_000, "consumer.offset.sync.ms"),
    _switch(
        "group_prefix",
        "Whether consumer groups get the `topic_prefix` of the link on the local cluster.",
        "consumer.group.prefix.enable",
        kept="groups with the previous names",
    ),
    Field(
        "group_filters",
        "Consumer groups to copy. Without a filter of the type `INCLUDE`, all groups that are not excluded.",
        Kind.FILTERS,
        GROUP_FILTER,
        if_unset="all groups",
        max_size=500,
        kafka_name="consumer.offset.group.filters",
    ),
)

_ACL_SYNC = (
    _switch(
        "enable",
        "Whether to copy ACLs. Not allowed with `topic_prefix`, or with a mirror topic that has another name than its source.",
        "acl.sync.enable",
        kept="existing copies",
    ),
    _interval(5000, "acl.sync.ms"),
    _filters("filters", "ACLs to copy. An ACL is copied if at least one filter matches it.", "acl.filters", ACL_FILTER),
)

_AUTO_CREATE = (
    _switch(
        "enable",
        "Whether to create mirror topics automatically.",
        "auto.create.mirror.topics.enable",
        kept="existing mirror topics",
    ),
    _filters(
        "filters",
        "Source topics to mirror. Topics whose names begin with `_` are internal: `*` does not match them, and they cannot "
        "be included.",
        "auto.create.mirror.topics.filters",
    ),
)


def _registry(side: str, meaning: str, url_hint: str | None = None) -> Field:
    """Return the group of one schema registry."""
    of_registry, named = f"of the {side} schema registry", f"schema.sync.{side}"
    parts = (
        Field(
            "url",
            "URL of the registry, such as `https://registry.example:8081`.",
            required=True,
            kafka_name=f"{named}.url",
            label=f"URL {of_registry}",
            hint=url_hint,
        ),
        Field(
            "username",
            "User name or API key, if the registry requires a login.",
            kafka_name=f"{named}.username",
            label=f"Login {of_registry}",
        ),
        Field(
            "password",
            "Password of `username`.",
            secret=True,
            max_size=16 * _KIB,
            goes_with="username",
            kafka_name=f"{named}.password",
            label=f"Password {of_registry}",
        ),
        Field(
            "ca_pem",
            "CA certificates (PEM) that the engine trusts for the registry.",
            if_unset="those that the engine's machine trusts",
            max_size=_CA_BUNDLE,
            kafka_name=f"{named}.ca.pem",
            label=f"Trusted CAs {of_registry} (PEM)",
        ),
        Field(
            "certificate_pem",
            "Client certificate (PEM) of the engine, if the registry requires one.",
            max_size=64 * _KIB,
            kafka_name=f"{named}.certificate.pem",
        ),
        Field(
            "key_pem",
            "Private key (PEM, not encrypted) of `certificate_pem`.",
            secret=True,
            max_size=16 * _KIB,
            goes_with="certificate_pem",
            kafka_name=f"{named}.key.pem",
        ),
        Field(
            "context",
            "Context of the registry that the link uses, such as `east`.",
            if_unset="the default context if the other registry has a `context`, and otherwise all contexts",
            kafka_name=f"{named}.context",
            label=f"Context {of_registry}",
        ),
    )
    return Field(side, meaning, Kind.GROUP, parts, required=True)


_SCHEMA_SYNC = (
    _registry(
        "remote",
        "Registry of the remote cluster. The engine reaches it like the brokers, so also through a proxy or connector.",
        "Leave both URLs empty to copy no schemas.",
    ),
    _registry("local", "Registry of the local cluster. It must support the mode `IMPORT`."),
    _interval(5000, "schema.sync.ms"),
    Field(
        "subject_filters",
        "Subjects to copy, by their names in the remote registry without a context. The schemas that they refer to are "
        "always copied.",
        Kind.FILTERS,
        NAME_FILTER,
        if_unset="all subjects",
        max_size=500,
        kafka_name="schema.sync.subject.filters",
    ),
)

LINK = (
    Field(
        "name",
        'Name of the link, unique on the engine. It may contain ASCII letters and digits, ".", "_" and "-".',
        required=True,
        mutable=False,
        label="Name of the link",
    ),
    Field(
        "mode",
        "Role of the local cluster: `DESTINATION` (it holds the mirror topics) or `BIDIRECTIONAL` (it holds them at first, "
        "but each mirror topic can be reversed; not allowed with `topic_prefix`).",
        Kind.MODE,
        default="DESTINATION",
        choices=("DESTINATION", "BIDIRECTIONAL"),
        on_change="A change to `BIDIRECTIONAL` is made in place, also after a failover. A change to `DESTINATION` replaces "
        "the link.",
        kafka_name="link.mode",
        label="Mode",
    ),
    Field(
        "connection_mode",
        "Who opens the connections to the remote cluster: the engine (`OUTBOUND`), or `clusterlink connect` at the site of "
        "that cluster (`INBOUND`).",
        default="OUTBOUND",
        choices=("OUTBOUND", "INBOUND"),
        kafka_name="connection.mode",
    ),
    Field("remote_cluster", "The remote Kafka cluster.", Kind.GROUP, REMOTE_CLUSTER, required=True),
    Field(
        "topic_prefix",
        "Prefix for the names of the link's mirror topics that have no `name`, unique on the engine.",
        if_unset="none, so they have the names of their source topics",
        mutable=False,
        on_change="A change replaces the link and these mirror topics.",
        kafka_name="cluster.link.prefix",
        label="Prefix of the mirror topics",
        hint="Leave it empty to keep the names.",
    ),
    Field(
        "mirror_start_offset",
        "Start of new mirror topics of the link: `earliest` (all records of the source), `latest` (only new records) or an "
        "RFC 3339 time such as `2026-01-31T00:00:00Z` (records from that time on; a partition without any starts at its end). "
        "`latest` copies a topic or partition whole if it is younger than the link.",
        default="earliest",
        mutable=False,
        kafka_name="mirror.start.offset.spec",
    ),
    Field(
        "paused",
        "Whether mirroring is paused for the whole link.",
        Kind.FLAG,
        default=False,
        kafka_name="cluster.link.paused",
    ),
    Field(
        "retention_ms",
        "Time in milliseconds for which the link's mirror topics keep records, also the automatic ones; `-1` for no limit. "
        "The `retention_ms` of a mirror topic takes precedence.",
        Kind.NUMBER,
        if_unset="none, so they delete records when their sources do",
        minimum=-1,
        on_change="A change is made in place, and can delete old records at once.",
        kafka_name="mirror.topic.retention.ms",
    ),
    Field(
        "deletion_protection",
        "Whether the engine refuses to delete the link. It also holds if the resource is removed from the configuration.",
        Kind.FLAG,
        default=False,
        kafka_name="deletion.protection",
    ),
    Field(
        "topic_config_sync",
        "Copies topic settings from the source topics to their mirror topics.",
        Kind.FEATURE,
        _TOPIC_CONFIG_SYNC,
    ),
    Field(
        "consumer_offset_sync",
        "Copies committed offsets of consumer groups from the source to the local cluster, for mirrored topics only.",
        Kind.FEATURE,
        _CONSUMER_OFFSET_SYNC,
    ),
    Field(
        "acl_sync",
        "Copies the ACLs that the filters select from the source to the local cluster, and deletes the copies of ACLs that "
        "the source no longer has.",
        Kind.FEATURE,
        _ACL_SYNC,
    ),
    Field(
        "auto_create_mirror_topics",
        "Creates mirror topics automatically for the source topics that the filters select, including topics that are "
        "created later. These mirror topics are not resources of this configuration, but can be imported.",
        Kind.FEATURE,
        _AUTO_CREATE,
    ),
    Field(
        "schema_sync",
        "Copies schemas with their ids from the remote schema registry to the local one, and back for a failback. Not allowed "
        "with a mirror of the topic `_schemas`. Default: none.",
        Kind.GROUP,
        _SCHEMA_SYNC,
    ),
    Field(
        "config",
        "Further properties of the link, by their Cluster Linking names, with string values, for example "
        '`{ "replica.fetch.max.bytes" = "5242880" }`. `clusterlink link configuration list NAME` shows all of them, with '
        "their defaults and meanings.",
        Kind.MAP,
        on_change="A change is made in place, and a property that is removed returns to its default.",
    ),
    Field("property_texts", "Properties as a REST client has written them.", Kind.MAP, in_terraform=False),
)


def _with_paths(fields: Iterable[Field], above: str = "") -> Iterator[tuple[str, Field]]:
    for field in fields:
        yield above + field.name, field
        if field.is_group:
            yield from _with_paths(field.fields, f"{above}{field.name}.")


FIELDS = dict(_with_paths(LINK))
"""All fields except the parts of filters, by their paths, such as `remote_cluster.sasl.username`."""


def mask_of(path: str) -> str:
    """Return the entry of an update mask that changes a field. Only `remote_cluster` is changed in parts."""
    return ".".join(path.split(".")[: 2 if path.startswith("remote_cluster.") else 1])


CHANGEABLE = tuple(
    path for path, field in FIELDS.items() if field.mutable and path == mask_of(path) != "remote_cluster"
)
"""Entries that an update mask can have."""
