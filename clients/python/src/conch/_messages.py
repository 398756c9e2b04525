"""Converts between Python values and the JSON of requests and responses."""

from __future__ import annotations

import base64
import json
import math
from dataclasses import dataclass
from typing import Any, Callable, Dict, List, Mapping, Optional
from urllib.parse import quote

from ._clock import _format_time
from ._errors import ConchError

_JSON = json.JSONEncoder(ensure_ascii=False)  # json.dumps would create one for each request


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


def _encode(body: Mapping[str, Any]) -> bytes:
    return _utf8(_JSON.encode(body))


def _in_cell(path: str, cell: str) -> str:
    """Return a path with the parameter for a cell; none is needed for the first one."""
    return f"{path}{'&' if '?' in path else '?'}cell={quote(cell, safe='')}" if cell else path


def _parse_answer(status: int, text: bytes) -> Optional[Dict[str, Any]]:
    """Return the JSON of a node's response. None: it is not of Conch. A proxy's own errors may be JSON too."""
    try:
        answer = json.loads(text.decode())
    except ValueError:
        return None
    return answer if isinstance(answer, dict) and (status not in (502, 503, 504) or "definite" in answer) else None


def _is_cut_short(status: int, text: bytes) -> bool:
    """Report whether invalid JSON is the start of a node's response. A proxy that speaks HTTP/1.0 takes a node's failure for the end."""
    start = text.lstrip()[:1]
    return start == b"{" or (status == 200 and not start)


def _lossy_value(message: Mapping[str, Any]) -> str:
    """Return the value of a holder or candidate, with invalid UTF-8 replaced."""
    return message.get("value") or base64.b64decode(message.get("valueBase64", "")).decode(errors="replace")


def _http_error(error: Mapping[str, Any]) -> Dict[str, Any]:
    """Convert the error HELD from its form within a response to the form of an HTTP error."""
    details = {field: error[field] for field in ("code", "message", "definite") if field in error}
    details.update({field: int(error[field]) for field in ("holder", "token", "position", "revision") if field in error})
    if "sinceUnixMs" in error:
        details["since"] = _format_time(int(error["sinceUnixMs"]))
    if "holderLabels" in error:
        details["holder_labels"] = error["holderLabels"]
    if "stopping" in error:
        names = {"session": "session", "token": "token", "remaining_ms": "remainingMs", "last_heard_ms": "lastHeardMs"}
        numbers = {name: int(error["stopping"].get(field, 0)) for name, field in names.items()}
        details["stopping"] = {**numbers, "labels": error["stopping"]["labels"]} if "labels" in error["stopping"] else numbers
    return details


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


def _path(kind: str, name: str) -> str:
    return f"/{kind}/{quote(_utf8(name), safe='').replace('.', '%2E')}"


def _utf8(text: str) -> bytes:
    """Encode text. That of a file's name may have bytes in it that are none."""
    if not isinstance(text, str):
        raise TypeError(f"{text!r} is {type(text).__name__}, not str")
    try:
        return text.encode()
    except UnicodeEncodeError as e:
        raise ConchError("INVALID_ARGUMENT", f"{text[max(0, e.start - 50) : e.end]!r} is not text in UTF-8") from None


def _text_of(name: str, found: Optional[List[Any]]) -> Optional[str]:
    if found and "valueBase64" in found[0]:
        raise ConchError("INVALID_ARGUMENT", f"{name}: its value is not text")
    return found[0].get("value", "") if found else None


def _read_or_missing(request: Callable[..., Any], *arguments: Any) -> Any:
    """Return the answer to a read. If there is no such key or election, the answer has only the revision."""
    try:
        return request(*arguments)
    except ConchError as e:
        if e.code != "NOT_FOUND":
            raise
        return e.details
