"""Chooses the form in which tmux gets a key such as Shift-Enter, whose plain bytes lack its modifier."""

from __future__ import annotations

import trio

from node.base.agents.catalog import agent_of_process
from node.base.messages.attach import Keys
from node.base.system.process_table import process_table
from node.base.system.process_terminal import tty_of

MODIFIERS_SINCE = (3, 5)
"""From this version of tmux on, a program without extended keys gets Shift-Enter as Enter; before, it gets nothing."""
_SHIFT_ENTER, _ALT_ENTER = b"\x1b[13;2u", b"\x1b\r"


async def keys_for(frame: Keys, version: tuple[int, int], tty: str, *, has_agent: bool) -> bytes:
    """Return the bytes for a frame.

    Claude Code and Codex ask for extended keys in kitty's way, which tmux ignores. Both take Alt-Enter for a new line.

    Args:
        frame: The viewer's keys.
        version: Version of tmux.
        tty: The pane's terminal.
        has_agent: An agent is known to run there; Codex has no session before its first prompt.
    """
    if frame.extended == _SHIFT_ENTER and (has_agent or await trio.to_thread.run_sync(_runs_agent, tty)):
        return _ALT_ENTER
    return frame.extended if frame.extended and version >= MODIFIERS_SINCE else frame.data


def _runs_agent(tty: str) -> bool:
    table = process_table()
    return any(agent_of_process(table, pid) and tty_of(pid) == tty for pid in table.pids())
