"""A worker gives up an agent's workspace only when its session and its tasks have ended."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import trio.testing

from node.base.operations.caller import CallingAgent, ProcessKey
from node.base.wakeup import Wakeup
from node.machines.space import ended_sessions
from node.machines.space.ended_sessions import EndedSessions
from tests.support.fakes.bare_node import IDLE


async def test_a_workspace_stays_while_its_session_or_a_task_in_it_runs(monkeypatch: Any) -> None:
    async def ask(channels: object, worker: bytes, purpose: object, messages: object, message: Any, _: object) -> None:
        told.append(message.caller)

    told: list[bytes] = []
    monkeypatch.setattr(ended_sessions, "ask", ask)
    monkeypatch.setattr(ended_sessions, "is_reachable", lambda _: True)
    monkeypatch.setattr(ended_sessions, "start_time", {50: 500}.get)
    pids = {b"alive": 50, b"busy": 51, b"ended": 52}
    sessions = {(b"mini", caller): CallingAgent(ProcessKey(pid, 500)) for caller, pid in pids.items()}
    task = SimpleNamespace(worker=b"mini", spec=SimpleNamespace(workspace=SimpleNamespace(caller=b"busy")))
    context = SimpleNamespace(
        space=SimpleNamespace(sessions=sessions, new_session=Wakeup()),
        store=SimpleNamespace(live=lambda _: [task]),
        now_ms=lambda: 0,
    )
    feature = SimpleNamespace(context=context, observe=lambda _: None)
    node: Any = SimpleNamespace(get=lambda _: feature, replica=SimpleNamespace(member=str), channels=None)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(EndedSessions(node, IDLE)._run)
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert told == [b"ended"]
