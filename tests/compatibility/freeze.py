"""Replace `released/` by the surface of this commit, as far as its user docs show it.

Do that only for a release:

    PYTHONPATH=docs python -m tests.compatibility.freeze

The reference is generated, so it shows all commands, settings, metrics and attributes. Of the API it shows the public
methods with their requests. A field of a response or of printed JSON counts only if the docs have its name as code.
"""

import re
from pathlib import Path

from clusterlink_proto import v1
from generator.api import public_methods
from generator.sources import DOCS, ROOT
from tests.compatibility import surface

RELEASED = Path(__file__).with_name("released")

_CODE = re.compile(r"```.*?```|`[^`]+`|\$\w+", re.DOTALL)


def _names_in_docs():
    pages = [ROOT / "README.md", *DOCS.rglob("*.md")]
    # The upgrade page names what is old.
    texts = [page.read_text() for page in pages if "contributing" not in page.parts and page.name != "upgrade.md"]
    return {name for text in texts for code in _CODE.findall(text) for name in re.findall(r"\w+", code)}


def _fields_of(message, is_shown):
    """Yield the fields that a message leads to. No message of the API contains itself."""
    for field in filter(is_shown, message.fields):
        yield field
        if field.message_type is not None:
            yield from _fields_of(field.message_type, is_shown)


class _Docs:
    """What the user docs show."""

    def __init__(self):
        self._names = _names_in_docs()
        services = v1.DESCRIPTOR.services_by_name
        methods = [services[each].methods_by_name[name] for each, names in public_methods().items() for name in names]
        self._methods = {f"{method.containing_service.name}/{method.name}" for method in methods}
        fields = set()
        for method in methods:
            fields.update(_fields_of(method.input_type, lambda _: True))
            fields.update(_fields_of(method.output_type, lambda field: field.name in self._names))
        self._fields = {f"{field.containing_type.name}.{field.name}" for field in fields}
        self._enums = {field.enum_type.name for field in fields if field.enum_type is not None}

    def show(self, fact):
        if (method := re.search(r"\w+Service/\w+", fact)) and method[0] not in self._methods:
            return False
        match fact.split():
            case ["field", name, *_]:
                return name in self._fields
            case ["enum", name, *_]:
                return name.partition(".")[0] in self._enums
            case [_, "reads", variable]:
                return variable in self._names
        path = re.search(r": (?:\[\])?(\.\S+) ", fact)
        return path is None or self._names.issuperset(re.findall(r"\w+", path[1]))


if __name__ == "__main__":
    docs = _Docs()
    RELEASED.mkdir(exist_ok=True)
    for part, facts in surface.PARTS.items():
        # Confluent's documentation shows its routes.
        shown = sorted(fact for fact in set(facts()) if part == "rest-v3" or docs.show(fact))
        (RELEASED / f"{part}.txt").write_text("".join(f"{fact}\n" for fact in shown))
