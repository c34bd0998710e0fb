"""Handlers of ``session move`` and ``terminal new --fork``, on the machine where they are typed: it finds the session,
and gives target and source their orders.
"""

from __future__ import annotations

import os
from dataclasses import dataclass

from mesh.base.errors import MeshError, Refused, Usage
from mesh.base.ids import find_by_id
from mesh.base.names import NodeId, base32
from node.base import replies
from node.base.agents.transcript import encodable
from node.base.features import Node
from node.base.messages.move import Arrived, Done, Expect, Locate, Location, Release
from node.base.operations.best_row import best_row
from node.base.operations.call import Call
from node.base.operations.questions import YES, Question, answers_of
from node.sessions.feature import FLEET
from node.tasks.requester.files.recipients import require_recipient
from node.tasks.state.terminal_spec import check_name
from node.terminals.feature import TERMINALS
from node.terminals.move.context import sandboxed
from node.terminals.move.service import Moves
from node.terminals.terminal import PREFIX_CHARS_MIN, NoSuchTerminal, matching

CHECKOUT_S = 1_800.0
"""Seconds for one git command that checks an arriving tree out."""
_STAYS = "the session stays where it is"


@dataclass(frozen=True, slots=True)
class MoveHandlers:
    """Handlers of ``session.move`` and ``terminal.new.fork``."""

    node: Node
    moves: Moves

    async def move(self, call: Call) -> object:
        """Move a session to ``node``, or with ``back`` to where it began; with ``here`` let this machine's
        copy go on.
        """
        text, named = call.text("session", bytes_max=256), call.optional_text("node", bytes_max=256)
        if (named is not None) + call.flag("back") + call.flag("here") != 1:
            raise Usage(
                "say where the session goes: a machine, --back or --here", hint="hivemesh session move SESSION MACHINE"
            )
        if call.flag("here"):
            return await self._claim(call, text)
        context = self.moves.context
        target = None if named is None else self.node.get(TERMINALS).find_machine(named).node
        place = await self._locate(call, text)
        target = target or context.present(place.home)
        if target == place.holder:
            where = "at home on" if named is None else "on"
            raise Usage(
                f"the session is already {where} {context.name(target)}", hint=f"hivemesh open {place.session[:13]}"
            )
        return await self._send(call, place, target, fork=False)

    async def fork(self, call: Call) -> object:
        """Open a copy of a session under a new id, here or on ``node``."""
        named = call.optional_text("node", bytes_max=256)
        target = self.moves.context.me if named is None else self.node.get(TERMINALS).find_machine(named).node
        return await self._send(call, await self._locate(call, call.text("session", bytes_max=256)), target, fork=True)

    async def _send(self, call: Call, place: Location, target: NodeId, *, fork: bool) -> dict[str, object]:
        context, tell, source = self.moves.context, call.note, NodeId(place.holder)
        move, key, name = (
            context.tasks.entropy(16),
            (place.agent, place.session),
            call.optional_text("name", bytes_max=256) or "",
        )
        if name:
            check_name(name)
        answers, yes = answers_of(call), call.flag("yes")
        if source == context.me:
            await require_recipient(context.tasks, target, None, answers)
        answers.stop_at_no(_STAYS)
        agreed = tuple(digest for digest, answer in answers.given.items() if answer.choice == YES)
        if target != source:
            expect = Expect(move, *key, source, fork, name, yes, call.flag("yes_executes"), place.login, agreed)
            await self.moves.ask(target, expect, Done, tell)
        arrived = await self.moves.ask(source, Release(move, *key, target, fork, name, yes, agreed), Arrived, tell)
        if not arrived.terminal:
            hint = f"hivemesh terminal new {context.name(target)} --resume {arrived.session}"
            raise MeshError(
                f"the session is on {context.name(target)} now, but has no terminal: {arrived.problem}", hint=hint
            )
        found = {
            "terminal": arrived.terminal,
            "node": base32(target),
            "name": context.name(target),
            "title": arrived.title,
        }
        return {
            **found,
            "agent": place.agent,
            "session": arrived.session or None,
            "from": context.name(source),
            "folder": os.fsdecode(arrived.folder),
        }

    def _guess(self, text: str) -> tuple[NodeId, str]:
        """Return a machine that has or had the session which a user names, and the start of its id."""
        terminals = self.node.get(TERMINALS)
        machine, _, prefix = encodable(text).strip().lower().rpartition(":")
        node = terminals.find_machine(machine).node if machine else None
        # A session that has moved has an ended terminal on each machine where it was.
        found = matching(prefix, [one for one in terminals.all() if node in (None, one.node)], terminals.context.me)
        if found:
            terminal = (
                min(found, key=lambda one: not one.alive)
                if len({one.session for one in found}) == 1 and found[0].session
                else terminals.find(text)
            )
            if terminal.sandboxed:
                raise sandboxed()
            if not terminal.session:
                raise Usage(f"there is no agent's session in the terminal {terminal.name}", hint="see hivemesh fleet")
            return terminal.node, terminal.session
        if not PREFIX_CHARS_MIN <= len(prefix.encode()) <= 64:
            raise NoSuchTerminal(f"there is no session or terminal {text[:80]!r}", hint="see hivemesh fleet --all")
        rows = [row for row in self.node.get(FLEET).rows() if node is None or row["node"] == base32(node)]
        row = best_row(find_by_id("sessions", prefix, rows, lambda row: str(row["session"])), self.moves.context.me)
        if row is None:
            return node or self.moves.context.me, prefix
        if row.get("task"):
            raise Refused(
                "this session belongs to a delegated task, and is never resumed outside it",
                reason="sandboxed",
                hint=f"hivemesh say {str(row['task'])[:12]} TEXT",
            )
        return terminals.find_machine(row["node"]).node, str(row["session"])

    async def _locate(self, call: Call, text: str) -> Location:
        """Follow a session from machine to machine, to the one that has it."""
        (machine, session), asked = self._guess(text), []
        while machine not in asked:
            asked.append(machine)
            place = await self.moves.ask(machine, Locate(session), Location, call.note)
            if place.holder == machine:
                return place
            machine, session = NodeId(place.holder), place.session
        between = " and ".join(map(self.moves.context.name, dict.fromkeys((asked[-1], machine))))
        hint = f"wait a moment, or type where it should continue: hivemesh session move {session[:13]} --here"
        raise Refused(f"the session is on its way between {between}", reason="moving", hint=hint)

    async def _claim(self, call: Call, text: str) -> object:
        context = self.moves.context
        place = self.moves.locate(self._guess(text)[1])
        here, other, key = context.name(context.me), context.name(place.holder), (place.agent, place.session)
        if place.holder == context.me:
            raise Usage(f"the session is already on {here}", hint=f"hivemesh terminal new --resume {place.session}")
        answers = answers_of(call)
        answers.stop_at_no(_STAYS)
        if not call.flag("yes"):
            question = Question(
                f"{other} may have gone on with this session; what it did there stays there, "
                "and it stops when it hears of this.",
                "Continue here?",
                reason="needs_yes",
                hint=f"to get its work too: hivemesh session move {place.session[:13]} {here}; else add --yes",
                about=[place.session, other],
            )
            answers.confirm(question)
        record = await self.moves.claim(key)
        found = {"terminal": None, "node": base32(context.me), "name": here, "title": None}
        return {
            **found,
            "agent": place.agent,
            "session": place.session,
            "from": other,
            "folder": os.fsdecode(record.folder),
        }

    def mark_rows(self, rows: list[replies.Session]) -> list[replies.Session]:
        """Add ``moved_to`` to the rows of ``fleet``; a machine knows it of its own copies."""
        context = self.moves.context
        me, sessions = base32(context.me), {one.id: one.session for one in context.terminals.local()}

        def moved_to(row: replies.Session) -> str | None:
            session = row.get("session") or sessions.get(row.get("terminal") or "")
            return self.moves.moved_to(row["agent"], session) if session and row["node"] == me else None

        return [row | {"moved_to": moved_to(row)} for row in rows]
