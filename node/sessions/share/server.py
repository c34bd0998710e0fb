"""The sharing end: answers other machines with sessions and quotes, as far as the table of shares allows at that
moment.

Limits are per person and are applied before the table is read, so they reveal nothing about a project.
"""

from __future__ import annotations

import json
import logging
import sys
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import trio

from mesh.base.codec import Struct
from mesh.base.errors import PeerFault
from mesh.base.names import NodeId, OwnerId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel, Incoming, Member
from mesh.base.throttle import throttle
from mesh.overlay.dial_policy import TokenBucket
from mesh.records.kinds import SESSION
from mesh.replica.replica import Replica
from node.base.journal.journal import Journal
from node.base.messages.share import (
    ANSWER_BYTES_MAX,
    REPEAT_S,
    SHARE_MESSAGES,
    AskIndex,
    AskSessions,
    AwaitShares,
    Declined,
    Done,
    IndexAnswer,
)
from node.base.peers.rights import READ, may
from node.sessions.share.levels import shared_sessions
from node.sessions.share.table import RECORD_KINDS, ShareTable
from node.sessions.status.summary import SessionBody

SEARCH_S = 30
"""Time limit for one search; then its process ends, and the question has failed."""

_CODE = f"import sys; sys.path[:] = sys.argv[1:]; from node.sessions.share.search_process import main; main({SEARCH_S})"
_log = logging.getLogger(__name__)

OPEN_MAX = 16
"""Requests and watches of one person at the same time; a further one is refused."""
REQUESTS_BURST, REQUESTS_A_S = 200, 20.0
"""Requests of one person at once, and per second after those; further ones are refused."""
QUESTIONS_BURST, QUESTIONS_A_S = 30, 0.5
"""Questions of another person at once, and per second after those; further ones are refused."""
SEARCHES_MAX = 2
"""Searches at the same time, one of each person; further ones wait."""
REQUEST_S = 45.0
"""Time limit for a request, and for one list of a watch; then the channel is closed."""
WATCH_PAUSE_S = 0.25
"""Shortest time between two lists of a watch."""


async def search_index(index_dir: Path, request: AskIndex) -> IndexAnswer | Declined:
    """Answer a question. The cause of a failure goes to this machine's log only, because it may name paths."""
    argv = [sys.executable, "-I", "-c", _CODE, *filter(None, sys.path)]
    given = json.dumps([str(index_dir), request.project, request.question, request.limit, *request.also]).encode()
    try:
        done = await trio.run_process(argv, stdin=given, capture_stdout=True, capture_stderr=True, check=False)
    except OSError as error:
        _log.error("no process could be started to search an index: %s", error.strerror)
        return Declined("failed")
    cause = done.stderr.decode(errors="replace").strip().rpartition("\n")[2][:300]
    if done.returncode or len(done.stdout) > ANSWER_BYTES_MAX:
        _log.error("the search of the index of %r ended with code %d: %r", request.project, done.returncode, cause)
        return Declined("failed")
    if cause:
        _log.warning("the search of the index of %r reported: %r", request.project, cause)
    return IndexAnswer(done.stdout) if done.stdout else Declined("not_found")


class _Limits:
    """State of the limits of one person."""

    def __init__(self, now_s: float) -> None:
        self.open = 0
        self.requests = TokenBucket(REQUESTS_BURST, REQUESTS_A_S, now_s)
        self.questions = TokenBucket(QUESTIONS_BURST, QUESTIONS_A_S, now_s)
        self.searching = trio.Lock()


