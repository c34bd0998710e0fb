"""The end of an agent's last message, where its questions and warnings stand."""

from __future__ import annotations

import re
from collections.abc import Callable

from hive.observation.text import without_split_secrets
from hive.redaction.redact import TEXT_CHARS_MAX, redact
from mesh.base.printable import one_line
from node.base.messages.report import SAID_BYTES_MAX

_SECRET_CHARS = 120
_CUT_WORD = re.compile(r"^\S{0,20} ")


def end_of(message: str, read_max: int = TEXT_CHARS_MAX, redact: Callable[[str], str] = redact) -> str:
    """Return the end of a message as one line. All of it is redacted first, since a secret is known by its start.

    Args:
        message: The message.
        read_max: Characters at which its reader has cut it, perhaps inside a secret. Its true end is then unknown, and
            the line ends with an ellipsis.
        redact: Removes secrets and personal data from a text.
    """
    line = one_line(redact(without_split_secrets(message[:read_max])), 2 * read_max)
    if len(message) >= read_max:
        line = line[:-_SECRET_CHARS] + "…"
    if len(line.encode()) <= SAID_BYTES_MAX:
        return line
    return "…" + _CUT_WORD.sub("", line.encode()[3 - SAID_BYTES_MAX :].decode(errors="ignore"))


def is_question(message: str) -> bool:
    """Tell whether a message ends with a question, which may stand in Markdown's emphasis or in brackets."""
    return message.rstrip().rstrip("*_)").endswith(("?", "\uff1f", "\u061f"))
