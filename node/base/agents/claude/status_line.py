"""Status line of Claude Code, the only place where a session tells its quota before that is used up.

A plugin cannot have one, so the command stands in the person's ``settings.json``. It is plain shell that saves its
input for the node and then runs the person's own command, so that one keeps working whatever becomes of HiveMesh.
"""

from __future__ import annotations

import json
import re
import shlex

from mesh.base.errors import Usage

_START = """hivemesh_in=$(cat); case $hivemesh_in in *'"rate_limits"'*) printf %s "$hivemesh_in" 2>/dev/null >"""
_THEN = """;; esac; printf '%s\\n' "$hivemesh_in" | eval """
_WRAPPED = re.compile(f"{re.escape(_START)}.*?{re.escape(_THEN)}(.*)", re.DOTALL)


def with_status_line(data: bytes | None, saved_input: str | None) -> bytes | None:
    """Edit the content of ``settings.json``; it is returned as it is if nothing changes.

    Args:
        data: The content; None if there is no such file.
        saved_input: The file in which the status line saves its input; None leaves only the person's own.

    Raises:
        Usage: The settings, or their status line, are not as Claude Code expects them.
    """
    if saved_input is None and b"hivemesh_in=" not in (data or b""):
        return data
    try:
        text = (data or b"").decode("utf-8-sig").strip() or "{}"
        settings = json.loads(text)
        line = settings.get("statusLine") or {"type": "command"}
        own = before = line.get("command", "")
        if wrapped := _WRAPPED.fullmatch(before):
            [own] = shlex.split(wrapped[1])
    except (ValueError, TypeError, AttributeError, RecursionError):
        raise Usage("it is not JSON with a valid statusLine", hint="correct that file") from None
    command = f"{_START}{shlex.quote(saved_input)}{_THEN}{shlex.quote(own)}" if saved_input else own
    if command == before:
        return data
    settings["statusLine"] = line | {"command": command}
    if not command:
        del settings["statusLine"]
    # This is how Claude Code writes the file.
    return json.dumps(settings, indent=2, ensure_ascii=False).encode(errors="backslashreplace") + b"\n"
