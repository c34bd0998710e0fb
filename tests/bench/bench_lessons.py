"""Benchmark of lessons: replays one person's sessions in order, and counts the repeated errors whose cure was told.

``python -m tests.bench.bench_lessons TRANSCRIPTS ERRORS WORK [--model COMMAND] [--person COMMAND]``

TRANSCRIPTS is a folder with the sessions of one project (``*.jsonl``), of Claude Code or Codex. Nothing in them is run.
ERRORS has labels that were made without HiveMesh: ``{"errors": {NAME: {"calls": [ID, ...]}}}``. Each COMMAND reads
its standard input, and its answers are kept in the folder WORK. The model gets a prompt. The person gets a proposal as
the inbox shows it, and prints ``accept`` or ``reject``, which holds from the next session on.

Each proposal is added to ``WORK/lessons.json``. Label it there from all sessions, and run again: ``useful`` if it is
true and useful, ``actionable`` if it says what to do and when, and the errors that it ``cures``.

A repeat is an error's first call in a session, from its third session on. Recorded agents cannot react to a lesson, so
this measures what they would have been told, and no lesson is retired.

The measured sessions are from GitHub. The held-out repositories are entireio/cli, lightfastai/lightfast, melagiri/code-
insights, obsessiondb/chkit and PackmindHub/context-evaluator. Tuning used armelhbobdad/bmad-module-skill-forge,
FSM1/cipher-box, gregszero/open-fang, hutusi/amytis, jdsingh122918/forge, marcus-sa/brain, roo-oliv/monodreams and
tvararu/tuicraft.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import re
import tempfile
from collections import Counter, deque
from collections.abc import Iterator
from contextlib import closing, suppress
from datetime import datetime
from pathlib import Path
from typing import Any, cast

import trio

from hive.advice.curriculum import Work
from hive.advice.trigger import is_call, is_failure, searchable, trigger_of
from hive.knowledge import store as hive_store
from hive.knowledge.curator import Curator
from hive.redaction.redact import redact
from hive.shell.pattern import tool_name
from mesh.base.clock import Now
from mesh.base.db import Database
from node.base.agents.transcript import ToolResult
from node.base.config.settings import setting_of
from node.hooks.provider import note_provider
from node.inbox.items.choices import read_spans
from node.inbox.sources.questions import Question
from node.learning.distil.distiller import SessionDistiller
from node.learning.distil.feature import SETTLE_S
from node.learning.distil.proposals import LessonProposals
from node.learning.observe.observer import Observer
from node.learning.prompts.teacher import Teacher
from node.sessions.transcripts import schema
from node.sessions.transcripts.reader import each_row
from node.sessions.watcher import Watcher
from tests.support.fakes.lessons import Unshared
from tests.support.fakes.records import FakeMesh

PROJECT, PROVIDER = "project", "provider"
LESSONS_AT_START = cast("int", setting_of("hive.max_prompt_units").default)
Json = dict[str, Any]


def agent_of(path: Path) -> str:
    """Recognise the agent that wrote a transcript."""
    with path.open("rb") as file:
        return "codex" if b'"session_meta"' in file.read(300) else "claude"


def calls_of(path: Path) -> Iterator[tuple[int, str, ToolResult]]:
    """Yield the time, the line that triggers see, and the result of each call."""
    lines = {}
    for row in each_row(agent_of(path), str(path)):
        lines |= {one.call_id: one.subject if tool_name(one.tool) == "Bash" else one.tool for one in row.calls}
        yield from ((row.at_ms or 0, lines.pop(one.call_id), one) for one in row.results if one.call_id in lines)


def lines_of(path: Path) -> Iterator[tuple[int, bytes]]:
    """Yield the lines of a transcript, each with its time or else 0."""
    for line in path.read_bytes().splitlines(keepends=True):
        at_ms = 0
        with suppress(ValueError, KeyError, TypeError):
            at_ms = int(datetime.fromisoformat(json.loads(line)["timestamp"]).timestamp() * 1000)
        yield at_ms, line


async def run(command: str, text: str) -> bytes:
    """Return what a command prints for a text."""
    return (await trio.run_process(["sh", "-c", command], stdin=text.encode(), capture_stdout=True)).stdout


def proposals_in(question: Question) -> list[tuple[str, str]]:
    """List the text and the evidence of each lesson of an item."""
    found = read_spans(question.text, question.spans)
    if found is not None:
        return [(choice.label, choice.about) for choice in found[0][0].choices]
    text, _, evidence = question.text.partition("\n")
    return [(text, evidence.strip())]


class Replay:
    """A node's parts for learning, on the clock of the transcripts; it also stands for the inbox."""

    def __init__(self, options: argparse.Namespace, folder: Path, sessions: Database, hive: Database) -> None:
        self.options, self.folder, self.now, self.counts = options, folder, Now(0, 0), Counter[str]()
        self.errors = {
            name: set(one["calls"]) for name, one in json.loads(options.errors.read_text())["errors"].items()
        }
        self.labels_file: Path = options.work / "lessons.json"
        self.labels: Json = json.loads(self.labels_file.read_text()) if self.labels_file.exists() else {}
        self.asked: list[Question] = []
        self.results: dict[str, list[str]] = {name: [] for name in self.errors}
        node = FakeMesh().node("a", "me")
        self.curator = Curator(hive, node.records, node.directory, node.sealer, lambda: self.now, Unshared())
        watcher = Watcher(
            sessions, {"claude": [folder / "claude"], "codex": [folder / "codex"]}, 24, redact, lambda: self.now
        )
        self.observer = Observer(self.curator, watcher, lambda: self.now)
        self.teacher = Teacher(self.curator, node.directory, lambda: LESSONS_AT_START, tuple)
        self.proposals = LessonProposals(self.curator, self, f"{folder}/p.json", self.left_out)
        self.distiller = SessionDistiller(
            self.curator,
            sessions.path,
            str(folder),
            self.ask,
            lambda: bool(options.model),
            self.providers,
            self.proposals.retire,
        )

    async def left_out(self, project: str, repository: str) -> str:
        """Say nothing, since nobody reads the notes."""
        return ""

    async def providers(self) -> set[str]:
        """Name the one provider of all sessions."""
        return {PROVIDER}

    async def ask(self, agent: str, project: str, prompt: str, provider: str) -> str:
        """Ask the model, unless its answer is kept."""
        kept = trio.Path(self.options.work, f"{hashlib.sha256(prompt.encode()).hexdigest()[:16]}.txt")
        self.counts.update({"model runs": 1, "characters sent": len(prompt)})
        if not await kept.exists():
            await kept.write_bytes(await run(self.options.model, prompt))
        return await kept.read_text()

    async def ask_person(self, question: Question) -> str:
        """Take a proposal."""
        self.asked.append(question)
        return question.key

    def withdraw(self, key: str) -> None:
        """Do nothing, since each proposal is judged at once."""

    async def answer(self) -> None:
        """Answer the proposals by their labels."""
        await self.proposals.show()
        while self.asked:
            question: Any = self.asked.pop(0)
            accepted = []
            for number, (text, evidence) in enumerate(proposals_in(question), 1):
                blank = {"accepted": None, "useful": None, "actionable": None, "cures": [], "evidence": evidence}
                label = self.labels.setdefault(text, blank)
                if label["accepted"] is None and self.options.person:
                    label["accepted"] = b"accept" in await run(self.options.person, f"{text}\n\n{evidence}")
                self.counts.update(
                    {"proposed": 1, "useful": bool(label["useful"]), "unlabelled": label["useful"] is None}
                )
                if label["accepted"]:
                    accepted.append(str(number))
            if accepted and question.spans:
                await question.settle("", ",".join(accepted))
            else:
                await question.settle("accept" if accepted else "reject", "")

    async def score(self, path: Path) -> None:
        """Note for each error of a session when its cure would have been told, by the lessons at its start."""
        accepted = {part.key: part.unit.text for part in await self.teacher.accepted()}
        at_start = (await self.teacher.curriculum(lambda: Work(PROJECT))).lessons
        first = [self.curator.view.resolve(lesson).key for lesson in at_start]
        told, met, at_calls = {accepted[key]: "before" for key in first}, set(), set()
        for _, line, result in calls_of(path):
            output = searchable(result.output) if result.failed or " " in line else ""
            for text in accepted.values() if result.ran else ():
                call, error = trigger_of(text)
                if (call and is_call(call, line)) or is_failure(call, error, line, output):
                    told.setdefault(text, "with its result")
                    at_calls.add(text)
            for name, calls in self.errors.items():
                if result.call_id in calls and name not in met:
                    met.add(name)
                    times = [when for text, when in told.items() if name in self.labels[text]["cures"]]
                    self.results[name].append(min(times, default="never"))
                calls.discard(result.call_id)  # A resumed session has copies of calls.
            told = dict.fromkeys(told, "before")
        for label in ("useful", "actionable"):
            self.counts[f"{label} lines at starts"] += sum(bool(self.labels[accepted[key]][label]) for key in first)
        self.counts.update({"sessions": 1, "lines at starts": len(first), "lines at calls": len(at_calls)})

    async def feed(self, path: Path, number: int, lines: deque[tuple[int, bytes]]) -> None:
        """Give the node the lines that a session has written until now; all its work trees count as one project."""
        name = f"{number:08}-0000-4000-8000-000000000000.jsonl"
        inner = (
            f"codex/sessions/rollout-2026-01-01T00-00-00-{name}"
            if agent_of(path) == "codex"
            else f"claude/projects/p/{name}"
        )
        copy = trio.Path(self.folder, inner)
        await copy.parent.mkdir(parents=True, exist_ok=True)
        note_provider(str(self.folder), agent_of(path), name.removesuffix(".jsonl"), PROVIDER, is_new=True)
        data = bytearray()
        while lines and lines[0][0] <= self.now.wall_ms:
            data += lines.popleft()[1]
        async with await copy.open("ab") as file:
            await file.write(re.sub(rb'"cwd": ?"[^"]*"', f'"cwd":"/{PROJECT}"'.encode(), data))


