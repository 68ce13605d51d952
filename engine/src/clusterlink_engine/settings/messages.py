"""Messages about invalid settings: one line that begins with the key. Pure."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from difflib import get_close_matches
from typing import Any, get_args

from pydantic import BaseModel, ValidationError

from clusterlink_engine.settings.variables import place_of

_UNKNOWN, _MISSING = "extra_forbidden", "missing"

# By the type of the error in pydantic, whose own messages describe types of Python.
_EXPECTED: Mapping[str, str] = {
    "tuple_type": 'expected a list, such as ["a", "b"]',
    "model_type": 'expected a section, or a table such as { key = "value" }',
    "model_attributes_type": 'expected a section, or a table such as { key = "value" }',
    "dict_type": 'expected a table, such as { key = "value" }',
    "mapping_type": 'expected a table, such as { key = "value" }',
    "int_type": "expected a whole number",
    "int_parsing": "expected a whole number",
    "int_from_float": "expected a whole number",
    "bool_type": "expected true or false",
    "bool_parsing": "expected true or false",
    "string_type": "expected a string in quotes",
    "path_type": "expected the path of a file, in quotes",
    "too_short": "the list is empty",
}


def first_problem(error: ValidationError, model: type[BaseModel], variables: Iterable[str] = ()) -> str:
    """Return the message about the first problem. An unknown key comes first, because it can explain a missing one.

    Args:
        error: Error of the validation.
        model: Model that was validated.
        variables: Names of the environment variables that were among the sources.
    """
    first = min(error.errors(include_url=False), key=lambda entry: entry["type"] != _UNKNOWN)
    place = first["loc"]
    key = ".".join(str(part) for part in place)
    if first["type"] == _UNKNOWN:
        name, known = str(place[-1]), _keys(model, place[:-1])
        if len(place) > 1 and name in model.model_fields and not any(_models(model.model_fields[name].annotation)):
            return f"{key}: unknown setting; move {name} above the first section"
        close = get_close_matches(name, known, 1, 0.7) or get_close_matches(
            _joined(name, first["input"]), known, 1, 0.8
        )
        if close:
            return f"{key}: unknown setting; did you mean {'.'.join(map(str, (*place[:-1], close[0])))}?"
        for variable in variables:
            if place_of(variable)[: len(place)] == place:
                return f"{key}: unknown setting; unset the variable {variable} or correct its name"
        return f"{key}: unknown setting; remove it or correct its name"
    if first["type"] == _MISSING:
        key = f"{key}.bootstrap_servers" if key == "local_cluster" else key  # The only section that must exist.
        variable = f"CLUSTERLINK_{key.upper().replace('.', '__')}"
        return f"{key}: is required; set it in a file and use --config FILE, or set {variable}"
    text = _EXPECTED.get(first["type"]) or _in_words(first["msg"])
    return f"{key}: {text}" if key else text  # Errors about several sections contain their keys.


def not_toml(error: Exception) -> str:
    """Return the message about a file that the parser has refused. The most common cause is a text without quotes."""
    may_lack_quotes = str(error).startswith(("Invalid value", "Unclosed array", "Expected newline"))
    hint = "; a text or an address needs quotes, and only plain spaces around it" if may_lack_quotes else ""
    return f"is not valid TOML: {error}{hint}"


def _joined(name: str, value: object) -> str:
    """Return a key such as `bootstrap.servers`, which TOML reads as nested tables, with underscores."""
    while isinstance(value, dict) and value:
        part, value = next(iter(value.items()))
        name += f"_{part}"
    return name


def _in_words(message: str) -> str:
    text = message.removeprefix("Value error, ").replace("Input should be", "must be")
    return text.replace("String should match pattern", "has a character that is not allowed; it must match")


def _keys(model: type[BaseModel], place: Sequence[int | str]) -> Iterable[str]:
    """Return the keys of the section at a place."""
    for part in place:
        if isinstance(part, str) and part in model.model_fields:
            found = next(_models(model.model_fields[part].annotation), None)
            if found is None:
                return ()
            model = found
    return tuple(model.model_fields)


def _models(annotation: Any) -> Iterator[type[BaseModel]]:
    """Yield the models in a type, for example in an optional one or in a tuple."""
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        yield annotation
    for part in get_args(annotation):
        yield from _models(part)
