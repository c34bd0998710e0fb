"""Prints a run on several machines, or with ``--parts``: the output as it arrives, and a table at the end."""

from __future__ import annotations

import shlex
import sys
from collections import Counter, deque
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from itertools import groupby, zip_longest
from typing import Any, TypedDict

from mesh.base.errors import EXIT_OF_RUN_FAULT
from mesh.base.printable import duration
from node.base import replies
from node.base.operations.protocol import FINAL, NOTE
from node.cli.commands.run.follow import (
    TaskOutput,
    end,
    exit_of_task,
    missing_output_text,
    print_event,
    with_missing_output,
)
from node.cli.commands.run.prefixed_lines import PrefixedLines
from node.cli.console import Console, columns_of, counted, shown
from node.cli.shared.tasks import task_report
from node.cli.shared.tasks.left_output import output_lines
from node.cli.shared.tasks.status_line import NO_FILES, LiveLine
from node.cli.table import Column, table_lines
from node.cli.text_width import width_of

_HEADS = (Column("MACHINE", 0, 12), "STATE", "EXIT", Column("TOOK", 1), Column("RESULT", 2), "TASK")

_CANCELLED_CODE = 130
_MACHINE_HEADS = (Column("MACHINE", 0, 12), "PARTS", "FAILED", "BUSY")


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
            if kind == "gap":
                self._outputs[self._current].skip(event)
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

    def _with_missing_output(self, tasks: Sequence[replies.Task]) -> list[replies.Task]:
        missing_bytes = {number: output.missing_bytes for number, output in self._outputs.items()}
        return [task and with_missing_output(task, missing_bytes.get(number, 0)) for number, task in enumerate(tasks)]

    def flush(self) -> None:
        """Print what was held back."""
        for number in self._outputs:
            self._flush(number)

    def end(self, tasks: Sequence[replies.Task], *, tree: object) -> int:
        """Print how the parts ended, and return the highest of their exit codes."""
        console = self._console
        tasks = self._with_missing_output(tasks)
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


