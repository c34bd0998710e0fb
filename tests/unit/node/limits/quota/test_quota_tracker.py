"""Tests of the exchange of readings between machines, and of their effect on waiting tasks."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from mesh.base.codec import encode
from mesh.records.kinds import ACCEPTANCE
from mesh.replica.kind_watchers import KindWatchers
from node.base.agents.parts.extras import Report
from node.limits.quota.feature import QUOTA
from node.limits.quota.readings import QuotaBody, Reading
from node.limits.quota.state_file import QuotaFile
from node.limits.quota.tracker import QuotaSettings, QuotaTracker
from node.tasks.feature import TASKS
from tests.fuzz.targets.quota import NOW
from tests.support.fakes.overlays import until
from tests.support.fakes.plain_node import open_plain_node


async def test_a_record_that_arrives_before_its_group_key_brakes_once_the_key_is_there(tmp_path: Path):
    full = Reading(b"login", "claude", "5h", 91, NOW.wall_ms, NOW.wall_ms + 3_600_000)
    watchers, opened = KindWatchers(), dict[bytes, bytes]()
    replica: Any = SimpleNamespace(
        me=SimpleNamespace(node=b"me"),
        changes=watchers.watch,
        entries=lambda kind: [SimpleNamespace(author=b"mini", key=b"q", body=b"sealed")],
    )
    sealer: Any = SimpleNamespace(unseal=lambda body, author: opened.get(body))
    logins: Any = SimpleNamespace(of_tasks=lambda agent, folder=None: folder or b"login", here=lambda agent: {b"login"})
    journal: Any = SimpleNamespace(record=lambda event, **fields: None)
    tracker = QuotaTracker(
        QuotaFile(str(tmp_path / "quota.json")),
        logins,
        replica,
        sealer,
        journal,
        lambda: QuotaSettings({"5h": 90}, 1, "off"),
        lambda: NOW,
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(tracker.run)
        await trio.testing.wait_all_tasks_blocked()
        before = tracker.why_wait("claude")
        opened[b"sealed"] = encode(QuotaBody((full,)))
        watchers.wake({ACCEPTANCE})
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert (before, "91%" in tracker.why_wait("claude")) == ("", True)
    assert tracker.why_wait("claude", tmp_path) == "", "a task with another login goes on"


async def test_the_reset_of_a_used_up_quota_wakes_the_waiting_tasks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    async with open_plain_node(tmp_path, monkeypatch) as inside:
        tracker, brakes = inside.node.get(QUOTA), inside.node.get(TASKS).context.brakes
        now, waits = tracker.clock(), list[bool]()
        tracker.listeners.append(lambda: waits.append(bool(tracker.why_wait("claude"))))
        await tracker.take(
            "claude", tracker.logins.of_tasks("claude"), [Report("5h", 100, None, now.wall_ms + 3_600_000)]
        )
        await until(lambda: waits[-1:] == [True])

        woken = brakes.changed()
        tracker.clock = lambda: replace(now, wall_ms=now.wall_ms + 7_200_000, steady_s=now.steady_s + 7_200)
        tracker.wake()
        await until(lambda: not waits[-1])
        assert woken.is_set()
