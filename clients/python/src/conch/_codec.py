"""Protobuf, from the tables in _schema. A message is a dict with the field names of the JSON form, and an enum value is its name."""

import functools
from collections.abc import Callable, Mapping
from typing import Any

from ._schema import _ENUMS, _MESSAGES

type _Message = dict[str, Any]
type _Bytes = bytes | bytearray
_MAP_ENTRY = "map"  # the type of a map from strings to strings, and the name of the message for one of its entries
_SHORT_VARINTS = [bytes((n,)) for n in range(128)]
_VARINT_VALUES = [[n << shift for n in range(128)] * 2 for shift in range(0, 64, 7)]  # what a byte adds at each position


def _varint(n: int) -> bytes:
    if n < 128:
        return _SHORT_VARINTS[n]
    out = []
    while n > 127:
        out.append(n & 127 | 128)
        n >>= 7
    out.append(n)
    return bytes(out)


def _read_varint(data: _Bytes, i: int) -> tuple[int, int]:
    """Return the number that starts at index i, and the index after it. Raise IndexError if the data ends before."""
    n = 0
    for values in _VARINT_VALUES:
        byte = data[i]
        n += values[byte]
        i += 1
        if byte < 128:
            return n, i
    raise ValueError("a number has more than 64 bits")


def _integer(low: int, high: int, value: Any) -> int:
    """Return a value as an integer, if it is at least low and less than high. Digits and whole floats count as integers."""
    n = int(value)
    if not low <= n < high or (n != value and not isinstance(value, str)):
        raise ValueError(f"{value!r} is not a whole number in the allowed range")
    return n


_TO_WIRE: dict[str, Callable[[Any], int]] = {
    "uint64": functools.partial(_integer, 0, 1 << 64),
    "int64": lambda value: _integer(-(1 << 63), 1 << 63, value) % (1 << 64),
    "sint32": lambda value: (n := _integer(-(1 << 31), 1 << 31, value)) << 1 ^ n >> 31,
    "bool": bool,
    **{enum: {name: n for n, name in names.items()}.__getitem__ for enum, names in _ENUMS.items()},
}
_FROM_WIRE: dict[str, Callable[[int], Any]] = {
    "int64": lambda n: n - (n >> 63 << 64),
    "sint32": lambda n: n >> 1 ^ -(n & 1),
    "bool": bool,
    **{enum: functools.partial(lambda names, n: names.get(n) or f"UNKNOWN_{n}", names) for enum, names in _ENUMS.items()},
}


class _Field:
    __slots__ = "name", "type", "repeated", "tag", "key", "to_wire", "from_wire"

    def __init__(self, row: str) -> None:
        number, self.name, declared = row.split()
        self.type, self.repeated = declared.rstrip("*"), declared.endswith("*")
        self.to_wire: Callable[[Any], int] | None = _TO_WIRE.get(self.type)  # None: the field is not a number
        self.from_wire = _FROM_WIRE.get(self.type)
        self.tag = int(number) << 3 | (0 if self.to_wire and not self.repeated else 2)  # repeated numbers are packed
        self.key = _varint(self.tag)


_FIELDS = {name: [_Field(row) for row in rows.split(",") if row] for name, rows in _MESSAGES.items()}
_FIELDS[_MAP_ENTRY] = [_Field("1 key string"), _Field("2 value string")]
_FIELDS_BY_NAME = {name: {f.name: f for f in fields} for name, fields in _FIELDS.items()}
_FIELDS_BY_TAG = {name: {f.tag: f for f in fields} for name, fields in _FIELDS.items()}


def _encode(name: str, message: Mapping[str, Any]) -> bytes:
    """Encode a message. Text counts as its UTF-8, and a nested message may be given as bytes. A wrong value raises ValueError."""
    parts, fields = [], _FIELDS_BY_NAME[name]
    for field_name, value in message.items():
        f = fields[field_name]
        try:
            if f.to_wire and not f.repeated:
                parts += [f.key, _varint(f.to_wire(value))]
            elif f.to_wire:
                packed = b"".join([_varint(f.to_wire(n)) for n in value])
                parts += [f.key, _varint(len(packed)), packed]
            elif f.type == _MAP_ENTRY:
                parts.append(_encode_map(f.key, tuple(value.items())))
            else:
                for item in value if f.repeated else (value,):
                    data = item.encode() if isinstance(item, str) else item if isinstance(item, bytes) else _encode(f.type, item)
                    parts += [f.key, _varint(len(data)), data]
        except (AttributeError, KeyError, OverflowError, TypeError):
            raise ValueError(f"{field_name}: got an invalid {type(value).__name__}") from None
        except ValueError as e:
            raise ValueError(f"{field_name}: {e}") from None
    return b"".join(parts)


@functools.lru_cache(maxsize=64)  # most requests have the same labels
def _encode_map(key: bytes, items: tuple[tuple[str, str], ...]) -> bytes:
    entries = [_encode(_MAP_ENTRY, {"key": k, "value": v}) for k, v in items]
    return b"".join([key + _varint(len(entry)) + entry for entry in entries])


def _decode(name: str, data: bytes) -> _Message:
    """Decode a message. Unknown fields are skipped, and fields with their default value are absent. Invalid data raises ValueError."""
    try:
        return _decode_fields(name, data, 0, len(data))
    except (IndexError, RecursionError):
        raise ValueError(f"the message {name} is malformed") from None


def _decode_fields(name: str, data: bytes, i: int, end: int) -> _Message:
    message: _Message = {}
    fields = _FIELDS_BY_TAG[name]
    while i < end:
        tag = data[i]
        i += 1
        if tag > 127:
            tag, i = _read_varint(data, i - 1)
        if tag & 5:  # the protocol has no field of a fixed size
            i += 8 if tag & 7 == 1 else 4
            continue
        number = data[i]  # the value, or its length
        i += 1
        if number > 127:
            number, i = _read_varint(data, i - 1)
        f = fields.get(tag)
        if not tag & 2:
            if f:
                message[f.name] = f.from_wire(number) if f.from_wire else number
            continue
        start, i = i, i + number
        if not f or i > end:
            continue
        if f.to_wire:
            while start < i:
                number, start = _read_varint(data, start)
                message.setdefault(f.name, []).append(number)
            continue
        value: Any
        if f.type in _FIELDS:
            value = _decode_fields(f.type, data, start, i)
        else:
            value = data[start:i].decode(errors="replace") if f.type == "string" else data[start:i]
        if f.repeated:
            message.setdefault(f.name, []).append(value)
        elif f.type == _MAP_ENTRY:
            message.setdefault(f.name, {})[value.get("key", "")] = value.get("value", "")
        else:
            message[f.name] = value
    if i > end:
        raise ValueError(f"the message {name} is malformed")
    return message
