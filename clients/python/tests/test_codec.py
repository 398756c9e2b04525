"""The codec against the vectors of Go's protobuf, and the parsers against damaged input."""

import contextlib
import json
import random
from pathlib import Path

import pytest
from conch._codec import _decode, _encode
from conch._websocket import _WebSocket

UPGRADED = b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n"


def native(value):
    return bytes.fromhex(value["$bytes"]) if "$bytes" in value else int(value["$int"]) if "$int" in value else value


LINES = (Path(__file__).resolve().parents[2] / "schema" / "vectors.jsonl").read_text(encoding="utf-8").splitlines()
VECTORS = [(v["message"], v["value"], bytes.fromhex(v["hex"])) for v in (json.loads(line, object_hook=native) for line in LINES)]


def damaged(data, chance):
    start = chance.randrange(len(data) + 1)
    return data[:start] + bytes(chance.randrange(256) for _ in range(chance.randrange(4))) + data[start + chance.randrange(4) :]


def test_the_codec_agrees_with_go():
    assert len(VECTORS) > 70
    for message, value, data in VECTORS:
        assert _decode(message, data) == value
        assert _encode(message, value) == data


def test_unknown_fields_and_enum_values_are_tolerated():
    unknown = b"\xf8\x7f\x01" + b"\xf9\x7f12345678" + b"\xfa\x7f\x02ab" + b"\xfd\x7f1234"  # field 2047, in each wire type
    assert _decode("Error", unknown + b"\x08\x7f") == {"code": "UNKNOWN_127"}


def test_a_truncated_message_is_an_error():
    data = _encode("Response", {"id": 300, "error": {"message": "text"}})
    for size in 2, 5, len(data) - 1:
        with pytest.raises(ValueError, match="Response is malformed"):
            _decode("Response", data[:size])


def test_damaged_messages_raise_only_value_error():
    chance = random.Random(1)
    for message, _, data in VECTORS * 20:
        with contextlib.suppress(ValueError):
            assert isinstance(_decode(message, damaged(data, chance)), dict)


def test_websocket_frames_may_be_split_anywhere():
    frames = b"\x02\x01a" + b"\x89\x02hi" + b"\x00\x7e\x00\x80" + b"b" * 128 + b"\x80\x7f" + (1).to_bytes(8, "big") + b"c"
    websocket = _WebSocket("proxy:80", False)
    websocket.output.clear()
    assert b"".join(websocket.unwrap(bytes([byte])) for byte in UPGRADED + frames) == b"a" + b"b" * 128 + b"c"
    header, mask, payload = websocket.output[:2], websocket.output[2:6], websocket.output[6:]
    assert (header, bytes(a ^ b for a, b in zip(mask, payload, strict=False))) == (b"\x8a\x82", b"hi")  # the pong
    with pytest.raises(ConnectionResetError):
        websocket.unwrap(b"\x88\x00")

    chance = random.Random(1)
    for _ in range(1000):
        with contextlib.suppress(OSError):
            assert isinstance(_WebSocket("proxy:80", False).unwrap(damaged(UPGRADED + frames, chance)), bytes)
