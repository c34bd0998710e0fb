"""Prints a run that has one part for each machine: the output as it arrives, and a table at the end."""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from itertools import zip_longest
from typing import Any, TypedDict

from mesh.base.errors import EXIT_OF_RUN_FAULT
from node.base import replies
from node.base.operations.protocol import FINAL
from node.cli.commands.run.follow import TaskOutput, end, exit_of_task, print_event
from node.cli.commands.run.prefixed_lines import PrefixedLines
from node.cli.console import Console, columns_of, shown
from node.cli.shared.tasks import task_report
from node.cli.table import Column, table_lines
from node.cli.text_width import width_of

_HEADS = (Column("MACHINE", 0, 12), "STATE", "EXIT", Column("TOOK", 1), Column("RESULT", 2), "TASK")


class Part(TypedDict, total=False):
    """A part of a run, as ``--json`` prints it; ``name`` and ``task`` are None until a machine has taken it."""

    name: str | Any
    label: str | None
    shard: str
    task: replies.Task | Any
    detail: str | None
    exit_code: int


class PartsView:
    """The output of ``run`` on several machines, or of one run after another.

    Args:
        console: The console.
        is_plain: There is one machine, whose output looks as that of an ordinary run.
        fails_fast: The first red part cancels the others.

    Attributes:
        parts: Those of the current run, as the node describes them.
    """

    def __init__(self, console: Console, *, is_plain: bool = False, fails_fast: bool = False) -> None:
        self.parts: list[Part] = []
        self._console = console
        self._is_plain = is_plain
        self._fails_fast = fails_fast
        self._current: int | None = None
        self._outputs: dict[int, TaskOutput] = {}
        self._lines: dict[int, dict[str, PrefixedLines]] = {}
        self._said: deque[Mapping[str, Any]] = deque(maxlen=64)

    @property
    def offsets(self) -> dict[str, int]:
        """The bytes of output that were printed, by the id of each task."""
        return {
            part["task"]["task"]: self._outputs[number].at for number, part in enumerate(self.parts) if part["task"]
        }

    def take(self, event: Mapping[str, Any], data: bytes) -> None:
        """Print an event of the node."""
        kind = event.get("kind")
        if kind == "parts":
            self._begin(event)
        elif kind == "part":
            self._current = event["part"]
        elif kind in ("note", "untracked") or self._current is None:
            if event not in self._said:  # Each part would repeat it.
                self._said.append(event)
                print_event(self._console, event, {})
        elif kind == "output":
            self._print_output(self._current, event, data)
        elif kind == "notice":
            self._outputs[self._current].notice_end = event["until"]
        elif kind == "install":
            self._outputs[self._current].installs.extend_to(event["until"])
        else:
            print_event(self._console, event, {"name": machine_of(self.parts[self._current])})

    def _begin(self, event: Mapping[str, Any]) -> None:
        self.parts = event["parts"]
        width = max(width_of(_label(part)) for part in self.parts)
        for number, part in enumerate(self.parts):
            self._open_output(number, _label(part) + " " * (width - width_of(_label(part))))
        if event["top"]:
            self._console.use_local_paths(str(self.parts[0]["task"]["project"]), event["top"])

    def _open_output(self, number: int, label: str) -> None:
        part = self.parts[number]
        fields = {} if self._is_plain else {"name": part["name"], "shard": part["shard"]}
        self._outputs[number] = TaskOutput(self._console, 0, wanted=True, answers=False, fields=fields)
        self._lines[number] = {stream: PrefixedLines(f"{label} | ".encode()) for stream in ("stdout", "stderr")}

    def _close_output(self, number: int, task: replies.Task) -> None:
        """Print the rest of a part's output, with that of its installs if it has ended in one."""
        if held := self._outputs[number].installs.finish(task):
            self._console.output("stderr", held if self._is_plain else self._lines[number]["stderr"].take(held))
        self._flush(number)

    def _flush(self, number: int) -> None:
        for stream, lines in self._lines[number].items():
            self._console.output(stream, lines.finish())
        self._outputs[number].finish()

    def _print_output(self, number: int, event: Mapping[str, Any], data: bytes) -> None:
        if self._is_plain or self._console.as_json:
            self._outputs[number].show(event, data)
            return
        self._outputs[number].at = event["offset"] + len(data)
        data = self._outputs[number].installs.take(event["offset"], data)
        self._console.output(event["stream"], self._lines[number][event["stream"]].take(data))

    def flush(self) -> None:
        """Print what was held back."""
        for number in self._outputs:
            self._flush(number)

    def end(self, tasks: Sequence[replies.Task], *, tree: object) -> int:
        """Print how the parts ended, and return the highest of their exit codes."""
        console = self._console
        for number, task in enumerate(tasks):
            self._close_output(number, task or {})
        self.flush()
        self._said.clear()  # The node knows which notes the next run repeats.
        if self._is_plain:
            return end(tasks[0], console, tree=tree)
        for part, task in zip_longest(self.parts, tasks):
            part |= {"task": task, "exit_code": exit_of_part(task)}
        code = exit_of_run(self.parts, fails_fast=self._fails_fast)
        if console.as_json:
            console.json({"parts": self.parts, "exit_code": code})
            return code
        for part in self.parts:
            self._print_end(part, tree)
        # On stderr, since stdout belongs to the command.
        for line in ("", *table_lines(_HEADS, list(map(_row, self.parts)), columns=columns_of(sys.stderr))):
            console.note(line, quotes=True)
        if missing := [_label(part) for part in self.parts if is_missing(part)]:
            console.warn(f"hivemesh: the run is incomplete; missing: {', '.join(missing)}")
        return code

    def end_detached(self) -> int:
        """Print the ids of the tasks, and return the exit code."""
        code = 0 if all(part["task"] for part in self.parts) else EXIT_OF_RUN_FAULT
        if self._console.as_json:
            self._console.json({"parts": [part | {"exit_code": None} for part in self.parts], "exit_code": code})
            return code
        for part in self.parts:
            if part["task"]:
                self._console.line(shown(part["task"]["task"]))
            else:
                self._print_end(part, None)
        return code

    def _print_end(self, part: Part, tree: object) -> None:
        task: replies.Task | None = part["task"]
        if task is None:
            self._console.warn(f"hivemesh: not started on {_label(part)}: {shown(part['detail'])}")
        elif task["state"] in FINAL:
            notes = task.get("notes") or []
            if sum(machine_of(other) == machine_of(part) for other in self.parts) > 1:  # Notes name only the machine.
                notes = [f"part {part['shard']}: {note}" for note in notes]
            end({**task, "name": machine_of(part), "notes": notes}, self._console, tree=tree)
        else:
            self._console.warn(
                f"hivemesh: {shown(machine_of(part))} is not reachable, and its task may still run; "
                f"to wait for it: hivemesh logs {shown(task['task'][:12])} -f"
            )


