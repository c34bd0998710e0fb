"""How often ``session search`` finds a question's session: ``python -m tests.bench.bench_recall FOLDER``.

The folder has the ten conversations of LoCoMo, from ``data/locomo10.zip`` of github.com/snap-research/locomo.
"""

from __future__ import annotations

import argparse
import json
import re
import tempfile
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest.mock import patch

import trio

from hive.redaction.redact import redact
from mesh.base.clock import read_clock
from mesh.base.db import Connection, Database
from node.base.messages.search import AskSearch
from node.base.messages.sessions import TIME_MS_MAX
from node.sessions.conversations import Conversations
from node.sessions.search import scan
from node.sessions.search.ranking import question_terms
from node.sessions.transcripts import store
from node.sessions.watcher import Watcher
from query.search.stop_words import stop_words
from tests.support.fakes.transcripts import Claude
from tests.support.homes import AGENTS


def write_sessions(conversation: dict[str, Any], folder: Path) -> Connection:
    """Write each session as a transcript, and return SQLite's index of the same texts."""
    index = Connection(":memory:")
    index.execute("CREATE VIRTUAL TABLE sessions USING fts5(name UNINDEXED, body, tokenize=porter)")
    for name in filter(re.compile(r"session_\d+").fullmatch, conversation):
        made = Claude(name)
        for turn in conversation[name]:
            say = made.prompt if turn["speaker"] == conversation["speaker_a"] else made.reply
            say(turn["text"])
        made.write(folder / "claude")
        body = "\n".join(turn["text"] for turn in conversation[name])
        index.execute("INSERT INTO sessions VALUES (?, ?)", (name, body))
    return index


async def best_five(scanner: scan.Scanner, index: Connection, text: str) -> dict[str, list[str]]:
    found = await scanner.search(AskSearch(text, 5, None, 0, TIME_MS_MAX, question_terms(text), 1, 5))
    words = re.findall(r"\w+", text.lower())
    query = " OR ".join(f'"{word}"' for word in set(words) - stop_words(words))
    return {
        "all words": [hit.session.session for hit in found.hits],
        "with ranking": [hit.session.session for hit in found.hits or found.ranked],
        "SQLite": [name for (name,) in index.execute("SELECT name FROM sessions(?) ORDER BY rank LIMIT 5", (query,))],
    }


async def measure(conversation: dict[str, Any], folder: Path, tally: Counter[str]) -> None:
    index = write_sessions(conversation, folder)
    with closing(index), closing(Database(folder / "sessions.db", store.SCHEMA)) as database:
        watcher = Watcher(database, {agent: [folder / agent] for agent in AGENTS}, 24, redact, read_clock)
        while (await watcher.scan_once()).more:
            pass
        scanner = scan.Scanner(Conversations(database, watcher, redact))
        for question in conversation["qa"]:
            if right := {f"session_{number}" for number in re.findall(r"D(\d+):", str(question["evidence"]))}:
                tally["questions"] += 1
                for way, names in (await best_five(scanner, index, question["question"])).items():
                    tally[f"{way}, first"] += not right.isdisjoint(names[:1])
                    tally[f"{way}, among five"] += not right.isdisjoint(names)


async def run_inline(work: Callable[..., object], *arguments: object, **_: object) -> object:
    return work(*arguments)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    # Padding and changes of thread would take most of the time, and change no result.
    scan.STEP_S = 0.001
    patch("trio.to_thread.run_sync", run_inline).start()
    patch("trio.from_thread.check_cancelled", lambda: None).start()
    tally: Counter[str] = Counter()
    for path in sorted(parser.parse_args().folder.rglob("*.json")):
        with tempfile.TemporaryDirectory() as place:
            trio.run(measure, json.loads(path.read_bytes()), Path(place), tally)
    for name, count in tally.items():
        print(f"{name}: {count} ({count / tally['questions']:.1%})")


if __name__ == "__main__":
    main()
