"""Conversion between API messages and plain data: dictionaries, lists, strings and numbers, as in JSON.

Fields have the names of the .proto file. Enum values have their short names, for example `ACTIVE`
instead of `MIRROR_TOPIC_STATE_ACTIVE`, and an unspecified value is an empty string. Numbers of 64
bits are numbers, not strings. Times have the format of RFC 3339, in UTC. An update mask is a string
with the paths of its fields, separated by commas. Bytes, which only responses have, are in base64.
"""

import json
from base64 import b64encode
from collections.abc import Callable, Iterable, Mapping, MutableMapping, MutableSequence
from difflib import get_close_matches
from functools import cache
from typing import Any, NamedTuple, TypeVar

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_proto import durations, stray_secrets

_M = TypeVar("_M", bound=Message)

Admit = Callable[[Any, str, int], bool]
"""Function that receives a field, its path and its number of entries. It returns whether to convert them, or raises."""

# Maximum length of a name from a request in an error.
_SHOWN = 100

_TIME, _MASK = "google.protobuf.Timestamp", "google.protobuf.FieldMask"
_UNSPECIFIED = "UNSPECIFIED"
_KINDS: Mapping[int, tuple[tuple[type, ...], str]] = {
    FieldDescriptor.CPPTYPE_STRING: ((str,), "a string"),
    FieldDescriptor.CPPTYPE_BOOL: ((bool,), "a boolean"),
    FieldDescriptor.CPPTYPE_DOUBLE: ((int, float), "a number"),
    FieldDescriptor.CPPTYPE_FLOAT: ((int, float), "a number"),
}
_WHOLE_NUMBER = ((int,), "a whole number")
_dumped = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode
_JSON_TYPES = {dict: "an object", list: "a list", str: "a string", bool: "a boolean", type(None): "null"}


def to_plain(message: Message) -> dict[str, Any]:
    """Convert a message to plain data.

    All fields are present, except messages that are not set, for example the lag of a mirror topic that has none.
    """
    return {
        field.name: field.read(getattr(message, field.name))
        for field in _fields(message.DESCRIPTOR)
        if not field.has_presence or message.HasField(field.name)
    }


def to_json(message: Message) -> str:
    """Convert a message to JSON, with the content of `to_plain`.

    The entries of lists are converted one by one. Thousands of mirror topics at once would be so many
    objects that the garbage collector stops the whole process.
    """
    parts = []
    for field in _fields(message.DESCRIPTOR):
        if field.has_presence and not message.HasField(field.name):
            continue
        value = getattr(message, field.name)
        text = f"[{','.join(_dumped(field.read([entry])[0]) for entry in value)}]" if field.is_list else ""
        parts.append(f'"{field.name}":{text or _dumped(field.read(value))}')
    return f"{{{','.join(parts)}}}"


def from_plain(data: object, message_type: type[_M], admit: Admit = lambda *_: True) -> _M:
    """Convert plain data to a message of the given type.

    Enum values may have their short or their full names, and milliseconds may be a duration such as "30s".
    A field that is null is not set.

    Args:
        data: Plain data.
        message_type: Type of the message.
        admit: Decides about each list and map before its entries are converted.

    Raises:
        InvalidArgumentError: The data has an unknown field, or a value of the wrong type.
    """
    message = message_type()
    _fill(message, data, "", admit)
    return message


def short_name(enum: Any, value: int) -> str:
    """Return the name of an enum value without the prefix that all values of the enum have."""
    known = enum.values_by_number.get(value)
    if known is None:  # The engine is newer than this client.
        return str(value)
    return str(known.name).removeprefix(_prefix(enum))


class _Field(NamedTuple):
    """Field of a message, prepared because thousands of messages of a kind are converted.

    Attributes:
        name: Name of the field.
        has_presence: Whether the field can be unset.
        is_list: Whether the value is a list.
        read: Converts the value.
    """

    name: str
    has_presence: bool
    is_list: bool
    read: Callable[[Any], Any]


@cache
def _fields(kind: Any) -> tuple[_Field, ...]:
    return tuple(_Field(field.name, field.has_presence, _is_list(field), _reader(field)) for field in kind.fields)


def _is_list(field: Any) -> bool:
    return bool(field.is_repeated) and not _is_map(field)


def _is_map(field: Any) -> bool:
    return field.message_type is not None and bool(field.message_type.GetOptions().map_entry)


def _reader(field: Any) -> Callable[[Any], Any]:
    """Return the function that converts the value of a field."""
    if _is_map(field):
        entry = _reader_of_one(field.message_type.fields_by_name["value"])
        return lambda found: {str(key): entry(found[key]) for key in sorted(found)}
    read = _reader_of_one(field)
    return (lambda found: [read(entry) for entry in found]) if field.is_repeated else read


def _reader_of_one(field: Any) -> Callable[[Any], Any]:
    if field.enum_type is not None:
        names = {number: short_name(field.enum_type, number) for number in field.enum_type.values_by_number}
        names = {number: "" if name == _UNSPECIFIED else name for number, name in names.items()}
        return lambda number: names[number] if number in names else str(number)
    if field.type == FieldDescriptor.TYPE_BYTES:
        return lambda data: b64encode(data).decode()
    if field.message_type is None:
        return lambda value: value
    if field.message_type.full_name == _TIME:
        return lambda time: time.ToJsonString()
    if field.message_type.full_name == _MASK:
        return lambda mask: ",".join(mask.paths)
    return to_plain


