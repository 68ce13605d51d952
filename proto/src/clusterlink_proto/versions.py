"""Which engines a client accepts. The command line and the provider share this.

An engine ignores the fields of a request that it does not know. So an older one could take a dry run for the real
command, or delete a topic without a check that the request asks for.
"""

import re

_RELEASE = re.compile(r"(\d+)\.(\d+)", re.ASCII)

_MAX_SHOWN = 40  # Characters of the engine's version. The program at the address may be anything.


def why_too_old(endpoint: str, engine_version: str, client: str, client_version: str) -> str:
    """Return why a client refuses an engine, and what to do. Empty if it accepts the engine.

    The third number does not count, so the client 1.2.3 accepts the engine 1.2.0.

    Args:
        endpoint: Address of the engine.
        engine_version: Version that the engine reports.
        client: Name of the client in a sentence, such as "provider".
        client_version: Version of the client.
    """
    needed = _release(client_version)
    if _release(engine_version) >= needed:
        return ""
    return (
        f"The engine at {endpoint} has version {engine_version[:_MAX_SHOWN] or '(unknown)'}, but version {client_version} of "
        f"the {client} needs an engine of version {needed[0]}.{needed[1]} or newer. Upgrade the engine, or use an older "
        f"version of the {client}."
    )


def _release(version: str) -> tuple[int, int]:
    """Return the first two numbers of a version. One without them counts as the oldest."""
    found = _RELEASE.match(version)
    return (int(found[1]), int(found[2])) if found else (0, 0)
