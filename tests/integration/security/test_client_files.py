"""Files of Kafka's clients mean what they mean to Java, and open real clusters."""

import random
import subprocess
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import pkcs12

from clusterlink_engine.configs import java_properties, stores
from clusterlink_engine.configs.errors import ConfigError
from clusterlink_engine.devkit import java
from tests.applications.programs import compiled
from tests.support import produce, topics, ways
from tests.support.clusters import DESTINATION
from tests.support.compare import assert_mirrors

pytestmark = pytest.mark.nightly

_PIECES = [
    *"ab=: \t\f#!tnu\xe4",
    "\\",
    "\\",
    "\\\\",
    "\n",
    "\n",
    "\r",
    "\r\n",
    "\\\n",
    "\\\r\n",
    "\\u00e4",
    "\\ud83d\\ude00",
]


def _ours(path):
    try:
        found = java_properties.read(path)
    except ConfigError:
        return {"invalid"}
    return {"=".join(text.encode("utf-16-be", "surrogatepass").hex() for text in entry) for entry in found.items()}


def test_generated_files_mean_what_they_mean_to_java(tmp_path):
    chance, files = random.Random(0), [tmp_path / str(number) for number in range(5000)]
    for file in files:
        file.write_bytes("".join(chance.choices(_PIECES, k=chance.randrange(40))).encode("iso-8859-1"))
    classes = compiled(Path(__file__).with_name("PrintProperties.java"), ".")
    command = [java.find().command, "-cp", classes, "PrintProperties", *(file.name for file in files)]
    lines = subprocess.run(command, cwd=tmp_path, check=True, capture_output=True, text=True).stdout.splitlines()
    # Java makes an entry without a key of a backslash at the end of a file. No setting has that name.
    different = [
        file.read_bytes()
        for file, line in zip(files, lines, strict=True)
        if any(not entry.startswith("=") for entry in _ours(file) ^ set(line.split()))
    ]
    assert different == []


def _keytool(*arguments):
    keytool = Path(java.find().command).resolve().with_name("keytool")
    subprocess.run([keytool, *arguments, "-noprompt"], check=True, capture_output=True)


@pytest.fixture(scope="module")
def store_files(tmp_path_factory):
    """Provide a directory with the client's stores in each format. Java's keytool writes all but PEM."""
    place = tmp_path_factory.mktemp("stores")
    key = serialization.load_pem_private_key(ways.CLIENT.key.encode(), None)
    leaf, *issuers = x509.load_pem_x509_certificates(ways.CLIENT.certificate.encode())
    locked = serialization.BestAvailableEncryption(b"key-secret")
    (place / "trust.pem").write_text(ways.AUTHORITY.pem)
    encrypted = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, locked)
    (place / "key.pem").write_bytes(encrypted + ways.CLIENT.certificate.encode())
    (place / "first.p12").write_bytes(pkcs12.serialize_key_and_certificates(b"client", key, leaf, issuers, locked))
    for kind, key_password in (("jks", "key-secret"), ("pkcs12", "store-secret")):
        trust = ("-keystore", place / f"trust.{kind}", "-storetype", kind, "-storepass", "store-secret")
        _keytool("-importcert", "-file", place / "trust.pem", *trust)
        _keytool(
            *(
                "-importkeystore",
                "-srckeystore",
                place / "first.p12",
                "-srcstorepass",
                "key-secret",
                "-srcalias",
                "client",
            ),
            *("-destkeystore", place / f"key.{kind}", "-deststoretype", kind, "-deststorepass", "store-secret"),
            *("-destkeypass", key_password),
        )
    return place


@pytest.mark.parametrize("kind", ["jks", "pkcs12"])
def test_wrong_passwords_and_damaged_stores_are_named(store_files, kind):
    data = (store_files / f"key.{kind}").read_bytes()
    with pytest.raises(ValueError, match="password of the store"):
        stores.identity(data, "wrong", "wrong")
    for size in range(0, len(data), 37):
        with pytest.raises(ValueError, match="store"):
            stores.identity(data[:size], "", "key-secret")


def test_both_clusters_are_opened_by_the_files_of_their_clients(
    store_files, start_engine, topic_name, tmp_path, monkeypatch
):
    def write(name, cluster, listener, *lines):
        servers = cluster.servers(listener).replace(":", "\\:")
        text = "\r\n".join([f"bootstrap.servers={servers}", *lines, "acks=all"])
        (store_files / name).write_text(text, encoding="utf-8-sig")
        return str(store_files / name)

    def of_stores(kind):
        for store in ("trust", "key"):
            yield from (f"ssl.{store}store.location: {store}.{kind}", f"ssl.{store}store.password store-secret")
        yield "ssl.key.password=${env:KEY_PASSWORD}"

    monkeypatch.setenv("KEY_PASSWORD", "key-secret")
    with (
        ways.token_server() as server,
        ways.secured_cluster(server, tmp_path) as source,
        ways.secured_cluster(server, tmp_path, past=DESTINATION) as destination,
    ):
        local = write("local.properties", destination, "MTLS", "security.protocol=ssl", *of_stores("jks"))
        engine = start_engine(destination.servers("MTLS"), settings={"local_cluster": {"properties_file": local}})
        topics.create(source.bootstrap_servers, topic_name)
        produce.write(source.bootstrap_servers, topic_name, produce.varied(20))
        for kind in ("jks", "pkcs12", "pem"):
            config = write(f"{kind}.config", source, "MTLS", "security.protocol=SSL", *of_stores(kind))
            said = engine.run("kafka", "link", "create", kind, "--config", config, "--dry-run").stderr
            assert "These settings have no effect here: acks." in said
        login = (
            f'org.apache.kafka.common.security.scram.ScramLoginModule required \\\r\n  username="{ways.USER}" \\\r\n'
        )
        scram = ("security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", "ssl.truststore.location=trust.jks")
        config = write(
            "link.config", source, "SASL_SSL", *scram, f"sasl.jaas.config={login}  password='{ways.PASSWORD}';"
        )
        ids = [topics.admin(one.bootstrap_servers).list_topics(timeout=30).cluster_id for one in (destination, source)]
        engine.run(
            "kafka", "link", "create", "east-west", "--cluster", ids[0], "--source-cluster", ids[1], "--config", config
        )
        engine.run(
            *("kafka", "link", "create", "tokyo-sydney", "--source-bootstrap-server", source.servers("SASL_SSL")),
            *("--source-cluster", ids[1], "--source-api-key", ways.USER, "--source-api-secret", ways.PASSWORD),
            *("--tls-ca-file", str(store_files / "trust.pem")),
        )
        engine.run("kafka", "mirror", "create", topic_name, "--link", "tokyo-sydney")
        engine.wait_until_caught_up(topic_name, source)
        assert_mirrors(source.bootstrap_servers, destination.bootstrap_servers, topic_name)
        assert not any(secret in engine.log() for secret in (*ways.secrets(), "key-secret", "store-secret"))
        engine.kill()
