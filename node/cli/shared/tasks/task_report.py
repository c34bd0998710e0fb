"""Formats tasks for people: a row of the table, and all details of one task."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from mesh.base.printable import duration
from node.base import replies
from node.base.operations.protocol import FINAL, NOTE
from node.base.operations.task_command import split_shard, why_moved
from node.cli.console import age, counted, dollars, size
from node.cli.shared.tasks.left_output import output_lines
from node.cli.shared.tasks.sent_paths import sent_lines
from node.cli.shared.tasks.status_line import UNHEARD_S
from node.cli.table import Column

WHAT_CHARS_MAX = 300
"""Characters of a command or prompt in the table of tasks; the rest is cut off."""
HEADS = (
    Column("TASK"),
    Column("STATE"),
    Column("SINCE", 2),
    Column("TOOK", 5),
    Column("MACHINE", 0, 12),
    Column("EXIT", 3),
    Column("COST", 6),
    Column("RESULT", 4),
    Column("WHAT", 0, 20),
)
STATES = (
    *("queued", "offered", "asking", "accepted", "starting", "running"),
    *("done", "failed", "cancelled", "timed_out", "refused", "lost"),
    *("waits for approval", "waits for an answer", "unreachable", "cancelling", "disk full"),
)
"""The states of a task, and the further words of :func:`state`."""


def row(task: replies.Task, now: datetime, machine: str) -> tuple[object, ...]:
    """Format a task as a row of the table.

    Args:
        task: The task, as in JSON.
        now: The time.
        machine: Name of the worker, with suffix.
    """
    last_at = _last_at(task)
    cost = task.get("cost_usd")
    where = machine if task.get("side") != "worked" else f"here, for {task.get('requester_name')}"
    parts = task.get("parts")
    if parts and task.get("side") != "worked" and len(parts["machines"]) > 1:
        where = counted(len(parts["machines"]), "machine")
    again = f"(attempt {task['attempt']}) " if task.get("attempt", 1) != 1 else ""
    return (
        str(task["task"])[:12],
        state(task),
        age(None if last_at is None else (now - last_at).total_seconds()),
        None if parts else took(task, now),
        where,
        task["exit_code"],
        None if cost is None else dollars(cost),
        None if parts else _result_and_output(task),
        again + first_line(what(task)),
    )


def state(task: replies.Task) -> str:
    """Return the state of a task, with what it waits for."""
    word = str(task["state"])
    if word == "asking":
        return "waits for approval"
    if (unheard_s := task.get("unheard_s")) and unheard_s >= UNHEARD_S:
        return f"{word}, unreachable {age(unheard_s)}"
    if task.get("reason") == "disk_full" and word not in FINAL:
        return f"{word}, disk full"
    if word == "accepted" and task.get("ahead"):
        return f"queued behind {task['ahead']}"
    if task.get("asks"):
        return f"{word}, waits for an answer"
    return f"{word}, cancelling" if task.get("cancel_requested") and word in ("starting", "running") else word


def cancel_code(task: replies.Task | replies.KilledTerminal) -> int:
    """Return the exit code of a cancel: 4, as for any machine out of reach, while the work may go on."""
    has_ended = "terminal" in task or (task["state"] in FINAL and not task.get("run_cancelled"))
    return 0 if has_ended or task.get("cancel_confirmed") else 4


def cancel_text(task: replies.Task | replies.KilledTerminal) -> str:
    """Say what a cancel has done so far; the text follows the task's id."""
    if task["state"] in FINAL:
        return f"is {task['state']}"
    if task.get("cancel_confirmed"):
        return f"is being cancelled; {task['name']} has confirmed it"
    why = "it gets the request as soon as it can be reached"
    if task.get("reason") == "version":
        why = str(task.get("detail"))
    return f"is not cancelled yet: {task['name']} has not confirmed it; {why}"


def took(task: replies.Task, now: datetime) -> str | None:
    """Return the running time of a task; None if it never started."""
    began = _read(task.get("started_at"))
    if began is None:
        return None
    ended = _read(task.get("ended_at")) or now
    return duration((ended - began).total_seconds())


