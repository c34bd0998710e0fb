"""A year of history, written straight into the files of a home whose node is not running."""

from __future__ import annotations

import dataclasses
import json
import random
import uuid
from contextlib import closing
from itertools import islice
from pathlib import Path

from mesh.base.db import Connection, Database
from mesh.base.names import NodeId, TaskId
from node.base.home.paths import Home
from node.base.journal import store as journal_store
from node.base.messages.tasks import KIND_RUN, TaskSpec
from node.limits.spend import store as spend_store
from node.limits.spend.periods import Calendar
from node.sessions.transcripts.token_usage import SLOT_MS
from node.tasks.state import store as task_store
from node.tasks.state.task import REQUESTED, WORKED, Key, Task, folder_name, with_end, with_state
from tests.support.fakes.journals import history
from tests.support.fakes.transcripts import Claude, claude_usage

DAY_MS = 86_400_000
YEAR_MS = 365 * DAY_MS
OTHERS = [NodeId(bytes([number]) * 16) for number in range(1, 8)]


def write_events(home: Home, count: int, now_ms: int, span_ms: int = YEAR_MS) -> None:
    """Add rows to the journal, evenly over a time: a thousand of the usual kinds, repeated with other ids."""
    status = {
        "agent": "claude",
        "session": "ID",
        "project": "acme",
        "status": "working",
        "since": None,
        "source": "hook",
        "waiting_for": None,
        "health": [],
        "pid": 1,
        "hooks_only": False,
    }
    ended = {
        "task": "ID",
        "project": "acme",
        "attempt": 1,
        "side": REQUESTED,
        "requester": "laptop",
        "worker": "mini",
        "exit_code": 0,
        "reason": None,
    }
    kinds = [
        (one.event, {**one.fields, "decision": f"ID{one.fields['decision'][:8]}"})
        for one in islice(history(400, 0, 0), 400)
    ]
    kinds += [("session.status", status), ("session.ended", status | {"status": "ended"})] * 150 + [
        (f"task.{state}", ended) for state in ("queued", "running", "done")
    ] * 100

    def write(connection: Connection) -> None:
        connection.execute(
            "CREATE TEMP TABLE kinds(number INTEGER PRIMARY KEY, event, fields); PRAGMA cache_size=-200000"
        )
        connection.executemany(
            "INSERT INTO kinds VALUES(?, ?, ?)",
            [(at, event, json.dumps(fields, separators=(",", ":"))) for at, (event, fields) in enumerate(kinds)],
        )
        connection.execute(
            "WITH RECURSIVE numbers(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n + 1 < ?1) INSERT INTO "
            "events(at_ms, event, fields) "
            "SELECT ?2 + n * ?3 / ?1, event, replace(fields, 'ID', printf('%08x', n / 1000 * 2654435761 % "
            "4294967296)) FROM numbers CROSS JOIN kinds ON number = n % 1000",
            (count, now_ms - span_ms, span_ms),
        )

    with closing(Database(home.journal_db, journal_store.SCHEMA)) as database:
        database.write_now(write)


def ended_tasks(me: NodeId, count: int, now_ms: int) -> list[Task]:
    """Make ended commands of both sides, evenly over a year, oldest first."""
    chance, tasks = random.Random(1), []
    spec = TaskSpec(KIND_RUN, (b"pytest", b"-q", b"tests/test_cart.py"), "acme", bytes(16), 40 * "a", 3600)
    for number in range(count):
        at_ms, other, id_ = (
            now_ms - YEAR_MS + DAY_MS + number * (YEAR_MS - DAY_MS) // count,
            chance.choice(OTHERS),
            TaskId(chance.randbytes(16)),
        )
        key, worker = (Key(WORKED, other, id_, 1), me) if number % 2 else (Key(REQUESTED, me, id_, 1), other)
        task = with_state(
            with_state(Task(key, worker, spec, "queued", at_ms, offer=chance.randbytes(300)), "accepted", at_ms),
            "running",
            at_ms,
        )
        tasks.append(
            dataclasses.replace(
                with_end(task, "done" if number % 5 else "failed", at_ms + 500, exit_code=int(not number % 5)),
                started_ms=at_ms,
            )
        )
    return tasks


def write_tasks(home: Home, tasks: list[Task]) -> None:
    """Store tasks, each with a folder that has a file."""
    with closing(Database(home.tasks_db, task_store.SCHEMA)) as database:
        database.write_now(
            lambda connection: (
                connection.execute("PRAGMA cache_size=-200000"),
                task_store.put_tasks(connection, tasks),
            )
        )
    for task in tasks:
        (folder := home.tasks_dir / folder_name(task.key)).mkdir(0o700, parents=True)
        (folder / "lock").touch()


def write_spending(home: Home, entries: int, now_ms: int) -> None:
    """Add entries of seven other machines to the ledger, evenly over a year, in ten projects."""
    first, slots = (now_ms - YEAR_MS) // SLOT_MS, YEAR_MS // SLOT_MS
    rows = [
        (
            first + at * slots // entries,
            OTHERS[at % 7],
            10**6 + at // 70 * 7 + at % 7,
            "claude-sonnet-4-5",
            f"project-{at // 70 % 10}",
        )
        for at in range(entries)
    ]

    def write(connection: Connection) -> None:
        connection.executemany(
            "INSERT INTO sessions VALUES(?1, 'claude', printf('%036d', ?1))", {row[2:3] for row in rows}
        )
        connection.executemany("INSERT OR IGNORE INTO entries VALUES(?, ?, ?, ?, ?, 250000, 400000, 0, 0, 0, 0)", rows)
        spend_store.sum_all_days(connection, Calendar())

    with closing(Database(Path(home.data_dir, "spend.db"), spend_store.SCHEMA)) as database:
        database.write_now(write)


def write_transcripts(claude_dir: Path, count: int, now_ms: int) -> None:
    """Write sessions of five turns, evenly over a year."""
    for number in range(count):
        session = Claude(
            str(uuid.UUID(int=number)),
            f"/srv/project-{number % 10}",
            at_ms=now_ms - YEAR_MS + number * YEAR_MS // count,
        )
        for _ in range(5):
            session.prompt()
            session.result(session.call(usage=claude_usage(2000, 300, 30_000)))
            session.reply()
        session.write(claude_dir)
