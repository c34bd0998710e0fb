"""Serves the requests of moves, from this machine and from others, and finishes those that a broken link or a crash has
left.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TypeVar

import trio

from mesh.base.codec import Struct
from mesh.base.errors import BAD_NAME, MeshError, OurFault, PeerFault, Refused, Unreachable, Usage
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Incoming
from node.base.agents.move_files import AgentFolders, is_uuid
from node.base.agents.registry import all_agents, title_of
from node.base.messages.move import MOVE_MESSAGES, Claim, Done, Expect, Locate, Location, Marked, Offer, Release
from node.base.messages.terminals import TerminalSpec
from node.base.peers.purposes import PURPOSE_MOVE
from node.base.peers.serving import listen, serve
from node.base.supervisor import run_supervised
from node.base.system.remove import remove_folder
from node.base.wakeup import Wakeup
from node.sessions.show.detail import NoSuchSession, pick
from node.tasks.apply.work_tree import remove_half_written
from node.terminals.host.transcripts import user_folder
from node.terminals.move import state
from node.terminals.move.context import MoveContext, Tell, sandboxed
from node.terminals.move.records import Key, Record
from node.terminals.move.remote import REPLY_S, Exchange, failure, open_exchange
from node.terminals.move.source import Source
from node.terminals.move.target import Target

KEPT_MS = 90 * 86_400_000
"""Age at which the record of a session without a transcript is deleted."""
FORGET_PERIOD_S = 86_400.0
RETRY_S = 1.0
RETRY_S_MAX = 10.0
"""Longest pause between two attempts to tell another machine of a mark or a claim."""

Reply = TypeVar("Reply")

_log = logging.getLogger(__name__)


def movable_folders(agent: str, folders: Sequence[Path]) -> AgentFolders:
    """Return the access to an agent's conversations; raises Refused if they cannot move."""
    able = {one.name: found for one in all_agents() if one.terminal and (found := one.terminal.movable(folders))}
    if agent not in able:
        raise Refused(f"only sessions of {' and '.join(map(title_of, able))} can move", reason="agent")
    return able[agent]


def _check_session(agent: str, session: str) -> None:
    movable_folders(agent, ())
    if not is_uuid(session):
        raise Usage(f"{session!r} is not the id of a session", reason=BAD_NAME, hint="see hivemesh fleet --all")


