"""Content of the overview: the entries of the list, and the jobs with their steps, as nodes of a graph."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from mesh.base.errors import MeshError
from node.base import replies
from node.cli.tui.client import NodeClient
from node.cli.tui.graph import Node
from node.cli.tui.lines import Line, Span
from node.cli.tui.panes.job_lines import known_shape, progress, state_word
from node.cli.tui.sidebar import glyph_of
from node.cli.tui.state import POLL_S, FleetState
from node.cli.tui.tree import NEEDS_YOU, Entry, View, in_words

JOBS = "group/jobs"
_STATUSES = {"needs_human": "needs_you", "ready": "your_turn"} | dict.fromkeys(
    ("planning", "running", "checking"), "working"
)
_STAGE_STATES = ("needs_human", "failed", "running", "checking", "waiting", "ready", "done")
"""A stage has the first of these that one of its steps has."""
_ENDS = {
    "accepted": "done",
    "discarded": "cancelled",
    "skipped": "cancelled",
    "done": "done",
    "failed": "failed",
    "cancelled": "cancelled",
}


def nodes_of(entries: Sequence[Entry]) -> list[Node]:
    """Give each entry its label."""
    return [Node(entry.key, entry.parent, _label(entry)) for entry in entries]


def _label(entry: Entry) -> Line:
    fold: Span = (f"+{entry.hidden} " if entry.hidden else "", "cyan")
    if entry.kind == "group":
        return (
            fold,
            (entry.name, "bold red" if entry.name == NEEDS_YOU and not entry.aside else "bold"),
            (f" {entry.aside}" * bool(entry.aside), "cyan"),
        )
    quiet = "dim" if entry.status == "ended" or entry.row.get("stale") else ""
    return fold, glyph_of(entry), (f" {entry.name}", quiet)


async def run_jobs(
    client: NodeClient, state: FleetState, is_shown: Callable[[], bool], changed: Callable[[], None]
) -> None:
    """Keep the jobs current while the overview is shown; each reading asks all own machines."""
    while is_shown():
        with suppress(MeshError, OSError):
            state.jobs = (await client.call(replies.JOB_LIST))["jobs"]
            changed()
        await asyncio.sleep(POLL_S)


def with_jobs(listed: Sequence[Entry], jobs: Sequence[replies.Job], view: View) -> list[Entry]:
    """Put the jobs before the tasks, of which each job makes many."""
    at = next((at for at, entry in enumerate(listed) if entry.key == "group/tasks"), len(listed))
    return [*listed[:at], *job_entries(jobs, view), *listed[at:]]


def job_entries(jobs: Sequence[replies.Job], view: View) -> list[Entry]:
    """Build the group of jobs. Finished ones are left out unless a filter selects them, as is one of an
    unknown form.
    """
    found: list[Entry] = []
    for job in jobs:
        with suppress(MeshError), known_shape():
            whole, *steps = _of_job(job)
            text = f"{whole.name} {job['project']}".casefold()
            selected = (
                view.status in (None, whole.status)
                and not view.focus
                and all(word in text for word in view.search.casefold().split())
            )
            found += [whole, *steps] if selected and (view.filtered or whole.status != "ended") else []
    return _unfolded([Entry(JOBS, "group", "Jobs"), *found], view.folded) if found else []


def _of_job(job: replies.Job) -> Iterator[Entry]:
    """Yield a job and its steps depth first: each behind the last step of its stage that it waits for, else behind its
    stage.
    """
    top, stages = f"job/{job['job']}", sorted({step["plan_stage"] for step in job["steps"]})

    def entry(key: str, parent: str, name: str, state: str, step: str, fields: dict[str, object]) -> Entry:
        status = (
            "ended"
            if state in _ENDS
            else "unknown"
            if key != top and state == "ready"
            else _STATUSES.get(state, "unknown")
        )
        row = {
            "job": str(job["job"]),
            "step": step,
            "node": str(job["node"]),
            "name": str(job["name"]),
            "state": _ENDS.get(state, state),
        }
        texts = [
            (label, ", ".join(value) if isinstance(value, list) else str(value))
            for label, value in fields.items()
            if value
        ]
        return Entry(key, "job", name, status, row | {"fields": texts}, parent)

    about: dict[str, object] = {
        "state": state_word(job),
        "done": progress(job),
        "why": job["reason"],
        "home": job["name"],
        "project": job["project"],
    }
    waiting = [entry(top, JOBS, str(job["title"]), "needs_human" if job["inbox"] else job["state"], "", about)]
    below: dict[str | None, list[Entry]] = {top: []}
    for stage in stages if len(stages) > 1 else ():
        steps = [step for step in job["steps"] if step["plan_stage"] == stage]
        state = next((one for one in _STAGE_STATES if any(step["state"] == one for step in steps)), "cancelled")
        below[top].append(
            entry(f"{top}#{stage}", top, f"stage {stage}", state, "", {"done": progress({"steps": steps})})
        )
    stage_of: dict[str, int] = {}
    for step in job["steps"]:
        before = [name for name in step["after"] if stage_of.get(name) == step["plan_stage"]]
        parent = f"{top}/{before[-1]}" if before else f"{top}#{step['plan_stage']}" if len(stages) > 1 else top
        agent = " ".join(filter(None, (step["agent"], step["model"])))
        about = {
            "state": in_words(step["state"]),
            "title": step["title"],
            "why": step["reason"],
            "agent": agent,
            "machine": step["name"],
            "attempt": step["attempt"],
            "after": list(step["after"]),
        }
        below.setdefault(parent, []).append(
            entry(f"{top}/{step['step']}", parent, str(step["step"]), step["state"], str(step["step"]), about)
        )
        stage_of[step["step"]] = step["plan_stage"]
    while waiting:
        yield (one := waiting.pop())
        waiting += reversed(below.pop(one.key, []))


def _unfolded(entries: Sequence[Entry], folded: set[str]) -> list[Entry]:
    kept: dict[str, Entry] = {}
    hidden_by: dict[str | None, str] = {}
    for entry in entries:
        if cover := hidden_by.get(entry.parent) or (entry.parent in folded and entry.parent):
            hidden_by[entry.key], kept[cover] = cover, replace(kept[cover], hidden=kept[cover].hidden + 1)
        else:
            kept[entry.key] = entry
    return list(kept.values())
