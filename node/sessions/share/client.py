"""The asking end: fetches shared sessions and quotes from other machines for one command, and stores none of them."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

import trio

from mesh.base.codec import Malformed, Struct
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable, Usage
from mesh.base.names import NodeId, OwnerId, base32
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel, Channels, Directory, Member
from mesh.base.throttle import throttle
from node.base import replies
from node.base.messages.share import (
    REPEAT_S,
    SESSIONS_MAX,
    SHARE_MESSAGES,
    AskIndex,
    AskSessions,
    AwaitShares,
    Declined,
    Done,
    IndexAnswer,
    SharedSession,
)
from node.base.peers.asking import check_reachable, open_with_retries
from node.base.peers.purposes import PURPOSE_SHARE
from node.sessions.share.levels import shared_row_untrusted

MACHINES_MAX = 32
"""Machines of other people that are asked for sessions, linked ones first; further ones are left out."""
LIST_S = 1.0
"""Time for which ``fleet`` waits for other people's machines; the sessions of slower ones are left out."""
LIST_AGAIN_S, SILENT_S = 0.2, 30.0
"""The same for a machine that has just missed that time, and the seconds for which that counts."""
ANSWER_S = 40.0
"""Time limit for a question; then the machine is unreachable."""
CONFIRM_S = 3.0
"""Time for which ``share add|remove`` wait for other machines; slower ones are reported as pending."""
PAUSE_S = 0.2
"""Pause between two lists that are read from one machine."""
LOOK_S = 1.0
"""Seconds between two checks for further machines to watch."""

Rows = list["replies.Session"]


@dataclass(frozen=True, slots=True)
class ShareClient:
    """Asks other machines about shared projects.

    Attributes:
        sharing_people: Returns the other people who share anything; nobody else is asked for sessions.
    """

    directory: Directory
    channels: Channels
    sharing_people: Callable[[], Collection[OwnerId]]
    _silent_until_s: dict[NodeId, float] = field(default_factory=dict)

    async def sessions(self, is_wanted: Callable[[Member], bool] = lambda machine: True) -> tuple[Rows, list[Member]]:
        """Return the sessions that other people share with the owner, and the machines that gave no valid answer in
        time.
        """
        machines = self._sharing_machines(is_wanted)
        lists: dict[NodeId, Rows] = {}

        async def fetch(machine: Member) -> None:
            was_silent = trio.current_time() < self._silent_until_s.get(machine.node, -math.inf)
            with trio.move_on_after(LIST_AGAIN_S if was_silent else LIST_S) as waiting, suppress(MeshError):
                lists[machine.node] = await self._list(machine)
            if not waiting.cancelled_caught:
                self._silent_until_s.pop(machine.node, None)
            elif not was_silent:
                self._silent_until_s[machine.node] = trio.current_time() + SILENT_S

        async with trio.open_nursery() as nursery:
            for machine in machines:
                nursery.start_soon(fetch, machine)
        return [row for one in machines for row in lists.get(one.node, ())], [
            one for one in machines if one.node not in lists
        ]

    async def run_watch(
        self, lists: dict[str, Rows], is_wanted: Callable[[Member], bool], changed: Callable[[], None]
    ) -> None:
        """Keep the shared sessions current in ``lists``, by the ``node`` of their rows, until cancelled; a silent
        machine has none.
        """
        watched: set[str] = set()

        async def watch(machine: Member) -> None:
            with trio.move_on_after(3 * REPEAT_S) as scope, suppress(MeshError):
                async with self._open(machine, AskSessions(watch=True)) as channel:
                    while True:
                        show(base32(machine.node), await _receive_list(channel, machine))
                        scope.deadline = trio.current_time() + 3 * REPEAT_S
                        await throttle(PAUSE_S)
            show(base32(machine.node), [])
            await trio.sleep(REPEAT_S)
            watched.remove(base32(machine.node))

        def show(node: str, rows: Rows) -> None:
            if rows != lists.get(node, []):
                lists[node] = rows
                changed()

        async with trio.open_nursery() as nursery:
            while True:
                for machine in self._sharing_machines(is_wanted):
                    if base32(machine.node) not in watched and len(watched) < MACHINES_MAX:
                        watched.add(base32(machine.node))
                        nursery.start_soon(watch, machine)
                for node in lists.keys() - watched:
                    show(node, [])
                await trio.sleep(LOOK_S)

    async def ask(self, machine: Member, request: AskIndex) -> dict[str, Any]:
        """Ask the index of another machine.

        Raises:
            Unreachable: The machine is away, or does not answer.
            Usage, Refused, PeerFault: See :func:`read_reply`; also if it runs a version without such requests.
        """
        if not self.directory.me.is_reader:
            raise Refused("only a machine with the role member or viewer can ask another's index", reason="role")
        with trio.move_on_after(ANSWER_S):
            async with self._open(machine, request) as channel:
                return read_reply(await _receive(channel, machine), machine, request)
        raise Unreachable(f"{machine.label} did not answer in time")

    async def confirm(self, machines: Sequence[Member], change: AwaitShares) -> dict[NodeId, str]:
        """Wait until machines know of a change; returns ``confirmed`` or ``pending`` for each."""
        states = {machine.node: "pending" for machine in machines}

        async def wait(machine: Member) -> None:
            with trio.move_on_after(CONFIRM_S), suppress(Unreachable, PeerFault, Refused):
                async with self._open(machine, change) as channel:
                    if await _receive(channel, machine) == Done():
                        states[machine.node] = "confirmed"

        async with trio.open_nursery() as nursery:
            for machine in machines:
                nursery.start_soon(wait, machine)
        return states

    def _sharing_machines(self, is_wanted: Callable[[Member], bool]) -> list[Member]:
        people = self.sharing_people()
        members = self.directory.members() if people else []
        found = (
            one
            for one in members
            if one.owner in people and one.state == "live" and "member" in one.roles and is_wanted(one)
        )
        return sorted(found, key=lambda machine: not machine.linked)[:MACHINES_MAX]

    async def _list(self, machine: Member) -> Rows:
        async with self._open(machine, AskSessions(watch=False)) as channel:
            return await _receive_list(channel, machine)

    @asynccontextmanager
    async def _open(self, machine: Member, request: Struct) -> AsyncIterator[Channel]:
        check_reachable(machine)
        encoded = SHARE_MESSAGES.encode(request)
        async with open_with_retries(self.channels, machine.node, machine.name, PURPOSE_SHARE, encoded) as channel:
            yield channel


