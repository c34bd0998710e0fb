"""The gateway's use of one engine: submits tasks that arrive together as one array, and shares one listing of jobs
between all of them.
"""

from __future__ import annotations

import math
import os
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.errors import Refused, Unreachable
from node.base.system.open_at import open_file, read_file
from node.tasks.cluster.engine import Engine, EngineJob, JobKey
from node.tasks.cluster.slurm import Slurm
from node.tasks.cluster.ticket import find_ticket, job_command, names_in, reissue
from node.tasks.state.clusters import Cluster
from node.tasks.state.context import TaskContext

GATHER_S, GATHER_STEPS_S = 0.3, 3.0
"""Time for which a submission waits for a further task; longer for a job's steps, which arrive one after the other,
each with its tree.
"""
GATHER_S_MAX = 15.0
"""Longest wait of a submission while tasks keep arriving; later ones go into the next."""
ARRAY_MAX = 100
"""Tasks in one array; further ones go into the next."""
REST_S = 15.0
"""Time after a submission that the engine did not answer, or refused for a limit, in which none is tried."""
LIST_GAP_S = 2.0
"""Shortest time between two listings of a cluster's jobs."""
QUEUED = "queued"
"""File in a task's folder with the id of its job, once the engine has accepted it."""


@dataclass(slots=True, eq=False)
class _Request:
    folder: Path
    at: int
    limit_s: int
    is_done: bool = False
    fault: Refused | Unreachable | None = None


def queued_id(at: int) -> str:
    """Return the id of a task's job; empty if it is not known to be accepted."""
    text = read_file(at, QUEUED, 32).decode("ascii", "replace")
    return text if text.replace("_", "").isdecimal() else ""


def record_id(at: int, id_: str) -> None:
    """Record the id of a task's job; raises OSError."""
    with os.fdopen(open_file(at, QUEUED, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), "w") as file:
        file.write(id_)


def hidden_paths(context: TaskContext) -> list[str]:
    """List the files of the node's home that no job may see."""
    home = context.folder.parent
    # The settings may lie apart from the rest, and whoever can change them decides what runs here.
    paths = [
        home / "identity",
        home / "tasks.db",
        home / "run" / "control.sock",
        Path(context.settings.carry_folder or home / "carry").with_name("config.toml"),
    ]
    return sorted({*map(str, paths), *map(os.path.realpath, paths)})


class Gateway:
    """The way to one cluster.

    Attributes:
        cluster: Its settings.
        engine: Its scheduler.
    """

    def __init__(self, context: TaskContext, cluster: Cluster, engine: Engine | None = None) -> None:
        self.cluster = cluster
        self.engine = engine or Slurm(cluster, context.environment)
        self._entropy = context.entropy
        self._requests: list[_Request] = []
        self._submitting, self._listing = trio.Lock(), trio.Lock()
        self._jobs: dict[JobKey, EngineJob] | str = {}
        self._listed_s = self._gathered_s = -math.inf
        self._array_max = ARRAY_MAX
        self._rest = -math.inf, ""

    async def submit(self, folder: Path, at: int, limit_s: int, gather_s: float = GATHER_S) -> None:
        """Queue a job for the ticket in a folder, and record its id there; nothing if the ticket was taken or revoked.

        Without a recorded id there may be a job all the same. Submitting again is safe, since that takes the ticket
        from it.

        Raises:
            Refused, Unreachable: As the engine does.
        """
        request = _Request(folder, at, limit_s)
        self._requests.append(request)
        self._gathered_s = max(self._gathered_s, trio.current_time() + gather_s)
        try:
            async with self._submitting:
                while not request.is_done:
                    if trio.current_time() < self._rest[0]:
                        raise Unreachable(self._rest[1])
                    with trio.move_on_after(GATHER_S_MAX):
                        await trio.sleep(GATHER_S)
                        while trio.current_time() < self._gathered_s:  # noqa: ASYNC110 - each arrival moves the end
                            await trio.sleep_until(self._gathered_s)
                    others = [
                        one
                        for one in self._requests
                        if one is not request and not one.is_done and one.limit_s == limit_s
                    ]
                    await self._submit([request, *others][: self._array_max], limit_s)
        finally:
            self._requests.remove(request)
        if request.fault is not None:
            raise request.fault

    async def _submit(self, requests: list[_Request], limit_s: int) -> None:
        name = f"hivemesh-{self._entropy(8).hex()}"
        members: list[_Request] = []
        for one in requests:
            try:
                ticket = find_ticket(names_in(one.at))
                one.is_done = ticket is None or not reissue(one.at, ticket.key, (name, len(members)))
            except OSError as error:
                one.is_done, one.fault = True, Unreachable(f"the task's folder cannot be written: {error.strerror}")
            members += [] if one.is_done else [one]
        for one in members:
            one.is_done = True  # Also if the task that submits for all is cancelled meanwhile.
        try:
            ids = (
                await self.engine.submit(
                    name, [job_command(one.folder, (name, index)) for index, one in enumerate(members)], limit_s
                )
                if members
                else []
            )
        except (Refused, Unreachable) as fault:
            self._failed(members, fault)
            return
        self._array_max = min(ARRAY_MAX, 2 * self._array_max)
        for one, id_ in zip(members, ids, strict=True):
            if one in self._requests:  # Otherwise its descriptor is closed.
                try:
                    record_id(one.at, id_)
                except OSError as error:
                    one.fault = Refused(f"the task's folder cannot be written: {error.strerror}", reason="cluster")

    def _failed(self, members: list[_Request], fault: Refused | Unreachable) -> None:
        if isinstance(fault, Refused) and len(members) > 1:
            self._array_max = len(members) // 2  # The cluster may allow no arrays, or only smaller ones.
            for one in members:
                one.is_done = False
            return
        if isinstance(fault, Unreachable) or fault.reason == "limit":
            self._rest, fault = (trio.current_time() + REST_S, fault.message), Unreachable(fault.message)
        for one in members:
            one.fault = fault

    async def job(self, key: JobKey, since_s: float) -> EngineJob | None:
        """Find a job in a listing that began after a time on trio's clock; raises Unreachable."""
        async with self._listing:
            if self._listed_s <= since_s:
                await trio.sleep_until(self._listed_s + LIST_GAP_S)
                began_s = trio.current_time()
                try:
                    self._jobs = await self.engine.jobs()
                except (Refused, Unreachable) as fault:
                    self._jobs = fault.message
                self._listed_s = began_s
        if isinstance(self._jobs, str):
            raise Unreachable(self._jobs)
        return self._jobs.get(key)