def _fill(message: Message, data: object, path: str, admit: Admit) -> None:
    if not isinstance(data, Mapping):
        raise _unexpected(path, data, "an object")
    # The maps of protobuf raise a SystemError for names that are not valid Unicode.
    fields = {field.name: field for field in message.DESCRIPTOR.fields}
    for name, value in data.items():
        field = fields.get(name)
        shown = stray_secrets.hide_in_value(str(name)[:_SHOWN])
        below = f"{path}.{shown}" if path else shown
        if field is None:
            raise _unknown(below, shown, fields)
        if value is None:
            continue
        if field.is_repeated and isinstance(value, list | tuple | Mapping) and not admit(field, below, len(value)):
            continue
        try:
            _set(message, field, value, below, admit)
        except (ValueError, TypeError, OverflowError) as error:
            raise InvalidArgumentError(
                f"{below}: the value is not possible; a number may be too large, or a string not valid Unicode.",
                field=below,
            ) from error


def _set(message: Message, field: Any, value: object, path: str, admit: Admit) -> None:
    target = getattr(message, field.name)
    if isinstance(target, MutableMapping):
        if not isinstance(value, Mapping):
            raise _unexpected(path, value, "an object")
        of_keys, of_values = field.message_type.fields
        for key, entry in value.items():
            below = f"{path}.{stray_secrets.hide_in_value(str(key)[:_SHOWN])}"
            # The keys of JSON are always strings.
            target[key if of_keys.type == of_keys.TYPE_STRING else int(key)] = _scalar(of_values, entry, below)
    elif isinstance(target, MutableSequence):
        _extend(target, field, value, path, admit)
    elif field.message_type is None:
        setattr(message, field.name, _scalar(field, value, path))
    elif field.message_type.full_name == _TIME:
        _set_time(target, value, path)
    elif field.message_type.full_name == _MASK:
        if not isinstance(value, str):
            raise _unexpected(path, value, "the paths of fields, separated by commas")
        if admit(field.message_type.fields_by_name["paths"], f"{path}.paths", value.count(",") + 1):
            target.paths.extend(part.strip() for part in value.split(",") if part.strip())
    else:
        target.SetInParent()  # An empty message is different from one that is not set.
        _fill(target, value, path, admit)


def _extend(target: Any, field: Any, value: object, path: str, admit: Admit) -> None:
    if not isinstance(value, list | tuple):
        raise _unexpected(path, value, "a list")
    for number, entry in enumerate(value):
        if field.message_type is None:
            target.append(_scalar(field, entry, f"{path}[{number}]"))
        else:
            _fill(target.add(), entry, f"{path}[{number}]", admit)


def _set_time(target: Any, value: object, path: str) -> None:
    try:
        target.FromJsonString(value)
    except (ValueError, TypeError, AttributeError) as error:
        raise _unexpected(path, value, "an RFC 3339 time, for example 2026-01-31T12:00:00Z", show=True) from error


def _scalar(field: Any, value: object, path: str) -> Any:
    if field.enum_type is not None:
        return _enum_number(field.enum_type, value, path)
    if field.name.endswith("_ms") and isinstance(value, str):
        return _duration(value, path)
    types, expected = _KINDS.get(field.cpp_type, _WHOLE_NUMBER)
    # In Python, True is an integer too.
    if not isinstance(value, types) or (isinstance(value, bool) and bool not in types):
        raise _unexpected(path, value, expected)
    return value


def _duration(text: str, path: str) -> int:
    try:
        return durations.milliseconds(text)
    except ValueError:
        raise _unexpected(path, text, f"a whole number or a duration like {durations.EXAMPLES}", show=True) from None


def _enum_number(enum: Any, value: object, path: str) -> int:
    prefix = _prefix(enum)
    numbers: dict[str, int] = {entry.name.removeprefix(prefix): entry.number for entry in enum.values}
    if isinstance(value, str):
        number = numbers.get(value.removeprefix(prefix) or _UNSPECIFIED)
        if number is not None:
            return number
    names = ", ".join(name for name in numbers if name != _UNSPECIFIED)
    raise _unexpected(path, value, f"one of {names}", show=True)


def _prefix(enum: Any) -> str:
    first: str = enum.values_by_number[0].name
    return first.removesuffix(_UNSPECIFIED) if first.endswith(_UNSPECIFIED) else ""


def _unexpected(path: str, value: object, expected: str, *, show: bool = False) -> InvalidArgumentError:
    """Return the error for a value of the wrong type. The value is shown only if it cannot be a secret."""
    found = _JSON_TYPES.get(type(value), "a number")
    if show and isinstance(value, str) and not stray_secrets.has_secret(value):
        found = f'"{value[:100]}"'
    return InvalidArgumentError(f"{path or 'request'}: expected {expected}, but found {found}.", field=path)


def _unknown(path: str, name: str, known: Iterable[str]) -> InvalidArgumentError:
    close = get_close_matches(name, known, 1)
    hint = f"Did you mean {close[0]}?" if close else f"Use {', '.join(known)}."
    return InvalidArgumentError(f"{path}: there is no such field. {hint}", field=path)
