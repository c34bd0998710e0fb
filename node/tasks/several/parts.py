"""The parts of a run on several machines, each an ordinary task, and the stream that merges their events."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import trio

from node.base.operations.call import Call
from node.tasks.handlers import TaskHandlers
from node.tasks.state.task import Key

SILENT_S_MAX = 30
"""Seconds that a machine may be unreachable before its part counts as missing, once no other part runs."""
PartEvent = tuple[int | None, Mapping[str, Any]]
"""An event with the number of its part, from 0; None for one about the whole run."""


@dataclass(frozen=True, slots=True)
class Part:
    """One machine's part of a run.

    Attributes:
        name: Name of the machine or cluster.
        shard: As in ``1/2``; None without ``--split``.
        why_not: The reason why it gets no task.
        label: The name for people, with a suffix beside a namesake.
    """

    name: str
    shard: str | None = None
    why_not: str = ""
    label: str = ""


class PartsFollower:
    """Follows tasks for one caller. An event of the kind ``part`` says to which of them the next events belong.

    Args:
        commands: Follows a single task.
        call: The caller.
        keys: The task of each part that has one.
    """

    def __init__(self, commands: TaskHandlers, call: Call, keys: Sequence[Key | None]) -> None:
        self._commands = commands
        self._call = call
        self._count = len(keys)
        self._keys = {number: key for number, key in enumerate(keys) if key is not None}
        self._ended: dict[int, object] = {}
        # The run on a single machine waits for it, as it does without --watch.
        self._may_give_up = len(keys) > 1

    async def follow(self, offsets: Sequence[int] = ()) -> list[object]:
        """Send events until each task has ended or its machine stays unreachable; returns the tasks as JSON."""
        post, events = trio.open_memory_channel[PartEvent](0)

        async def follow_one(number: int, key: Key) -> None:
            inner = Call(
                self._call.operation,
                self._call.args,
                pid=self._call.caller.pid,
                agent=self._call.agent,
                on_event=lambda event: post.send((number, event)),
            )
            self._ended[number] = await self._commands.progress.follow(inner, key, offsets[number] if offsets else 0)
            if len(self._ended) == len(self._keys):
                followers.cancel_scope.cancel()
            elif self._call.flag("fail_fast") and (await self._commands.tasks.wait_final(key)).state != "done":
                await self.cancel()

        async with trio.open_nursery() as nursery, post:
            nursery.start_soon(send_events, self._call, events)
            async with trio.open_nursery() as followers:
                for number, key in self._keys.items():
                    followers.start_soon(follow_one, number, key)
                followers.start_soon(self._take_signals)
                await self._wait_for_silence()
                followers.cancel_scope.cancel()
        await self._tell_differences()
        return self.tasks_json()

    async def _tell_differences(self) -> None:
        """Send a note if the parts of a split run did not start from the same files."""
        if not self._call.flag("split"):
            return
        tasks = {}
        for number, key in self._keys.items():
            if task := self._commands.tasks.context.store.get(key):
                tasks[f"{number + 1}/{self._count}"] = task
        if note := self._commands.progress.notes(self._call).of_parts(tasks):
            await self._call.note(note)

    def tasks_json(self) -> list[object]:
        """Return the task of each part as it is now, or None."""
        tasks = self._commands.tasks
        found: list[object] = [None] * self._count
        for number, key in self._keys.items():
            if number in self._ended:
                found[number] = self._ended[number]
            elif (task := tasks.context.store.get(key)) is not None:
                found[number] = tasks.json(task)
        return found

    @property
    def keys(self) -> list[Key]:
        """The tasks."""
        return list(self._keys.values())

    @property
    def is_running(self) -> bool:
        """True until the end of every task was sent."""
        return len(self._ended) < len(self._keys)

    async def cancel(self) -> None:
        """Cancel the tasks that have not ended."""
        self._may_give_up = True
        async with trio.open_nursery() as nursery:
            for number, key in self._keys.items():
                if number not in self._ended:
                    self._commands.progress.notifier.mark_seen(key)
                    nursery.start_soon(self._commands.tasks.cancel, key)

    async def _take_signals(self) -> None:
        async for word in self._call.signals:
            if word == "cancel":
                await self.cancel()

    async def _wait_for_silence(self) -> None:
        # Counted in steps, so that the time for which this machine slept does not count against the others.
        silent_s: Counter[int] = Counter()
        while True:
            await trio.sleep(1)
            running = self._keys.keys() - self._ended.keys()
            for number in running:
                if self._commands.tasks.progress(self._keys[number])["unheard_s"]:
                    silent_s[number] += 1
                else:
                    silent_s[number] = 0
            if self._may_give_up and all(silent_s[number] >= SILENT_S_MAX for number in running):
                return


async def send_events(call: Call, events: trio.MemoryReceiveChannel[PartEvent]) -> None:
    """Send the events of all parts. It is the one writer and ends with the channel: half an event breaks the stream."""
    current = None
    async for number, event in events:
        if number is not None and number != current:
            current = number
            await call.event({"kind": "part", "part": number})
        await call.pass_on(event)
