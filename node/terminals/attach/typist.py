"""Types into the input boxes of the agents in this machine's terminals: people's messages, and the node's own.

A message is pasted, since a paste answers no dialog. Enter follows only while the box shows just the message.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass

import trio

from mesh.base.errors import MeshError, Refused
from mesh.base.names import NodeId
from node.base.agents.catalog import TERMINAL_AGENTS, terminal_part
from node.base.messages.say import DIRECT_PHONE
from node.sessions.delivery.service import Key
from node.sessions.say.typed import NO_BOX, NO_RIGHT, NO_TERMINAL, NOT_STARTABLE, TYPED, Typing, command_in
from node.terminals.attach.text import type_keys
from node.terminals.host.drafts_and_background import DRAFT, read_input_box
from node.terminals.host.server import TmuxServer
from node.terminals.keystroke_guard import Keyboard, KeyGuard
from node.terminals.picture.input_box import InputBox
from node.terminals.rights import TYPE
from node.terminals.service import Terminals
from node.terminals.terminal import Terminal
from node.terminals.tmux import Pane

SHOWN_S = 5.0
"""Time in which an agent must show a typed text in its input box; else Enter is not pressed."""
_SHOWN_LOOK_S = 0.25
_CONTROL = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")

READY_S = 2.0
"""Time in which an idle agent must show an empty input box."""
TAKEN_S = 5.0
"""Time after Enter in which a message must have left the input box."""
PASTE_CHARS_MAX = 600
PASTE_LINE_ENDS_MAX = 2
"""Claude Code tells its model that a longer paste is quoted material, and not the user's own words."""
_LOOK_S = 0.2
_BEFORE_EXTENSION = re.compile(r"""(?<=\.)(?=[A-Za-z\\'"%])|(?<=%)(?=2[Ee])""")
"""Agents attach a picture whose path or URL is pasted, and no rule sees that. A path in two pastes stays text."""
_ERASE_LINE = b"\x05\x15"
"""Ctrl-E and Ctrl-U: to the end of the line, and delete up to its start."""


def as_pasted(text: str) -> str:
    """Prepare a text for an input box: without control keys, and with a space at its end.

    Without the space, a last word with @, $ or / would open a menu, which takes the Enter.
    """
    lines = text.replace("\r\n", "\n").replace("\r", "\n")
    return _CONTROL.sub("\ufffd", lines).rstrip() + " "


async def send_command(guard: KeyGuard, pane: Pane, command: str) -> None:
    """Type a slash command into an empty input box, and send it.

    Raises:
        MeshError: It was not sent.
    """
    with guard.open_keyboard(pane.tty, viewer=False) as keyboard:
        await type_keys(pane, keyboard, command.encode())
        await press_enter(pane, keyboard, lambda box: box.text == command)


async def send_message(guard: KeyGuard, pane: Pane, text: str) -> None:
    """Paste a text into Codex's input box if that is empty, and send it. Unlike keys, a paste answers no dialog.

    Raises:
        MeshError: It was not sent.
    """
    text = as_pasted(text)
    with guard.open_keyboard(pane.tty, viewer=False) as keyboard:
        if (box := await read_input_box(pane)) is None or box.text:
            raise Refused(f"its terminal has {'an open menu' if box is None else DRAFT}", reason="changed")
        await type_keys(pane, keyboard, text.encode(), as_paste=True)
        await press_enter(pane, keyboard, lambda box: box.shows_only(text))


async def press_enter(pane: Pane, keyboard: Keyboard, is_unchanged: Callable[[InputBox], bool]) -> None:
    """Press Enter only if the box holds nothing else: a person may have begun to type."""
    with trio.move_on_after(SHOWN_S) as scope:
        while True:
            await trio.sleep(_SHOWN_LOOK_S)
            if (box := await read_input_box(pane)) is not None and is_unchanged(box):
                break
    if scope.cancelled_caught:
        raise Refused("its input box has changed, so Enter was not pressed", reason="changed")
    await type_keys(pane, keyboard, b"\r")


