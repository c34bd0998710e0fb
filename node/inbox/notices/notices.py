"""Sends the notices of ``when`` lines, and keeps their failures for ``status``.

A notice is recorded before it is sent and never repeated, so a restart neither sends it again nor resets ``times``.
"""

from __future__ import annotations

import json
import logging
import os
import signal
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from subprocess import DEVNULL

import trio

from mesh.base.clock import Now
from mesh.base.errors import MeshError, OurFault
from mesh.base.throttle import throttle
from node.base import replies
from node.base.config.gate_rules import SESSION_ACTS, masked, parse_rule_untrusted
from node.base.config.project_names import names_of
from node.base.home.lock import write_note
from node.base.supervisor import contained
from node.base.system.files import read_plain
from node.base.wakeup import Wakeup
from node.inbox.notices import content
from node.inbox.notices.desktop import show_notification
from node.inbox.notices.post import post
from node.inbox.notices.triggers import ItemSchedule, Notice, Schedule, Sent, Trigger

COMMAND_S = 30.0
"""Seconds that a command may run; then it is killed."""
_SCRIPT = '(eval "unset HIVEMESH_RUN; $HIVEMESH_RUN"); exit $?'
"""The command is in no argument, because it may hold a secret. The outer shell stays its parent, so that the caller
check finds the mark in that shell's environment also where the command clears its own."""

WAITING_MAX = 64
"""Notices of one line that wait to be sent; further ones are dropped, with a warning."""
SENDING_MAX = 16
"""Notices that are sent at the same time, each of another line; further ones wait."""
PAUSE_S = 0.1
"""Shortest time between two looks at the sessions."""
SENT_BYTES_MAX = 4 << 20
"""Bytes of the file of sent notices; a larger or damaged one counts as empty."""
_DESKTOP = "when status=needs_you then=notify"

Changes = Callable[[], AbstractContextManager[trio.MemoryReceiveChannel[None]]]
_log = logging.getLogger(__name__)


async def run_command(command: str, environ: Mapping[str, str]) -> None:
    """Run a shell command in the user's home folder; its process group is killed when it ends, also on cancellation.

    Raises:
        OurFault: It did not end with exit code 0 in time.
    """
    try:
        process = await trio.lowlevel.open_process(
            ["/bin/sh", "-c", _SCRIPT],
            env={**environ, "HIVEMESH_RUN": command},
            cwd=environ.get("HOME") or "/",
            stdin=DEVNULL,
            stdout=DEVNULL,
            stderr=DEVNULL,
            start_new_session=True,
        )
    except OSError as error:
        raise OurFault(f"the command could not be started: {error.strerror}") from None
    except UnicodeEncodeError:
        raise OurFault(
            "the command could not be started: the node's locale lacks a character of it or of a variable"
        ) from None
    try:
        with trio.move_on_after(COMMAND_S) as limit:
            await process.wait()
    finally:
        with suppress(OSError):
            os.killpg(process.pid, signal.SIGKILL)
        with trio.CancelScope(shield=True):
            await process.wait()
    if limit.cancelled_caught:
        raise OurFault(f"the command was killed after {COMMAND_S:.0f} s")
    if process.returncode:
        raise OurFault(f"the command exited with {process.returncode}")


def sent_untrusted(data: bytes) -> dict[str, Sent]:
    """Read the file of sent notices."""
    try:
        return {key: Sent(int(since_ms), int(times)) for key, (since_ms, times) in json.loads(data).items()}
    except (ValueError, TypeError, AttributeError, OverflowError, RecursionError):
        return {}


