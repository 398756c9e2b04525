"""Requests that a caller waits for."""

import math

from ._clock import _wall_clock
from ._codec import _Message
from ._dispatcher import _Dispatcher, _Request, _Task
from ._errors import ConchError, _forked
from ._events import _Event, _wait_for
from ._link import _Link
from ._messages import _is_transient
from ._options import _labels


class _Outcome(_Event):
    """The response to a request, or its error. The first result counts."""

    def __init__(self) -> None:
        super().__init__()
        self.response: _Message = {}
        self.error: Exception | None = None

    def succeed(self, response: _Message) -> None:
        if not self.is_set:
            self.response = response
            self.set()

    def fail(self, error: Exception) -> None:
        if not self.is_set:
            self.error = error
            self.set()

    async def result(self, blocking: bool) -> _Message:
        await _wait_for((self,), None, blocking)
        if not self.is_set:
            raise _forked()
        if self.error:
            raise self.error
        return self.response


class _Call(_Task):
    """A request without a session, which is safe to repeat."""

    def __init__(self, dispatcher: _Dispatcher, operation: str, fields: _Message, timeout: float = math.inf) -> None:
        super().__init__(dispatcher, timeout)
        self._operation, self._fields = operation, fields
        self.outcome = _Outcome()

    def next_request(self, link: _Link) -> _Request | None:
        return self._operation, self._fields

    def on_response(self, link: _Link, operation: str, response: _Message) -> None:
        self.dispatcher.finish(self)
        self.outcome.succeed(response.get(operation, {}))

    def on_error(self, link: _Link, operation: str, error: ConchError) -> None:
        self.on_rejection(error)

    def on_rejection(self, error: ConchError) -> None:
        self.dispatcher.finish(self)
        self.outcome.fail(error)

    def inspect(self, now: float) -> float:
        if now < self.give_up_at():
            return self.give_up_at()
        self.on_rejection(self.timeout_error())
        return math.inf


class _PlanCall(_Call):
    """A request PlanRun, which says who calls and when. The cluster compares that time with its own clock."""

    def next_request(self, link: _Link) -> _Request | None:
        caller = {key: value for key, value in _labels().items() if key in ("host", "user")}
        return self._operation, {**caller, **self._fields, "calledUnixMs": _wall_clock()}


class _ResizeCall(_Call):
    """A late copy of a resize would undo a later resize, so the request is sent again only after a definite rejection."""

    _checked_link: _Link | None = None  # has just led to a node with a quorum
    _may_take_effect = False

    def next_request(self, link: _Link) -> _Request | None:
        if link is not self._checked_link:
            return "whoAmI", {}
        self._checked_link, self._may_take_effect = None, True
        operator = "@".join([_labels()[key] for key in ("user", "host") if key in _labels()])
        return self._operation, {**self._fields, "by": operator.encode()[:128].decode(errors="ignore")}

    def on_response(self, link: _Link, operation: str, response: _Message) -> None:
        if operation == "whoAmI":
            self._checked_link = link
        else:
            super().on_response(link, operation, response)

    def on_error(self, link: _Link, operation: str, error: ConchError) -> None:
        if operation == "whoAmI":  # the resize gets the same error, if the error matters
            self._checked_link = link
        else:
            super().on_error(link, operation, error)

    def may_retry(self, error: ConchError) -> bool:
        self._may_take_effect = self._may_take_effect and not error.details.get("definite")
        return _is_transient(error) and not self._may_take_effect

    def on_link_lost(self) -> None:
        if self._may_take_effect:
            self.on_rejection(self.timeout_error())

    def timeout_error(self) -> ConchError:
        if self._may_take_effect:
            return ConchError("UNKNOWN_OUTCOME", "the node has not responded, so the request may or may not take effect")
        return super().timeout_error()
