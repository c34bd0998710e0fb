"""Answers a dialog by keys, each of which is pressed only while the screen shows the dialog that the person saw.

A prompt whose call a hook has reported is an ordinary item with allow and deny, which are turned into keys here.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import trio

from mesh.base.errors import Refused
from node.base.agents.parts.prompts import OnScreen
from node.base.agents.registry import get_agent
from node.inbox.items.open_items import OpenItem
from node.terminals.attach.text import type_keys
from node.terminals.attach.typist import send_message
from node.terminals.host.drafts_and_background import read_dialog, read_input_box
from node.terminals.keystroke_guard import Keyboard, KeyGuard
from node.terminals.picture.dialog import Dialog
from node.terminals.tmux import Pane

TURN_END_S = 10.0
"""Time in which a turn ends after Escape; a message that is sent before would return to the input box."""
TURN_LOOK_S = 0.25

ANSWER_S = 5.0
"""Time in which an agent must have taken the keys of an answer; less than another machine waits for a confirmation."""
LOOK_S = 0.1
_UP, _DOWN, _ENTER, _ESCAPE = b"\x1b[A", b"\x1b[B", b"\r", b"\x1b"


def keys_for(dialog: Dialog, one: OpenItem) -> OnScreen | None:
    """Return the way to answer an item in a dialog; None if the dialog is not about its call."""
    call = one.call
    if call is None or not call.complete or (part := get_agent(call.agent).prompts) is None:
        return None
    return part.on_screen(dialog.text, dialog.choices, call.tool, call.tool_input)


def item_of(dialog: Dialog, waiting: Sequence[OpenItem]) -> OpenItem | None:
    """Find the item that a dialog asks about, among those of its session; None if there is any doubt."""
    found = [(one, keys) for one in waiting if (keys := keys_for(dialog, one))]
    if len(found) != 1:
        return None
    one, keys = found[0]
    return one if keys.is_whole or len(waiting) == 1 else None


async def tell_denial(guard: KeyGuard, pane: Pane, text: str, is_ready: Callable[[], bool]) -> None:
    """Send the text of a denial as the next prompt.

    Raises:
        MeshError: It was not sent, for example because somebody has begun to type.
    """
    with trio.move_on_after(TURN_END_S):
        while not is_ready() or await read_input_box(pane) is None:  # noqa: ASYNC110 - a picture has no event
            await trio.sleep(TURN_LOOK_S)
    await send_message(guard, pane, text)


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
