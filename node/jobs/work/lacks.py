"""Reads from the output of a failed command which program or package it did not find."""

from __future__ import annotations

import re

SEARCHED_CHARS_MAX = 64 << 10
"""Characters at the end of an output in which a missing program or package is looked for."""
_LINE_CHARS_MAX = 400
_NAME = r"([\w@][\w@./+-]{0,99})"
_COLOUR = re.compile(r"\x1b\[[0-9;]{0,20}m")
_NOT_STARTED = re.compile(
    r"(?:^|: )['\u2018]?([\w./+-]{1,100})['\u2019]?: "
    r"(?:command not found|not found|No such file or directory|Permission denied)$"
)
_PASSED_ON = re.compile(r"\] Error 12[67]\b|exit(?:ed with)? code 12[67]\b|ELIFECYCLE")
"""Words by which make and the runners of scripts report such an exit code before they end with their own."""
_SIGNS = tuple(
    (kind, re.compile(pattern))
    for kind, pattern in (
        ("program", rf"^error: Failed to spawn: `{_NAME}`"),
        ("program", rf"^error: no such (?:sub)?command: `{_NAME}`"),
        ("program", rf"^error: '{_NAME}' is not installed for the toolchain"),
        ("program", rf"^error: linker `{_NAME}` not found"),
        # A name with a dot is a missing part of a package that is there, and a path is a file of the project.
        ("module", r"^(?:E +)?ModuleNotFoundError: No module named '(\w{1,100})'"),
        ("module", r"^\S*python[\d.]*: No module named (\w{1,100})$"),
        ("module", rf"^[ #]*(?:\w*Error(?: \[\w+\])?: )?Cannot find (?:module|package) '{_NAME}'"),
        ("module", rf"^error: no matching package named `{_NAME}` found"),
        ("module", rf"^error: failed to download `{_NAME} "),
        (
            "module",
            rf"(?:no required module provides|for module providing|cannot find module providing) package {_NAME}",
        ),
    )
)


def find_lack_untrusted(code: int, output: str) -> str:
    """Return words such as ``the program uv`` or ``the module yaml``; empty for a failure of another kind."""
    output = _COLOUR.sub("", output[-SEARCHED_CHARS_MAX:])
    lines = [line[:_LINE_CHARS_MAX].rstrip() for line in output.splitlines()]
    if code in (126, 127) or _PASSED_ON.search(output):
        for line in reversed(lines):
            if found := _NOT_STARTED.search(line):
                return f"the program {found[1]}"
    return next(
        (f"the {kind} {found[1]}" for line in lines for kind, sign in _SIGNS if (found := sign.search(line))), ""
    )
