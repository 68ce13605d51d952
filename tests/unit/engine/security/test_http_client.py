"""The limits of the HTTP client that token endpoints and schema registries share."""

import asyncio
import gzip
import logging
import tracemalloc
import zlib
from contextlib import asynccontextmanager, suppress

import pytest

from clusterlink_engine.security.http import Http, HttpError, TooLargeError
from clusterlink_engine.wire.dialing import Dialer

_MIB = 1024 * 1024
_HIDDEN = "hidden-value"


def _response(body=b"", *headers, status=200):
    lines = [f"HTTP/1.1 {status} Any", f"Content-Length: {len(body)}", *headers]
    return "\r\n".join([*lines, "", ""]).encode() + body


@asynccontextmanager
async def _served(*responses):
    """Provide a function that sends a request, and the requests that have arrived. An empty response closes the connection."""
    waiting, requests, handlers = list(responses), [], []

    async def respond(reader, writer):
        handlers.append(asyncio.current_task())
        with suppress(OSError, asyncio.IncompleteReadError):
            while True:
                requests.append((await reader.readuntil(b"\r\n\r\n")).decode())
                if not (response := waiting.pop(0)):
                    break
                writer.write(response)
                await writer.drain()
        writer.transport.abort()

    http = Http(Dialer().connect, None, max_bytes=_MIB, total_seconds=60)
    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        try:
            yield (lambda path="/": http.request("GET", url + path, {}, None)), requests
        finally:
            await http.close()
            await asyncio.gather(*handlers)


@pytest.mark.parametrize("layers", [0, 1], ids=["plain", "gzip"])
async def test_the_limit_is_exact(layers):
    def of_size(size):
        return _response(gzip.compress(bytes(size)), "Content-Encoding: gzip") if layers else _response(bytes(size))

    async with _served(of_size(_MIB), of_size(_MIB), of_size(_MIB), of_size(_MIB + 1)) as (get, _):
        for _ in range(3):
            assert (await get()).body == bytes(_MIB)
        with pytest.raises(TooLargeError):
            await get()


@pytest.mark.parametrize("encodings", [["gzip"], ["deflate"], ["gzip", "gzip"]], ids="+".join)
async def test_a_bomb_is_not_unpacked(encodings):
    bomb = bytes(48 * _MIB)
    for encoding in encodings:
        bomb = gzip.compress(bomb) if encoding == "gzip" else zlib.compress(bomb)
    async with _served(_response(bomb, f"Content-Encoding: {', '.join(encodings)}")) as (get, _):
        tracemalloc.start()
        try:
            with pytest.raises(TooLargeError):
                await get()
            assert tracemalloc.get_traced_memory()[1] < 16 * _MIB
        finally:
            tracemalloc.stop()


async def test_compressed_data_without_content_counts_too():
    empty = gzip.compress(b"")
    async with _served(_response(empty * (3 * _MIB // len(empty)), "Content-Encoding: gzip")) as (get, _):
        with pytest.raises(TooLargeError):
            await get()


async def test_redirects_cookies_and_proxies_of_the_environment_have_no_effect(monkeypatch):
    for name in ("http_proxy", "HTTP_PROXY", "all_proxy"):
        monkeypatch.setenv(name, "http://127.0.0.1:1")
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    redirect = _response(b"", "Location: /elsewhere", "Set-Cookie: a=b", status=307)
    async with _served(redirect, _response()) as (get, requests):
        assert [(await get()).status for _ in range(2)] == [307, 200]
    assert requests[0] == requests[1]


async def test_the_path_is_sent_as_it_is():
    async with _served(_response()) as (get, requests):
        await get("/subjects/../a%2Fb?c=%3A")
    assert requests[0].startswith("GET /subjects/../a%2Fb?c=%3A HTTP/1.1\r\n")


async def test_no_log_and_no_error_has_a_url_or_what_the_server_sent(caplog):
    caplog.set_level(logging.DEBUG)
    invalid = f"{_HIDDEN}\r\n\r\n".encode()
    async with _served(_response(b"", f"Echo: {_HIDDEN}"), invalid, invalid) as (get, _):
        await get(f"/?key={_HIDDEN}")
        with pytest.raises(HttpError, match="valid HTTP response") as caught:
            await get(f"/?key={_HIDDEN}")
    logging.getLogger(__name__).error("failed", exc_info=caught.value)
    assert not caught.value.is_passing
    assert _HIDDEN not in caplog.text


async def test_a_request_is_repeated_only_if_its_connection_may_have_been_idle():
    async with _served(b"", _response(), b"", _response(b"again")) as (get, requests):
        with pytest.raises(HttpError, match="closed the connection") as caught:
            await get()
        assert (caught.value.is_passing, len(requests)) == (True, 1)
        await get()
        assert (await get()).body == b"again"


async def test_a_url_that_is_too_long_is_an_error_of_the_client():
    async with _served() as (get, _):
        with pytest.raises(HttpError, match="too long"):
            await get("/" + "a" * 100_000)