def small_pastes(text: str) -> list[str]:
    """Split a text into pastes that Claude Code takes as typed words. None ends in a line end, which would be Enter."""
    pastes = []
    while text:
        piece = "\n".join(text[:PASTE_CHARS_MAX].split("\n")[: PASTE_LINE_ENDS_MAX + 1]).rstrip("\n")
        if not piece:  # Several empty lines in a row.
            piece = text[: len(text) - len(text.lstrip("\n")) + 1]
        pastes.append(piece)
        text = text[len(piece) :]
    return pastes


@dataclass(frozen=True, slots=True)
class TerminalTypist:
    """The :class:`node.sessions.say.typed.Typist` of this machine."""

    terminals: Terminals
    server: TmuxServer
    guard: KeyGuard

    def way(self, key: Key, sender: NodeId, phone: str) -> str:
        """Return TYPED if a machine's message can be typed to a session, else the reason against it."""
        terminal = self.terminals.running(key[1])
        if terminal is None:
            return NO_TERMINAL
        if key[0] not in TERMINAL_AGENTS or not terminal_part(key[0]).has_known_input_box:
            return NO_BOX
        if self.terminals.refusal(TYPE, terminal, sender):
            return NO_RIGHT
        if phone and not self._could_start(phone, terminal, key[0]):
            return NOT_STARTABLE
        return TYPED

    def _could_start(self, phone: str, terminal: Terminal, agent: str) -> bool:
        """Tell whether a phone could have started a session. An agent in a shell may have any options."""
        spec = self.terminals.task(terminal.id).spec.terminal
        if spec is None or spec.agent != agent or spec.options or spec.login:
            return False
        return phone == DIRECT_PHONE or self.terminals.is_isolated(terminal)

    async def type(self, key: Key, text: str, is_idle: Callable[[], bool], *, may_attach: bool) -> Typing:
        """Type a message into an empty input box, while ``is_idle`` holds, and send it."""
        terminal = self.terminals.running(key[1])
        if terminal is None:
            return Typing("untouched", "its terminal has ended")
        try:
            pane = await self.server.pane(terminal.id)
            with self.guard.open_keyboard(pane.tty, viewer=False) as keyboard:
                if obstacle := await _wait_ready(pane):
                    return Typing("untouched", obstacle)
                if not is_idle():
                    return Typing("untouched", "a turn has just begun")
                text = as_pasted(text.strip())
                return await _send(pane, keyboard, [text] if may_attach else _BEFORE_EXTENSION.split(text))
        except MeshError as error:
            return Typing("untouched", error.message)


async def _wait_ready(pane: Pane) -> str:
    """Wait for an empty input box; returns what is in the way, or an empty text."""
    until_s = trio.current_time() + READY_S
    while True:
        box = await read_input_box(pane)
        if box is not None and not box.text:
            return ""
        if trio.current_time() >= until_s:
            return f"its terminal has {'an open menu' if box is None else DRAFT}"
        await trio.sleep(_LOOK_S)


async def _send(pane: Pane, keyboard: Keyboard, parts: list[str]) -> Typing:
    """Paste and send a text. It raises no error, since after one a part of the text may stand in the box."""
    text = "".join(parts)
    try:
        for part in parts:
            for paste in small_pastes(part):
                await type_keys(pane, keyboard, paste.encode(), as_paste=True)
        await press_enter(pane, keyboard, lambda box: box.shows_only(text))
        until_s = trio.current_time() + TAKEN_S
        while trio.current_time() < until_s:
            await trio.sleep(_LOOK_S)
            box = await read_input_box(pane)
            if box is None or not box.shows_only(text):
                return Typing("sent")
        if command_in(text) and "\n" not in text:  # Codex keeps a command that it does not know.
            await type_keys(pane, keyboard, _ERASE_LINE)
            if not await _wait_ready(pane):
                return Typing("refused", "the agent did not take this command")
    except MeshError as error:
        return Typing("unsent", f"it may stand unsent in the agent's input box ({error.message})")
    return Typing("unsent", "it stands in the agent's input box, and the agent did not take it")
