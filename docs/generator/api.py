"""Page of the public methods of the API, from the comments of the .proto file."""

import re

from generator.markdown import codes, paragraph
from generator.sources import ROOT

_SERVICE = re.compile(r"^service (\w+) \{\n(.*?)^\}", re.MULTILINE | re.DOTALL)
_METHOD = re.compile(r"((?:^  //.*\n)*)  rpc (\w+)", re.MULTILINE)


def public_methods() -> dict[str, list[str]]:
    """Return the names of the methods that programs may rely on, by service."""
    text = (ROOT / "proto/clusterlink/v1/clusterlink.proto").read_text(encoding="utf-8")
    return {
        service: [name for comment, name in _METHOD.findall(body) if not comment.startswith("  // Internal")]
        for service, body in _SERVICE.findall(text)
    }


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page."""
    lines = paragraph(
        """
        Programs can call these public methods with gRPC, or [with JSON](../how-to/connect-securely.md#with-curl).
        [clusterlink.proto](../../proto/clusterlink/v1/clusterlink.proto) describes them and their messages. Its other
        methods serve our own programs, and can change in any version.
        """
    )
    lines += [f"* **{service}:** {codes(names)}" for service, names in public_methods().items()]
    lines += [""]
    lines += paragraph(
        """
        In JSON, a field whose name ends with `_ms` also takes a duration with its unit, such as `"1h30m"`.
        Ignore the fields that you do not know, because versions add some. Decide by states and
        [error reasons](errors.md), because sentences and the fields that only lay them out can change.
        """
    )
    return "API", lines