class ScheduleView(PartsView):
    """The output of a run whose machines take one part after another.

    Attributes:
        line: The line with the progress.
    """

    def __init__(self, console: Console) -> None:
        super().__init__(console)
        self.line = LiveLine(console)
        self._name_width = 0
        self._elapsed_s = 0

    @property
    def ended_count(self) -> int:
        """The number of parts that have ended."""
        return sum(part["task"] is not None and part["task"]["state"] in FINAL for part in self.parts)

    def take(self, event: Mapping[str, Any], data: bytes) -> None:
        """Print an event of the node."""
        kind = event.get("kind")
        if kind == "part":
            self._current = event["part"]
            return
        if kind == "progress":
            self._elapsed_s = event["elapsed_s"]
        else:
            self.line.clear()
            self._take_printed(event, data)
        if self.line.wanted:
            self.line.show(self._progress())

    def _take_printed(self, event: Mapping[str, Any], data: bytes) -> None:
        kind = event.get("kind")
        if kind == "schedule":
            self.parts = [part | {"task": None, "detail": None} for part in event["parts"]]
            self._name_width = max(width_of(shown(name)) for name in event["names"])
            if event["top"]:
                self._console.use_local_paths(event["project"], event["top"])
        elif kind == "told":
            self._console.note(shown(event["text"]))
        elif kind == "dealt" and self._current is not None:
            part = self.parts[self._current]
            part |= {"name": event["name"], "task": event["task"]}
            part.pop("label", None)  # Another machine may have given the part back.
            if "label" in event:
                part["label"] = event["label"]
            name = shown(machine_of(part))
            self._name_width = max(self._name_width, width_of(name))
            padding = " " * (self._name_width - width_of(name) + len(self.parts[-1]["shard"]) - len(part["shard"]))
            self._open_output(self._current, f"{name} {padding}{part['shard']}")
        elif kind == "part_ended" and self._current is not None:
            self._close_output(self._current, event["task"])
            self.parts[self._current] |= (
                {"name": None, "task": None} if event["is_given_back"] else {"task": event["task"]}
            )
        else:
            super().take(event, data)

    def _progress(self) -> str:
        tasks = [part["task"] for part in self.parts if part["task"]]
        text = f"{self.ended_count} of {counted(len(self.parts), 'part')} ended"
        if failed := sum(task["state"] in FINAL and task["state"] != "done" for task in tasks):
            text += f", {failed} failed"
        running = [
            f"{shown(machine_of(part))} has {number}"
            for number, part in enumerate(self.parts, 1)
            if part["task"] and part["task"]["state"] not in FINAL
        ]
        return f"{text}  {duration(self._elapsed_s)}  {', '.join(running)}"

    def end_schedule(self, result: Mapping[str, Any], *, tree: object) -> int:
        """Print how the run ended, and return its exit code."""
        console, stopped = self._console, result["stopped"]
        self.flush()
        for part, task in zip(self.parts, self._with_missing_output(result["tasks"]), strict=True):
            part |= {"name": task["name"] if task else None, "task": task, "exit_code": exit_of_part(task)}
            if task is None:
                part["detail"] = "the run was stopped" if stopped else "no machine was left to take it"
        code = exit_of_run(self.parts, fails_fast=stopped == "fail_fast")
        if code and stopped == "cancelled":
            code = _CANCELLED_CODE
        machines = self._machines(result["machines"])
        changed = result.get("changed_by_parts", [])
        if console.as_json:
            console.json({"parts": self.parts, "machines": machines, "changed_by_parts": changed, "exit_code": code})
            return code
        for note in dict.fromkeys(note for part in self.parts if part["task"] for note in _notes(part, tree)):
            console.note(note)
        rows = [
            (machine.get("label", machine["name"]), machine["parts"], machine["failed"], duration(machine["busy_s"]))
            for machine in machines
        ]
        # On stderr, since stdout belongs to the command.
        for line in ("", *table_lines(_MACHINE_HEADS, rows, columns=columns_of(sys.stderr))):
            console.note(line, quotes=True)
        for part in self.parts:
            if part["task"] and not (stopped and part["task"]["state"] == "cancelled"):
                self._print_part(part)
        self._print_fetches()
        if changed:
            console.warn(
                "warning: tests may have been left out, since a part changed ignored files that later parts started "
                f"from: {', '.join(map(shown, changed))}; commit a file of timings, and name reports with --artifact"
            )
        self._print_verdict(stopped)
        return code

    def _machines(self, lanes: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
        machines = []
        for label, lane in {lane.get("label", lane["name"]): lane for lane in lanes}.items():
            tasks = [part["task"] for part in self.parts if part["task"] and machine_of(part) == label]
            failed = sum(task["state"] not in ("done", "cancelled") for task in tasks)
            busy_s = round(sum(map(_took_s, tasks)))
            machines.append({**lane, "parts": len(tasks), "failed": failed, "busy_s": busy_s})
        return machines

    def _print_part(self, part: Part) -> None:
        """Print a line for a part that is red or has a result."""
        task = part["task"]
        where = f"part {part['shard']} on {shown(machine_of(part))}"
        named = shown(task["task"][:12])
        if task["state"] not in FINAL:
            self._console.warn(f"{where}: unreachable, may still run; hivemesh logs {named} -f")
        elif task.get("missing_output_bytes"):
            self._console.warn(f"{where}: {missing_output_text(task)}")
        elif task["state"] != "done":
            has_code = task["state"] == "failed" and task["exit_code"] is not None
            outcome = f"exit code {task['exit_code']}" if has_code else state_of(task)
            self._console.warn(f"{where}: {outcome}; hivemesh logs {named}")
        elif task["result"] and any(value for field, value in task["result"].items() if field != "artifacts"):
            command = "diff" if task["result"]["files_changed"] else "task show"
            self._console.note(f"{where}: {task_report.result(task['result'])}; hivemesh {command} {named}")

    def _print_fetches(self) -> None:
        tasks = [part["task"] for part in self.parts if part["task"]]
        with_artifacts = [task for task in tasks if task["result"] and task["result"]["artifacts"]]
        if with_artifacts:
            self._console.note("to get the artifacts of the parts:")
        for task in with_artifacts:
            options = [word for pattern in task["artifact_patterns"] for word in ("--artifact", pattern)]
            self._console.note(shown(f"  hivemesh apply {task['task'][:12]} {shlex.join(options)}"))
        writers = Counter(path for task in with_artifacts if task["result"] for path in task["result"]["artifacts"])
        if shared := [path for path, count in writers.items() if count > 1]:
            more = f" and {len(shared) - 1:,} more" if len(shared) > 1 else ""
            self._console.warn(
                f"warning: several parts wrote {shown(shared[0])}{more}, so each fetch replaces the last; "
                "put $HIVEMESH_SHARD_INDEX in the name"
            )

    def _print_verdict(self, stopped: str | None) -> None:
        done = sum(part["exit_code"] == 0 for part in self.parts)
        failed = sum(part["exit_code"] != 0 and not is_missing(part) for part in self.parts)
        of_all = f"of {counted(len(self.parts), 'part')}"
        missing = [number for number, part in enumerate(self.parts, 1) if is_missing(part)]
        if done == len(self.parts):
            self._console.note(f"{done} {of_all} done in {duration(self._elapsed_s)}")
        elif not missing:
            self._console.warn(f"hivemesh: {failed} {of_all} failed")
        elif stopped:
            cause = "--fail-fast stopped the run" if stopped == "fail_fast" else "the run was cancelled"
            self._console.warn(f"hivemesh: {cause}; {done} {of_all} done, {failed} failed")
        else:
            noun = "part" if len(missing) == 1 else "parts"
            self._console.warn(
                f"hivemesh: the run is incomplete; missing: {noun} {_ranges(missing)} of {len(self.parts)}"
            )


def _notes(part: Part, tree: object) -> Iterator[str]:
    """List the notes of a part's end. Most are the same for all parts of a machine."""
    task = part["task"]
    yield from map(shown, task.get("notes") or ())
    detail, _, remarks = str(task["detail"] or "").partition(NOTE)
    # Without its id, the note about a shared workspace is the same for all parts.
    causes = [task.get("hint"), remarks.replace(task["task"][:12], "a part")]
    if task["state"] != "cancelled":
        causes.append(detail.strip())
    for cause in filter(None, causes):
        yield f"{shown(machine_of(part))}: {shown(cause)}"
    yield from output_lines(task)
    if tree and not task["tree"]:
        yield NO_FILES


def _took_s(task: replies.Task) -> float:
    if not (task["started_at"] and task["ended_at"]):
        return 0.0
    took = datetime.fromisoformat(task["ended_at"]) - datetime.fromisoformat(task["started_at"])
    return max(0.0, took.total_seconds())


def _ranges(numbers: Sequence[int]) -> str:
    """Write ascending numbers as in ``3, 7-28``."""
    ranges = []
    for _, pairs in groupby(enumerate(numbers), key=lambda pair: pair[1] - pair[0]):
        run = [number for _, number in pairs]
        ranges.append(str(run[0]) if len(run) == 1 else f"{run[0]}-{run[-1]}")
    return ", ".join(ranges)
