"""Digests that bind an answer to one tool call and to the files that it covers. The functions that read files block."""

from __future__ import annotations

import json
import os
import stat

from mesh.base.crypto import digest
from node.base.system.files import read_plain
from node.hooks.event import HookEvent
from node.hooks.gate.always_allow import named_files
from node.inbox.items.call_text import EDIT_TOOLS, PLAN_TOOL

HASHED_BYTES_MAX = 4 << 20
"""Bytes of files that are hashed for one call; further files are bound by their inode, size and change time."""
SHOWN_BYTES_MAX = 1 << 20
"""Size of a file whose present text is shown in a diff; for a larger one only the new text is shown."""


def call_digest(event: HookEvent) -> bytes:
    """Hash agent, session, folder, tool and the whole input of a call."""
    call = [event.agent, event.session, event.cwd, event.tool, dict(event.tool_input)]
    return digest(json.dumps(call, sort_keys=True).encode(), person=b"hivemesh-call")


def files_digest(event: HookEvent, *, named: bool) -> bytes:
    """Hash the present state of a call's folder, and of the files that it edits or the plan that it presents.

    Args:
        event: The call.
        named: Also cover the files that a command names, since the agent goes on working before it uses the answer.
    """
    paths = named_files(event.cwd, event.tool, dict(event.tool_input)) if named or event.tool in EDIT_TOOLS else []
    if event.tool == PLAN_TOOL and isinstance(plan := event.tool_input.get("planFilePath"), str):
        paths = [*paths, plan]
    parts, left = [], HASHED_BYTES_MAX
    for path in (event.cwd, *paths):
        try:
            parts.append(os.fsencode(os.path.realpath(path)))
            found = os.stat(path)
        except (OSError, ValueError):
            parts.append(b"absent")
            continue
        parts.append(b"%o" % found.st_mode)
        if stat.S_ISREG(found.st_mode):
            content = read_plain(path, found.st_size + 1, follow=True) if found.st_size <= left else None
            left -= len(content or b"")
            parts.append(
                b"%d %d %d" % (found.st_ino, found.st_size, found.st_ctime_ns) if content is None else digest(content)
            )
    return digest(*parts, person=b"hivemesh-files")


def text_before(event: HookEvent) -> str | None:
    """Read the file that a call edits: empty if it does not exist, None if there is no text to show."""
    name = event.tool_input.get("file_path")
    if event.tool not in EDIT_TOOLS or not isinstance(name, str):
        return None
    path = os.path.join(event.cwd, name)
    content = read_plain(path, SHOWN_BYTES_MAX + 1, follow=True)
    if content is None:
        return None if os.path.lexists(path) else ""
    return None if len(content) > SHOWN_BYTES_MAX or b"\0" in content else content.decode(errors="backslashreplace")