def read_reply(reply: object, machine: Member, request: AskIndex) -> dict[str, Any]:
    """Convert the reply of a machine to the fields of ``share index ask --json``.

    Raises:
        Usage: The user's own machine has no such index.
        Refused: Another person's machine has none that is shared, or a limit is reached.
        PeerFault: The search failed there, or the reply is invalid.
    """
    # Imported here, so that its patterns are not compiled at the node's start.
    from node.sessions.share.answer import answer_untrusted

    name, project = machine.name, request.project
    match reply:
        case IndexAnswer(data):
            with suppress(Malformed):
                return answer_untrusted(data, project, request.limit)
        case Declined("not_found") if machine.mine:
            raise Usage(
                f"the project {project} has no index on {name}", hint="run `share index build` in its repository there"
            )
        case Declined("not_found"):
            hint = f"{machine.owner_name} has to share the project, and to index it on that machine"
            raise Refused(f"{name} shares no index of that project with you", reason="not_found", hint=hint)
        case Declined("limit"):
            raise Refused(f"{name} has had too many requests from you", reason="limit", hint="try again in a minute")
        case Declined():
            raise PeerFault(f"{name} could not search its index", hint="the log of its node has the cause")
    raise PeerFault(f"{name} sent an invalid answer")


async def _receive(channel: Channel, machine: Member) -> object:
    """Receive one message; the reason with which the other machine closes the channel is its text, and is
    not repeated.
    """
    try:
        return SHARE_MESSAGES.decode_untrusted(await channel.receive() or b"", bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
    except Malformed:
        raise PeerFault(f"{machine.label} sent an invalid answer") from None
    except Unreachable:
        raise Unreachable(
            f"the connection to {machine.label} ended before its answer", hint="see hivemesh machine list"
        ) from None


async def _receive_list(channel: Channel, machine: Member) -> Rows:
    rows: Rows = []
    while (message := await _receive(channel, machine)) != Done():
        if not isinstance(message, SharedSession) or len(rows) == SESSIONS_MAX:
            raise PeerFault(f"{machine.label} sent no valid list of sessions")
        rows.append(shared_row_untrusted(message, machine))
        await trio.lowlevel.checkpoint()
    return rows
