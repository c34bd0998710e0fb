"""The parts that the distillers of jobs and of sessions share: the quoting of their input, and their report."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Sequence
from typing import TypeVar

import msgspec

from hive.observation.text import scrubbed, without_recalled
from mesh.base.codec import Malformed

LESSONS_MAX = 5
"""Lessons that are taken from one report; further ones are ignored."""
LESSON_CHARS_MAX = 600
"""Characters of a distilled lesson; a longer one is ignored."""
LESSONS_BYTES_MAX = 16 * 1024
"""Size of a distiller's report; a larger one teaches nothing."""
SECTIONS_MAX = 16
"""Sections about one step, job or excerpt; further ones are left out."""
SECTION_CHARS_MAX = 4000
"""Characters of one section of a distiller's input; the rest is cut off."""

_FENCED = re.compile(r"^```(?:toml)?[ \r]*\n(.*?)^```", re.DOTALL | re.MULTILINE | re.IGNORECASE)


class Written(msgspec.Struct, frozen=True):
    """A lesson as a model wrote it; each distiller adds its fields."""

    text: str

    @property
    def is_empty(self) -> bool:
        """It says nothing."""
        return not self.text.strip()


T = TypeVar("T", bound=Written)


def redacted_start(text: str, chars_max: int) -> str:
    """Return the start of a text, without secrets and without lessons that were quoted in it."""
    # The cut comes last: it could halve a secret.
    return scrubbed(without_recalled(text[: 4 * chars_max + 1000]))[:chars_max]


def summary_text(sections: Sequence[tuple[str, str]]) -> str:
    """Write titled texts as one redacted document, in which no text can pass for a title."""

    def quoted(text: str) -> str:
        return "".join(f"> {line}\n" for line in redacted_start(text, SECTION_CHARS_MAX).splitlines())

    return "\n".join(
        f"## {title}\n{quoted(text)}" for title, text in [one for one in sections if one[1]][:SECTIONS_MAX]
    )


def parse_lessons_untrusted(data: bytes, form: type[T], count_max: int = LESSONS_MAX) -> list[T]:
    """Read the tables ``[[lesson]]`` of a report, which may stand in code blocks; one that is no lesson is ignored.

    Raises:
        Malformed: It is too large, or no TOML.
    """
    # tomllib needs quadratic time for a dotted key
    if len(data) > LESSONS_BYTES_MAX or any(line.count(b".") > 200 for line in data.split(b"\n")):
        raise Malformed("the distiller's report is too large")
    try:
        text = data.decode("utf-8-sig")
        blocks = [] if text.lstrip().startswith("[") else _FENCED.findall(text)
        entries = tomllib.loads("".join(blocks) if blocks else text).get("lesson", [])
    except (ValueError, RecursionError):
        raise Malformed("the distiller's report is not valid TOML") from None
    found = []
    for entry in entries if isinstance(entries, list) else [entries]:
        try:
            lesson = msgspec.convert(entry, form)
        except msgspec.ValidationError:
            continue
        if not lesson.is_empty and len(lesson.text) <= LESSON_CHARS_MAX:
            found.append(lesson)
    return found[:count_max]
