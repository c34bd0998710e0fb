"""Names time zones as the variable TZ does, and compares them."""

from __future__ import annotations

import os
import re

from node.base.system.files import read_plain

ZONES = "/usr/share/zoneinfo"
SYSTEM_ZONE = "/etc/localtime"


def zone_name(tz: str | None) -> str:
    """Name the zone that a value of TZ means, or with None the system's. As in libc, an unusable one is UTC."""
    name = SYSTEM_ZONE if tz is None else tz.removeprefix(":")
    if name.startswith("/"):
        linked = re.search(r"/zoneinfo[^/]*/(?:posix/)?(.+)", os.path.realpath(name))
        name = linked[1] if linked else _rule_in(name)
    return name if re.fullmatch(r"[!-~]{1,64}", name) else "UTC"


def zone_file(name: str) -> str:
    """Return this machine's file of a zone; empty if it has none."""
    path = f"{ZONES}/{name}"
    return path if re.fullmatch(r"[\w/+-]+", name) and os.path.isfile(path) else ""


def zone_rule(name: str) -> str:
    """Return a zone's present offsets as a POSIX rule, such as ``JST-9``; empty if this machine does not know it."""
    if name.removeprefix("Etc/") in ("UTC", "GMT"):
        return "UTC0"
    if path := zone_file(name):
        return _rule_in(path)
    return name if re.fullmatch(r"([A-Za-z]{3,}|<[\w+-]+>)[+-]?\d[!-~]*", name) else ""


def _rule_in(path: str) -> str:
    """Read the footer of a zone's file (RFC 8536, section 3.3)."""
    content = read_plain(path, 1 << 16, follow=True) or b""
    return content[:-1].rpartition(b"\n")[2].decode("ascii", "replace") if content.startswith(b"TZif") else ""
