"""The command that leads to a session which cannot be entered, and its quoting."""

from __future__ import annotations

import re
from collections.abc import Iterable

from mesh.base.printable import escaped
from node.base.agents.catalog import TERMINAL_AGENTS, terminal_part
from node.base.agents.registry import get_agent
from node.tasks.state.terminal_spec import is_session_id


def command_text(words: Iterable[str]) -> str:
    """Join words to one line that sh, bash, zsh and fish all read as these words; characters that cannot be shown
    become escapes.
    """
    return " ".join(_quoted(escaped(word)) for word in words)


def _quoted(word: str) -> str:
    """Put quotes and backslashes outside of the quotes: fish reads escapes inside them, and the other shells do not."""
    if re.fullmatch(r"[\w@+:,./-]+", word, re.ASCII):
        return word
    return (
        "".join(f"\\{part}" if part in ("'", "\\") else f"'{part}'" for part in re.split(r"(['\\])", word) if part)
        or "''"
    )


def resume_words(agent: str, session: str, folder: str, machine: str | None, *, has_terminals: bool) -> list[str]:
    """Return the command that continues a session; empty if there is none.

    Args:
        agent: Name of its agent.
        session: Its id.
        folder: Folder in which it began; ignored unless it is absolute.
        machine: Its machine, or None for this one.
        has_terminals: That machine opens terminals for this one.
    """
    if agent not in TERMINAL_AGENTS or not is_session_id(session):
        return []
    folder = folder if folder.startswith("/") else ""
    if has_terminals and terminal_part(agent).takes_hooks:  # Any other agent may lack its plugin there.
        where = [machine] if machine else []
        return [
            "hivemesh",
            "terminal",
            "new",
            *where,
            "--agent",
            agent,
            "--resume",
            session,
            *(["--dir", folder] if folder else []),
            "--attach",
        ]
    line = " && ".join(
        command_text(words)
        for words in (
            *([["cd", folder]] if folder else []),
            [get_agent(agent).program, terminal_part(agent).resume_option, session],
        )
    )
    return ["ssh", "-t", "--", machine, line] if machine else ["sh", "-c", line]
