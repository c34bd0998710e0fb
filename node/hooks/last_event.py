"""Last hook event of each agent: the proof that an agent really calls its hooks.

The hook writes it itself, so it is also known for the time in which the node was down.
"""

from __future__ import annotations

import os

from node.base.agents.registry import hook_of, names_with
from node.base.home.paths import Home, read_note

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_NOTE_BYTES = 32


def note_heard(home: Home, agent: str, event: str) -> None:
    """Store an agent's event; nothing happens if the home cannot be written."""
    try:
        handle = os.open(
            f"{home.gate_dir}/heard-{agent}", os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600
        )
        try:
            # One write of a fixed size, so that hooks need no lock.
            os.write(handle, event.encode().ljust(_NOTE_BYTES))
        finally:
            os.close(handle)
    except OSError:
        return


def last_heard(home: Home) -> dict[str, dict[str, Any]]:
    """Return ``{"event", "at_ms"}`` for each agent that has ever called the hook."""
    found = {}
    for agent in names_with("hook"):
        path = f"{home.gate_dir}/heard-{agent}"
        try:
            at_ms = os.stat(path).st_mtime_ns // 1_000_000
        except OSError:
            continue
        if (event := read_note(path)) in hook_of(agent).events:
            found[agent] = {"event": event, "at_ms": at_ms}
    return found
