"""Settings of Kafka's clients and of Cluster Linking that have no counterpart here, and other names of those that have."""

from clusterlink_engine.configs.link_properties import CLIENT_SECRET, KEY, USERNAME

# The names of librdkafka.
SYNONYMS = {
    "metadata.broker.list": "bootstrap.servers",
    "sasl.mechanisms": "sasl.mechanism",
    "sasl.kerberos.principal": USERNAME,
    "sasl.oauthbearer.client.id": "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.secret": CLIENT_SECRET,
    "ssl.ca.pem": "ssl.truststore.certificates",
    "ssl.certificate.pem": "ssl.keystore.certificate.chain",
    "ssl.key.pem": KEY,
}

# Nothing depends on these: they tune a client, or belong to an application or to another service.
WITHOUT_EFFECT = frozenset(
    """
    acks allow.auto.create.topics api.version.fallback.ms api.version.request application.id auto.commit.interval.ms
    auto.include.jmx.reporter auto.offset.reset auto.register.schemas batch.size broker.address.family
    broker.version.fallback buffer.memory check.crcs client.dns.lookup client.id cluster.link.allow.config.providers
    cluster.link.id compression.type connections.max.idle.ms debug default.api.timeout.ms delivery.timeout.ms
    enable.auto.commit enable.idempotence enable.metrics.push exclude.internal.topics fetch.max.bytes fetch.max.wait.ms
    fetch.min.bytes group.id group.instance.id group.protocol group.remote.assignor heartbeat.interval.ms isolation.level
    key.deserializer key.serializer linger.ms max.block.ms max.in.flight.requests.per.connection max.partition.fetch.bytes
    max.poll.interval.ms max.poll.records max.request.size message.max.bytes metadata.max.idle.ms metric.reporters
    num.cluster.link.fetchers partition.assignment.strategy receive.buffer.bytes reconnect.backoff.max.ms
    reconnect.backoff.ms remote.link.connection.mode replica.fetch.backoff.ms replica.socket.receive.buffer.bytes
    replica.socket.timeout.ms replication.factor retries retry.backoff.max.ms retry.backoff.ms sasl.kerberos.kinit.cmd
    sasl.kerberos.min.time.before.relogin sasl.login.connect.timeout.ms sasl.login.read.timeout.ms
    sasl.oauthbearer.header.urlencode sasl.oauthbearer.method sasl.oauthbearer.scope.claim.name
    sasl.oauthbearer.sub.claim.name send.buffer.bytes session.timeout.ms socket.keepalive.enable specific.avro.reader
    ssl.keymanager.algorithm ssl.protocol ssl.secure.random.implementation ssl.trustmanager.algorithm
    transaction.timeout.ms transactional.id use.latest.version value.deserializer value.serializer
    """.split()  # noqa: SIM905 - a list would take a line for each name
)

# The same for all names that begin so. `local.` has the credentials of the local cluster, for which the engine has its own.
PREFIXES_WITHOUT_EFFECT = (
    *("availability.check.", "basic.auth.", "bearer.auth.", "confluent.monitoring.", "local.", "metadata.recovery."),
    *("metrics.", "partitioner.", "sasl.kerberos.ticket.", "sasl.login.refresh.", "sasl.login.retry."),
    *("schema.registry.", "socket.connection.setup."),
)

# Without these, a connection would be less secure than its author meant, or records would differ. With what to do.
UNSAFE_TO_IGNORE = {
    "interceptor.classes": "interceptors can change records, and a mirror is exact",
    "sasl.login.class": "the engine cannot run Java classes",
    "security.providers": "the engine uses OpenSSL",
    "ssl.cipher.suites": "limit the ciphers at the brokers",
    "ssl.crl.location": "the engine does not check for revoked certificates",
    "ssl.engine.factory.class": "the engine uses OpenSSL",
    "ssl.provider": "the engine uses OpenSSL",
}

# Handlers that only do what their mechanism does here anyway, without their packages.
USUAL_HANDLERS = frozenset(
    {"OAuthBearerLoginCallbackHandler", "JaasClientOauthLoginCallbackHandler", "IAMClientCallbackHandler"}
)
IAM_OVER_OAUTH_HANDLER = "IAMOAuthBearerLoginCallbackHandler"


def has_no_effect(name: str) -> bool:
    """Return whether a setting can be ignored, whatever its value is."""
    return name in WITHOUT_EFFECT or name.startswith(PREFIXES_WITHOUT_EFFECT)