async def replay(options: argparse.Namespace, paths: list[Path], folder: Path) -> Replay:
    """Score each session at its start, by what the node has read until then; at its end, the node reads again."""
    events = []
    for number, path in enumerate(paths):
        if times := [at_ms for at_ms, _ in lines_of(path) if at_ms]:
            events += [(min(times), False, number), (max(times) + SETTLE_S * 1000, True, number)]
    running: dict[int, deque[tuple[int, bytes]]] = {}
    with (
        closing(Database(folder / "sessions.db", schema.SCHEMA, durable=False)) as sessions,
        closing(Database(folder / "hive.db", hive_store.SCHEMA, durable=False)) as hive,
    ):
        node = Replay(options, folder, sessions, hive)
        for at_ms, has_ended, number in sorted(events):
            node.now = Now(at_ms, node.now.steady_s + 100_000)
            for other, lines in running.items():
                await node.feed(paths[other], other, lines)
            await node.observer.learn()
            await node.distiller.distil(SETTLE_S * 1000)
            await node.answer()
            if has_ended:
                del running[number]
            else:
                await node.score(paths[number])
                running[number] = deque(lines_of(paths[number]))
        return node


def main() -> None:
    """Print the measurement."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name in ("transcripts", "errors", "work"):
        parser.add_argument(name, type=Path)
    for name in ("--model", "--person"):
        parser.add_argument(name, metavar="COMMAND")
    options = parser.parse_args()
    options.work.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as folder:
        done = trio.run(replay, options, sorted(options.transcripts.rglob("*.jsonl")), Path(folder))
    done.labels_file.write_text(json.dumps(done.labels, indent=1, ensure_ascii=False))
    for name, results in done.results.items():
        print(f"{name}: {dict(Counter(results[2:]))}")
        done.counts.update({"repeats": len(results[2:]), **Counter(f"told {one}" for one in results[2:])})
    print(json.dumps(done.counts, sort_keys=True))


if __name__ == "__main__":
    main()
