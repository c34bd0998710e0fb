"""Answers a dialog by keys, each of which is pressed only while the screen shows the dialog that the person saw."""

from __future__ import annotations

import trio

from mesh.base.errors import Refused
from node.terminals.attach.text import type_keys
from node.terminals.host.drafts_and_background import read_dialog
from node.terminals.keystroke_guard import Keyboard
from node.terminals.picture.dialog import Dialog
from node.terminals.tmux import Pane

ANSWER_S = 5.0
"""Time in which an agent must have taken the keys of an answer; less than another machine waits for a confirmation."""
LOOK_S = 0.1
_UP, _DOWN, _ENTER, _ESCAPE = b"\x1b[A", b"\x1b[B", b"\r", b"\x1b"


async def choose(pane: Pane, keyboard: Keyboard, seen: Dialog, choice: int | None) -> bool:
    """Select a choice and press Enter, or without one press Escape; returns whether the dialog has gone or changed.

    Raises:
        Refused: The screen shows something else, or the selection does not move; nothing was chosen.
        MeshError: The terminal cannot be used.
    """
    prompt_ms, moved_from, pressed = keyboard.prompt_ms, None, False
    with trio.move_on_after(ANSWER_S):
        while not pressed:
            now = await read_dialog(pane)
            if now is None or now != seen or keyboard.prompt_ms != prompt_ms:
                raise Refused("the terminal no longer shows that dialog; see hivemesh inbox", reason="changed")
            if choice in (None, now.selected):
                with trio.CancelScope(shield=True):
                    await type_keys(pane, keyboard, _ESCAPE if choice is None else _ENTER)
                pressed = True
            elif choice is not None and now.selected != moved_from:
                moved_from = now.selected
                await type_keys(pane, keyboard, _DOWN if choice > now.selected else _UP)
            await trio.sleep(LOOK_S)
        while await read_dialog(pane) == seen:  # noqa: ASYNC110 - a picture has no event
            await trio.sleep(LOOK_S)
        return True
    if not pressed:
        raise Refused("the agent does not take keys, so nothing was chosen; try again", reason="unread")
    return False
