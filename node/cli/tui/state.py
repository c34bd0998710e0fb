"""The fleet as the node last told it, and the tasks that keep it current across restarts of the node."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, TypeVar

from mesh.base.errors import MeshError
from node.base import replies
from node.base.home.paths import Home
from node.base.operations.unheard import absent_labels, machine_label, unheard_note
from node.base.replies import Name, Reply
from node.cli.client import call
from node.cli.names.targets import last_attempts
from node.cli.node_version import refuse_other_version
from node.cli.tui.client import RETRY_S, NodeClient

POLL_S = 3.0
"""Time between two questions for tasks and round trips, which have no stream."""
_TASKS_ARGS = {"with_kept": True, "fold": True}
INBOX_ARGS = {"whole_bytes": 0}
"""Long items stay cut, so that only the inbox pane, which shows them in full, can allow them."""
HANDLED_MAX = 20
"""Tasks that stay listed because the user has acted on them; the earliest one leaves."""
HOLD_ARGS = {"brief": True}
_FIRST_SCAN_S = 120
"""Time after its start in which the node may still be reading transcripts for the first time."""
_STATUS_ARGS = {"project_names": True}

Row = dict[str, Any]
_Listed = TypeVar("_Listed", "replies.Session", "replies.Task", "replies.Job", Row)


@dataclass(slots=True)
class FleetState:
    """Results of ``fleet --all``, ``inbox``, ``task list``, ``machine list``, ``status`` and ``fleet holds``.

    Attributes:
        me: The field ``node`` of ``status``.
        holds: The holds that are in force on this machine.
        gone_s: Time at which the node was lost; None while it answers.
        jobs: The result of ``job list``, which only the overview reads.
        ready: The jobs that can be accepted and the results that can be applied.
        handled: Tasks that were started, applied or undone on this screen, by id; they stay listed.
        under_way: Words for each long operation that this screen waits for.
        warnings: Those of ``status``.
        project_names: For a clone's name, the name under which all clones of its repository are shown.
    """

    me: Row
    rows: list[replies.Session] = field(default_factory=list)
    inbox: list[replies.InboxItem] = field(default_factory=list)
    tasks: list[replies.Task] = field(default_factory=list)
    peers: list[replies.Peer] = field(default_factory=list)
    gone_s: float | None = None
    under_way: list[str] = field(default_factory=list)
    holds: list[Row] = field(default_factory=list)
    jobs: list[replies.Job] = field(default_factory=list)
    ready: list[Row] = field(default_factory=list)
    handled: dict[str, replies.Task] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    project_names: dict[str, str] = field(default_factory=dict)
    has_just_started: bool = False

    def take_status(self, status: replies.Status) -> None:
        """Keep the parts of ``status`` that change."""
        self.warnings = status.get("warnings", [])
        self.project_names = status.get("project_names", {})
        self.has_just_started = "node" in status and status["node"].get("uptime_s", _FIRST_SCAN_S) < _FIRST_SCAN_S

    def with_usual_project(self, row: _Listed) -> _Listed:
        """Return a row as it is shown: with the one name that stands for all clones of its repository."""
        usual = self.project_names.get(row.get("project") or "")
        if usual is None or "shared_by" in row:
            return row
        return row | {"project": usual}

    def all_tasks(self) -> dict[str, replies.Task]:
        """Return the tasks by id, the newest first."""
        listed = last_attempts(self.tasks)
        return listed | {id_: task for id_, task in self.handled.items() if id_ not in listed}

    def keep(self, task: replies.Task) -> None:
        """Take the present state of a task that the user has acted on, without waiting for the next poll."""
        id_ = task["task"]
        self.handled = dict([*self.handled.items(), (id_, task)][-HANDLED_MAX:])
        self.tasks = [task if one["task"] == id_ else one for one in self.tasks]
        self.ready = [one for one in self.ready if one["id"] != id_ or not task.get("applied_in")]

    def items_of(self, row: replies.Row) -> list[replies.InboxItem]:
        """List the inbox items for which a session or task waits, the oldest first; an item stands for itself."""
        if "digest" in row:
            return [item for item in self.inbox if (item["node"], item["id"]) == (row["node"], row.get("id"))]
        ids = {row.get("session"), row.get("task"), row.get("terminal")} - {None}
        own = (
            item
            for item in self.inbox
            if item["node"] == row["node"] and not ids.isdisjoint((item["session"], item["task"]))
        )
        return [item for item in own if item["kind"] in ("permission", "question", "task")]

    def waiting(self) -> int:
        """Count the inbox items, the jobs to accept and the results to apply."""
        return len(self.inbox) + len(self.ready)

    def held(self) -> str:
        """Return the word for the bottom line: ``HELD``, with the project if only some are; empty if tasks start."""
        if any(one["scope"] in ("fleet", "machine") for one in self.holds):
            return "HELD"
        projects = sorted({one["project"] for one in self.holds if one["scope"] == "project"})
        return "" if not projects else f"HELD {projects[0][:12]}" + f" +{len(projects) - 1}" * (len(projects) > 1)

    def machine_name(self, row: replies.Row | replies.Peer) -> str:
        """Return the name of a row's machine, with its suffix and state only if another machine has the same name."""
        return machine_label(row, self._machines())

    def unheard_note(self, names: Sequence[str], what: str) -> str:
        """Say which machines did not answer, told from their namesakes."""
        return unheard_note(absent_labels(names, self._machines()), what)

    def _machines(self) -> list[replies.Peer | Any]:
        return [{"node": self.me["id"], "name": self.me["name"], "state": "live"}, *self.peers]