def what(task: replies.Task) -> str:
    """Return the command, quoted for a shell, or the prompt of an agent; of a job's task, first its job and step."""
    if task.get("job"):
        name = f"{str(task['job'])[:12]}/{task.get('step') or ''}".removesuffix("/")
        return f"{name}: {task['argv'][-1] if task['argv'] else task['agent']}"
    label, words = split_shard([str(word) for word in task["argv"] or ()])
    if parts := task.get("parts"):
        label = f"({_parts_text(parts)}) "
    return label + shlex.join(words) if words else str(task["prompt"] or "")


def _parts_text(parts: replies.Parts) -> str:
    failed = f", {parts['failed']} failed" if parts["failed"] else ""
    return f"{parts['done']} of {parts['count']} parts done{failed}"


def first_line(text: str) -> str:
    """Return the first line of a command or prompt, shortened to WHAT_CHARS_MAX characters."""
    text = text.strip()
    line = "".join(text[:WHAT_CHARS_MAX].splitlines()[:1])
    return line if line == text else f"{line}…"


def result(found: replies.Result | None) -> str | None:
    """Return a summary of the result; None without one."""
    if not found:
        return None
    # The worker commits the changes that the task did not commit.
    counts = (
        (int(found.get("commits") or 0) - bool(found.get("uncommitted")), "commit"),
        (int(found.get("files_changed") or 0), "file"),
        (int(found.get("artifact_count") or 0), "artifact"),
    )
    parts = [counted(count, one) for count, one in counts if count > 0]
    return ", ".join(parts) or "no change"


def figures_text(figures: Mapping[str, Any]) -> str:
    """Say what ``apply`` would write; empty if that is nothing, or not known."""
    if not figures.get("files_changed"):
        return ""
    lines = f", +{figures['insertions']} -{figures['deletions']}" if "insertions" in figures else ""
    return counted(figures["files_changed"], "file") + lines


def _result_and_output(task: replies.Task) -> str | None:
    summary, left = result(task.get("result")), task.get("left")
    if not (left and left["paths"]) or task.get("output_deleted"):
        return summary
    output = f"{size(sum(path['bytes'] for path in left['paths']))}B output"
    return output if summary in (None, "no change") else f"{summary}, {output}"


def details(
    task: replies.Task, now: datetime, machine: str, asked: replies.InboxItem | None = None, approval: str = ""
) -> list[tuple[str, str]]:
    """Format all details of a task.

    Args:
        task: The task, as in JSON.
        now: The time.
        machine: Name of the worker, with suffix.
        asked: Inbox item for which the task waits.
        approval: Who must approve it.

    Returns:
        Pairs of a heading, which can be empty, and a line.
    """
    detail, _, remarks = str(task.get("detail") or "").partition(NOTE)
    lines = [
        ("task", f"{task['task']}, attempt {task['attempt']}"),
        ("what", what(task).strip("\n")),
        ("run", _parts_text(task["parts"]) if task.get("parts") else ""),
        ("this part", split_shard(task["argv"])[0].strip("() ") if task.get("parts") else ""),
        ("machine", machine if task.get("side") != "worked" else f"this one, for {task.get('requester_name')}"),
        ("moved from", ", ".join(map(_earlier_machine, task.get("moved_from") or ()))),
        ("state", state(task)),
        ("approval", approval),
        ("asks", f"{asked['what']}: {asked['command']}" if asked else ""),
        ("answer it", answer_command(asked) if asked else ""),
        *(
            ("answered", f"{answer_text(one)}" + (f"  ({one['asked']})" if one.get("asked") else ""))
            for one in task.get("answers") or ()
        ),
        ("reason", ": ".join(str(part) for part in (task.get("reason"), detail.strip()) if part)),
        ("note", remarks),
        ("exit code", "" if task["exit_code"] is None else str(task["exit_code"])),
        ("took", took(task, now) or ""),
        (
            "output",
            f"{size(task['output_bytes'])}B: hivemesh logs {str(task['task'])[:12]}"
            if task["output_bytes"]
            else "none",
        ),
        ("project", str(task.get("project") or "")),
        ("tree", str(task.get("tree") or "")[:12]),
        ("variables", ", ".join(task.get("env") or ())),
        ("agent", str(task.get("agent") or "")),
        ("continues", str(task.get("continues") or "")[:12]),
        ("message", str(task.get("message") or "")),
        ("cost", "" if task.get("cost_usd") is None else dollars(task["cost_usd"] or 0)),
        ("this turn" if task.get("continues") else "result", result(task.get("result")) or ""),
        ("to apply", figures_text(task.get("outcome") or {})),
        ("ref", str((task.get("result") or {}).get("ref") or "")),
        ("applied in", str(task.get("applied_in") or "")),
        ("artifacts", str(task.get("artifacts_in") or "")),
        *(("" if at else "files", line) for at, line in enumerate(output_lines(task))),
        ("timeout", duration(limit_s) if (limit_s := task.get("limit_s") or task.get("timeout_s")) else ""),
        *_further_files(task),
        ("not sent", not_sent_text(task)),
        ("access", _access(task)),
    ]
    split = (
        ("" if at else head, line)
        for head, text in lines
        if text
        for at, line in enumerate(text.split("\n") if head in ("what", "message") else [text])
    )
    return [*split, *_transitions(task["transitions"])]


