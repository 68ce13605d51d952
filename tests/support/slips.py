"""Files with a marked secret, and the slips of a hand that edits them."""

import re
from collections.abc import Iterator

# Each part is found alone, because a reader may split a value or cut it off.
SECRET = "Zq7a,zq7.b=Zq7c zq7d"  # noqa: S105 - not a real one
JAAS = f'org.apache.kafka.common.security.plain.PlainLoginModule required username="u" password="{SECRET}";'
SECRET_LINES = (
    f"sasl.jaas.config={JAAS}",
    f"sasl.password={SECRET}",
    f"sasl.password: {SECRET}",
    f"sasl.password {SECRET}",
    f"ssl.keystore.password = {SECRET}",
    f"sasl.oauthbearer.client.secret={SECRET}",
    f"ssl.keystore.key={SECRET}",
    f"basic.auth.user.info={SECRET}",
    f"CLUSTERLINK_STATE__KEY={SECRET}",
    f'"password": "{SECRET}"',
)


def assert_hidden(output: object, given: object = "") -> None:
    """Fail if an output has a part of the secret, in any letter case."""
    found = [line for line in str(output).splitlines() if "zq7" in line.lower()]
    assert not found, f"{found} after:\n{given}"


def slips(text: str) -> Iterator[str]:
    """Yield a text with each line of a secret joined to every line, split at every word, and misquoted."""
    lines = text.splitlines()
    for at, line in enumerate(lines):
        if SECRET not in line:
            continue
        others = lines[:at] + lines[at + 1 :]
        for number, other in enumerate(others):
            for joined in (other + line.lstrip(), f"{other} {line}", f"{other}\\\n{line}", line + other):
                yield "\n".join([*others[:number], joined, *others[number + 1 :]])
        for place in (found.start() for found in re.finditer(r"\b|\W", line)):
            left, right = line[:place], line[place:]
            for changed in (f"{left}\n{right}", f'{left}"{right}', f"{left}'{right}", left + right[1:]):
                yield "\n".join([*lines[:at], changed, *lines[at + 1 :]])
    for found in re.finditer(r'"[^"]*(?=")', text):
        yield text[: found.start()] + found[0][1:] + text[found.end() + 1 :]
