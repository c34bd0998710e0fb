"""Orders about roles: sends them to the owner's other machines, and carries out those for this one."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

import trio

from mesh.base.errors import MeshError, PeerFault, Refused, Usage
from mesh.base.ports import Channels, Incoming, Member
from mesh.base.printable import one_line
from node.base.agents.transcript import encodable, fit
from node.base.features import Node
from node.base.messages.roles import (
    FOLDER_BYTES_MAX,
    ROLE_MESSAGES,
    AskBindings,
    BindingRow,
    BindOrder,
    FreeOrder,
    RoleRefusal,
    RoleRequest,
)
from node.base.operations.caller import RUN_IT_YOURSELF
from node.base.peers.asking import open_request, remote_error
from node.base.peers.channels import Conversation
from node.base.peers.purposes import PURPOSE_ROLES
from node.base.peers.rights import SPEAK, may
from node.base.projects.work_tree import TreeFinder
from node.coordination.roles.address import Address, check_not_reserved, is_role, parse_role_untrusted
from node.coordination.roles.bindings import BINDINGS_MAX, Binding, LocalSession
from node.coordination.roles.service import Roles
from node.hooks.gate.compiled import read_compiled
from node.hooks.gate.repository import RulesInForce
from node.sessions.transcripts.workspace import Workspace, read_identified_place
from node.terminals.service import Terminals

ANSWER_S = PURPOSE_ROLES.serve_s
"""Time limit for a request; after that the machine counts as unreachable."""
MESSAGE_BYTES_MAX = 4_096


def roles_in_rules(gate_dir: str, sessions: Sequence[LocalSession] = ()) -> set[str]:
    """Return the roles that the user's lines for tool calls name, and those of some sessions' repositories; blocks."""
    repositories = RulesInForce(gate_dir, remember=False)
    for session in sessions:
        repositories.add_session(*session.key, TreeFinder().around(session.folder) if session.folder else [])
    return {
        rule["role"]
        for rule in (*(read_compiled(gate_dir) or {}).get("rules", ()), *repositories.rules.values())
        if "role" in rule
    }


@dataclass(frozen=True, slots=True)
class Giver:
    """The source of an order.

    Attributes:
        name: For the journal.
        refusal: None if it may give and take roles that rules name; else the reason and its hint.
    """

    name: str
    refusal: tuple[str, str] | None = None


BY_PERSON, BY_AGENT = Giver("person"), Giver("agent", ("agent_caller", RUN_IT_YOURSELF))


@dataclass(frozen=True, slots=True)
class Orders:
    """Binds and frees the roles of this machine."""

    roles: Roles
    node: Node
    terminals: Terminals

    async def bind_session(self, order: BindOrder, giver: Giver) -> Binding:
        """Bind a role to a running session or terminal.

        Raises:
            Usage: It does not run here, or in another project.
            Refused: The role is reserved, or a rule names it.
        """
        address = parse_role_untrusted(order.role)
        check_not_reserved(address.role)
        wanted = self.roles.current(order.session)
        session = next(
            (
                one
                for one in self.roles.local()
                if one.key[1] == wanted or (order.terminal and one.terminal == order.terminal)
            ),
            None,
        )
        terminal = next(
            (
                one
                for one in self.terminals.local()
                if one.id == order.terminal and (one.alive or one.state in ("accepted", "queued"))
            ),
            None,
        )
        if session is None and terminal is None:
            raise Usage("this session does not run any more", hint="see hivemesh fleet")
        project = session.project if session else terminal.project if terminal else ""
        _check_project(order.project, project)
        old = self.roles.binding_of(session.key) if session else None
        if old is None or old.role != address.role:
            await self._check_rules({address.role, old.role} if old else {address.role}, project, giver)
        agent, id_ = session.key if session else ("", "")
        binding = Binding(
            address.role,
            project,
            order.since_ms,
            agent,
            id_,
            process=session.process if session else "",
            terminal=order.terminal,
        )
        return await self.roles.bind(
            replace(binding, repository=session.repository) if session else binding, giver.name
        )

    async def bind_folder(self, address: Address, folder: str) -> Binding:
        """Bind a role to a folder, for a person; raises Usage if there is no such folder."""
        check_not_reserved(address.role)
        real, place = await trio.to_thread.run_sync(_read_folder, folder)
        _check_project(address.project, place.project or "")
        return await self.roles.bind(
            Binding(address.role, place.project or "", 0, folder=real, repository=place.repository), BY_PERSON.name
        )

    async def free(self, bindings: Sequence[Binding], giver: Giver) -> Sequence[Binding]:
        """End bindings; raises Refused if a rule names their role."""
        for binding in bindings:
            await self._check_rules({binding.role}, binding.project, giver)
        if bindings:
            await self.roles.free(bindings, giver.name)
        return bindings

    async def carry_out(self, giver: Giver, request: RoleRequest) -> Sequence[Binding]:
        """Answer a request."""
        if isinstance(request, AskBindings):
            return self.roles.bindings()
        if isinstance(request, FreeOrder):
            named = (one for one in self.roles.bindings() if one.address == Address(request.role, request.project))
            return await self.free([one for one in named if request.session in ("", one.session)], giver)
        return [await self.bind_session(request, giver)]

    async def serve(self, incoming: Incoming) -> None:
        """Answer another machine; a role that rules name takes the right to answer the sessions here."""
        sender = self.node.replica.member(incoming.channel.peer)
        refused = may(SPEAK, self.node.replica.me, sender, self.node.live.rights()).refusal
        await answer_request(
            incoming,
            partial(self.carry_out, Giver(sender.name if sender else "", (refused.reason, "") if refused else None)),
        )

    async def _check_rules(self, changed: set[str], project: str, giver: Giver) -> None:
        if giver.refusal is not None:
            sessions = [one for one in self.roles.local() if one.project == project]
            if named := changed & await trio.to_thread.run_sync(roles_in_rules, self.node.home.gate_dir, sessions):
                message = (
                    f"a rule names the role {min(named)}, so only a person on {self.node.replica.me.name} gives or "
                    "takes it"
                )
                raise Refused(message, reason=giver.refusal[0], hint=giver.refusal[1])


def _read_folder(folder: str) -> tuple[str, Workspace]:
    if "\0" in folder or not os.path.isabs(folder) or not os.path.isdir(folder):
        raise Usage(f"{one_line(folder, 200)} is no folder")
    real = os.path.realpath(folder)
    if not real.isprintable():
        raise Usage("the folder's path has characters that cannot be shown", hint="bind the role with --session")
    return real, read_identified_place(real)


def _check_project(written: str, actual: str) -> None:
    if written and written != actual:
        raise Usage(
            f"the project there is {actual or 'not known'}, not {one_line(written, 64)}",
            hint="leave out the part from @",
        )


async def ask_machine(channels: Channels, member: Member, request: RoleRequest) -> list[Binding]:
    """Send a request to another machine, and return the bindings of its answer.

    Raises:
        Unreachable: The machine is away, or does not answer.
        Refused: It refuses.
        Usage: The request was a mistake there.
        PeerFault: Its answer is invalid.
    """
    found: list[Binding] = []
    async with open_request(
        channels, member, PURPOSE_ROLES, ROLE_MESSAGES, request, wait_s=ANSWER_S, bytes_max=MESSAGE_BYTES_MAX
    ) as conversation:
        async for row in conversation:
            if isinstance(row, RoleRefusal):
                raise remote_error(one_line(row.reason, 32) or "refused", f"{member.label}: {one_line(row.text, 600)}")
            if not isinstance(row, BindingRow) or not is_role(row.role) or len(found) == BINDINGS_MAX:
                raise PeerFault(f"{member.label} sent an invalid answer about roles")
            texts = (one_line(text, FOLDER_BYTES_MAX) for text in (row.agent, row.session, row.folder))
            found.append(Binding(row.role, one_line(row.project, 128), row.since_ms, *texts))
    return found


async def answer_request(incoming: Incoming, answer: Callable[[RoleRequest], Awaitable[Sequence[Binding]]]) -> None:
    """Answer one request; the table of purposes admits only the owner's machines."""
    request = ROLE_MESSAGES.decode_untrusted(incoming.request, bytes_max=MESSAGE_BYTES_MAX)
    if not isinstance(request, RoleRequest):
        raise PeerFault("the message is no request about roles")
    try:
        replies: Sequence[BindingRow | RoleRefusal] = [_row(one) for one in await answer(request)]
    except MeshError as fault:
        replies = [RoleRefusal(fault.cause, fit(encodable(fault.message), 600))]
    await Conversation(incoming.channel, ROLE_MESSAGES).send(*replies)


def _row(binding: Binding) -> BindingRow:
    folder = fit(encodable(binding.folder), FOLDER_BYTES_MAX)
    return BindingRow(binding.role, binding.project, binding.since_ms, binding.agent, fit(binding.session, 128), folder)
