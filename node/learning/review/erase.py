"""Finds the journal's rows that have the texts of forgotten lessons.

Each call's lessons are derived again and compared by their keys. That takes milliseconds, so calls that lack a word of
the lesson are skipped. The rows stay without their texts, and statistics do not change.
"""

from __future__ import annotations

import json
import re
from array import array
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from pathlib import Path, PurePosixPath
from typing import Any

import trio

from hive.observation.corrections import stored_corrections
from hive.shell.pattern import kind_of, pattern_of, taught_patterns, tool_name
from hive.unit import ARTIFACT, FAILURE, LESSON, NOTE_TOOL, PERMISSION, Topic, scope_of, short_id_of, text_pattern
from mesh.base.names import project_from
from mesh.base.printable import escaped_exactly
from node.base.agents.transcript import encodable
from node.base.journal.journal import Journal
from node.base.journal.store import Entry, read_backwards
from node.hooks.report import text_of
from node.learning.gate.decisions import cause_ids

RULED_CALLS_MAX = 5_000
"""Different calls decided by rules alone, which teach nothing, that are compared with forgotten lessons; older ones
only by their text.
"""
_REMEMBERED_CALLS = 100_000
_REMEMBERED_SUBJECTS = 8_192
_NO_LETTERS = re.compile("[^a-z0-9]+")
_SPELLING = re.compile(r"\$'|\w[${]|\}\w")
_FOLDERS_MAX = 16
_TEXTS = ("subject", "command", "text", "waiting_for")
_HAS_TEXT = re.compile(f'"(?:{"|".join(_TEXTS)})":"')


async def erase_forgotten(journal: Journal, keys: frozenset[bytes], topics: Mapping[bytes, Topic]) -> None:
    """Remove the texts of forgotten lessons from the journal's files; it is faster if the topics of all keys are known.

    Raises:
        Damaged, OurFault: They may still be there.
    """
    await journal.erase(partial(_find_rows, _Search(keys, topics)), without_texts)


