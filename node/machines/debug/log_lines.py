"""The node's log for a bundle: times, levels, modules, message templates, and the code locations of tracebacks."""

from __future__ import annotations

import builtins
import json
import os
import re
import sys
import sysconfig
from collections.abc import Iterator
from pathlib import Path

from node.base.system.files import read_plain
from node.machines.debug.templates import GAP, Templates

TAIL_BYTES = 2 << 20
"""Bytes that are read from the end of each of the two newest log files."""
LINES_MAX = 300
"""Newest log lines in a bundle; as many of the newest warnings and errors are added."""
TRACEBACK_LINES_MAX = 80
LEVELS = ("debug", "info", "warning", "error", "critical")

_TIME = re.compile(r"20[0-9]{2}-[01][0-9]-[0-3][0-9]T[0-2][0-9]:[0-5][0-9]:[0-6][0-9](\.[0-9]{1,3})?Z")
_FRAME = re.compile(r'File "(.*)", line ([0-9]{1,5}),? in (\S+)')
_RAISED = re.compile(r"([A-Za-z_][\w.]*)(?:: (.*))?")
_HEADINGS = (
    *("Traceback", "Current thread", "Thread"),
    *(
        f"Fatal Python error{cause}"
        for cause in (": Segmentation fault", ": Aborted", ": Bus error", ": Illegal instruction", "")
    ),
)
_LIBRARIES = ("trio", "apsw", "ssl", "json", "socket", "subprocess", "zlib", "struct")


def read_tail(path: Path) -> bytes:
    """Read the end of a file; empty if there is none."""
    return read_plain(path, TAIL_BYTES, at_end=True) or b""


def log_lines_untrusted(data: bytes, templates: Templates) -> list[dict[str, object]]:
    """Retell the newest lines of a log, oldest first."""
    lines = list(_parsed(data))
    serious = [at for at, line in enumerate(lines) if line.get("level") in LEVELS[2:]]
    return [_line(lines[at], templates) for at in sorted({*serious[-LINES_MAX:], *range(len(lines))[-LINES_MAX:]})]


def _parsed(data: bytes) -> Iterator[dict[str, object]]:
    for text in data.splitlines():
        try:
            line = json.loads(text)
        except (ValueError, RecursionError):
            continue
        if isinstance(line, dict):
            yield line


def _line(line: dict[str, object], templates: Templates) -> dict[str, object]:
    at, level, module = (value if isinstance(value := line.get(name), str) else "" for name in ("at", "level", "room"))
    package = module.partition(".")[0]
    is_ours = f"{module.replace('.', '/')}.py" in templates.files
    found: dict[str, object] = {
        "at": at if _TIME.fullmatch(at) else None,
        "level": level if level in LEVELS else None,
        "module": module
        if is_ours
        else package
        if package in (*_LIBRARIES, "zeroconf", "hypercorn", "quart", "trio_websocket")
        else GAP,
        "text": templates.retell_untrusted(text) if isinstance(text := line.get("text"), str) else GAP,
    }
    if isinstance(error := line.get("error"), str):
        found["traceback"] = traceback_untrusted(error, templates)
    return found


def traceback_untrusted(text: str, templates: Templates) -> list[str]:
    """List the code locations and exception classes in a traceback, with the templates of their messages."""
    found = []
    for row in text.splitlines():
        line = row.strip(" |+-")
        if frame := _FRAME.fullmatch(line):
            found.append(location(frame[1], int(frame[2]), templates, frame[3]))
        elif start := next((start for start in _HEADINGS if line.startswith(start)), None):
            found.append(start)
        elif (raised := _RAISED.fullmatch(line)) and _is_exception(name := raised[1].rpartition(".")[2], templates):
            found.append(f"{name}: {templates.retell_untrusted(raised[2])}" if raised[2] else name)
    return found[-TRACEBACK_LINES_MAX:]


def _is_exception(name: str, templates: Templates) -> bool:
    classes = (
        vars(module).get(name) for module in (builtins, *(sys.modules[one] for one in _LIBRARIES if one in sys.modules))
    )
    return name in templates.classes or any(isinstance(one, type) and issubclass(one, BaseException) for one in classes)


def location(path: str, line: int, templates: Templates, function: str = "") -> str:
    """Name a line of this program, of Python's library or of an installed package, without the folders above it; else a
    gap.
    """
    parts = path.split("/")[-8:]
    endings = ["/".join(parts[at:]) for at in range(len(parts))]
    for name in endings:
        if name in templates.files:
            return f"{name}:{line} {function if function in templates.files[name] else ''}".rstrip()
    folders = [sysconfig.get_path(kind) for kind in ("purelib", "platlib", "stdlib")]
    for name in endings:
        if re.fullmatch(r"(\w+/)*\w+\.py", name) and any(
            os.path.isfile(os.path.join(folder, name)) for folder in folders
        ):
            return f"{name}:{line}"
    return GAP
