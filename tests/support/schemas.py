"""Decode, encode and invent messages of Kafka from their JSON schemas, as plain dictionaries. Tagged fields are dropped."""

import io
import struct
from functools import cache
from importlib.resources import files

from kafka.protocol.schemas import load_json

_FORMATS = {
    "bool": "?",
    "int8": "b",
    "int16": "h",
    "uint16": "H",
    "int32": "i",
    "int64": "q",
    "float64": "d",
    "uuid": "16s",
}
_OWN = ("clusterlink_engine.wire.protocol.messages", "clusterlink_engine.gateway.messages")

# Names under which a response repeats a value of its request.
_ALIASES = ("PartitionIndex", "Index")


@cache
def _schema(name):
    return load_json(name, next((own for own in _OWN if (files(own) / f"{name}.json").is_file()), None))


def has_schema(name):
    """Return whether kafka-python or the product describes a message."""
    return any((files(package) / f"{name}.json").is_file() for package in (*_OWN, "kafka.protocol.schemas.resources"))


def _has(versions, version):
    low, _, high = versions.replace("+", "-999").partition("-")
    return versions != "none" and int(low) <= version <= int(high or low)


class Codec:
    """One version of a message, such as `FetchResponse`."""

    def __init__(self, name, version):
        self._root, self._version = _schema(name), version
        self.is_flexible = _has(self._root["flexibleVersions"], version)

    def _fields(self, struct_field):
        name = struct_field.get("type", "").removeprefix("[]")
        common = [one for one in self._root.get("commonStructs", ()) if one["name"] == name]
        fields = (common[0] if common else struct_field).get("fields")
        return fields and [one for one in fields if _has(one["versions"], self._version) and "tag" not in one]

    def decode(self, data):
        return self._read_struct(io.BytesIO(data), self._fields(self._root) or [])

    def _read_struct(self, data, fields):
        values = {field["name"]: self._read(data, field, field["type"]) for field in fields}
        for _ in range(_read_varint(data) if self.is_flexible else 0):
            _read_varint(data)
            data.read(_read_varint(data))
        return values

    def _read(self, data, field, kind):
        if kind in _FORMATS:
            return struct.unpack(">" + _FORMATS[kind], data.read(struct.calcsize(_FORMATS[kind])))[0]
        if not kind.startswith("[]") and self._fields(field):
            return self._read_struct(data, self._fields(field))
        size = _read_varint(data) - 1 if self.is_flexible else self._read(data, field, _size_type(kind))
        if size < 0:
            return None
        return [self._read(data, field, kind[2:]) for _ in range(size)] if kind.startswith("[]") else data.read(size)

    def encode(self, values):
        return self._struct(values, self._fields(self._root))

    def _struct(self, values, fields):
        return (
            b"".join(self._value(values[one["name"]], one, one["type"]) for one in fields or ())
            + b"\0" * self.is_flexible
        )

    def _value(self, value, field, kind):
        if kind in _FORMATS:
            return struct.pack(">" + _FORMATS[kind], value)
        if isinstance(value, dict):
            is_nullable = kind == field["type"] and _has(field.get("nullableVersions", "none"), self._version)
            return b"\1" * is_nullable + self._struct(value, self._fields(field))  # KIP-893.
        size = -1 if value is None else len(value)
        head = _varint(size + 1) if self.is_flexible else self._value(size, field, _size_type(kind))
        if isinstance(value, list):
            return head + b"".join(self._value(one, field, kind[2:]) for one in value)
        return head + (value or b"")

    def filled(self, choose):
        """Return a message whose arrays have elements. `choose` gets the name and type of a field, and returns its value.

        For the type "[]" it returns a number of elements.
        """

        def value(field, kind):
            if kind.startswith("[]"):
                return [value(field, kind[2:]) for _ in range(choose(field["name"], "[]"))]
            inner = self._fields(field)
            return (
                choose(field["name"], kind)
                if inner is None
                else {one["name"]: value(one, one["type"]) for one in inner}
            )

        return value(self._root, "")

    def respond(self, request, code):
        """Return a response with one result for each part of a request, all with this error code."""
        return self._invent(self._fields(self._root), request, code)

    def _invent(self, fields, asked, code):
        if not isinstance(asked, dict):
            asked = dict.fromkeys(_ALIASES if isinstance(asked, int) else ["Name"], asked)
        parts = next((value for value in asked.values() if isinstance(value, list) and value), [])
        values = {}
        for field in fields:
            name, kind = field["name"], field["type"]
            if name.endswith("ErrorCode"):
                values[name] = code
            elif kind.startswith("[]"):
                inner = self._fields(field) if _has_error(field) else None
                values[name] = [self._invent(inner, part, code) for part in parts] if inner else []
            else:
                same = [asked[one] for one in (_ALIASES if name in _ALIASES else [name]) if asked.get(one) is not None]
                values[name] = same[0] if same else bytes(16) if kind == "uuid" else 0 if kind in _FORMATS else b""
        return values


def _has_error(field):
    return field["name"].endswith("ErrorCode") or any(map(_has_error, field.get("fields", ())))


def _size_type(kind):
    return "int16" if kind == "string" else "int32"


def _read_varint(data):
    (byte,) = data.read(1)
    return byte if byte < 0x80 else byte & 0x7F | _read_varint(data) << 7


def _varint(number):
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _varint(number >> 7)
