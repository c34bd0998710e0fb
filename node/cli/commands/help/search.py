"""Searches commands, settings and sections of the manual by words, with SQLite's full-text search."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import closing

from mesh.base.db import Connection
from node.base.config.settings import SETTINGS
from node.cli.commands.help.pages import list_pages
from node.cli.commands.help.texts import arguments_at, load_texts

RESULTS_MAX = 6
"""Results of each kind."""
WORDS_MAX = 20
_FILLERS = re.compile("a|an|and|can|do|for|hivemesh|how|i|in|is|it|me|my|of|on|or|the|to|what|with")

Entry = tuple[str, str, str]
"""A name, its description, and further text that is searched."""


def search(question: str) -> dict[str, list[tuple[str, str]]]:
    """Return names and descriptions by kind, the best first.

    A kind comes first if the name or description of its best result has all the words.
    """
    words = [word for word in re.findall(r"[^\W_]+", question.lower()) if not _FILLERS.fullmatch(word)][:WORDS_MAX]
    commands = [
        (path, one.title or one.about, " ".join((one.text, *one.examples, *_options(path))))
        for path, one in load_texts().items()
    ]
    settings = [(one.key, one.about, "") for one in SETTINGS]
    kinds = {"commands": commands, "sections": list(_sections()), "settings": settings}
    if not words:
        return {kind: [] for kind in kinds}
    found = {kind: _best(entries, words) for kind, entries in kinds.items()}
    return dict(sorted(found.items(), key=lambda pair: not _is_about(pair[1], words)))


def _is_about(results: list[tuple[str, str]], words: list[str]) -> bool:
    return bool(results) and all(word in " ".join(results[0]).lower() for word in words)


def _options(path: str) -> Iterator[str]:
    for argument in arguments_at(path):
        yield from argument.option_strings
        yield argument.help or ""


def _sections() -> Iterator[Entry]:
    for name, path in list_pages().items():
        if path.parent.name not in ("docs", "internals") and name not in ("settings", "json"):
            text = re.sub(r"(?ms)^```.*?^```", lambda code: code[0].replace("\n", " "), path.read_text("utf-8"))
            for section in re.split(r"(?m)^#+ ", text)[1:]:
                heading, _, body = section.partition("\n")
                has_moved = re.fullmatch(r"See \[.*\)\.", body.strip())
                # That index repeats the results of the kind "commands".
                if heading != "All commands" and not has_moved:
                    yield name, heading, body


def _best(entries: Iterable[Entry], words: list[str]) -> list[tuple[str, str]]:
    with closing(Connection(":memory:")) as index:
        index.execute("CREATE VIRTUAL TABLE entries USING fts5(name, about, body, tokenize=porter)")
        index.executemany("INSERT INTO entries VALUES (?, ?, ?)", entries)
        found = index.execute(
            "SELECT name, about FROM entries(?) ORDER BY bm25(entries, 5, 5, 1) LIMIT ?",
            (" OR ".join(f'"{word}"' for word in words), RESULTS_MAX),
        )
        return [(str(name), str(about)) for name, about in found]
