"""Typed messages: a person's message goes into the agent's input box where that is possible, and else as labelled text.

A typed message can be any slash command, and no count of wake-ups holds it back. Where nothing can type, the mod of
Claude Code's plugin submits a person's words as their prompt (:mod:`node.sessions.delivery.mods`), and runs a few
commands.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from typing import Literal, NamedTuple, Protocol

from mesh.base.errors import Refused
from mesh.base.names import NodeId
from node.base.agents.formats import sessions_of
from node.base.agents.prompt_text import COMPACT
from node.base.agents.registry import title_of
from node.sessions.delivery.service import Key

TYPED = "typed"
"""The way of a message that is typed."""
BY_MOD = "by_mod"
"""The way of a message that a mod submits."""
AS_USER = (TYPED, BY_MOD)
"""The ways by which a message is the user's prompt. Each other way is the reason why a message goes as text."""
NOT_FULL, NO_CONSENT, NO_MOD = "not_full", "no_consent", "no_mod"
AS_TEXT, NO_TERMINAL, NO_BOX, NO_RIGHT, NOT_READY = "as_text", "no_terminal", "no_box", "no_right", "not_ready"
NOT_STARTABLE = "not_startable"
MOD_COMMANDS = (COMPACT, "/context", "/clear")
"""The commands that a mod runs; none opens a menu or changes a setting."""
CLEARS = ("/clear", "/new", "/reset")
"""The commands that begin a new session, which has no pause and a new count of its spending."""
_COMMAND = re.compile(r"\s*(/[A-Za-z][\w:.-]*(?=\s|\Z)|!)")
"""Start of a slash command, which a path is not, or of a line that the agent gives to a shell."""
_WHY_TEXT = {
    AS_TEXT: "scripts cannot send commands",
    TYPED: "a phone cannot type commands",
    NO_TERMINAL: "the session is not in a HiveMesh terminal",
    NO_BOX: "HiveMesh cannot read this agent's input box",
    NO_RIGHT: "this machine may not type in the terminals there",
    NOT_STARTABLE: "the phone could not have started this session",
    NOT_READY: "a draft or a menu was in the way",
    NOT_FULL: "this phone does not have full control",
    NO_CONSENT: "replies as prompts are off; to turn them on, type on its machine: "
    "hivemesh config set sessions.reply_as_user on",
    NO_MOD: "this session has not loaded the part of HiveMesh that submits replies",
}


class Typing(NamedTuple):
    """The end of an attempt to type a message.

    Attributes:
        state: ``sent`` if the input box took it, ``unsent`` if it may still stand there, ``refused`` if the agent did
            not take it and it was removed again, ``untouched`` if nothing was typed.
        detail: What was seen, for the person; or empty.
    """

    state: Literal["sent", "unsent", "refused", "untouched"]
    detail: str = ""


class Typist(Protocol):
    """The terminals of this machine."""

    def way(self, key: Key, sender: NodeId, phone: str) -> str:
        """Return TYPED if a machine's message can be typed to a session, else the reason against it."""

    async def type(self, key: Key, text: str, is_idle: Callable[[], bool], *, may_attach: bool) -> Typing:
        """Type a message into an empty input box, while ``is_idle`` holds, and send it."""


def command_in(text: str) -> str:
    """Return the slash command or the ``!`` with which a message begins; empty for a prompt."""
    matched = _COMMAND.match(text)
    return matched[1] if matched else ""


def meant_command(text: str) -> str:
    """Return the same, unless the message begins with a path, such as ``/tmp`` or ``/index.html``."""
    command = command_in(text)
    if command.startswith("/") and ("." in command or os.path.lexists(command)):
        return ""
    return command


def command_refusal(command: str, way: str) -> Refused:
    """Return the error for a person's command that cannot be run."""
    why = _WHY_TEXT.get(way, "it cannot be typed")
    hint = "type it in the agent's window; to send it as a message, put a word before it"
    return Refused(f"{_named(command)} cannot be run: {why}", reason="command", hint=hint)


def _named(command: str) -> str:
    return "a line with !" if command == "!" else command[:40]


def approval_note(agent: str, way: str) -> str | None:
    """Return the warning for a message that its agent does not present to the model as the user's word."""
    if way == TYPED or sessions_of(agent).takes_text_as_user:
        return None
    note = f"{title_of(agent)} will read this as a note, not as your reply"
    if way == AS_TEXT or way not in _WHY_TEXT:
        return note
    return f"{note}: {_WHY_TEXT[way]}"


def text_note(text: str, way: str) -> str:
    """Return the warning for a script's command, which goes as text; empty for any other message."""
    command = meant_command(text)
    if not command or way != AS_TEXT:
        return ""
    return f"{_named(command)} goes as text and is not run: {_WHY_TEXT[way]}"
