"""Terraform's types and values, with their msgpack and JSON encodings.

A value is a plain Python value: `None` (null), `str`, `bool`, `int` or `Decimal`, `list`, `dict`
(map and object), `SetValue` or `Unknown`. Floats are not used, because they would change numbers.
Text is in the normal form NFC, as in Terraform, so two spellings of one name are one element of a
set. Tuples and dynamic types are missing, because no schema of the provider has them.

The encoding follows "Wire Format for Terraform Objects" of the plugin protocol, which Terraform
reads with go-cty's package msgpack.
"""

import json
import re
import unicodedata
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, TypeAlias

import msgpack

Value: TypeAlias = Any

_UNKNOWN_CODE = 0
_REFINED_CODE = 12
# Numbers outside of 64 bits are sent as decimal text, because msgpack has no wider integer.
_INTEGER_MIN, _INTEGER_MAX = -(2**63), 2**64 - 1
_NUMBER_TEXT = re.compile(r"[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d{1,9})?", re.ASCII)
# Terraform's own numbers have 512 bits, about 155 digits. The limit prevents that a short text
# becomes a gigabyte of digits.
_MAX_DIGITS = 4000


class InvalidValueError(ValueError):
    """A value does not match its type."""


@dataclass(frozen=True, slots=True)
class Unknown:
    """A value that is known only after apply.

    Attributes:
        refinement: What Terraform knows about the value already, such as the start of a string. It
            is kept byte for byte, because Terraform compares the planned value with its own.
    """

    refinement: bytes | None = None


UNKNOWN = Unknown()


@dataclass(frozen=True, slots=True)
class Type:
    """A type: a primitive by name, or a collection with the types of its parts."""

    name: str
    element: "Type | None" = None
    attributes: Mapping[str, "Type"] | None = None

    def to_json(self) -> Any:
        """Return the form that `json.dumps` turns into Terraform's notation of the type."""
        if self.element is not None:
            return [self.name, self.element.to_json()]
        if self.attributes is not None:
            return [self.name, {name: part.to_json() for name, part in self.attributes.items()}]
        return self.name


STRING = Type("string")
NUMBER = Type("number")
BOOL = Type("bool")


def list_of(element: Type) -> Type:
    """Return the type of a list."""
    return Type("list", element=element)


def set_of(element: Type) -> Type:
    """Return the type of a set."""
    return Type("set", element=element)


def map_of(element: Type) -> Type:
    """Return the type of a map with string keys."""
    return Type("map", element=element)


def object_of(attributes: Mapping[str, Type]) -> Type:
    """Return the type of an object."""
    return Type("object", attributes=dict(attributes))


class SetValue:
    """A set without an order. Its elements may be any values, including objects and unknown values."""

    __slots__ = ("elements",)

    def __init__(self, elements: Iterable[Value] = ()) -> None:
        unique = {_fingerprint(element): element for element in elements}
        self.elements: tuple[Value, ...] = tuple(unique[key] for key in sorted(unique))

    def __iter__(self) -> Iterator[Value]:
        return iter(self.elements)

    def __len__(self) -> int:
        return len(self.elements)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, SetValue) and _fingerprint(self) == _fingerprint(other)

    def __hash__(self) -> int:
        return hash(_fingerprint(self))

    def __repr__(self) -> str:
        return f"SetValue({list(self.elements)!r})"


