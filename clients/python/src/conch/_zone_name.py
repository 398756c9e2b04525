"""Finds the name of a time zone, which PlanRun needs."""

from __future__ import annotations

import contextlib
import os
import time
from datetime import timedelta, timezone, tzinfo
from pathlib import Path
from typing import Union

from ._errors import _invalid

_Zone = Union[tzinfo, str, None]  # a string is a name such as Europe/Rome; None is the zone of this machine
_LOCAL_TIME_FILE, _ZONE_NAME_FILE, _ZONE_DIRECTORY = "/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo"
_ZONE_REMEDY = "pass a name, such as zone='Europe/Rome'"


def _zone_name(job: str, zone: Union[tzinfo, str]) -> str:
    """Return the name of a zone that the caller has given."""
    if not isinstance(zone, (tzinfo, str)):
        raise TypeError(f"zone is {zone!r}, not a name such as 'Europe/Rome', or a tzinfo")
    name = zone if isinstance(zone, str) else getattr(zone, "key", None) or getattr(zone, "zone", None)  # zoneinfo, or pytz
    if isinstance(zone, timezone):
        hours, rest = divmod(zone.utcoffset(None), timedelta(hours=1))
        if not rest:
            name = f"Etc/GMT{-hours:+}" if hours else "UTC"  # these names have the opposite sign
    if not name or not isinstance(name, str):
        raise _invalid(job, f"the time zone {zone!r} has no name: {_ZONE_REMEDY}")
    return name


def _machine_zone_name(job: str, for_cron: bool) -> str:
    """Return the name of the zone that conch once would use on this machine. It reads files, so it runs on a worker thread."""
    if for_cron and os.environ.get("CRON_TZ"):
        return os.environ["CRON_TZ"]
    variable = os.environ.get("TZ", _LOCAL_TIME_FILE)
    source = variable.lstrip(":") if variable != ":" else _LOCAL_TIME_FILE
    if source in ("", "UTC0"):
        return "UTC"
    if not source.startswith("/"):
        return source
    names = [path.partition("zoneinfo/")[2] for path in (source, os.path.realpath(source))]
    with contextlib.suppress(OSError, ValueError):  # in a container, the data is often a copy, and the name may be stale
        name = Path(_ZONE_NAME_FILE).read_text(encoding="ascii").strip()
        if Path(_ZONE_DIRECTORY, name).read_bytes() == Path(source).read_bytes():
            names.append(name)
    for name in names:
        if name and not name.endswith("UTC"):  # mounting a file at /etc/localtime replaces the data of UTC, to which that link leads
            return name
    if time.timezone == time.altzone == 0:
        return "UTC"
    raise _invalid(job, f"this machine's time zone has no name: {_ZONE_REMEDY}")
