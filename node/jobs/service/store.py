"""The tables of jobs in ``tasks.db``: each job with its deltas, outbox and tasks, and their encoding."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import reduce
from typing import Any, TypeVar, cast

import msgspec
from msgspec import Struct
from msgspec.structs import fields, replace

from mesh.base.db import Connection, Database
from node.base import replies
from node.jobs.branch.base import Base
from node.jobs.plan.plan import Plan
from node.jobs.state.actions import Action
from node.jobs.state.job import Job, Step
from node.jobs.state.stack import Stack
from node.tasks.state.store import IS_WATCHED

FORMAT = 1
"""Version of the stored state; a job with a higher one is left alone."""
LISTED_MAX = 50
"""Finished jobs that are listed without ``--all``, the newest."""
ALL_MAX = 2_000
"""Finished jobs that are listed with it."""

Json = dict[str, Any]
_Value = TypeVar("_Value")
_JOBS, _ACTIONS = msgspec.json.Decoder(Job), msgspec.json.Decoder(Action)
_STEP_LISTS = [one.name for one in fields(Step) if one.default_factory is not msgspec.NODEFAULT]
_ORIGINS = "SELECT id, origin FROM job"
_IS_DELTA = "id GLOB 'delta *'"
"""Deltas share the outbox's table. A new table would keep older versions from opening the database; this way they only
leave a job with deltas alone, as one that they cannot read.
"""
FIX_TAG = "pull request"
"""Tag of a job that fixes a pull request."""


class Delta(Struct, frozen=True):
    """One event's change.

    Attributes:
        job: The new state without its plan, and with only the steps, merges and log entries that are new or changed.
        dropped: Number of entries that have left the start of the log.
    """

    job: Job
    dropped: int


def delta_of(before: Job, job: Job) -> Delta | None:
    """Describe a change; None if it changes the plan or the list of steps, or takes a merge back."""
    merges, entries = len(before.landings), len(before.log)
    if (before.plan, list(before.steps), before.landings) != (job.plan, list(job.steps), job.landings[:merges]):
        return None
    dropped = next(count for count in range(entries + 1) if before.log[count:] == job.log[: entries - count])
    steps = {name: step for name, step in job.steps.items() if step != before.steps[name]}
    return Delta(
        replace(job, plan=Plan(), steps=steps, landings=job.landings[merges:], log=job.log[entries - dropped :]),
        dropped,
    )


def apply_delta(before: Job, delta: Delta) -> Job:
    """Return the state after a change."""
    return replace(
        delta.job,
        plan=before.plan,
        steps=before.steps | delta.job.steps,
        landings=before.landings + delta.job.landings,
        log=before.log[delta.dropped :] + delta.job.log,
    )


class UnreadableJob(ValueError):
    """A row is damaged, or of a newer version."""


class Origin(Struct, frozen=True, omit_defaults=True):
    """The facts of a job that its engine does not know.

    Attributes:
        anchor: Mark of the home in which it may run; a copy of that home has another.
        caller: Id of the agent that started it, or empty.
        address: Its session, if it did so by its tool; the writers of the steps can ask it.
        tag: Word of the part of the node that started it, such as ``idle``.
        given_to: The machine that runs it after ``--on``; this row then only keeps its base.
        given_by: The machine that has its repository; ``base`` then names a private one.
        approval: The question that a person must answer before a job of another machine starts.
        stack: Its pull requests, if it is delivered so.
        is_from_ref: Its base is a commit that was named, not the work tree.
        commands: The commands that its agent has chosen, as one line.
        is_unasked: The machine that gave it needed no approval.
        is_offline: The agent that started it has no internet.
    """

    base: Base
    anchor: str = ""
    caller: str = ""
    address: str = ""
    tag: str = ""
    given_to: str = ""
    given_by: str = ""
    approval: str = ""
    stack: Stack | None = None
    is_from_ref: bool = False
    commands: str = ""
    is_unasked: bool = False
    is_offline: bool = False


@dataclass(frozen=True, slots=True)
class Stored:
    """A job as it is on disk, after its ``deltas`` were applied."""

    origin: Origin
    body: bytes
    outbox: tuple[Action, ...] = ()
    is_closed: bool = False
    deltas: int = 0


@dataclass(frozen=True, slots=True)
class Change:
    """One transaction of a job.

    Attributes:
        summary: Its row in lists, which is shown even if the rest cannot be read.
        removed: Ids of the actions that leave the outbox.
        task: A task that is kept as long as the job is unfinished.
        ended_ms: Set once nothing is left to do.
        delta: Is stored in place of the whole row, which stays as it is.
    """

    id: str
    created_ms: int
    origin: Origin
    body: bytes
    summary: replies.Job
    added: Sequence[Action] = ()
    removed: Sequence[str] = ()
    task: str = ""
    ended_ms: int | None = None
    delta: Delta | None = None


def decode_job(body: bytes) -> Job:
    """Decode the state of a job; raises UnreadableJob."""
    return _decoded(_JOBS, body)


def copy_job(job: Job) -> Job:
    """Copy a job for the engine to change. The parts that grow with the steps are frozen values, and are shared."""
    rest = decode_job(msgspec.json.encode(replace(job, plan=Plan(), steps={}, landings=[], log=[])))
    steps = {
        name: replace(step, **{key: getattr(step, key).copy() for key in _STEP_LISTS})
        for name, step in job.steps.items()
    }
    return replace(rest, plan=job.plan, steps=steps, landings=job.landings.copy(), log=job.log.copy())


def _decoded(decoder: msgspec.json.Decoder[_Value], data: bytes) -> _Value:
    try:
        return decoder.decode(data)
    except (ValueError, RecursionError, msgspec.MsgspecError) as error:
        raise UnreadableJob(f"its stored state is damaged ({str(error)[:100]})") from None


def _origins(rows: Iterable[tuple[Any, ...]]) -> dict[str, Origin]:
    """Decode rows of id and origin, without the damaged ones."""
    found = {}
    for id_, origin in rows:
        with suppress(UnreadableJob):
            found[id_] = _decoded(msgspec.json.Decoder(Origin), origin)
    return found


def job_origins(connection: Connection) -> dict[str, str]:
    """Read the work trees of the jobs that are not damaged, by the jobs' ids."""
    return {id_: origin.base.top for id_, origin in _origins(connection.execute(_ORIGINS)).items()}


