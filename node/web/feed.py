"""Server-sent events of ``/api/events``: each topic is read once for all listeners, and only while it has one."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import trio

from mesh.base.throttle import throttle
from node.base.supervisor import contained
from node.web.actions import with_item_actions, with_task_actions
from node.web.operations import Operations
from node.web.ports import Changes
from node.web.route import Send, sse
from node.web.tokens import RIGHTS

TOPICS = ("status", "sessions", "inbox", "tasks", "peers", "workers", "topology", "hold", "lessons", "jobs")
BACKLOG_MAX = 256
"""Events that wait for one listener; with more it is dropped, and gets all rows anew when it connects again."""
REFRESH_S = 10.0
"""Seconds after which a topic is read without a notification, and fields that only count time are sent."""
RETRY_S = 5.0
TASKS_MAX = 50
"""Finished tasks in the topic ``tasks``, the newest."""
WHOLE_BYTES = 1 << 20
"""Longest text of an inbox item that is fetched in full; a longer one stays cut, and cannot be allowed."""
_GAPS_S = {"tasks": 0.1, "peers": 1.0, "status": 2.0, "workers": 3.0, "lessons": 2.0, "jobs": 0.5}
_CLOCKS = frozenset({"age_s", "last_seen_s", "rtt_ms", "uptime_s", "unheard_s", "disk_free_mb"})
_KEYS = {
    "sessions": ("node", "agent", "session", "terminal"),
    "inbox": ("node", "id"),
    "tasks": ("task", "attempt"),
    "peers": ("node",),
    "workers": ("node",),
}


def _timeless(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _timeless(one) for name, one in value.items() if name not in _CLOCKS}
    return [_timeless(one) for one in value] if isinstance(value, list) else value


@dataclass(slots=True)
class Topic:
    """The state of one topic as its listeners have it: rows by their keys, or one object."""

    name: str
    sent: Any = None
    refreshed_s: float = 0.0
    rights: frozenset[str] = frozenset()
    """Rights of its listeners, if its rows depend on them."""

    @property
    def key(self) -> str:
        """Equal for the topics that listeners can share."""
        return " ".join([self.name, *sorted(self.rights)])

    def whole(self) -> bytes:
        """Return the event for a listener that has nothing yet."""
        return sse(
            self.name,
            {"reset": True, "put": list(self.sent.values()), "drop": [], "order": list(self.sent)}
            if self.name in _KEYS
            else self.sent,
        )

    def update(self, found: Any, now_s: float) -> bytes | None:
        """Take the present value, and return the event that tells the difference; None if there is none."""
        is_due = now_s - self.refreshed_s >= REFRESH_S
        if is_due or self.sent is None:
            self.refreshed_s = now_s

        def differs(old: object, new: object) -> bool:
            return old != new and (is_due or _timeless(old) != _timeless(new))

        before = self.sent
        if self.name not in _KEYS:
            self.sent = found if differs(before, found) else before
            return None if self.sent is before else self.whole()
        rows = {
            (key := "/".join(str(row.get(part) or "") for part in _KEYS[self.name])): {**row, "key": key}
            for row in found
        }
        self.sent = {key: row if differs((before or {}).get(key), row) else before[key] for key, row in rows.items()}
        if before is None:
            return self.whole()
        put = [row for key, row in self.sent.items() if row is not before.get(key)]
        order = None if list(rows) == list(before) else list(rows)
        return (
            None
            if not put and order is None
            else sse(
                self.name,
                {"reset": False, "put": put, "drop": [key for key in before if key not in rows], "order": order},
            )
        )


@dataclass(eq=False, slots=True)
class _Listener:
    topics: Collection[str]
    missing: set[str]
    post: trio.MemorySendChannel[bytes]
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)

    def tell(self, topic: str, event: bytes) -> None:
        is_ready = self.missing == {topic}
        self.missing.discard(topic)
        try:
            self.post.send_nowait(event + sse("ready", {}) if is_ready else event)
        except trio.WouldBlock:
            self.scope.cancel()


class Feed:
    """The topics and their listeners. It reads as a person does, so only a person may listen."""

    def __init__(self, operations: Operations, changes: Mapping[str, Changes]) -> None:
        self._operations = operations
        self._changes = changes
        self._listeners: set[_Listener] = set()
        self._topics: dict[str, tuple[Topic, trio.CancelScope]] = {}
        self._to_start, self._starts = trio.open_memory_channel[tuple[Topic, trio.CancelScope]](float("inf"))

    async def run(self) -> None:
        """Read the topics that have listeners, until cancelled."""
        async with trio.open_nursery() as nursery:
            async for topic, scope in self._starts:
                nursery.start_soon(self._run_topic, topic, scope)

    async def listen(self, topics: Sequence[str], send: Send, rights: Collection[str] = RIGHTS["page"]) -> None:
        """Send the events of some topics until cancelled; returns if the listener falls behind."""
        post, events = trio.open_memory_channel[bytes](BACKLOG_MAX)
        wanted = [Topic(name, rights=frozenset(rights if name == "inbox" else ())) for name in topics]
        keys = [topic.key for topic in wanted]
        listener = _Listener(keys, set(keys), post)
        self._listeners.add(listener)
        try:
            for topic in wanted:
                if topic.key not in self._topics:
                    self._topics[topic.key] = topic, trio.CancelScope()
                    self._to_start.send_nowait(self._topics[topic.key])
                elif (running := self._topics[topic.key][0]).sent is not None:
                    listener.tell(topic.key, running.whole())
            with listener.scope:
                async for event in events:
                    await send(
                        event
                        + b"".join(events.receive_nowait() for _ in range(events.statistics().current_buffer_used))
                    )
        finally:
            self._listeners.remove(listener)
            for name in self._topics.keys() - {name for other in self._listeners for name in other.topics}:
                self._topics.pop(name)[1].cancel()

    def _publish(self, topic: Topic, found: object) -> None:
        if self._topics.get(topic.key, (None,))[0] is topic and (event := topic.update(found, trio.current_time())):
            for listener in self._listeners:
                if topic.key in listener.topics:
                    listener.tell(topic.key, event)

    async def _run_topic(self, topic: Topic, scope: trio.CancelScope) -> None:
        with scope:
            while True:
                with contained(f"sending {topic.name} to the open pages"):
                    await self._follow(topic.name, topic.rights, partial(self._publish, topic))
                await trio.sleep(RETRY_S)

    async def _follow(self, name: str, rights: Collection[str], publish: Callable[[object], None]) -> None:
        run = partial(self._operations.run, pids=())

        def of_watch(event: Mapping[str, Any]) -> None:
            if event["kind"] == "fleet":
                publish(event["fleet"])
            elif event["kind"] == "inbox":
                publish([with_item_actions(row, rights) for row in event["inbox"]])

        async def tasks() -> object:
            return [with_task_actions(row) for row in await run("tasks", {"finished_max": TASKS_MAX, "fold": True})]

        if name == "sessions":
            await run("fleet", {"watch": True, "table": True}, on_event=of_watch)
        elif name == "inbox":
            await run("inbox", {"watch": True, "whole_bytes": WHOLE_BYTES, "unseen": True}, on_event=of_watch)
        elif name in ("lessons", "jobs"):
            with self._changes[name]() as changes:
                for number in range(1 << 62):
                    publish({"change": number})
                    await throttle(_GAPS_S[name])
                    await changes.receive()
        elif name == "status":
            await self._poll(name, partial(run, name, {"project_names": True}), publish)
        else:
            # Only `peers` takes the argument.
            read = partial(run, "fleet.holds" if name == "hold" else name, {"load": True})
            await self._poll(name, tasks if name == "tasks" else read, publish)

    async def _poll(self, name: str, read: Callable[[], Awaitable[object]], publish: Callable[[object], None]) -> None:
        wait_s = REFRESH_S
        with self._changes[name]() as changes:
            while True:
                publish(await read())
                await throttle(_GAPS_S.get(name, 0.25))
                with trio.move_on_after(wait_s) as waited:
                    await changes.receive()
                # A task's result is stored shortly after its last state, without a notification.
                wait_s = min(2 * wait_s, REFRESH_S) if waited.cancelled_caught or name != "tasks" else 0.5
