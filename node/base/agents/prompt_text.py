"""Prepares a text for an agent's prompt, according to who wrote it.

Agents act on parts of a prompt before any hook or rule sees them: ``!`` runs a shell, ``/`` a command, and ``@FILE``
attaches a file. Every text that becomes a first prompt, or is typed into an input box, passes :func:`prompt_for`.
Text in a hook's reply needs no escaping, since agents do not interpret it.
"""

from __future__ import annotations

import re
from enum import Enum, auto

from node.base.agents.record import Agent
from node.base.agents.registry import find_agent

COMPACT = "/compact"
"""The only command that a phone may give."""
_FIRST_LINE = "Message:\n"
_CONTROL = re.compile(r"[\x01-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")
"""An agent may drop these, and so uncover a command behind them."""
_NAME = re.compile(r'@(?:"[^"]{0,4096}"|[^\s"]\S{0,4096}+(?<!\\)(?!\S))')
"""A whole mention."""
_WHY = (
    "\n\nHiveMesh has put a backslash before some @ signs above, so that they attach no file. "
    "It is not part of the text or code."
)
_OWN = " The author's own backslashes are those before the signs number "
_NOTE = re.compile(rf"{re.escape(_WHY)}(?:{_OWN}([0-9, ]+)\.)?")


class Author(Enum):
    """Who wrote a text."""

    PERSON = auto()
    """The person, from a place where they could type to this agent anyway."""
    PHONE = auto()
    OTHER = auto()
    """An agent, a tool, a log or a repository; or HiveMesh, which quotes them."""


def prompt_for(agent: str, text: str, author: Author, *, persons_words: str = "") -> str:
    """Return a person's text as it is, and any other so that the agent takes it as plain text.

    A command gets a line before it, and a mention a backslash, which a last line explains.
    A second pass changes nothing.

    Args:
        agent: Its name; an unknown agent is taken to interpret all that any agent does.
        text: The whole prompt, or lines that are appended to one.
        author: Who wrote it.
        persons_words: The parts of a mixed text that the person wrote; the files that these mention stay attached.
    """
    if author is Author.PERSON or (author is Author.PHONE and text.strip() == COMPACT):
        return text
    record = find_agent(agent) or Agent
    wanted = set(_NAME.findall(persons_words))

    def escape(sign: re.Match[str]) -> str:
        name = _NAME.match(sign.string, sign.start()) if wanted else None
        return "@" if name and name[0] in wanted else "\\@"

    text = _CONTROL.sub("\ufffd", text)
    if record.prompt_mention:
        escaped = re.sub(record.prompt_mention, escape, text)
        if escaped != text:
            text = escaped + _note_for(text)
    if _is_command(text, record.prompt_command):
        return _FIRST_LINE + text
    return text


def without_command(text: str) -> str:
    """Put a line before a text that begins like a command, such as with a path."""
    if _is_command(text, Agent.prompt_command):
        return _FIRST_LINE + text
    return text


def as_written(prompt: str) -> str:
    """Undo :func:`prompt_for`, for people's screens. The result must not become a prompt without another pass."""
    if prompt.startswith(_FIRST_LINE) and _is_command(prompt.removeprefix(_FIRST_LINE), Agent.prompt_command):
        prompt = prompt.removeprefix(_FIRST_LINE)
    note = _NOTE.search(prompt)
    if note is None:
        return prompt
    own = set((note[1] or "").split(", "))
    pieces = prompt[: note.start()].split("@")
    for index, piece in enumerate(pieces[:-1]):
        if str(index + 1) not in own:
            pieces[index] = piece.removesuffix("\\")
    return "@".join(pieces) + prompt[note.end() :]


def _note_for(text: str) -> str:
    own = [str(number) for number, piece in enumerate(text.split("@")[:-1], 1) if piece.endswith("\\")]
    return f"{_WHY}{_OWN}{', '.join(own)}." if own else _WHY


def _is_command(text: str, command: str) -> bool:
    # Agents skip spaces and invisible characters before a command.
    return re.match(rf"[^\w!-~]*+(?:{command})", text) is not None
