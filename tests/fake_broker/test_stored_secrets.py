"""A stored secret is sent to the place that it was given for, and an update of the link cannot have it sent elsewhere."""

import asyncio
import threading
from types import SimpleNamespace
from typing import Any

import pytest
from kafka.protocol.sasl import SaslAuthenticateResponse, SaslHandshakeResponse

from clusterlink_engine.api import convert
from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.lifecycle.commands import links as commands
from clusterlink_engine.lifecycle.commands.links import Links
from clusterlink_engine.lifecycle.commands.remote_contact import RemoteContact
from clusterlink_engine.model.links import Link, RemoteCluster
from clusterlink_engine.security.connection import Tls
from clusterlink_engine.security.sasl import Sasl
from clusterlink_engine.settings import Limits
from clusterlink_proto import v1
from tests.fake_broker.broker import FakeBroker, Request, frame
from tests.support.certificates import Authority
from tests.support.links_state import LinksState
from tests.support.stored import parts_of

PASSWORD = "hidden-word"  # noqa: S105 - not a real one
AUTHORITY, STRANGER = Authority("own").pem, Authority("stranger").pem


def stored(**changes: Any) -> Link:
    remote = RemoteCluster(
        bootstrap_servers=("a.example:9093", "b.example:9093"),
        cluster_id="c",
        security_protocol="SASL_SSL",
        sasl=Sasl(mechanism="PLAIN", username="mirror", password=PASSWORD),
        tls=Tls(ca_pem=AUTHORITY),
    )
    return Link(name="prod", link_id="id", remote=remote.model_copy(update=changes), producer_id=1)


async def update(link: Link, fields: list[str], *, can_encrypt: bool = True, **values: Any) -> Link:
    """Validate an update as the API does for a viewer."""
    state: Any = LinksState(link, can_encrypt=can_encrypt)
    nothing: Any = SimpleNamespace(cluster_id="local")
    links = Links(parts_of(state), nothing, Limits(), nothing)
    message = v1.Link(name="prod", remote_cluster=v1.RemoteCluster(**values))
    mask = [f"remote_cluster.{field}" for field in fields]
    return await links.update(convert.changed_link_spec(message, mask), mask, validate_only=True)


async def test_a_new_address_is_told_nothing() -> None:
    """Not even that there is an engine: it is not connected to."""
    async with FakeBroker() as broker:
        state: Any = LinksState(stored())
        nothing: Any = SimpleNamespace(cluster_id="local")
        links = Links(parts_of(state), nothing, Limits(), nothing)
        remote = v1.RemoteCluster(bootstrap_servers=[broker.address], security_protocol="SASL_PLAINTEXT")
        fields = ["remote_cluster.bootstrap_servers", "remote_cluster.security_protocol", "remote_cluster.tls"]
        spec = convert.changed_link_spec(v1.Link(name="prod", remote_cluster=remote), fields)
        with pytest.raises(FailedPreconditionError) as caught:
            await links.update(spec, fields, validate_only=False)
        assert (caught.value.reason, caught.value.field) == ("SECRET_NEEDED", "link.remote_cluster.sasl")
        assert f"would send it to {broker.address}. Nothing was changed. Provide the secret again" in str(caught.value)
        assert PASSWORD not in str(caught.value)
        assert broker.requests == []


@pytest.mark.parametrize(
    ("fields", "values", "words"),
    [
        (["bootstrap_servers"], {"bootstrap_servers": ["a.example:9093", "evil:1"]}, "to evil:1"),
        (["bootstrap_servers"], {"bootstrap_servers": ["a.example:1"]}, "to a.example:1"),
        (["security_protocol", "tls"], {"security_protocol": "SASL_PLAINTEXT"}, "without TLS"),
        (["tls"], {}, "of other CAs"),
        (["tls"], {"tls": v1.Tls(ca_pem=STRANGER)}, "of other CAs"),
        (["tls"], {"tls": v1.Tls(ca_pem=AUTHORITY, accept_any_server_name=True)}, "with other names"),
    ],
)
async def test_what_changes_who_gets_a_secret_needs_the_secret(
    fields: list[str], values: dict[str, Any], words: str
) -> None:
    with pytest.raises(FailedPreconditionError, match=words) as caught:
        await update(stored(), fields, **values)
    assert caught.value.reason == "SECRET_NEEDED"
    sasl = v1.Sasl(mechanism="PLAIN", username="mirror", password="given again")  # noqa: S106 - not a real one
    await update(stored(), [*fields, "sasl"], sasl=sasl, **values)