def given_jobs(connection: Connection) -> dict[str, Origin]:
    """Read the jobs that were given to other machines, by their ids."""
    return {id_: origin for id_, origin in _origins(connection.execute(_ORIGINS)).items() if origin.given_to}


def _put_row(connection: Connection, change: Change) -> None:
    encode = msgspec.json.encode
    connection.execute(
        "INSERT INTO job (id, created_ms, ended_ms, format, origin, summary, body) VALUES (?, ?, ?, ?, ?, ?, "
        "?) ON CONFLICT DO UPDATE SET"
        " ended_ms = excluded.ended_ms, format = excluded.format, origin = excluded.origin, "
        "summary = excluded.summary, body = excluded.body",
        (
            change.id,
            change.created_ms,
            change.ended_ms,
            FORMAT,
            encode(change.origin),
            encode(change.summary),
            change.body,
        ),
    )
    connection.execute(f"DELETE FROM job_action WHERE job = ? AND {_IS_DELTA}", (change.id,))


def _put(connection: Connection, change: Change) -> None:
    encode = msgspec.json.encode
    if change.delta is None:
        _put_row(connection, change)
    else:
        connection.execute(
            "INSERT INTO job_action SELECT ?1, 'delta ' || count(*), ?2"
            f" FROM job_action WHERE job = ?1 AND {_IS_DELTA}",
            (change.id, encode(change.delta)),
        )
    connection.executemany(
        "INSERT INTO job_action (job, id, body) VALUES (?, ?, ?)",
        [(change.id, one.id, encode(one)) for one in change.added],
    )
    connection.executemany(
        "DELETE FROM job_action WHERE job = ? AND id = ?", [(change.id, id_) for id_ in change.removed]
    )
    if change.task:
        connection.execute(
            "INSERT INTO job_task (task, job) VALUES (?, ?) ON CONFLICT DO NOTHING", (change.task, change.id)
        )


def _summary(id_: str, data: bytes) -> replies.Job:
    try:
        found = cast("replies.Job", msgspec.json.decode(data, type=Json))
    except (ValueError, RecursionError, msgspec.MsgspecError):
        found = {}
    return found | {"job": id_}


