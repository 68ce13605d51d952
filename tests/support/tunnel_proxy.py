"""A SOCKS5 and HTTP CONNECT proxy on loopback that connects only to the names that a test gives it."""

import select
import socket
import socketserver
import threading
from base64 import b64encode
from contextlib import suppress
from typing import BinaryIO, Self


class TunnelProxy:
    """Proxy that speaks both protocols on one port.

    Attributes:
        routes: Port on loopback, by host name and port that a client asks for.
        asked: Host and port of each request that was let in.
    """

    def __init__(self, routes: dict[tuple[str, int], int], username: str = "", password: str = "") -> None:
        self.routes = routes
        self.asked: list[tuple[str, int]] = []
        self._login = (username.encode(), password.encode())
        serve = self._serve

        class Handler(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                with suppress(OSError, IndexError):
                    serve(self.connection, self.rfile)

        self._server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler)
        self._server.daemon_threads = True

    def url(self, scheme: str) -> str:
        return f"{scheme}://127.0.0.1:{self._server.server_address[1]}"

    def __enter__(self) -> Self:
        threading.Thread(target=self._server.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._server.server_close()

    def _serve(self, client: socket.socket, stream: BinaryIO) -> None:
        is_socks = stream.read(1) == b"\x05"
        wanted = self._socks(client, stream) if is_socks else self._http(client, stream)
        if wanted is None:
            return
        self.asked.append(wanted)
        if wanted not in self.routes:
            client.sendall(b"\x05\x04\x00\x01" + bytes(6) if is_socks else b"HTTP/1.1 502 Bad Gateway\r\n\r\n")
            return
        with socket.create_connection(("127.0.0.1", self.routes[wanted])) as server:
            client.sendall(b"\x05\x00\x00\x01" + bytes(6) if is_socks else b"HTTP/1.1 200 OK\r\n\r\n")
            other = {client: server, server: client}
            waiting = select.poll()
            for one in other:
                one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                waiting.register(one, select.POLLIN)
            while True:
                ready = client if client.fileno() in dict(waiting.poll()) else server
                if not (data := ready.recv(1 << 16)):
                    return
                other[ready].sendall(data)

    def _socks(self, client: socket.socket, stream: BinaryIO) -> tuple[str, int] | None:
        def counted() -> bytes:
            return stream.read(stream.read(1)[0])

        method = 2 if self._login[0] else 0
        if method not in counted():
            client.sendall(b"\x05\xff")
            return None
        client.sendall(bytes([5, method]))
        if method:
            stream.read(1)
            is_right = (counted(), counted()) == self._login
            client.sendall(bytes([1, not is_right]))
            if not is_right:
                return None
        host = counted().decode() if stream.read(4)[3] == 3 else socket.inet_ntoa(stream.read(4))
        return host, int.from_bytes(stream.read(2), "big")

    def _http(self, client: socket.socket, stream: BinaryIO) -> tuple[str, int] | None:
        lines = [stream.readline().strip()]
        while line := stream.readline().strip():
            lines.append(line)
        if self._login[0] and b"Proxy-Authorization: Basic " + b64encode(b":".join(self._login)) not in lines:
            # It repeats the request, which the engine must not show.
            client.sendall(b"HTTP/1.1 407 " + b" ".join(lines) + b"\r\n\r\n")
            return None
        host, _, port = lines[0].split()[1].decode().rpartition(":")
        return host, int(port)