class Notices:
    """The notices of this machine.

    Args:
        me: Id of this machine, as in the rows.
        path: File of sent notices.
        rows: Lists the sessions of all machines of the owner.
        say: Queues a text for a session here; called with agent, session and text.
        environ: Environment of the node.
        clock: Reads this machine's clocks.
    """

    def __init__(
        self,
        me: str,
        path: str,
        rows: Callable[[], list[replies.Session]],
        say: Callable[[str, str, str], Awaitable[object]],
        environ: Mapping[str, str],
        clock: Callable[[], Now],
        clones_of: Callable[[str], Sequence[str]] = names_of,
    ) -> None:
        self._clones_of = clones_of
        self._path, self._rows, self._say, self._environ, self._clock = path, rows, say, dict(environ), clock
        self._schedule = Schedule(me, sent_untrusted(read_plain(path, SENT_BYTES_MAX) or b""))
        self._item_schedule = ItemSchedule(self._schedule.sent)
        self._items: Callable[[], list[replies.InboxItem]] = list
        self._link: Callable[[], str] = str
        self._triggers: dict[str, tuple[int, Trigger]] = {}
        self._failures: dict[str, str] = {}
        self._queues: dict[str, list[Notice]] = {}
        self._dropped: Counter[str] = Counter()
        self._sending = trio.CapacityLimiter(SENDING_MAX)
        self._changed = Wakeup()
        self._acts: list[Callable[[Notice], Awaitable[None]]] = []
        self._has_act = trio.Event()
        self._pushed: Sequence[Trigger] = ()
        self._push: Callable[[Notice], None] = lambda notice: None

    def push_by(self, triggers: Sequence[Trigger], push: Callable[[Notice], None]) -> None:
        """Set the conditions of Web Push, which are not among the rules, and the function that takes their notices."""
        self._pushed, self._push = triggers, push
        self._changed.set()

    def act_by(self, act: Callable[[Notice], Awaitable[None]]) -> None:
        """Set the function that carries out the lines which act on a session; they wait for it. It raises
        ``MeshError``.
        """
        self._acts.append(act)
        self._has_act.set()

    def follow_inbox(self, items: Callable[[], list[replies.InboxItem]], link: Callable[[], str]) -> None:
        """Set the sources of the inbox's rows, and of the address that a tap on a notice opens, which may be empty and
        holds no token.
        """
        self._items, self._link = items, link
        self._changed.set()

    def has_line(self, id_: str) -> bool:
        """Return whether a ``when`` line with some :attr:`Trigger.id` is in force."""
        return id_ in self._triggers

    async def announce(self, event: str, text: str, *, desktop: bool) -> None:
        """Send a sentence of the node to the desktop, and to the webhooks and topics of the lines that are for all
        sessions.
        """
        general = (
            one
            for _, one in self._triggers.values()
            if one.kind in ("webhook", "ntfy")
            and not one.pairs.keys() & {"project", "branch", "agent", "role", "inbox"}
        )
        targets = {one.pairs["then"]: one for one in general}
        async with trio.open_nursery() as nursery:
            for trigger in (*targets.values(), *([Trigger(parse_rule_untrusted(_DESKTOP))] if desktop else ())):
                nursery.start_soon(self._announce, Notice(trigger, {"announced": event, "text": text}))

    async def _announce(self, notice: Notice) -> None:
        self._note(notice.trigger, await self._send(notice))

    def use(self, lines: Iterable[str]) -> None:
        """Follow the ``when`` lines among the valid lines of the setting ``rules`` from now on."""
        found = [
            (number, Trigger(rule, self._clones_of))
            for number, rule in enumerate(map(parse_rule_untrusted, lines), 1)
            if rule.action == "when"
        ]
        self._triggers = {trigger.id: (number, trigger) for number, trigger in found}
        self._failures = {key: why for key, why in self._failures.items() if key in self._triggers}
        self._changed.set()

    def warnings(self) -> tuple[str, ...]:
        """Name the lines whose last notice failed."""
        failed = ((*self._triggers[key], why) for key, why in self._failures.items() if key in self._triggers)
        return tuple(
            f"the last notification of rule {number} ({trigger.kind}) failed: {why}" for number, trigger, why in failed
        )

    async def test(self, name: str) -> list[dict[str, object]]:
        """Send a test notice from the machine of this name to each target that is no session; without one, to the
        desktop.
        """
        lines: list[tuple[int | None, Trigger]] = [
            line for line in self._triggers.values() if line[1].kind not in ("say", *SESSION_ACTS)
        ]
        lines = lines or [(None, Trigger(parse_rule_untrusted(_DESKTOP)))]
        errors: dict[str, str | None] = {}

        async def send(trigger: Trigger) -> None:
            errors[trigger.pairs["then"]] = await self._send(Notice(trigger, {"name": name}))

        async with trio.open_nursery() as nursery:
            for trigger in {trigger.pairs["then"]: trigger for _, trigger in lines}.values():
                nursery.start_soon(send, trigger)
        found: list[dict[str, object]] = []
        for number, trigger in lines:
            self._note(trigger, error := errors[trigger.pairs["then"]])
            found.append(
                {
                    "number": number,
                    "rule": number and masked(trigger.line),
                    "kind": trigger.kind,
                    "sent": not error,
                    "error": error,
                }
            )
        return found

    async def try_line(self, line: str, name: str) -> str | None:
        """Send a test notice from the machine of this name by a line that need not be in force; returns the cause of a
        failure.
        """
        return await self._send(Notice(Trigger(parse_rule_untrusted(line)), {"name": name}))

    async def run(self, *sources: Changes) -> None:
        """Send notices until cancelled; each source reports that rows may have changed."""
        self._queues.clear()
        async with trio.open_nursery() as nursery:
            for source in sources:
                nursery.start_soon(self._run_waking, source)
            while True:
                if due := self._look():
                    self._save()
                for notice in due:
                    if notice.trigger in self._pushed:
                        self._push(notice)
                    else:
                        self._queue(notice, nursery)
                await throttle(PAUSE_S)
                await self._changed.wait(
                    max(0.0, min(self._schedule.next_s, self._item_schedule.next_s) - self._clock().steady_s)
                )

    def _look(self) -> list[Notice]:
        triggers = [*(trigger for _, trigger in self._triggers.values()), *self._pushed]
        of_items = [trigger for trigger in triggers if "inbox" in trigger.pairs]
        of_sessions = [trigger for trigger in triggers if "inbox" not in trigger.pairs]
        items, now = self._items() if of_items else [], self._clock()
        rows = self._rows() if of_sessions or items else []
        return self._schedule.look(of_sessions, rows, now) + self._item_schedule.look(
            of_items, items, rows, now.steady_s
        )

    async def _run_waking(self, source: Changes) -> None:
        with source() as changes:
            async for _ in changes:
                if self._triggers or self._pushed:
                    self._changed.set()

    def _save(self) -> None:
        try:
            write_note(self._path, json.dumps(self._schedule.sent))
        except OurFault as error:
            _log.warning("notifications may be repeated after a restart: %s", error.message)

    def _queue(self, notice: Notice, nursery: trio.Nursery) -> None:
        queue = self._queues.setdefault(notice.trigger.id, [])
        if not queue:
            nursery.start_soon(self._drain, notice.trigger, queue)
        if len(queue) < WAITING_MAX:
            queue.append(notice)
        else:
            self._dropped[notice.trigger.id] += 1

    async def _drain(self, trigger: Trigger, queue: list[Notice]) -> None:
        """Send the notices of one line in order, as long as the line exists."""
        while queue and trigger.id in self._triggers:
            with contained("notifications"):
                self._note(trigger, await self._send(queue[0]))
            del queue[0]
        del self._queues[trigger.id]
        if dropped := self._dropped.pop(trigger.id, 0):
            self._note(trigger, f"{dropped} were dropped, because {WAITING_MAX} were waiting")

    def _note(self, trigger: Trigger, error: str | None) -> None:
        if error is None:
            self._failures.pop(trigger.id, None)
        elif self._failures.get(trigger.id) != error:
            self._failures[trigger.id] = error
            _log.warning("a notification (%s) failed: %s", trigger.kind, error)

    async def _send(self, notice: Notice) -> str | None:
        """Send one notice; returns the cause of a failure."""
        kind, target = notice.trigger.kind, notice.trigger.target
        try:
            if kind in SESSION_ACTS:
                await self._has_act.wait()
                await self._acts[0](notice)
                return None
            async with self._sending:
                if kind == "webhook":
                    await post(target, content.webhook_body(notice, self._link()), "application/json")
                elif kind == "ntfy":
                    click = {"Click": link} if (link := self._link()) else {}
                    await post(
                        target,
                        content.outside_text(notice).encode(errors="replace"),
                        "text/plain; charset=utf-8",
                        click,
                    )
                elif kind == "run":
                    await run_command(target, self._environ | content.variables(notice))
                elif kind == "say":
                    await self._say(notice.row["agent"], str(notice.row["session"]), target)
                else:
                    await show_notification(self._environ, content.headline(notice), content.desktop_text(notice))
        except MeshError as error:
            return error.message
        return None