def _fingerprint(value: Value) -> str:
    """Return a text that is equal only for equal values and can be sorted."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{key!r}:{_fingerprint(value[key])}" for key in sorted(value)) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(_fingerprint, value)) + "]"
    if isinstance(value, SetValue):
        return "<" + ",".join(map(_fingerprint, value.elements)) + ">"
    if isinstance(value, int | Decimal) and not isinstance(value, bool):
        number = _number(value)
        return f"n{number}" if isinstance(number, int) else f"n{number:f}".rstrip("0")
    return repr(value)


def is_wholly_known(value: Value) -> bool:
    """Return whether no part of the value is unknown."""
    if isinstance(value, Unknown):
        return False
    if isinstance(value, dict):
        return all(map(is_wholly_known, value.values()))
    if isinstance(value, list | SetValue):
        return all(map(is_wholly_known, value))
    return True


def without_unknown(value: Value) -> Value:
    """Replace each unknown part by null. Unknown elements of a set are removed."""
    if isinstance(value, Unknown):
        return None
    if isinstance(value, dict):
        return {key: without_unknown(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [without_unknown(inner) for inner in value]
    if isinstance(value, SetValue):
        return SetValue(element for element in value if is_wholly_known(element))
    return value


def decode(kind: Type, data: bytes) -> Value:
    """Decode the msgpack encoding of a value of this type.

    Missing attributes of an object are null. Attributes that the type does not have are an error.

    Raises:
        InvalidValueError: The data does not contain a value of this type.
    """
    return _decoding(lambda: _from_raw(kind, msgpack.unpackb(data, strict_map_key=False, ext_hook=_extension)))


def encode(kind: Type, value: Value, *, numbers_as_text: bool = False) -> bytes:
    """Encode a value of this type as msgpack."""
    return bytes(
        msgpack.packb(_to_raw(kind, value, _number_to_text if numbers_as_text else _number_to_raw), use_bin_type=True)
    )


def load_json(text: bytes) -> Any:
    """Parse JSON without changing any number.

    Raises:
        InvalidValueError: This is not JSON.
    """
    return _decoding(lambda: json.loads(text, parse_float=Decimal, parse_constant=_no_number))


def decode_json(kind: Type, text: bytes) -> Value:
    """Decode the JSON encoding of a state file. Missing attributes are null, unknown ones are ignored.

    Raises:
        InvalidValueError: The data does not contain a value of this type.
    """
    return from_json(kind, load_json(text))


def from_json(kind: Type, loaded: Any) -> Value:
    """Convert the result of `load_json` to a value, as `decode_json` does."""
    return _decoding(lambda: _from_raw(kind, loaded, typed=False))


def _decoding(read: Callable[[], Any]) -> Any:
    try:
        return read()
    except InvalidValueError:
        raise
    except RecursionError:
        raise InvalidValueError("it is nested too deeply") from None
    # msgpack raises errors of many classes, including built-in ones.
    except (ValueError, TypeError, OverflowError, msgpack.UnpackException) as error:
        raise InvalidValueError(f"it cannot be read ({type(error).__name__}: {error})") from error


def _extension(code: int, data: bytes) -> Unknown:
    # Every extension is an unknown value, even if a newer Terraform uses another code.
    return Unknown(data) if code == _REFINED_CODE and len(data) > 1 else UNKNOWN


def _no_number(text: str) -> Any:
    raise InvalidValueError(f"expected a number, got {text}")


def _from_raw(kind: Type, raw: Any, *, typed: bool = True) -> Value:
    if raw is None or isinstance(raw, Unknown):
        return raw
    if isinstance(raw, msgpack.Timestamp):
        return UNKNOWN  # msgpack decodes this extension itself
    if kind.element is not None:
        return _collection(kind, kind.element, raw, typed)
    if kind.attributes is not None:
        _expect(kind, raw, dict)
        if typed and (extra := raw.keys() - kind.attributes.keys()):
            raise InvalidValueError(f"unexpected attributes: {sorted(map(str, extra))}")
        return {name: _from_raw(part, raw.get(name), typed=typed) for name, part in kind.attributes.items()}
    return _number(raw) if kind.name == "number" else _primitive(kind, raw)


def _collection(kind: Type, element: Type, raw: Any, typed: bool) -> Value:
    if kind.name == "map":
        _expect(kind, raw, dict)
        return {_primitive(STRING, key): _from_raw(element, inner, typed=typed) for key, inner in raw.items()}
    _expect(kind, raw, list)
    items = [_from_raw(element, inner, typed=typed) for inner in raw]
    return SetValue(items) if kind.name == "set" else items


def _name(raw: Any) -> str:
    names = {str: "string", bool: "bool", int: "number", float: "number", Decimal: "number", list: "list", dict: "map"}
    return f"a {names.get(type(raw), 'value of another kind')}"


def _expect(kind: Type, raw: Any, container: type) -> None:
    if not isinstance(raw, container):
        raise InvalidValueError(f"expected a {kind.name}, got {_name(raw)}")


def _primitive(kind: Type, raw: Any) -> Value:
    expected = bool if kind.name == "bool" else str
    if not isinstance(raw, expected):
        raise InvalidValueError(f"expected a {kind.name}, got {_name(raw)}")
    if isinstance(raw, str) and not raw.isascii():
        raw.encode()  # JSON can contain half surrogate pairs, which cannot be encoded
        return unicodedata.normalize("NFC", raw)
    return raw


def _number(raw: Any) -> int | Decimal:
    if isinstance(raw, bool) or not isinstance(raw, int | float | str | Decimal):
        raise InvalidValueError(f"expected a number, got {_name(raw)}")
    if isinstance(raw, int):
        return raw
    if isinstance(raw, str) and not _NUMBER_TEXT.fullmatch(raw):
        raise InvalidValueError(f"expected a number, got {raw!r:.100}")
    # Convert a float exactly, as Terraform does. It sends 0.1 as text because no float is equal to
    # 0.1.
    number = Decimal(raw)
    if not number.is_finite() or abs(number.adjusted()) > _MAX_DIGITS or len(number.as_tuple().digits) > _MAX_DIGITS:
        raise InvalidValueError(f"expected a number of at most {_MAX_DIGITS} digits, got {raw!r:.100}")
    return int(number) if number == number.to_integral_value() else number


def _to_raw(kind: Type, value: Value, of_number: Callable[[Any], Any]) -> Any:
    if value is None:
        return None
    if isinstance(value, Unknown):
        if value.refinement is None:
            return msgpack.ExtType(_UNKNOWN_CODE, b"\x00")
        return msgpack.ExtType(_REFINED_CODE, value.refinement)
    if kind.element is not None:
        if kind.name == "map":
            return {key: _to_raw(kind.element, inner, of_number) for key, inner in value.items()}
        items = SetValue(value) if kind.name == "set" else value
        return [_to_raw(kind.element, inner, of_number) for inner in items]
    if kind.attributes is not None:
        return {name: _to_raw(part, value.get(name), of_number) for name, part in kind.attributes.items()}
    return of_number(value) if kind.name == "number" else _primitive(kind, value)


def _number_to_text(value: Any) -> str:
    return str(_number(value))


def _number_to_raw(value: Any) -> int | float | str:
    number = _number(value)
    if isinstance(number, int):
        return number if _INTEGER_MIN <= number <= _INTEGER_MAX else str(number)
    as_float = float(number)
    return as_float if Decimal(as_float) == number else str(number)