def _earlier_machine(earlier: replies.EarlierMachine) -> str:
    return f"{earlier['name']} ({why_moved(earlier['reason'])})"


def not_sent_text(task: replies.Task) -> str:
    """Name the files that a task did not get, each with the reason."""
    return ", ".join(f"{one['path']} ({one['why']})" for one in task.get("not_sent", ()))


def _further_files(task: replies.Task) -> list[tuple[str, str]]:
    named = task.get("with") or []
    if "ignored_sent" not in task:
        return [("with", ", ".join(named))]
    lines = [("with", ", ".join(path for path in named if path != "."))]
    head = "ignored"
    for line in sent_lines(task["ignored_sent"]) if task["ignored_sent"] else ["the list is no longer stored"]:
        lines.append((head, line))
        head = ""
    return lines


def _access(task: replies.Task) -> str:
    flags = [flag for name, flag in (("as_me", "--as-me"), ("gpu", "--gpu")) if task.get(name)]
    return " ".join([*flags, *(f"--reach {port}" for port in task.get("reach") or ())])


def answer_text(answer: replies.Answer) -> str:
    """Return how a request was answered: ``allowed on ana``, ``denied on cyd: use the vendored copy``."""
    text = answer.get("text")
    word = "denied" if not answer.get("allowed") else "answered" if text else "allowed"
    return word + (f" on {answer['on']}" if answer.get("on") else "") + (f": {text}" if text else "")


def answer_command(item: replies.InboxItem) -> str:
    """Return the commands that answer an inbox item."""
    named = str(item["id"])[:12]
    if item.get("complete") is False:
        return f"hivemesh deny {named}; the command is cut here, so only {item.get('name')} itself can allow it"
    return (
        f'hivemesh inbox answer {named} "TEXT"'
        if item["kind"] == "question"
        else f"hivemesh allow {named}, or hivemesh deny {named}"
    )


def _transitions(found: Sequence[replies.Transition]) -> list[tuple[str, str]]:
    """Format each transition with its local time and the time since the one before."""
    lines: list[tuple[str, str]] = []
    before: datetime | None = None
    for one in found:
        at = _read(one["at"])
        if at is None:
            continue
        later = "" if before is None else f"  {_span((at - before).total_seconds())}"
        lines.append(
            (
                "transitions" if not lines else "",
                f"{at.astimezone():%Y-%m-%d %H:%M:%S}.{at.microsecond // 1000:03}  {one['state']!s:<10}{later}",
            )
        )
        before = at
    return lines


def _span(seconds: float) -> str:
    """Format the time between two transitions, which is negative if the clocks of two machines differ."""
    if seconds < 0:
        return "(different clocks)"
    return f"+{seconds:.3f}s" if seconds < 60 else f"+{duration(seconds)}"


def _last_at(task: replies.Task) -> datetime | None:
    hops = task["transitions"]
    return _read(hops[-1]["at"]) if hops else _read(task["created_at"])


def _read(text: object) -> datetime | None:
    """Parse a time of the node; None if it is missing or invalid."""
    try:
        at = datetime.fromisoformat(str(text)) if text else None
    except ValueError:
        return None
    return at.replace(tzinfo=UTC) if at is not None and at.tzinfo is None else at