class JobStore:
    """Reads and writes jobs. A failure raises StorageFull, Damaged or OurFault, and then nothing was written."""

    def __init__(self, database: Database) -> None:
        self._database = database

    def _rows(self, query: str, *values: str | int) -> list[tuple[Any, ...]]:
        return self._database.read(lambda connection: connection.execute(query, values).fetchall())

    async def put(self, change: Change) -> None:
        """Write a job and the change of its outbox; returns once they are on disk."""
        await self._database.write(_put, change)

    async def abandon(self, id_: str, summary: replies.Job, now_ms: int) -> None:
        """Finish a job without its engine, for good."""

        def write(connection: Connection) -> None:
            connection.execute(
                "UPDATE job SET ended_ms = ?, summary = ?, body = x'' WHERE id = ?",
                (now_ms, msgspec.json.encode(summary), id_),
            )
            connection.execute("DELETE FROM job_action WHERE job = ?", (id_,))

        await self._database.write(write)

    async def delete(self, id_: str) -> None:
        """Delete a finished job."""
        await self._database.write(
            lambda connection: connection.execute(
                "DELETE FROM job WHERE id = ? AND ended_ms IS NOT NULL", (id_,)
            ).fetchall()
        )

    def get(self, id_: str) -> Stored:
        """Read a job with its outbox; raises UnreadableJob."""
        for format_, origin, body, ended_ms in self._rows(
            "SELECT format, origin, body, ended_ms FROM job WHERE id = ?", id_
        ):
            if format_ > FORMAT:
                raise UnreadableJob("a newer version of HiveMesh has stored it")
            if not body:
                raise UnreadableJob("it was given up")
            outbox = tuple(
                _decoded(_ACTIONS, data)
                for (data,) in self._rows(
                    f"SELECT body FROM job_action WHERE job = ? AND NOT {_IS_DELTA} ORDER BY rowid", id_
                )
            )
            deltas = [
                _decoded(msgspec.json.Decoder(Delta), data)
                for (data,) in self._rows(
                    f"SELECT body FROM job_action WHERE job = ? AND {_IS_DELTA} ORDER BY rowid", id_
                )
            ]
            state = msgspec.json.encode(reduce(apply_delta, deltas, decode_job(body))) if deltas else body
            return Stored(
                _decoded(msgspec.json.Decoder(Origin), origin), state, outbox, ended_ms is not None, len(deltas)
            )
        raise UnreadableJob("it has been deleted")

    def origin(self, id_: str) -> Origin | None:
        """Read a job's origin, also if it was given up; None if that is damaged."""
        return _origins(self._rows(f"{_ORIGINS} WHERE id = ?", id_)).get(id_)

    def find(self, prefix: str) -> list[str]:
        """List some ids with a prefix."""
        return [id_ for (id_,) in self._rows("SELECT id FROM job WHERE id >= ?1 AND id < ?1 || '{' LIMIT 5", prefix)]

    def unfinished(self) -> list[str]:
        """List the ids of the jobs with something left to do, oldest first."""
        return [id_ for (id_,) in self._rows("SELECT id FROM job WHERE ended_ms IS NULL ORDER BY created_ms")]

    def watched(self) -> list[str]:
        """List the ids of the jobs whose pull requests are watched."""
        return [id_ for (id_,) in self._rows(f"SELECT id FROM job WHERE {IS_WATCHED}")]

    def finished_before(self, before_ms: int) -> list[str]:
        """List the ids of the jobs that finished before a time."""
        return [id_ for (id_,) in self._rows("SELECT id FROM job WHERE ended_ms < ?", before_ms)]

    def created_since(self, since_ms: int, caller: str) -> list[str]:
        """List the jobs that were started at a time or later, and whose origin mentions an agent's id."""
        query = "SELECT id FROM job WHERE created_ms >= ? AND instr(origin, CAST(? AS BLOB))"
        return [id_ for (id_,) in self._rows(query, since_ms, caller)]

    def summary(self, id_: str) -> replies.Job:
        """Read a job's row of lists."""
        rows = self._rows("SELECT summary FROM job WHERE id = ?", id_)
        return _summary(id_, rows[0][0]) if rows else {"job": id_}

    def finished(self, count: int) -> list[replies.Job]:
        """Read the rows of the newest finished jobs."""
        return [
            _summary(*row)
            for row in self._rows(
                "SELECT id, summary FROM job WHERE ended_ms IS NOT NULL ORDER BY ended_ms DESC LIMIT ?", count
            )
        ]

    def tasks(self, id_: str) -> list[str]:
        """List the ids of a job's tasks."""
        return [task for (task,) in self._rows("SELECT task FROM job_task WHERE job = ?", id_)]