@dataclass(frozen=True, slots=True)
class ShareServer:
    """Answers the channels about shared projects.

    Attributes:
        sessions: Lists the sessions on this machine that are shared with another, the most recently active first.
        search: Answers a question from an index of this machine.
        wait_synced: Waits until this machine has the records of a linked one, which may include the end of a share.
        shares_index: Returns whether an index here is that of the repository which is shared with a machine under its
            name.
    """

    replica: Replica
    table: ShareTable
    journal: Journal
    sessions: Callable[[Member | None], Iterable[SessionBody]]
    search: Callable[[AskIndex], Awaitable[IndexAnswer | Declined]]
    wait_synced: Callable[[NodeId], Awaitable[None]]
    shares_index: Callable[[Member, str], Awaitable[bool]]
    _limits: dict[OwnerId, _Limits] = field(default_factory=dict)
    _searches: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(SEARCHES_MAX))

    async def serve(self, one: Incoming) -> None:
        """Answer one request, within the limits of its person."""
        asker = self.replica.member(one.channel.peer)
        if asker is None or not asker.is_in:
            one.channel.close_nowait("refused")
            return
        limits = self._limits.setdefault(asker.owner, _Limits(trio.current_time()))
        limits.open += 1
        try:
            with trio.move_on_after(REQUEST_S) as scope:
                if limits.open > OPEN_MAX or not limits.requests.take(trio.current_time()):
                    await _send(one.channel, Declined("limit"))
                else:
                    await self._answer_while_open(one, asker, scope)
            if scope.cancelled_caught:
                one.channel.close_nowait("refused")
        finally:
            limits.open -= 1

    async def _answer_while_open(self, one: Incoming, asker: Member, scope: trio.CancelScope) -> None:
        async def cancel_at_close() -> None:
            await one.channel.receive()
            scope.cancel()

        request = SHARE_MESSAGES.decode_untrusted(one.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cancel_at_close)
            if not asker.mine:
                await self.wait_synced(asker.node)
            if isinstance(request, AskSessions):
                await self._send_sessions(one.channel, request, scope)
            elif isinstance(request, AskIndex):
                await _send(one.channel, await self._ask(asker, request))
            elif isinstance(request, AwaitShares):
                with self.replica.changes(RECORD_KINDS) as changes:
                    while not self.table.has_records(asker.owner, request):
                        await changes.receive()
                await _send(one.channel, Done())
            else:
                raise PeerFault("the message is no request about a shared project")
            nursery.cancel_scope.cancel()

    async def _send_sessions(self, channel: Channel, request: AskSessions, scope: trio.CancelScope) -> None:
        """Send the list, and for a watch its changes; a change in another project sends nothing."""
        sent, due_s = None, 0.0
        with self.replica.changes({SESSION, *RECORD_KINDS}) as changes:
            while True:
                levels = self.table.levels_for(asker := self.replica.member(channel.peer))
                listed = shared_sessions(self.sessions(asker), levels) if levels else []
                if listed != sent or trio.current_time() >= due_s:
                    scope.deadline = trio.current_time() + REQUEST_S
                    await _send(channel, *listed, Done())
                    sent, due_s = listed, trio.current_time() + REPEAT_S
                if not request.watch:
                    return
                with trio.move_on_at(due_s):
                    await throttle(WATCH_PAUSE_S)
                    await changes.receive()

    async def _ask(self, asker: Member, request: AskIndex) -> IndexAnswer | Declined:
        limits = self._limits[asker.owner]
        if not asker.mine and not limits.questions.take(trio.current_time()):
            return Declined("limit")
        if not self._may_ask(asker.node, request.project):
            return Declined("not_found")
        async with limits.searching, self._searches:
            is_shared = partial(self.shares_index, asker, request.project)
            found = await self.search(request) if asker.mine or await is_shared() else Declined("not_found")
            # It was replaced meanwhile.
            if isinstance(found, IndexAnswer) and not asker.mine and not await is_shared():
                found = Declined("not_found")
        if not self._may_ask(asker.node, request.project):
            return Declined("not_found")
        if not asker.mine:
            outcome = found.reason if isinstance(found, Declined) else "answered"
            self.journal.record(
                "share.asked", project=request.project, person=asker.owner_name, machine=asker.name, outcome=outcome
            )
        return found

    def _may_ask(self, node: NodeId, project: str) -> bool:
        asker = self.replica.member(node)
        return (
            asker is not None
            and asker.is_in
            and (bool(may(READ, self.replica.me, asker)) or project in self.table.levels_for(asker))
        )


async def _send(channel: Channel, *messages: Struct) -> None:
    for message in messages:
        await channel.send(SHARE_MESSAGES.encode(message))
