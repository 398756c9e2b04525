"""What a once-per-period job and its caller are told of a run."""

from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Literal

from ._errors import ConchError


@dataclass(frozen=True)
class JobRun:
    """A run of a once-per-period job. Its times are in UTC."""

    begin: datetime  # the start of the period
    end: datetime  # the start of the next period
    attempt: int  # numbers the runs within the period, starting at 1
    missed: int  # how many periods had no run between the previous run and this one
    host: str
    started: datetime
    exit: int | None  # the exit code; None while the job runs, or if its machine or lock was lost


@dataclass(frozen=True)
class JobResult[T]:
    """The result of a call of once. It is true if this call ran the job."""

    ran: bool
    value: T | None  # what the job returned
    run: JobRun | None  # this call's run, or the run because of which the call was skipped
    paused: bool = False  # the call was skipped because of conch jobs pause
    record_error: ConchError | None = None  # why the run's result could not be recorded; the run then counts as lost

    def __bool__(self) -> bool:
        return self.ran


if TYPE_CHECKING:  # for a type checker, a test of ran or of the result tells whether value and run are there

    class _Ran[T](JobResult[T]):
        ran: Literal[True]
        value: T
        run: JobRun

        def __bool__(self) -> Literal[True]: ...

    class _Skipped[T](JobResult[T]):
        ran: Literal[False]
        value: None

        def __bool__(self) -> Literal[False]: ...

    type _JobOutcome[T] = _Ran[T] | _Skipped[T]
else:
    _JobOutcome = JobResult