@pytest.mark.parametrize(
    ("link", "fields", "values"),
    [
        (stored(), ["bootstrap_servers"], {"bootstrap_servers": ["b.example:9093"]}),
        (stored(), ["tls"], {"tls": v1.Tls(ca_pem=AUTHORITY)}),
        (
            stored(security_protocol="SASL_PLAINTEXT", tls=None),
            ["security_protocol"],
            {"security_protocol": "SASL_SSL"},
        ),
        (
            stored(security_protocol="SSL", sasl=None),
            ["bootstrap_servers"],
            {"bootstrap_servers": ["elsewhere.example:9093"]},
        ),
    ],
    ids=["fewer addresses", "the same authority", "TLS is added", "no secret"],
)
async def test_other_changes_do_not(link: Link, fields: list[str], values: dict[str, Any]) -> None:
    await update(link, fields, **values)


async def test_a_password_that_is_refused_is_an_error_also_if_the_link_has_it() -> None:
    """An operator who gives the old password again must not believe that it works."""

    async def handshake(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        writer.write(
            frame(
                request.correlation, bytes(SaslHandshakeResponse(error_code=0, mechanisms=["PLAIN"]).encode(version=1))
            )
        )

    async def refuse(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        response = SaslAuthenticateResponse(
            error_code=58, error_message="expired", auth_bytes=b"", session_lifetime_ms=0
        )
        writer.write(frame(request.correlation, b"\0" + bytes(response.encode(version=2))))

    async with FakeBroker() as broker:
        broker.offered |= {17: (1, 1), 36: (2, 2)}
        broker.handlers |= {17: handshake, 36: refuse}
        link = stored(bootstrap_servers=(broker.address,), security_protocol="SASL_PLAINTEXT", tls=None)
        state: Any = LinksState(link)
        nothing: Any = SimpleNamespace(cluster_id="local")
        links = Links(parts_of(state), nothing, Limits(), RemoteContact(nothing, "_state"))
        sasl = v1.Sasl(mechanism="PLAIN", username="mirror", password=PASSWORD)
        fields = ["remote_cluster.sasl"]
        spec = convert.changed_link_spec(v1.Link(name="prod", remote_cluster=v1.RemoteCluster(sasl=sasl)), fields)
        with pytest.raises(FailedPreconditionError, match="expired") as caught:
            await links.update(spec, fields, validate_only=False)
        assert caught.value.reason == "AUTHENTICATION_ERROR"
    # Terraform sends the password of an imported link once. That must work while the source is down.
    assert await links.update(spec, fields, validate_only=False) == link


async def test_a_viewer_cannot_try_out_a_password_without_a_state_key() -> None:
    """The response is the same for a wrong guess and for the password that an older version stored as it is."""
    for guess in ("winter26", PASSWORD):
        sasl = v1.Sasl(mechanism="PLAIN", username="mirror", password=guess)
        with pytest.raises(FailedPreconditionError) as caught:
            await update(stored(), ["sasl"], can_encrypt=False, sasl=sasl)
        assert caught.value.reason == "NO_STATE_KEY"
    await update(stored(), ["bootstrap_servers"], can_encrypt=False, bootstrap_servers=["a.example:9093"])


async def test_certificates_are_checked_one_after_the_other(monkeypatch: pytest.MonkeyPatch) -> None:
    """A viewer may validate changes without a pause, and each check takes 50 ms of a processor."""
    running: list[int] = [0, 0]

    def check(_: object) -> None:
        running[0] += 1
        running[1] = max(running)
        threading.Event().wait(0.01)
        running[0] -= 1

    monkeypatch.setattr(commands, "check_certificates", check)
    state: Any = LinksState()
    nothing: Any = SimpleNamespace()
    links = Links(parts_of(state), nothing, Limits(), nothing)
    remote = v1.RemoteCluster(bootstrap_servers=["a:1"], security_protocol="SSL", tls=v1.Tls(ca_pem=AUTHORITY))
    spec = convert.link_spec(v1.Link(name="new", remote_cluster=remote))
    await asyncio.gather(*(links.create(spec, "", validate_only=True) for _ in range(5)))
    assert running == [0, 1]
