"""Handlers of ``session context`` and ``lesson add --evidence``, and the hand-over in a session's start context."""

from __future__ import annotations

import os
from dataclasses import dataclass
from functools import partial
from typing import Any

import msgspec
import trio

from hive.advice.curriculum import Work
from hive.knowledge.count_decisions import plain_line
from hive.unit import TEXT_BYTES_MAX
from mesh.base.errors import PeerFault, Usage
from mesh.base.names import project_from
from mesh.base.ports import Incoming
from node.base.features import Node
from node.base.messages.handoffs import Fetch
from node.base.operations.call import Call
from node.base.peers.machine_names import machine_by_id
from node.base.peers.serving import check_trusted
from node.base.supervisor import Supervisor
from node.coordination.claims.feature import CLAIMS
from node.coordination.handoffs.brief import parts_of
from node.coordination.handoffs.last_handoff import LastHandoffs, context_text
from node.coordination.handoffs.remote import fetch, serve
from node.coordination.handoffs.steps import read_change
from node.coordination.mail.feature import MAIL
from node.coordination.mail.message import Message
from node.coordination.roles.feature import ROLES, party_of
from node.coordination.roles.service import Roles
from node.hooks.event import HookEvent, HookReply
from node.learning.prompts.feature import TEACHER
from node.learning.prompts.teacher import Teacher
from node.learning.prompts.work import session_work
from node.limits.feature import PAUSES
from node.sessions.feature import FLEET
from node.sessions.transcripts.workspace import read_place

CONTEXT_BYTES_MAX = 256 << 10
LISTED_MAX = 20
"""Claims, messages and findings in one answer; further ones are left out."""


class Pause(msgspec.Struct):
    """A pause of a session."""

    source: str
    reason: str
    stop: bool


class Context(msgspec.Struct):
    """All that a session is told at its start, and all that the gate knows when it decides about its next call."""

    session: str
    agent: str
    project: str | None
    role: str | None
    text: str
    lessons: list[str]
    handoff: str | None
    pauses: list[Pause]
    claims: list[dict[str, str | list[str]]]
    mail: list[dict[str, str]]


def parse_context_untrusted(data: bytes) -> Context:
    """Parse another machine's answer; raises PeerFault."""
    try:
        return msgspec.json.decode(data, type=Context)
    except (msgspec.DecodeError, UnicodeError, RecursionError):
        raise PeerFault("its answer is invalid") from None


def finding_of(message: Message) -> str:
    """Return the words of a message that may become a lesson: of a hand-over what was tried, else its text."""
    return plain_line((message.kind == "handoff" and parts_of(message.text)["tried"]) or message.text, TEXT_BYTES_MAX)


