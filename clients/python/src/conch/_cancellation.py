"""Decides whether a cancellation has ended the work under a lock. Threads and child processes of such work may still run."""

import asyncio
import sys
import weakref

from ._callers import _running_task


class _CancellationCheck:
    """The state of the running task when its work begins. The work of a thread cannot be cancelled."""

    def __init__(self) -> None:
        task = _running_task()
        self._task = weakref.ref(task) if task else None
        self._earlier_requests = task.cancelling() if task else 0  # the work may be the cleanup of a cancelled task
        self._handled_id = id(sys.exception())  # a reference would keep the frames of that exception alive

    def was_cancelled(self, error: BaseException) -> bool:
        """Report whether work that has ended with an exception was cancelled. A library may have replaced CancelledError."""
        return self._task is not None and (self.is_requested() or self._stems_from_cancellation(error))

    def is_requested(self) -> bool:
        """Report whether the task was cancelled since the work began, even if the work has caught that."""
        task = self._task() if self._task else None
        return task is not None and task.cancelling() > self._earlier_requests

    def _stems_from_cancellation(self, error: BaseException) -> bool:
        """Find a cancellation within the work. asyncio.timeout and TaskGroup leave no trace of it in the task."""
        seen: set[int] = {self._handled_id}
        pending: list[BaseException | None] = [error]
        while pending:
            cause = pending.pop()
            if cause is None or id(cause) in seen:
                continue
            if isinstance(cause, asyncio.CancelledError):
                return True
            if isinstance(cause, BaseExceptionGroup) and "TaskGroup" in cause.message:  # the group has cancelled its other tasks
                return True
            seen.add(id(cause))
            pending += [cause.__cause__, cause.__context__]
        return False
