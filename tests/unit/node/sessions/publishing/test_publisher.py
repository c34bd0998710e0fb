"""Tests of the way from a hook event to a published record."""

from contextlib import closing
from types import SimpleNamespace

import trio

from mesh.base.clock import Now
from mesh.base.db import Database
from node.hooks.event import HookEvent
from node.sessions.publishing.publisher import ROUNDS_A_S, ROUNDS_BURST, SessionPublisher
from node.sessions.status.summary import body_untrusted
from node.sessions.transcripts import store
from node.sessions.watcher import Watcher


def clock():
    return Now(1_800_000_000_000 + round(1000 * trio.current_time()), trio.current_time())


async def test_a_new_status_is_published_without_delay_and_a_flood_is_combined(tmp_path, autojump_clock):
    sent = []

    async def publish(kind, key, body):
        sent.append((trio.current_time(), body_untrusted(body).status))

    members = SimpleNamespace(certificates=[])
    replica = SimpleNamespace(
        publish=publish, own_records=lambda kind: [], may=lambda role: True, wake=len, members_now=members
    )
    with closing(Database(tmp_path / "sessions.db", store.SCHEMA)) as database:
        watcher = Watcher(database, {}, 24, str, clock)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(SessionPublisher(replica, watcher, SimpleNamespace(seal=bytes), clock, list).run)
            for name in ["UserPromptSubmit", "Stop"] * 100 + ["PermissionRequest"]:
                watcher.observe(HookEvent("claude", name, "s", clock().wall_ms))
                await trio.sleep(0.01)
            await trio.sleep(1 / ROUNDS_A_S)
            nursery.cancel_scope.cancel()
    assert sent[:2] == [(0, "working"), (0.01, "your_turn")]
    assert sent[-1][1] == "needs_you"
    assert len(sent) <= ROUNDS_BURST + ROUNDS_A_S * trio.current_time()
