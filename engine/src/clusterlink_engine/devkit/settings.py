"""Settings of embedded brokers."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

Value = str | int | bool


# Name of the SASL listener of a cluster with users.
SASL = "SASL"


@dataclass(frozen=True)
class Listener:
    """Further listener of each broker.

    Attributes:
        protocol: SASL_PLAINTEXT, SSL or SASL_SSL.
        certificate: Certificate of the brokers in PEM format, followed by the intermediate ones.
            Only with TLS.
        key: Private key of the certificate in PEM format.
        client_ca: CA in PEM format. If it is set, clients must present a
            certificate signed by it.
        advertised: Advertised address, if it differs from the real one. Several nodes take turns with those of a list.
    """

    protocol: str
    certificate: str = ""
    key: str = field(default="", repr=False)
    client_ca: str = ""
    advertised: str = ""


@dataclass(frozen=True)
class TokenIssuer:
    """Issuer of tokens that brokers accept.

    Attributes:
        jwks_url: URL of its public keys.
        audience: Required audience of a token.
        name: Required issuer of a token, as its claim `iss` has it. Kafka 4.4 does not start without one.
    """

    jwks_url: str
    audience: str
    name: str


@dataclass(frozen=True)
class Address:
    """Ports of one node: for clients, for controllers, and of further listeners by name."""

    node_id: int
    port: int
    controller_port: int
    ports: Mapping[str, int] = field(default_factory=dict)


def properties(
    address: Address, quorum: Sequence[Address], data: Path, overrides: Mapping[str, Value]
) -> dict[str, Value]:
    """Return the settings of a node that is broker and controller. The overrides take precedence."""
    replicas = min(len(quorum), 3)
    settings: dict[str, Value] = {
        "process.roles": "broker,controller",
        "node.id": address.node_id,
        "listeners": f"PLAINTEXT://127.0.0.1:{address.port},CONTROLLER://127.0.0.1:{address.controller_port}",
        "advertised.listeners": f"PLAINTEXT://127.0.0.1:{address.port}",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": ",".join(f"{a.node_id}@127.0.0.1:{a.controller_port}" for a in quorum),
        "log.dirs": str(data),
        "num.partitions": 1,
        "default.replication.factor": replicas,
        "auto.create.topics.enable": False,
        # Otherwise records with old timestamps would be deleted by the first check, half a minute
        # after the start.
        "log.retention.ms": -1,
        # Few partitions for internal topics, because each one needs files that a starting broker
        # opens.
        "offsets.topic.num.partitions": replicas,
        "offsets.topic.replication.factor": replicas,
        "transaction.state.log.num.partitions": 3,
        "transaction.state.log.replication.factor": replicas,
        "transaction.state.log.min.isr": 1,
        "share.coordinator.state.topic.num.partitions": 1,
        "share.coordinator.state.topic.replication.factor": replicas,
        "share.coordinator.state.topic.min.isr": 1,
        "group.initial.rebalance.delay.ms": 0,
        "group.min.session.timeout.ms": 1000,
        # A killed broker can rejoin only after its last session has expired (9 s by default).
        "broker.session.timeout.ms": 2500,
        "broker.heartbeat.interval.ms": 500,
        # Otherwise an idle controller writes a record twice a second, which is a third of an idle broker's CPU time.
        "metadata.max.idle.interval.ms": 0,
        # The default is 128 MB, a quarter of the heap.
        "log.cleaner.dedupe.buffer.size": 16 << 20,
        # A mirror topic is SEEDING until the log cleaner has removed its fillers. By default the
        # cleaner runs every 15 s.
        "log.cleaner.backoff.ms": 500,
    }
    return {**settings, **overrides}


def listening(address: Address, listeners: Mapping[str, Listener]) -> dict[str, Value]:
    """Return the settings of a node with further listeners.

    Args:
        address: Ports of the node, including one for each listener.
        listeners: Listeners by name, in capital letters.
    """
    open_to = [f"PLAINTEXT://127.0.0.1:{address.port}"]
    open_to += [f"{name}://127.0.0.1:{address.ports[name]}" for name in listeners]
    advertised = [
        f"{name}://{_of_node(listener.advertised, address)}" if listener.advertised else way
        for (name, listener), way in zip(listeners.items(), open_to[1:], strict=True)
    ]
    protocols = {"PLAINTEXT": "PLAINTEXT", "CONTROLLER": "PLAINTEXT"}
    protocols |= {name: listener.protocol for name, listener in listeners.items()}
    settings: dict[str, Value] = {
        "listeners": ",".join([*open_to, f"CONTROLLER://127.0.0.1:{address.controller_port}"]),
        "advertised.listeners": ",".join([open_to[0], *advertised]),
        "listener.security.protocol.map": ",".join(f"{name}:{protocol}" for name, protocol in protocols.items()),
    }
    for name, listener in listeners.items():
        if listener.certificate:
            prefix = f"listener.name.{name.lower()}.ssl"
            settings[f"{prefix}.keystore.type"] = "PEM"
            settings[f"{prefix}.keystore.certificate.chain"] = listener.certificate
            settings[f"{prefix}.keystore.key"] = listener.key
        if listener.client_ca:
            settings[f"{prefix}.truststore.type"] = "PEM"
            settings[f"{prefix}.truststore.certificates"] = listener.client_ca
            settings[f"{prefix}.client.auth"] = "required"
    return settings


def authenticating(
    listeners: Mapping[str, Listener], users: Mapping[str, str], issuer: TokenIssuer | None = None
) -> dict[str, Value]:
    """Return the settings of a node with users and an authorizer.

    Clients without authentication have all permissions.

    Args:
        listeners: Listeners by name. Users can authenticate at those with SASL.
        users: Passwords by user name, for PLAIN. SCRAM users are created in the running cluster.
        issuer: Issuer of accepted tokens, or None. The subject of a token is the user name.
    """
    credentials = " ".join(f'user_{user}="{password}"' for user, password in users.items())
    module = "org.apache.kafka.common.security"
    settings: dict[str, Value] = {
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    if issuer is not None:
        settings["sasl.enabled.mechanisms"] = f"{settings['sasl.enabled.mechanisms']},OAUTHBEARER"
        settings["sasl.oauthbearer.jwks.endpoint.url"] = issuer.jwks_url
        settings["sasl.oauthbearer.expected.audience"] = issuer.audience
        settings["sasl.oauthbearer.expected.issuer"] = issuer.name
    for name, listener in listeners.items():
        if listener.protocol.startswith("SASL_"):
            prefix = f"listener.name.{name.lower()}"
            settings[f"{prefix}.plain.sasl.jaas.config"] = f"{module}.plain.PlainLoginModule required {credentials};"
            for mechanism in ("scram-sha-256", "scram-sha-512"):
                settings[f"{prefix}.{mechanism}.sasl.jaas.config"] = f"{module}.scram.ScramLoginModule required;"
            if issuer is not None:
                bearer, of = f"{module}.oauthbearer.OAuthBearer", f"{prefix}.oauthbearer.sasl"
                settings[f"{of}.jaas.config"] = f"{bearer}LoginModule required;"
                settings[f"{of}.server.callback.handler.class"] = f"{bearer}ValidatorCallbackHandler"
    return settings


def render(settings: Mapping[str, Value]) -> str:
    """Render settings as a Java properties file."""
    lines = []
    for key, value in settings.items():
        text = str(value).lower() if isinstance(value, bool) else str(value)
        escaped = text.replace("\\", "\\\\").replace("\n", "\\n")
        lines.append(f"{key}={escaped}\n")
    return "".join(lines)


def _of_node(addresses: str, node: Address) -> str:
    found = addresses.split(",")
    return found[node.node_id % len(found)]
