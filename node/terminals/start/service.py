"""Handlers that start and continue sessions, and both ends of their channel.

A session in a machine's own folder is opened like any terminal. For a sandboxed copy, the machine that has the project
sends a terminal to itself, so that ``diff`` and ``apply`` work there as for a tree that it sent to another machine.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, TypeVar

from mesh.base.codec import Struct
from mesh.base.errors import MeshError, PeerFault, Refused, Usage
from mesh.base.names import NodeId, base32, unbase32
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Incoming, Member
from mesh.base.printable import one_line, truncate
from node.base import replies
from node.base.agents.prompt_text import Author, prompt_for
from node.base.agents.registry import find_agent
from node.base.features import Node
from node.base.messages.prompt import PROMPT_BYTES_MAX
from node.base.messages.start import (
    MODEL_BYTES_MAX,
    NOTES_MAX,
    START_MESSAGES,
    AskOffer,
    ContinueTerminal,
    StartInSandbox,
    StartOffer,
    TerminalStarted,
)
from node.base.messages.terminals import NAME_BYTES_MAX, SHELL, OrderFailed, TerminalSpec
from node.base.operations.call import Call
from node.base.peers.asking import open_request
from node.base.peers.channels import expected
from node.base.peers.purposes import PURPOSE_START
from node.base.supervisor import Supervisor
from node.sessions.feature import WATCHER
from node.tasks.feature import TASKS
from node.tasks.state.terminal_spec import check_terminal
from node.terminals.feature import HOST, NEW_TERMINAL, TERMINALS
from node.terminals.host.host import TerminalHost
from node.terminals.orders import REPLY_S, failure_of
from node.terminals.rights import TYPE
from node.terminals.service import Terminals
from node.terminals.start.offer import read_offer, recent_uses
from node.terminals.terminal import error_of

OFFER_S = 10.0
"""Time in which a machine must name its agents and projects."""
_NOT_ISOLATED = "through a relay, a phone continues only sessions in an isolated copy; start a new session"
_Reply = TypeVar("_Reply")


@dataclass(frozen=True, slots=True)
class Starter:
    """Starts and continues sessions on the owner's machines.

    With the argument ``sandbox``, a handler starts nothing outside an isolated copy.
    """

    node: Node
    terminals: Terminals
    host: TerminalHost

    def _machine(self, call: Call) -> Member:
        named = call.optional_text("node", bytes_max=256)
        return self.terminals.find_machine(named) if named else self.node.replica.me

    async def offer_of(self, machine: Member) -> StartOffer:
        """Return the choices for a new session on a machine, which may be this one."""
        return await self._ask(machine, AskOffer(), StartOffer, OFFER_S)

    async def show_offer(self, call: Call) -> object:
        """List a machine's installed agents with their models, and its recent projects."""
        machine, sandbox = self._machine(call), call.flag("sandbox")
        offer = await self.offer_of(machine)
        if sandbox and offer.no_sandbox:
            raise Refused(offer.no_sandbox, reason="sandbox")
        return {
            "node": base32(machine.node),
            "name": machine.name,
            "sandbox": sandbox,
            "agents": [
                {"name": agent.name, "title": known.title, "models": list(agent.models)}
                for agent in offer.agents
                if (known := find_agent(agent.name)) and (agent.in_sandbox or not sandbox)
            ],
            "projects": [
                {"key": project.key, "project": project.project, "folder": project.folder.decode(errors="replace")}
                for project in offer.projects
            ],
        }

    async def start(self, call: Call) -> object:
        """Start an agent in a recent project of a machine; returns once its program runs."""
        machine, worktree = self._machine(call), call.optional_text("worktree", bytes_max=256) or ""
        agent, project = call.text("agent", bytes_max=32), call.text("project", bytes_max=64)
        model = call.optional_text("model", bytes_max=MODEL_BYTES_MAX) or ""
        name = call.optional_text("name", bytes_max=NAME_BYTES_MAX) or ""
        prompt = _prompt(call, agent)
        check_terminal(TerminalSpec(agent, name, prompt, model, worktree=worktree))
        if not (agent and project):
            raise Usage("a session needs an agent and a project")
        wanted = StartInSandbox(project, agent, model, prompt, name)
        if not call.flag("sandbox"):
            folder = _chosen_folder(await self.offer_of(machine), wanted, machine.name)
            started = await self.open(machine, {**_arguments(wanted), "dir": folder, "worktree": worktree})
        elif worktree:
            raise Usage("a sandboxed copy is a work tree of its own, and takes no branch")
        else:
            started = await self._ask(machine, wanted, TerminalStarted, REPLY_S)
        return _started_json(machine, started)

    async def resume(self, call: Call) -> object:
        """Continue an ended session on its machine, in its terminal if it still has one."""
        sandbox = call.flag("sandbox")
        shown = await self.node.handler(replies.SESSION_SHOW)(Call("session.show", {"session": call.text("session")}))
        row = shown["state"] or {"node": shown.get("node", ""), "terminal": None, "task": None, "status": "ended"}
        if "shared_by" in row or row["task"] or not shown["session"]:
            raise Usage("only a session of yours that is no task can be continued", hint="see hivemesh fleet --all")
        if row["status"] != "ended":
            raise Refused("this session still runs; write to it instead", reason="running")
        prompt = _prompt(call, shown["agent"])
        check_terminal(TerminalSpec(shown["agent"], prompt=prompt))
        machine = self.terminals.member(NodeId(unbase32(row["node"]))) if row["node"] else self.node.replica.me
        if machine is None:
            raise Usage("the machine of this session has left")
        if row["terminal"]:
            wanted = ContinueTerminal(row["terminal"], prompt, sandbox)
            started = await self._ask(machine, wanted, TerminalStarted, REPLY_S)
        elif sandbox:
            raise Refused(_NOT_ISOLATED, reason="sandbox")
        else:
            started = await self.open(machine, {"agent": shown["agent"], "resume": shown["session"], "prompt": prompt})
        return _started_json(machine, started)

    async def open(
        self, machine: Member, args: Mapping[str, object], *, isolated: bool = False, ref: str = ""
    ) -> TerminalStarted:
        """Open a terminal by the arguments of ``terminal.new``, for a person who cannot be asked about its setup."""
        notes: list[str] = []

        async def open_with(**more: object) -> Any:
            call = Call(
                "terminal.new",
                {**args, **more, "node": base32(machine.node), "for_screen": True},
                on_event=lambda event: notes.append(event["text"]),
            )
            return await self.node.get(NEW_TERMINAL).new(call, isolated=isolated, ref=ref)

        try:
            opened = await open_with()
        except Refused as refused:
            if refused.reason == "untracked":
                refused.hint = (
                    "on the project's machine, commit these files, or use hivemesh task files --send or --keep"
                )
            if refused.reason != "setup":
                raise
            notes.append("the project's setup script was not run, because nobody has agreed to it yet")
            opened = await open_with(no_setup=True)
        shown = [truncate(one_line(note, 1_024), 1_024) for note in notes[:NOTES_MAX]]
        if len(notes) > NOTES_MAX:
            shown.append(f"{len(notes) - NOTES_MAX} more notes")
        return TerminalStarted(opened["terminal"], opened["title"] or "", tuple(shown))

    async def _ask(self, machine: Member, request: Struct, kind: type[_Reply], wait_s: float) -> _Reply:
        if machine.node == self.node.replica.me.node:
            return expected(kind, await self._carry_out(request, machine.node))
        if not machine.mine:
            raise Refused(f"{machine.label} starts sessions only for the machines of its owner", reason="other_person")
        async with open_request(
            self.node.channels, machine, PURPOSE_START, START_MESSAGES, request, wait_s=wait_s
        ) as conversation:
            reply = await conversation.receive()
        if isinstance(reply, OrderFailed):
            raise error_of(reply.reason, reply.message, reply.hint)
        return expected(kind, reply)

    async def serve(self, incoming: Incoming) -> None:
        """Answer another machine."""
        request = START_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        reply: Struct
        try:
            reply = await self._carry_out(request, incoming.channel.peer)
        except MeshError as fault:
            reply = failure_of(fault)
        await incoming.channel.send(START_MESSAGES.encode(reply))

    async def _carry_out(self, request: object, peer: NodeId) -> StartOffer | TerminalStarted:
        self.terminals.check_machine(peer)
        if isinstance(request, AskOffer):
            return await read_offer(self.host.jobs, recent_uses(self.node.get(WATCHER), self.node.get(TASKS)))
        if isinstance(request, StartInSandbox):
            self.terminals.check_opens_unasked(peer)
            me = self.node.replica.me
            folder = _chosen_folder(await self.offer_of(me), request, me.name)
            return await self.open(me, {**_arguments(request), "cwd": folder}, isolated=True)
        if isinstance(request, ContinueTerminal):
            return await self._continue(request, peer)
        raise PeerFault("the first message does not fit the channel's purpose")

    async def _continue(self, request: ContinueTerminal, peer: NodeId) -> TerminalStarted:
        terminal = self.terminals.check(TYPE, request.terminal, peer)
        if request.only_in_sandbox and not self.terminals.is_isolated(terminal):
            raise Refused(_NOT_ISOLATED, reason="sandbox")
        if terminal.alive or terminal.agent == SHELL:
            raise Refused(f"{terminal.name} has no ended agent", reason="running")
        check_terminal(TerminalSpec(terminal.agent, prompt=request.prompt))
        await self.host.restart(terminal.id, prompt=request.prompt)
        return TerminalStarted(terminal.id, terminal.name)


