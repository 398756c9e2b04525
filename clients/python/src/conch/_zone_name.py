"""Finds the name of a time zone, by which the cluster knows its rules."""

import contextlib
import os
import re
import time
from datetime import timedelta, timezone, tzinfo
from pathlib import Path

from ._errors import _invalid

_Zone = tzinfo | str | None  # a string is a name such as Europe/Rome; None is the zone of this machine
_LOCAL_TIME_FILE, _ZONE_NAME_FILE, _ZONE_DIRECTORY = "/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo"


def _zone_name(job: str, zone: tzinfo | str) -> str | None:
    """Return the name of a zone that the caller has given, if it has one."""
    if not isinstance(zone, (tzinfo, str)):
        raise TypeError(f"zone is {zone!r}, not a name such as 'Europe/Rome', or a tzinfo")
    if zone == "":
        raise _invalid(job, "zone is empty: pass a name, such as zone='Europe/Rome'")
    if isinstance(zone, timezone):
        hours, rest = divmod(zone.utcoffset(None), timedelta(hours=1))
        return None if rest else _whole_hour_zone(hours)
    name = zone if isinstance(zone, str) else getattr(zone, "key", None) or getattr(zone, "zone", None)  # zoneinfo, or pytz
    return name if isinstance(name, str) else None


def _whole_hour_zone(hours: int) -> str:
    return f"Etc/GMT{-hours:+}" if hours else "UTC"  # these names have the opposite sign


def _machine_zone_name() -> str | None:
    """Return the name of this machine's zone, if it has one."""
    variable = os.environ.get("TZ", _LOCAL_TIME_FILE)
    source = variable.lstrip(":") if variable != ":" else _LOCAL_TIME_FILE
    if source in ("", "UTC0"):
        return "UTC"
    if not source.startswith("/"):
        return _without_directory(source)
    names = [_without_directory(path.partition("zoneinfo/")[2]) for path in (source, os.path.realpath(source))]
    with contextlib.suppress(OSError, ValueError):  # in a container, the data is often a copy, and the name may be stale
        name = Path(_ZONE_NAME_FILE).read_text(encoding="ascii").strip()
        if Path(_ZONE_DIRECTORY, name).read_bytes() == Path(source).read_bytes():
            names.append(name)
    for name in names:
        if name and not name.endswith("UTC"):  # mounting a file at /etc/localtime replaces the data of UTC, to which that link leads
            return name
    return "UTC" if time.timezone == time.altzone == 0 else None


def _without_directory(name: str) -> str:
    """Some systems have further copies of each zone's file, in directories that the cluster does not know."""
    return re.sub("^(posix|right)/", "", name)