@dataclass(frozen=True, slots=True)
class Contexts:
    """The start contexts of this machine's sessions."""

    node: Node
    roles: Roles
    teacher: Teacher
    last: LastHandoffs

    async def at_start(self, event: HookEvent) -> HookReply:
        """Give a new context its project's last hand-over; a resumed one has it already."""
        if event.subagent or event.reason not in ("", "startup", "clear", "compact"):
            return HookReply()
        party = self.roles.party(event.agent, event.session)
        project = party.project or (await trio.to_thread.run_sync(read_place, event.cwd)).project or ""
        last = self.last.read(project, self.node.replica.now_ms(), party.repository)
        return HookReply(text=context_text(last, party, is_cleared=event.reason == "clear") if last else "")

    async def show(self, call: Call) -> object:
        """Return the context of a session, from its own machine."""
        node, text = self.node, call.text("session", bytes_max=128)
        address = self.roles.resolve(text, (call.agent and call.agent.project) or "")
        holder = next(iter(self.roles.holders(address)), None) or next(
            (one for one in self.roles.sessions() if one.session == address.session), None
        )
        if holder is None:
            raise Usage(f"no session has the id or role {address}", hint="see hivemesh fleet")
        call.check_read(holder.project, "this session", holder.repository)
        member = machine_by_id(holder.node, node.replica.members())
        found = (
            await self._here(holder.session)
            if member is None
            else parse_context_untrusted(
                await fetch(node.channels, member, Fetch("context", holder.session), CONTEXT_BYTES_MAX)
            )
        )
        row = {**msgspec.to_builtins(found), "node": holder.node, "name": holder.name}
        if call.agent is not None:  # It may be another session, whose mail is not for this one.
            row["text"] = found.text.partition("HiveMesh: the last hand-over")[0].strip()
        return row

    async def serve(self, incoming: Incoming) -> None:
        """Answer another machine."""

        async def answer(request: Fetch) -> bytes:
            if request.what == "context":
                check_trusted(incoming, self.node.replica, self.node.live.rights())
                return msgspec.json.encode(await self._here(request.id))
            return await read_change(self.node, request.id)

        await serve(incoming, answer)

    async def _here(self, session: str) -> Context:
        node = self.node
        state = next((one for one in node.get(FLEET).listed_here() if one.body.session == session), None)
        if state is None:
            raise Usage("this session is no longer listed")
        party = self.roles.party(state.body.agent, session)
        lessons = await self.teacher.curriculum(
            partial(session_work, state.cwd) if state.cwd else partial(Work, party.project, repository=party.repository)
        )
        last = self.last.read(party.project, node.replica.now_ms(), party.repository)
        text = "\n\n".join(filter(None, (lessons.text, context_text(last, party) if last else "")))
        pauses = [
            Pause(source, one["reason"], one["stop"])
            for source, one in node.get(PAUSES).of(party.agent, session).items()
        ]
        claims = (
            [one for one in (await loaded.claims.listed())[0] if one.holder.session == session][:LISTED_MAX]
            if (loaded := self.node.find(CLAIMS))
            else []
        )
        unread = mail.unread(party, LISTED_MAX) if (mail := self.node.find(MAIL)) else []
        return Context(
            session,
            party.agent,
            party.project or None,
            party.role or None,
            text,
            list(lessons.lessons),
            last["message"] if last else None,
            pauses,
            [{"claim": one.id, "mode": one.mode, "paths": list(one.paths[:LISTED_MAX])} for one in claims],
            [{"message": one.id, "kind": one.kind} for one in unread],
        )

    async def promote(self, call: Call) -> object:
        """Return the finding of a message; without one, learn from the evidence, and list a project's lessons and its
        last finding.
        """
        node = self.node
        if id_ := call.optional_text("message", bytes_max=64):
            mail = await self.node.load(MAIL)
            message = mail.find(id_, await party_of(self.node, call))
            return {
                "message": message.id,
                "project": message.project or None,
                "text": finding_of(message),
                "by_user": mail.directory.speaks(message) and mail.directory.is_user(message.sender),
                "name": message.sender.name,
                "by": message.sender.kind,
            }
        cwd, stated = call.text("cwd", bytes_max=4096), call.optional_text("project")
        project = (
            project_from(stated)
            if stated
            else (await trio.to_thread.run_sync(read_place, cwd)).project
            if os.path.isabs(cwd) and "\0" not in cwd
            else None
        )
        if not project:
            raise Usage("this folder is in no project", hint="name one with --project")
        learned: Any = await self.node.handlers["hive.learn"](call)
        told = await self.teacher.curriculum(partial(session_work, cwd, project))
        last = self.last.read(project, node.replica.now_ms())
        tried = last and parts_of(last["text"])["tried"]
        findings = [{"message": last["message"], "text": plain_line(tried, TEXT_BYTES_MAX)}] if last and tried else []
        return {
            "project": project,
            "learned": learned["learned"],
            "lessons": told.lessons,
            "text": told.text,
            "findings": findings,
        }


def open_contexts(node: Node, nursery: Supervisor) -> Contexts:
    """Create the handlers."""
    return Contexts(node, node.get(ROLES), node.get(TEACHER), LastHandoffs(node.home.handoffs_dir))