def _prompt(call: Call, agent: str) -> str:
    text = call.optional_text("prompt", bytes_max=PROMPT_BYTES_MAX) or ""
    return prompt_for(agent, text, Author.PHONE if call.flag("by_phone") else Author.PERSON)


def _chosen_folder(offer: StartOffer, wanted: StartInSandbox, machine: str) -> str:
    """Return the folder of the wanted project; raises Usage for any choice that the machine does not offer."""
    agent = next((agent for agent in offer.agents if agent.name == wanted.agent), None)
    if agent is None:
        raise Usage(f"{machine} has no agent {wanted.agent} that can start")
    if wanted.model and wanted.model not in agent.models:
        raise Usage(f"{machine} offers no such model of {wanted.agent}")
    for project in offer.projects:
        if project.key == wanted.project:
            return os.fsdecode(project.folder)
    raise Usage(f"{machine} has no such recent project", hint="see /api/start")


def apply_note(started: TerminalStarted, machine: str) -> str:
    """Say how the changes in a terminal's copy reach the project on the machine that has it."""
    return f"it works on a copy; to take its changes, on {machine}: hivemesh apply {started.terminal[:12]}"


def _arguments(wanted: StartInSandbox) -> dict[str, object]:
    return {"agent": wanted.agent, "model": wanted.model, "prompt": wanted.prompt, "name": wanted.name}


def _started_json(machine: Member, started: TerminalStarted) -> dict[str, object]:
    return {
        "terminal": started.terminal,
        "node": base32(machine.node),
        "name": machine.name,
        "title": started.title or None,
        "notes": list(started.notes),
    }


def open_starter(node: Node, nursery: Supervisor) -> Starter:
    """Create the service."""
    return Starter(node, node.get(TERMINALS), node.get(HOST))