def read_state(home: Home) -> FleetState:
    """Ask the node for the first picture, without waiting for any other machine.

    Raises:
        NotRunning: No node runs on this home.
        Refused: The node is of another version.
    """
    refuse_other_version(home)
    status = call(home, replies.STATUS, _STATUS_ARGS)
    state = FleetState(
        dict(status["node"]),
        call(home, replies.FLEET, {"all": True, "own": True}),
        call(home, replies.INBOX, INBOX_ARGS),
        call(home, replies.TASKS, _TASKS_ARGS),
        call(home, replies.PEERS),
    )
    state.take_status(status)
    brief: Any = call(home, "fleet.holds", HOLD_ARGS)
    state.holds = brief["holds"]
    return state


async def run_watch(
    client: NodeClient, operation: Name[Reply], args: Mapping[str, object], take: Callable[[Reply | None], None]
) -> None:
    """Pass on each list of a stream, and None whenever the stream has failed; it is opened again for ever."""
    while True:
        try:
            async with client.open(operation, {**args, "watch": True}) as exchange:
                async for event, _ in exchange.events():
                    if event.get("kind") == operation:
                        take(event[str(operation)])
        except (MeshError, OSError):
            pass
        take(None)
        await asyncio.sleep(RETRY_S)


async def run_ready(client: NodeClient, state: FleetState, changed: Callable[[], None]) -> None:
    """Keep current what is ready. It may wait for other machines, so neither the first picture nor the poll does it."""
    while True:
        with suppress(MeshError, OSError):
            if (found := await client.call("ready")) != state.ready:
                state.ready = found
                changed()
        await asyncio.sleep(POLL_S)


async def run_poll(client: NodeClient, state: FleetState, polled: Callable[[], None]) -> None:
    """Keep tasks, machines, holds and warnings current; while the node is away, the last answers stay."""
    while True:
        await asyncio.sleep(POLL_S)
        try:
            state.tasks, state.peers = await client.call(replies.TASKS, _TASKS_ARGS), await client.call(replies.PEERS)
        except (MeshError, OSError):
            continue
        with suppress(MeshError, OSError):
            state.holds = (await client.call("fleet.holds", HOLD_ARGS))["holds"]
        with suppress(MeshError, OSError):
            state.take_status(await client.call(replies.STATUS, _STATUS_ARGS))
        polled()
