"""The API's server without Kafka. It responds to an admitted call with the error that there is no leader.

Callers use `open_channel`, like the command line and the provider.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import grpc
from google.protobuf.message_factory import GetMessageClass

from clusterlink_engine.api.access import hash_of
from clusterlink_engine.api.peers.service import Peers
from clusterlink_engine.api.peers.transport import PeerTransport
from clusterlink_engine.api.server import Server
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.settings import Api, Role
from clusterlink_engine.settings import Peers as PeerSettings
from clusterlink_proto import v1
from clusterlink_proto.channel import Tls, open_channel
from clusterlink_proto.rpc import Stub
from tests.support.certificates import Authority, Certificate

ADMITTED = (grpc.StatusCode.UNAVAILABLE, "There is no leader at the moment; try again in a few seconds.")
WRONG = "an-unknown-token"
TOKENS = {role: f"token-of-{role}" for role in Role}
_SERVICES = v1.DESCRIPTOR.services_by_name.values()
OWN_METHODS = {
    f"/{service.full_name}/{method}": (service, method) for service in _SERVICES for method in service.methods_by_name
}


def made(api: Api) -> Server:
    """Return a server of a process that knows no leader."""
    return Server(
        api,
        PeerTransport(api.peer_directory, PeerSettings()),
        Peers(lambda: None, Journal().add),
        lambda: "",
        Journal(),
    )


@asynccontextmanager
async def serving(directory: Path, **settings: Any) -> AsyncIterator[Server]:
    """Provide a listening server with these settings of `api`. Its address is `server.address`."""
    api = Api.model_validate({"listen": "127.0.0.1:0", "peer_directory": str(directory), **settings})
    server = made(api)
    await server.start()
    try:
        await server.listen()
        yield server
    finally:
        await server.stop()


def known(*roles: Role) -> list[dict[str, str]]:
    return [{"name": f"the-{role}", "role": role, "sha256": hash_of(TOKENS[role])} for role in roles]


def ask(
    endpoint: str,
    method: str = "/clusterlink.v1.EngineService/GetEngine",
    *,
    token: str = "",
    tls: Tls | None = None,
    request: Any = None,
) -> tuple[grpc.StatusCode, str]:
    """Call a method and return what became of it."""
    service, name = OWN_METHODS[method]
    if request is None:
        request = GetMessageClass(service.methods_by_name[name].input_type)()
    with open_channel(endpoint, token=token, tls=tls) as channel:
        try:
            getattr(Stub(channel, v1.DESCRIPTOR, service.name), name)(request, timeout=20)
        except grpc.RpcError as error:
            status: Any = error
            return status.code(), status.details()
    return grpc.StatusCode.OK, ""


async def asked(*arguments: Any, **options: Any) -> tuple[grpc.StatusCode, str]:
    return await asyncio.to_thread(ask, *arguments, **options)


class Pki:
    """An authority, the API's certificate on disk, and clients'."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.authority = Authority("authority")
        (directory / "ca.pem").write_text(self.authority.pem)
        self.write(self.authority.issue("api", "127.0.0.1", "127.0.0.2"))

    def write(self, certificate: Certificate) -> None:
        for name, text in (("api.pem", certificate.certificate), ("api.key", certificate.key)):
            (self.directory / f"{name}.new").write_text(text)
            (self.directory / f"{name}.new").rename(self.directory / name)

    def files(self, *, clients: bool) -> dict[str, str]:
        files = {"certificate_file": str(self.directory / "api.pem"), "key_file": str(self.directory / "api.key")}
        return {**files, "client_ca_file": str(self.directory / "ca.pem")} if clients else files

    def client(self, certificate: Certificate | None = None) -> Tls:
        if certificate is None:
            return Tls(self.authority.pem)
        return Tls(self.authority.pem, certificate.certificate, certificate.key)
