"""Read JSON and YAML of unknown shape. Errors give the path of a value, but not the value."""

import json
from dataclasses import dataclass
from typing import Any

import yaml

from clusterlink_engine.convert.draft import ConvertError, Setting, Settings
from clusterlink_proto import stray_secrets


@dataclass(frozen=True)
class Node:
    """Part of a document. A missing part is false, and reads as an empty object, list or text."""

    value: Any
    file: str
    path: str = ""

    def __bool__(self) -> bool:
        return self.value is not None

    def __getitem__(self, key: str) -> "Node":
        return Node(self._as(dict, "an object").get(key), self.file, f"{self.path}.{key}".removeprefix("."))

    def fields(self) -> dict[str, "Node"]:
        """Return the parts of an object."""
        if any(stray_secrets.has_secret(str(key)) for key in self._as(dict, "an object")):
            raise self.error(stray_secrets.PROBLEM)
        return {key: self[key] for key in self._as(dict, "an object") if isinstance(key, str)}

    def elements(self) -> list["Node"]:
        """Return the parts of a list."""
        return [Node(value, self.file, f"{self.path}[{at}]") for at, value in enumerate(self._as(list, "a list"))]

    def first(self) -> "Node":
        """Return the first part of a list."""
        return next(iter(self.elements()), Node(None, self.file, f"{self.path}[0]"))

    def raw(self) -> str:
        """Return a text, number or boolean as a text, which may have placeholders."""
        if isinstance(self.value, bool | int | float):
            return str(self.value).lower()
        if isinstance(self.value, str) and stray_secrets.is_stray(self.path, self.value):
            raise self.error(stray_secrets.PROBLEM)
        # JSON can have half of a character, which a message of protobuf cannot.
        return str(self._as(str, "a text")).strip().encode(errors="replace").decode()

    def text(self) -> str:
        """Return the text for code that decides something by it. A placeholder raises ConvertError."""
        return Setting(self.raw(), self.path, self.file).value

    def required(self) -> str:
        """Return a text that must not be empty, and may have placeholders."""
        if not self.raw():
            raise self.error("the value is missing; add it")
        return self.raw()

    def setting(self) -> Setting:
        """Return a value as a setting. A list becomes a text with commas."""
        parts = self.elements() if isinstance(self.value, list) else [self]
        return Setting(",".join(part.raw() for part in parts), self.path, self.file)

    def leaves(self) -> Settings:
        """Return all texts in this part, by path."""
        found, nodes, seen = {}, [self], set()
        for node in nodes:
            if isinstance(node.value, str):
                found[node.path] = node.setting()
            elif isinstance(node.value, dict | list) and id(node.value) not in seen:  # YAML can refer to itself.
                seen.add(id(node.value))
                nodes += node.fields().values() if isinstance(node.value, dict) else node.elements()
        return found

    def settings(self) -> Settings:
        """Return an object as settings."""
        return {key: node.setting()._replace(name=key) for key, node in self.fields().items() if node}

    def error(self, text: str) -> ConvertError:
        """Return an error about this part."""
        return ConvertError(f"{self.file}: {self.path or 'the document'}: {text}")

    def _as(self, kind: type, name: str) -> Any:
        if self and not isinstance(self.value, kind):
            raise self.error(f"the value has the wrong type; write {name}")
        return self.value if self else kind()


def from_json(text: str, file: str) -> Node:
    """Parse a JSON document."""
    try:
        return Node(json.loads(text), file)
    except json.JSONDecodeError as error:
        raise ConvertError(f"{file}:{error.lineno}: this is not valid JSON: {error.msg}; correct it") from error
    except (ValueError, RecursionError) as error:
        raise ConvertError(f"{file}: this JSON is nested too deeply or has a huge number; correct it") from error


def from_yaml(text: str, file: str) -> list[Node]:
    """Parse the documents of a YAML file."""
    try:
        return [Node(document, file) for document in yaml.safe_load_all(text)]
    except RecursionError as error:
        raise ConvertError(f"{file}: this YAML is nested too deeply; check that it is the right file") from error
    except (yaml.YAMLError, ValueError) as error:
        # The message of the parser quotes the line, which may contain a secret.
        mark = getattr(error, "problem_mark", None)
        raise ConvertError(
            f"{file}{f':{mark.line + 1}' if mark else ''}: this is not valid YAML; look for tabs and non-breaking "
            "spaces, or render it first if it is a template"
        ) from error
