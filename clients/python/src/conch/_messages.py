"""Converts the messages of the cluster to the values and errors that callers get."""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from ._clock import _format_time
from ._errors import ConchError

_TRANSIENT = {"UNKNOWN_OUTCOME", "NO_LEADER", "OVERLOADED", "UNAVAILABLE"}  # the codes after which a request is sent again
_DETAILS = {  # the names in ConchError.details, which are those of the HTTP API
    "holder": "holder", "token": "token", "position": "position", "holderLabels": "holder_labels", "retryAfterMs": "retry_after_ms",
    "revision": "revision", "leaderEndpoint": "leader_endpoint", "endpoints": "endpoints",
}
_STOPPING_DETAILS = {"session": "session", "token": "token", "remainingMs": "remaining_ms", "lastHeardMs": "last_heard_ms"}


@dataclass(frozen=True)
class Predecessor:
    """Describes how the previous holder of a lock, or the previous leader of an election, ended."""

    token: int
    session: str
    ended: str  # released, transferred, closed, expired, ended or broken
    value: str  # the last value that the holder set, with invalid UTF-8 replaced
    reason: str  # the operator's reason, if an operator ended the hold, or how a leader's work ended
    by: str  # that operator's name, as reported by the operator's client
    by_identity: str  # that operator's authenticated identity, if it is known


@dataclass(frozen=True)
class Candidate:
    """A candidate that is waiting to be elected."""

    session: str
    value: str
    priority: int
    labels: Mapping[str, str]


def _lossy_value(message: Mapping[str, Any]) -> str:
    """Return the value of a holder or candidate, with invalid UTF-8 replaced."""
    value: bytes = message.get("value", b"")
    return value.decode(errors="replace")


def _error_of(error: Mapping[str, Any]) -> ConchError:
    """Convert the message Error."""
    details = {"code": error.get("code", "INTERNAL"), "message": error.get("message", ""), "definite": error.get("definite", False)}
    details.update({name: error[field] for field, name in _DETAILS.items() if field in error})
    if "sinceUnixMs" in error:
        details["since"] = _format_time(error["sinceUnixMs"])
    if "stopping" in error:
        numbers = {name: error["stopping"].get(field, 0) for field, name in _STOPPING_DETAILS.items()}
        details["stopping"] = {**numbers, "labels": error["stopping"]["labels"]} if "labels" in error["stopping"] else numbers
    return ConchError(details["code"], details["message"], details)


def _is_transient(error: ConchError) -> bool:
    """Report whether a retry may succeed. NOT_ENABLED with a time means that the cluster is starting."""
    return error.code in _TRANSIENT or (error.code == "NOT_ENABLED" and "retry_after_ms" in error.details)


def _describe_rejection(details: Mapping[str, Any]) -> str:
    """Return the message of the error HELD or WAIT_TIMED_OUT, with the holder, and with a former holder that is still stopping."""
    text: str = details["message"]
    if "holder" in details and f"session {details['holder']}" not in text:
        text += f"; held by session {details['holder']} with token {details.get('token', 0)}"
    if details.get("holder_labels"):
        text += ", " + " ".join(f"{k}={v}" for k, v in sorted(details["holder_labels"].items()))
    if stopping := details.get("stopping"):
        who = stopping.get("labels", {}).get("host") or f"session {stopping['session']}"
        left, silent = math.ceil(stopping.get("remaining_ms", 0) / 1000), stopping.get("last_heard_ms", 0) // 1000
        text += f"; {who} is stopping, and keeps its place until it confirms its stop, or for {left} s (last heard {silent} s ago)"
    return text


def _utf8(text: str) -> bytes:
    """Encode text. That of a file's name may have bytes in it that are none."""
    if not isinstance(text, str):
        raise TypeError(f"{text!r} is {type(text).__name__}, not str")
    try:
        return text.encode()
    except UnicodeEncodeError as e:
        raise ConchError("INVALID_ARGUMENT", f"{text[max(0, e.start - 50) : e.end]!r} is not text in UTF-8") from None


def _text_of(name: str, value: bytes | None) -> str | None:
    try:
        return None if value is None else value.decode()
    except UnicodeDecodeError:
        raise ConchError("INVALID_ARGUMENT", f"{name}: its value is not text") from None
