"""The limit of the machine: the CPU time that the kernel needs to receive bytes and to send them again.

A thread reads from one connection and writes to another, over loopback, as a copier does between two
brokers. It moves a megabyte with each call. So almost all of its time is spent in the kernel, although
it is written in Python.
"""

import socket
import threading
import time
from contextlib import ExitStack

_BUFFER_BYTES = 1 << 20


def receive_and_send(size: int) -> tuple[float, float]:
    """Move bytes from one connection to another.

    Args:
        size: Number of bytes. It is rounded up to megabytes.

    Returns:
        Seconds, and seconds of CPU time of the thread that moves them.
    """
    with ExitStack() as stack:
        source, incoming = _connection(stack)
        outgoing, destination = _connection(stack)
        writer = threading.Thread(target=_write, args=(source, size))
        reader = threading.Thread(target=_read, args=(destination,))
        writer.start()
        reader.start()
        began, used = time.monotonic(), time.thread_time()
        buffer = memoryview(bytearray(_BUFFER_BYTES))
        while count := incoming.recv_into(buffer, 0, socket.MSG_WAITALL):
            outgoing.sendall(buffer[:count])
        seconds = time.monotonic() - began, time.thread_time() - used
        outgoing.shutdown(socket.SHUT_WR)
        writer.join()
        reader.join()
        return seconds


def _connection(stack: ExitStack) -> tuple[socket.socket, socket.socket]:
    """Return both ends of a connection over loopback."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        client = stack.enter_context(socket.create_connection(server.getsockname()))
        return client, stack.enter_context(server.accept()[0])


def _write(connection: socket.socket, size: int) -> None:
    data = bytes(_BUFFER_BYTES)
    for _ in range(-(-size // _BUFFER_BYTES)):
        connection.sendall(data)
    connection.shutdown(socket.SHUT_WR)


def _read(connection: socket.socket) -> None:
    buffer = bytearray(_BUFFER_BYTES)
    while connection.recv_into(buffer):
        pass
