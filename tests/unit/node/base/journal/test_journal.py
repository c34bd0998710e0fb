"""The journal: order, bounds, secrets, a full disk and a killed process."""

from __future__ import annotations

import signal
import subprocess
import sys
from contextlib import closing

import apsw
import pytest
import trio

from mesh.base.db import Database, StorageFull
from mesh.base.errors import Damaged
from node.base.journal import journal as journal_module
from node.base.journal import store
from node.base.journal.events import EVENTS, TEXT_BYTES_MAX, stored
from node.base.journal.journal import KEPT_MS, PAGE_ROWS, Journal, open_journal
from node.base.messages.tasks import STATES
from tests.process.nodes import ROOT
from tests.support.fakes.overlays import Clock, until

TOKEN = "ghp_" + "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7cF0hL3oR6"


@pytest.fixture
def database(tmp_path):
    with closing(Database(tmp_path / "journal.db", store.SCHEMA)) as opened:
        yield opened


async def numbers(journal, since_ms=0, *, into=None):
    found = [] if into is None else into

    async def send(entries):
        found.extend(entry.fields["n"] for entry in entries)

    await journal.read(since_ms, send, follow=into is not None)
    return found


def test_every_state_of_a_task_has_an_event():
    assert [event for event in EVENTS if event.startswith("task.")] == [f"task.{state}" for state in STATES]


async def test_recorded_and_committed_events_keep_their_order_and_are_written_at_the_end(database):
    async with open_journal(database, Clock()) as journal:
        journal.record("inbox.asked", n=1)
        await journal.commit("inbox.answered", n=2)
        journal.record("session.ended", n=3)
    assert await numbers(Journal(database, Clock())) == [1, 2, 3]
    with (
        pytest.raises(apsw.ConstraintError, match="append-only"),
        closing(apsw.Connection(str(database.path))) as other,
    ):
        other.execute("UPDATE events SET event = 'x'")


async def test_a_follower_gets_every_row_once(database):
    found: list[int] = []
    async with open_journal(database, Clock()) as journal, trio.open_nursery() as nursery:
        for n in range(3 * PAGE_ROWS):
            journal.record("gate.decided", n=n)
            if n == PAGE_ROWS + 7:
                nursery.start_soon(lambda: numbers(journal, into=found))
            await trio.lowlevel.checkpoint()
        await until(lambda: len(found) >= 3 * PAGE_ROWS)
        nursery.cancel_scope.cancel()
    assert found == list(range(3 * PAGE_ROWS))


async def test_since_selects_by_time_also_after_the_clock_was_set_back(database):
    clock = Clock()
    journal, since_ms = Journal(database, clock), clock().wall_ms
    for n, hours in enumerate((-5, 3, -2, 1)):
        clock.shift_ms = hours * 3_600_000
        journal.record("rule.added", n=n, by="ana" if n else "ben")
    assert await numbers(journal, since_ms) == [1, 3]
    assert [entry.fields["n"] for entry in journal.latest("rule.added", limit=9, by="ana")] == [1, 3, 2]


async def test_old_rows_and_rows_beyond_the_limit_are_deleted(database, monkeypatch):
    monkeypatch.setattr(journal_module, "ROWS_MAX", 2 * PAGE_ROWS)
    clock = Clock(-KEPT_MS - 60_000)
    journal = Journal(database, clock)
    for n in range(3 * PAGE_ROWS):
        journal.record("gate.decided", n=n)
    assert await numbers(journal) == list(range(PAGE_ROWS, 3 * PAGE_ROWS))
    clock.shift_ms += 3_600_000
    await journal.commit("rule.added", n=-1)
    async with open_journal(database, Clock()) as journal:
        await until(lambda: not journal.latest("gate.decided"))
        assert await numbers(journal) == [-1]


async def test_a_full_disk_refuses_a_commit_and_delays_other_events_up_to_a_limit(database, monkeypatch):
    monkeypatch.setattr(journal_module, "QUEUED_MAX", 50)
    journal = Journal(database, Clock())
    await database.write(lambda connection: connection.pragma("max_page_count", 1))
    for n in range(53):
        journal.record("gate.decided", n=n, subject="make all " * 100)
    with pytest.raises(StorageFull):
        await journal.commit("inbox.answered", n=-1)
    assert await numbers(journal) == []
    assert journal.latest("gate.decided")[0].fields["n"] == 49
    assert "cannot be written" in journal.warnings()[0]
    await database.write(lambda connection: connection.pragma("max_page_count", 100_000))
    assert await numbers(journal) == list(range(50))
    assert [warning.split()[0] for warning in journal.warnings()] == ["3"]


async def test_damage_that_appears_while_the_node_runs_is_an_error_of_the_reader_only(database):
    journal = Journal(database, Clock())
    await journal.commit("inbox.answered", n=1)
    await database.erase_deleted()  # Moves the rows from the log into the file.
    with database.path.open("r+b") as file:
        file.seek(4096)
        file.write(b"\xff" * (database.path.stat().st_size - 4096))
    assert journal.latest("inbox.answered") == []
    assert "is damaged" in journal.warnings()[0]
    with pytest.raises(Damaged):
        await numbers(journal)


def test_a_committed_event_survives_the_end_of_the_process(database):
    script = f"""
import os, pathlib, trio
from mesh.base.clock import read_clock
from mesh.base.db import Database
from node.base.journal import journal, store
async def main():
    await journal.Journal(Database(pathlib.Path({str(database.path)!r}), store.SCHEMA), read_clock).commit("inbox.answered", n=1)
    os.kill(os.getpid(), 9)
trio.run(main)
"""  # noqa: E501
    assert subprocess.run([sys.executable, "-c", script], cwd=ROOT, check=False).returncode == -signal.SIGKILL
    assert trio.run(numbers, Journal(database, Clock())) == [1]


@pytest.mark.parametrize("before", [0, TEXT_BYTES_MAX - 20])
def test_no_part_of_a_secret_is_stored_wherever_the_text_is_cut(before):
    text = stored({"because": [{"text": "x " * (before // 2) + TOKEN + " y" * 100_000}]})["because"][0]["text"]
    assert TOKEN[:9] not in text
    assert len(text.encode()) <= TEXT_BYTES_MAX


def test_values_that_json_or_utf_8_cannot_hold_are_replaced():
    assert stored({"a": "x\ud83d", "b": float("nan"), "c": [[[[1]]]], "d": True}) == {
        "a": "x?",
        "b": None,
        "c": [[None]],
        "d": True,
    }


async def test_no_row_has_a_secret(database):
    journal = Journal(database, Clock())
    await journal.commit("inbox.answered", n=f"push with {TOKEN}")
    (text,) = await numbers(journal)
    assert text.startswith("push with ")
    assert TOKEN not in text


async def test_a_write_that_is_cancelled_after_its_commit_is_not_repeated(database, monkeypatch):
    journal, write, scope = Journal(database, Clock()), database.write, trio.CancelScope()

    async def write_and_cancel(work):
        await write(work)
        scope.cancel()
        await trio.lowlevel.checkpoint()

    monkeypatch.setattr(database, "write", write_and_cancel)
    journal.record("inbox.asked", n=1)
    with scope:
        await journal.flush()
    assert await numbers(journal) == [1]