def without_texts(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a row without its call, words and reasons."""
    left = {name: None if name in _TEXTS else value for name, value in fields.items()}
    return (
        left
        | {"forgotten": True}
        | ({"because": [{"id": name, "text": ""} for name in cause_ids(fields)]} if "because" in left else {})
    )


def _find_rows(search: _Search, path: Path) -> Sequence[int]:
    numbers = array("q")
    for page in read_backwards(path, search.may_match):
        trio.from_thread.check_cancelled()
        for entry in page:
            search.examine(entry)
    for page in read_backwards(path, search.may_have) if search.texts else ():
        trio.from_thread.check_cancelled()
        numbers.extend(entry.number for entry in page if search.has(entry))
    return numbers


class _Search:
    """Collects the texts to erase; one call stands in several rows, of which only some name its folder."""

    def __init__(self, keys: frozenset[bytes], topics: Mapping[bytes, Topic]) -> None:
        self.texts: set[int] = set()
        self._keys, self._ids = keys, {short_id_of(key) for key in keys}
        self._subjects: set[int] = set()
        self._sessions: set[str] = set()
        self._reviewed: set[str] = set()
        self._compared: set[int] = set()
        self._ruled = 0
        self._words = {required_words(topics[key]) for key in keys if key in topics and topics[key].category != LESSON}
        if not keys <= topics.keys():
            self._words = {()}
        self._may_teach = lru_cache(_REMEMBERED_SUBJECTS)(partial(may_teach, topics_words=self._words))
        self._marked = re.compile(f'"(?:{"|".join([*self._ids, "reviewed", NOTE_TOOL])})"').search

    def may_match(self, subject: str | None, fields: str) -> bool:
        """Return False for an unparsed row that :meth:`examine` would ignore."""
        return bool((_HAS_TEXT.search(fields) if subject is None else self._may_teach(subject)) or self._marked(fields))

    def may_have(self, subject: str | None, fields: str) -> bool:
        """Return False for an unparsed row that :meth:`has` would reject."""
        return bool(_HAS_TEXT.search(fields)) if subject is None else hash(subject) in self._subjects

    def examine(self, entry: Entry) -> None:
        """Take a row; later rows come first."""
        fields, project = entry.fields, text_of(entry.fields, "project")
        if "reviewed" in fields:
            self._reviewed.add(text_of(fields, "decision"))
        is_ruled = (
            entry.event == "gate.decided"
            and "prompt" not in fields
            and text_of(fields, "decision") not in self._reviewed
        )
        for tool, text in _calls(entry):
            if not self._ids.isdisjoint(cause_ids(fields)) or self._is_new_match(
                project, tool, text, text_of(fields, "cwd"), is_ruled
            ):
                self.texts |= {hash((project, text)), hash((project, escaped_exactly(text)))}
                self._subjects |= {hash(text), hash(escaped_exactly(text))}
                self._sessions.add(text_of(fields, "session"))

    def has(self, entry: Entry) -> bool:
        """Return whether a row has a collected text; a session's rows have it in a shortened form, so all of them
        count.
        """
        if entry.fields.get("waiting_for") and entry.fields.get("session") in self._sessions:
            return True
        return any(hash((text_of(entry.fields, "project"), text)) in self.texts for _, text in _calls(entry))

    def _is_new_match(self, project: str, tool: str, text: str, folder: str, is_ruled: bool) -> bool:
        if tool != NOTE_TOOL and not self._may_teach(text):
            return False
        if (mark := hash((project, tool, text, folder))) in self._compared or (
            is_ruled and self._ruled >= RULED_CALLS_MAX
        ):
            return False
        self._ruled += is_ruled
        if len(self._compared) < _REMEMBERED_CALLS:
            self._compared.add(mark)
        return self._is_forgotten(project, tool, text, folder)

    def _is_forgotten(self, project: str, tool: str, text: str, folder: str) -> bool:
        scope, tool = scope_of(project and project_from(project)), tool_name(tool)
        if tool == NOTE_TOOL:
            topics = {(LESSON, text_pattern(words)) for words in (text, *stored_corrections(text))}
        else:
            topics = {(ARTIFACT, text), *((FAILURE, word) for word in text.split())}
            folders = (
                {folder, *map(str, PurePosixPath(text).parents[-_FOLDERS_MAX:])}
                if kind_of(tool) == "path"
                else {folder}
            )
            for one, denied in ((one, denied) for one in folders for denied in (False, True)):
                patterns = (
                    pattern_of(tool, text, folder=one, denied=denied),
                    *taught_patterns(tool, text, folder=one, denied=denied),
                )
                topics |= {(PERMISSION, pattern) for pattern in patterns if pattern}
        return any(Topic(scope, category, tool, pattern).key in self._keys for category, pattern in topics)


def required_words(topic: Topic) -> tuple[str, ...]:
    """List words that are in the letters of every call that teaches a topic; options may be spelled otherwise."""
    return tuple(
        word
        for part in topic.pattern.lower().split()
        if not part.startswith("-")
        for word in re.findall("[a-z0-9]+", part)
    )


def may_teach(text: str, topics_words: Iterable[tuple[str, ...]]) -> bool:
    """Return whether a call has the required words of some topic, in any quoting, or could get them by an expansion."""
    letters = _NO_LETTERS.sub("", text.lower())
    return any(_SPELLING.search(text) or all(map(letters.__contains__, words)) for words in topics_words)


def _calls(entry: Entry) -> list[tuple[str, str]]:
    """List the tools and subjects in a row; a person's words have the tool of notes."""
    text = partial(text_of, entry.fields)
    if entry.event.startswith("gate."):
        found = [(text("tool"), text("subject"))]
    elif entry.event.startswith("inbox."):
        tool, command = text("what").partition("wants to use ")[2].partition(" ")[0] or "Bash", text("command")
        found = [(NOTE_TOOL, text("text")), (tool, command.partition("\n# with {")[0].removeprefix("--- "))]
        for value in re.findall(r'": ?("(?>[^"\\]|\\.)*+")', command) if command.startswith("{") else ():
            with suppress(ValueError):
                found.append((tool, encodable(json.loads(value))))
    else:
        found = [text("waiting_for").partition(": ")[2].partition(" ")[::2]]
    return [call for call in found if call[1]]
