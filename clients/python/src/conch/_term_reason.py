"""How a leader tells the cluster whether its work has failed. docs/wire-protocol.md describes the reasons."""

from collections.abc import Mapping
from typing import Any

from ._errors import ConchError

_FAILED, _STOPPED, _LOST = "failed: ", "stopped", "lost"
_MAX_TYPE_NAME = 50  # characters, so that a reason stays within the cluster's 256 bytes


def _term_reason(error: BaseException | None, predecessor: Mapping[str, Any]) -> str | None:
    """Return the reason to resign with after work that ended with error, or None if the cluster needs no report.

    The reason has only the type of an exception, because its message may contain secrets.
    """
    if _is_failure(error):
        return f"{_FAILED}the function raised {type(error).__name__[:_MAX_TYPE_NAME]}"
    previous = predecessor.get("reason", "")
    if previous.startswith(_FAILED) or previous in (_STOPPED, _LOST) or predecessor.get("ended") == "END_EXPIRED":
        return "" if error is None else _STOPPED  # the cluster may be counting failures, and only a success ends them
    return None


def _is_failure(error: BaseException | None) -> bool:
    if isinstance(error, SystemExit):
        return error.code not in (None, 0)
    return isinstance(error, Exception) and not (isinstance(error, ConchError) and error.code == "CLOSED")