def machine_of(part: Part) -> str:
    """Name a part's machine for people; beside a namesake it has a label."""
    return str(part.get("label") or part["name"])


def _label(part: Part) -> str:
    return shown(f"{machine_of(part)} {part['shard']}" if part["shard"] else machine_of(part))


def exit_of_part(task: replies.Task | None) -> int:
    """Return the exit code of a part, which may have no task or an unfinished one."""
    return exit_of_task(task) if task is not None and task["state"] in FINAL else EXIT_OF_RUN_FAULT


def exit_of_run(parts: Sequence[Part], *, fails_fast: bool) -> int:
    """Return the highest exit code of some parts; with ``fails_fast``, of those that a red one has not stopped."""
    ended = [part for part in parts if part["task"] and part["task"]["state"] in FINAL - {"cancelled"}]
    counted = ended if fails_fast and any(part["exit_code"] for part in ended) else parts
    return int(max(part["exit_code"] for part in counted))


def state_of(task: replies.Task) -> str:
    """Return the state of a part's task in words."""
    return str({"refused": "not started", "timed_out": "timed out"}.get(task["state"], task["state"]))


def is_missing(part: Part) -> bool:
    """Check whether a part's command has not come to its own end."""
    task = part["task"]
    return task is None or task["state"] not in ("done", "failed") or task["exit_code"] is None


def _row(part: Part) -> tuple[object, ...]:
    task = part["task"]
    if task is None:
        return _label(part), "not started", part["exit_code"], None, None, None
    state = state_of(task)
    took = task_report.took(task, datetime.now(UTC))
    if task["state"] not in FINAL:
        state, took = "unreachable", None
    return _label(part), state, part["exit_code"], took, task_report.result(task["result"]), task["task"][:12]
