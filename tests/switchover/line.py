"""The line between two sites, as a process of its own: `python line.py FILE`.

It delays each frame, and replaces the addresses of the brokers by its own. The file has JSON: `delay` in seconds for
each direction, and `ports` with pairs of a broker's port and the line's.
"""

import asyncio
import json
import signal
import struct
import subprocess
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path

_SIZE = struct.Struct(">i")


class Line:
    """Way to the brokers of a cluster. It ends with the stack."""

    def __init__(self, own_ports, round_trip_seconds, directory, stack):
        """Start the process. `own_ports` has a free port of five digits for each port of a broker."""
        self.bootstrap_servers = ",".join(f"127.0.0.1:{port}" for port in own_ports.values())
        file = directory / "line.json"
        file.write_text(json.dumps({"delay": round_trip_seconds / 2, "ports": list(own_ports.items())}))
        command = [sys.executable, "-P", __file__, file]
        self._process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True))
        stack.callback(self._process.kill)
        assert self._process.stdout.readline(), "the line has not started"

    def cut(self):
        """Let nothing pass, and close no connection."""
        self._process.send_signal(signal.SIGSTOP)

    def repair(self):
        """Go on, also with what was sent in the meantime."""
        self._process.send_signal(signal.SIGCONT)


async def _serve(delay, ports):
    addresses = [[b"127.0.0.1" + _SIZE.pack(port) for port in pair] for pair in ports]
    loop, connections = asyncio.get_running_loop(), []

    async def carry(reader, writer, replaced):
        with suppress(OSError, asyncio.IncompleteReadError):
            while True:
                head = await reader.readexactly(_SIZE.size)
                frame = head + await reader.readexactly(*_SIZE.unpack(head))
                for theirs, ours in replaced:  # No record looks like an address.
                    frame = frame.replace(theirs, ours)
                loop.call_later(delay, lambda frame=frame: writer.is_closing() or writer.write(frame))
        loop.call_later(delay, writer.close)

    async def connect(port, reader, writer):
        connections.append(asyncio.current_task())  # The loop has only a weak reference.
        try:
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
        except OSError:
            writer.close()
        else:
            await asyncio.gather(carry(reader, far_writer, ()), carry(far_reader, writer, addresses))

    for theirs, ours in ports:
        await asyncio.start_server(partial(connect, theirs), "127.0.0.1", ours, backlog=1000)
    sys.stdout.write("ready\n")
    sys.stdout.flush()
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(_serve(**json.loads(Path(sys.argv[1]).read_text())))
