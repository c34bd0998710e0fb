"""Placeholders such as ``{{auth.message}}``, by which a step gets text of an earlier one.

Braces of other template languages stay text: ``{{ name }}``, ``{{user.name}}``, ``${{ env.message }}``. A backslash
in front makes any placeholder text.
"""

from __future__ import annotations

import re
from typing import Literal, NamedTuple, cast
from unicodedata import normalize

Kind = Literal["message", "stdout", "diff"]
KINDS = ("message", "stdout", "diff")
_BRACES = re.compile(r"(\\?)(?<!\$)\{\{ {0,2}(\w[\w .-]{0,63})\.(\w{1,20}) {0,2}\}\}")


class Placeholder(NamedTuple):
    """The last words, the output or the change of a step."""

    step: str
    kind: Kind


def step_name(written: str) -> str:
    """Return a step's name as it is used in ids and commands, with a dash for each run of spaces and signs, since it
    may be free text.
    """
    name = "-".join(normalize("NFC", written).split())
    if re.fullmatch(r"\w[\w.-]{0,63}", name) and ".." not in name:
        return name
    return "-".join(re.findall(r"\w+(?:\.\w+)*", name))[:64].rstrip(".-") or name


def split_prompt(text: str) -> tuple[str | Placeholder, ...]:
    """Split a prompt or a command into its texts and placeholders."""
    pieces: list[str | Placeholder] = []
    plain, at = "", 0
    for found in _BRACES.finditer(text):
        if found[3] not in KINDS:
            continue
        plain += text[at : found.start()]
        at = found.end()
        if found[1]:
            plain += found[0][1:]
        else:
            pieces += [plain, Placeholder(step_name(found[2]), cast("Kind", found[3]))]
            plain = ""
    return tuple(piece for piece in (*pieces, plain + text[at:]) if piece)


def dotted_words(text: str) -> list[tuple[str, str]]:
    """List the two words of everything that looks like a placeholder, whatever its kind."""
    return [(step_name(found[2]), found[3]) for found in _BRACES.finditer(text) if not found[1]]
