"""The inbox item about sessions that ran without the hook, and the version of an agent that obeyed."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from node.base.home.paths import find_home
from node.inbox.items.open_items import OpenItem
from node.machines.doctor.lapses.version import find_version
from node.machines.doctor.lapses.watch import LapseWatch
from node.sessions.status.conflicts_and_unguarded import MissedCall


class Machine:
    """Stands for the watcher and the inbox of a node.

    Attributes:
        missed: By session, the call that its hook has not seen.
        items: The open items.
    """

    def __init__(self, folder: Path) -> None:
        self.home = find_home(str(folder), {})
        self.missed: dict[str, MissedCall] = {}
        self.items: list[OpenItem] = []

    def listed(self) -> list[Any]:
        same = {"agent": "claude", "health": ["unguarded"], "no_hooks": "", "project": "shop", "cwd": "/shop"}
        same |= {"status": "working", "guarded_again": False}
        return [SimpleNamespace(body=SimpleNamespace(session=session, **same)) for session in self.missed]

    def missed_call(self, agent: str, session: str) -> MissedCall:
        return self.missed[session]

    def evidence(self, agent: str, session: str) -> None:
        return None

    def now_ms(self) -> int:
        return 60_000

    def add(self, item: OpenItem) -> bool:
        self.items.append(item)
        return True

    def expire(self, item: OpenItem, reason: str) -> None:
        self.items.remove(item)
        item.closed.set()

    @asynccontextmanager
    async def running(self) -> AsyncIterator[LapseWatch]:
        """Start the watch as after a restart of the node."""
        self.items = []
        watch = LapseWatch(self.home, self, self, lambda: pytest.fail("no version is looked for"))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch._run_looking)
            await wait_for(lambda: self.items)
            yield watch
            nursery.cancel_scope.cancel()


async def wait_for(is_true: Callable[[], object]) -> None:
    with trio.fail_after(30):
        while not is_true():  # noqa: ASYNC110
            await trio.sleep(0.005)


async def test_unguarded_sessions_leave_one_item_until_it_is_dismissed(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    machine.missed = {"first": MissedCall("a", 1_000, 1_100, 1_200), "second": MissedCall("b", 2_000, 2_100, 2_200)}
    async with machine.running() as watch:
        [item] = machine.items
        [warning] = watch.warnings()
    assert "ran unguarded" in warning
    assert warning.endswith(f"and in 1 more; to dismiss this: hivemesh deny {item.short_id}")

    known, machine.missed = machine.missed, {}
    async with machine.running() as watch:
        assert [again.short_id for again in machine.items] == [item.short_id]
        machine.missed = known
        await machine.items[0].dismiss()
        assert watch.warnings() == []
        await wait_for(lambda: not machine.items)

    machine.missed = known | {"later": MissedCall("c", 70_000, 70_100, 70_200)}
    async with machine.running() as watch:
        [warning] = watch.warnings()
    assert ("session later" in warning, " more" in warning) == (True, False)


async def test_a_call_that_still_runs_is_shown_but_not_stored(tmp_path: Path) -> None:
    """Its hook may only be slow."""
    machine = Machine(tmp_path)
    machine.missed = {"slow": MissedCall("", 1_000, 0, 1_200)}
    async with machine.running() as watch:
        assert "session slow" in watch.warnings()[0]

    machine.missed = {"other": MissedCall("a", 2_000, 2_100, 2_200)}
    async with machine.running() as watch:
        [warning] = watch.warnings()
    assert ("session other" in warning, " more" in warning) == (True, False)


async def test_the_version_is_the_last_one_in_the_transcript(tmp_path: Path) -> None:
    transcript = tmp_path / "session.jsonl"
    transcript.write_text('{"sessionId":"s","version":"2.1.1"}\n{"sessionId":"s","version":"2.1.20"}\n')
    assert await find_version("claude", str(transcript), "/no/claude") == "2.1.20"
    assert await find_version("claude", str(tmp_path / "gone"), "/no/claude") == ""


async def test_an_agent_whose_transcript_has_no_version_is_asked(tmp_path: Path) -> None:
    program = tmp_path / "gemini"
    assert await find_version("gemini", "", str(program)) == ""
    program.write_text('#!/bin/sh\n[ "$1" = --version ] && echo "gemini 0.31.2"\n')
    program.chmod(0o755)
    assert await find_version("gemini", "", str(program)) == "0.31.2"