class Moves:
    """The moves of this machine, as source and as target."""

    def __init__(self, context: MoveContext) -> None:
        self.context = context
        self._source = Source(context)
        self._target = Target(context)
        self._changed = Wakeup()
        context.records.on_change = self._note_change
        self._note_change()

    def _note_change(self) -> None:
        records = self.context.records.all()
        moved = {one.key for one in records if one.custody.state in (state.AWAY, state.STORED)}
        self.context.watcher.note_moves(moved, {one.key: one.arrived_ms for one in records})
        self._changed.set()

    def moved_to(self, agent: str, session: str) -> str | None:
        """Name the machine that has a session, or is getting it; None if it may be resumed here."""
        record = self.context.records.get((agent, session))
        other = (
            record.custody.peer if record and not record.custody.writes else self._source.leaving.get((agent, session))
        )
        return None if other is None else self.context.name(other)

    def resume_options(self, agent: str, session: str) -> tuple[str, ...]:
        """Return the options with which a session resumes: default mode, once it has rows of another machine."""
        record = self.context.records.get((agent, session))
        if record is None or not record.arrived_ms:
            return ()
        folder = user_folder(self.context.tasks, TerminalSpec(agent, "", resume=session))
        return movable_folders(agent, [folder]).default_mode()

    async def ask(self, machine: NodeId, request: Struct, kind: type[Reply], tell: Tell) -> Reply:
        """Have a machine, which may be this one, carry out a request of this machine's user."""
        if machine == self.context.me:
            reply = await self._carry_out(request, machine, tell)
            assert isinstance(reply, kind)
            return reply
        async with open_exchange(self.context, machine, request) as exchange:
            return await exchange.reply(kind, float("inf") if isinstance(request, Release) else REPLY_S, tell)

    async def claim(self, key: Key) -> Record:
        """Take a person's word that this machine's copy goes on; the other machine is told as soon as it can be
        reached.
        """
        record = self.context.records.get(key)
        assert record is not None, "only a session that has moved is claimed"
        claimed = await self.context.records.advance(record, state.claim)
        self._source.stop_announcing(key)
        return claimed

    def locate(self, prefix: str) -> Location:
        """Say where a session is that this machine has or had.

        Raises:
            Usage: None, or several, have an id with this start.
            Refused: It cannot move.
        """
        context = self.context
        if any(one.sandboxed and one.session == prefix for one in context.terminals.local()):
            raise sandboxed()
        keys = [one.key for one in context.records.all() if one.session.startswith(prefix)]
        keys += [one.body.key for one in context.watcher.listed() if one.body.session.startswith(prefix)]
        row = pick(context.watcher.database.reader, prefix, [session for _, session in keys])
        key = (row.agent, row.session) if row else next(iter(keys), None)
        if key is None:
            raise NoSuchSession(f"no session has an id that starts with {prefix!r}")
        _check_session(*key)
        record = context.records.get(key) or Record(*key, context.me)
        return Location(
            *key,
            context.me if record.custody.writes else context.present(record.custody.peer),
            context.present(record.home),
        )

    async def _carry_out(self, request: object, sender: NodeId, tell: Tell) -> Struct:
        context = self.context
        if isinstance(request, Locate):
            context.terminals.check_machine(sender)
            place = self.locate(request.session)
            return replace(place, login=await context.login_of((place.agent, place.session)))
        if not isinstance(request, Expect | Release | Marked | Claim):
            raise PeerFault("this is no request")
        _check_session(request.agent, request.session)
        if isinstance(request, Expect):
            return await self._target.expect(request, sender)
        if isinstance(request, Marked):
            return await self._target.hear(request, sender)
        if isinstance(request, Release):
            try:
                return await self._source.release(request, sender, tell)
            finally:
                self._changed.set()
        record = context.records.get((request.agent, request.session))
        if record is not None and context.present(record.custody.peer) == sender:
            await context.records.advance(record, partial(state.concede, me=context.me, sender=record.custody.peer))
        return Done()

    async def run(self) -> None:
        """Serve other machines and finish open moves, until cancelled."""
        channels = self.context.tasks.channels
        listen(channels, PURPOSE_MOVE)
        await trio.to_thread.run_sync(remove_half_written, self.context.scratch)
        await remove_folder(self.context.scratch)  # What a crash left of transfers.
        await self._forget_old()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run_supervised, "moving sessions", self._run_forgetting)
            nursery.start_soon(run_supervised, "moving sessions", self._run_settling)
            await serve(channels, self.context.tasks.directory, PURPOSE_MOVE, self.serve)

    async def _run_forgetting(self) -> None:
        while True:
            await trio.sleep(FORGET_PERIOD_S)
            await self._forget_old()

    async def _forget_old(self) -> None:
        """Delete old records of sessions whose transcript is gone."""
        context = self.context
        for record in context.records.all():
            if not record.custody.unsettled and context.tasks.now_ms() - record.changed_ms > KEPT_MS:
                with suppress(OSError):
                    is_gone = (
                        await trio.to_thread.run_sync(context.agent_folders(record.agent).find, record.session) is None
                    )
                    if is_gone and record is context.records.get(record.key):
                        context.records.forget(record.key)

    async def serve(self, one: Incoming) -> None:
        """Answer the request of another machine."""
        exchange = Exchange(one.channel, self.context.name(one.channel.peer))
        reply = None
        async with trio.open_nursery() as nursery:
            reply = await self._reply_to(one, exchange, nursery)
            nursery.cancel_scope.cancel()
        if reply is None:
            one.channel.close_nowait("done")
        else:
            await exchange.send(reply)

    async def _reply_to(self, one: Incoming, exchange: Exchange, nursery: trio.Nursery) -> Struct:
        try:
            request = MOVE_MESSAGES.decode_untrusted(one.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
            if isinstance(request, Offer):
                return await self._target.receive(request, one.channel.peer, exchange)
            if isinstance(request, Release):
                nursery.start_soon(_cancel_at_close, exchange, nursery.cancel_scope)
            return await self._carry_out(request, one.channel.peer, exchange.tell)
        except MeshError as error:
            _log.info("a request of %s about a move failed: %s", exchange.name, error.message)
            return failure(error, self.context.name(self.context.me))
        except (OSError, trio.BrokenResourceError):
            _log.exception("a request of %s about a move failed", exchange.name)
            return failure(OurFault("the node failed", hint="see its log"), self.context.name(self.context.me))

    async def _run_settling(self) -> None:
        pause_s = RETRY_S
        while True:
            unsettled = [
                one
                for one in self.context.records.all()
                if one.custody.unsettled and one.key not in self._source.leaving
            ]
            for record in unsettled:
                try:
                    await self._settle(record.key)
                except MeshError as error:
                    _log.log(
                        logging.DEBUG if isinstance(error, Unreachable) else logging.WARNING,
                        "the move of %s stays open: %s",
                        record.session,
                        error.message,
                    )
            is_changed = await self._changed.wait(pause_s if unsettled else float("inf"))
            pause_s = RETRY_S if is_changed else min(1.5 * pause_s, RETRY_S_MAX)

    async def _settle(self, key: Key) -> None:
        context = self.context
        if (record := context.records.get(key)) is None or key in self._source.leaving:
            return
        if record.custody.state == state.MARKED:
            await self._source.finish(record)
        elif record.custody.state == state.DUE:
            await self._target.resume(record)
        elif record.custody.claimed:
            async with open_exchange(context, context.present(record.custody.peer), Claim(*key)) as exchange:
                await exchange.reply(Done, REPLY_S)
            await context.records.advance(
                context.records.get(key) or record, partial(state.claim_heard, peer=record.custody.peer)
            )


async def _cancel_at_close(exchange: Exchange, scope: trio.CancelScope) -> None:
    """Cancel a request when the machine that asked has gone."""
    with suppress(MeshError):
        await exchange.receive(float("inf"))
    scope.cancel()
