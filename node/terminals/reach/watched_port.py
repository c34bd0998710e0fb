"""``run --watch --port``: one local port that leads to the server of whichever run is the current one."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack
from typing import Any

import trio

from mesh.base.errors import Refused
from node.base.operations.call import Call
from node.base.operations.server import HandlerOf
from node.tasks.feature import TASKS
from node.tasks.state.task import Task
from node.terminals.reach import loopback
from node.terminals.reach.handlers import ReachHandlers
from node.terminals.reach.remote import open_plain_nursery

SERVER_START_S = 30.0
"""Time for which a connection waits for the server of a running task; then it is reset."""


async def with_port(reach: ReachHandlers, watch: HandlerOf[None], call: Call) -> None:
    """Add the port to the operation ``run.watch``. Between two runs, connections wait in the listener's backlog."""
    port = call.optional_integer("port", low=1, high=65535)
    if port is None:
        return await watch(call)
    listeners = loopback.listen(call.optional_integer("local_port", low=1, high=65535) or port, or_any=True)
    current, listening = trio.CancelScope(), trio.Lock()
    # Sent apart from the forwarding, whose cancellation must not cut an event in half.
    post, notes = trio.open_memory_channel[Mapping[str, object]](0)

    async def send_notes() -> None:
        async for note in notes:
            await call.event(note)

    async def forward(task: Task, scope: trio.CancelScope) -> None:
        try:
            with scope:
                async with listening:
                    await reach.wait_until_running(Call(call.operation, {}), task)
                    await reach.forward(listeners, task, port, post.send, patience_s=SERVER_START_S)
        except Refused as refusal:
            if refusal.reason != "ended":
                raise

    async def on_event(event: Mapping[str, Any]) -> None:
        nonlocal current
        if event["kind"] == "changed":
            current.cancel()  # A page that is reloaded now must not come from the old files.
        elif event["kind"] == "parts":
            current = trio.CancelScope()
            nursery.start_soon(forward, reach.node.get(TASKS).task(event["parts"][0]["task"]["task"]), current)
            await call.event({"kind": "port", "port": port, "local_port": listeners[0].socket.getsockname()[1]})
        await call.pass_on(event)

    with ExitStack() as stack:
        for listener in listeners:
            stack.enter_context(listener.socket)
        async with open_plain_nursery() as nursery:
            nursery.start_soon(send_notes)
            await watch(Call(call.operation, call.args, on_event=on_event))
    raise AssertionError("a watch ends only with an error or a cancellation")
