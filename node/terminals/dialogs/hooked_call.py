"""Answers by keys a prompt whose call a hook has reported, so that it is an ordinary item with allow and deny."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import trio

from node.base.agents.parts.prompts import OnScreen
from node.base.agents.registry import get_agent
from node.inbox.items.open_items import OpenItem
from node.terminals.attach.send_prompt import send_message
from node.terminals.host.drafts_and_background import read_input_box
from node.terminals.keystroke_guard import KeyGuard
from node.terminals.picture.dialog import Dialog
from node.terminals.tmux import Pane

TURN_END_S = 10.0
"""Time in which a turn ends after Escape; a message that is sent before would return to the input box."""
LOOK_S = 0.25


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
            await trio.sleep(LOOK_S)
    await send_message(guard, pane, text)
