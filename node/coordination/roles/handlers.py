"""Handlers of ``mail role``, and of the tools ``whoami`` and ``list_agents``."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import reduce
from typing import Any

import trio

from mesh.base.clock import rfc3339
from mesh.base.errors import NOT_FOUND, Refused, Unreachable, Usage
from mesh.base.names import base32
from mesh.base.ports import Member
from mesh.base.printable import one_line
from node.base import replies
from node.base.agents.transcript import encodable
from node.base.features import Node
from node.base.messages.roles import AskBindings, BindOrder, FreeOrder, RoleRequest
from node.base.operations.call import Call
from node.base.operations.caller import RUN_IT_YOURSELF
from node.base.operations.terminal_names import terminal_row
from node.base.operations.unheard import unheard_note
from node.base.peers.asking import ask_all
from node.base.peers.machine_names import machine_by_id
from node.base.peers.on_demand import is_reachable
from node.base.projects.identity import differs
from node.base.supervisor import Supervisor
from node.coordination.roles.address import (
    ADDRESS_CHARS_MAX,
    Address,
    Holder,
    check_not_reserved,
    holders_of,
    is_role,
    parse_role_untrusted,
)
from node.coordination.roles.bindings import Binding
from node.coordination.roles.feature import ROLES, party_of
from node.coordination.roles.orders import BY_AGENT, BY_PERSON, Orders, ask_machine
from node.coordination.roles.proven_caller import Party
from node.coordination.roles.service import Roles
from node.sessions.feature import FLEET
from node.sessions.transcripts.workspace import read_place
from node.terminals.feature import TERMINALS

AGENTS_MAX = 50
"""Sessions in an answer of ``list_agents``, those of the caller's project first; further ones are only counted."""
PATH_BYTES_MAX = 4_096
_ONLY_ITSELF = "an agent binds a role only to its own session"

Row = dict[str, Any]

SUGGESTIONS_MAX = 4
_BY_WORD = {
    "review": "reviewer",
    "test": "tester",
    "plan": "planner",
    "doc": "docs",
    "frontend": "frontend",
    "backend": "backend",
    "impl": "impl",
}
_USUAL = ("impl", "reviewer", "tester", "planner")


@dataclass(frozen=True, slots=True)
class RoleHandlers:
    """Each public method with a call handles the operation ``role.`` and its name."""

    node: Node
    roles: Roles
    orders: Orders

    async def show(self, call: Call) -> object:
        """Describe the caller; a person has the role of the working folder."""
        party = await party_of(self.node, call)
        binding = self.roles.binding_of((party.agent, party.session))
        by = binding and ("cwd" if binding.folder else "session")
        if party.kind == "person" and (address := self.roles.of_folder(_text(call, "cwd", PATH_BYTES_MAX))):
            party, by = replace(party, role=address.role, project=address.project), "cwd"
        return {
            "kind": party.kind,
            **{
                name: getattr(party, name) or None
                for name in ("role", "project", "node", "name", "agent", "session", "task")
            },
            "by": by,
        }

    async def agents(self, call: Call) -> object:
        """List the running sessions of the fleet; title and branch only of the caller's own project."""
        party, project, role = await party_of(self.node, call), _text(call, "project"), _text(call, "role")
        wanted = parse_role_untrusted(role) if role else Address()
        found = [
            one
            for one in self.roles.sessions()
            if one.running and (project or wanted.project) in ("", one.project) and wanted.role in ("", one.role)
        ]
        found.sort(
            key=lambda one: (one.project != party.project, one.stale, not one.role, one.role, one.name, one.session)
        )
        details = {
            (row["node"], row["session"]): row for row in self.node.get(FLEET).rows() if call.may_read(row["project"])
        }
        away = sorted(one.name for one in self.node.replica.members() if one.is_in_fleet and not is_reachable(one))
        rows = [_agent_row(one, details.get((one.node, one.session), {}), party) for one in found[:AGENTS_MAX]]
        return {"agents": rows, "more": len(found) - len(rows), "unheard": away}

    async def list(self, call: Call) -> object:
        """List the roles of the fleet, also those that wait for a session."""
        (bindings, _), sessions = await self._ask_all(call), self.roles.sessions()
        rows = []
        for holder in (
            one
            for one in sessions
            if one.role and (one.running or not any(base32(member.node) == one.node for member, _ in bindings))
        ):
            own = (
                one
                for member, one in bindings
                if (base32(member.node), one.role, one.since_ms) == (holder.node, holder.role, holder.since_ms)
            )
            rows.append(_role_row(call, holder, next((one.folder for one in own), "")))
        held = {(one.node, one.role, one.since_ms) for one in sessions if one.running}
        rows += [
            self._binding_row(call, member, one)
            for member, one in bindings
            if (base32(member.node), one.role, one.since_ms) not in held
        ]
        return sorted(
            rows, key=lambda row: (row["project"] or "", row["role"], row["status"] in ("ended", None), row["name"])
        )

    async def bind(self, call: Call) -> object:
        """Bind a role: an agent to itself; a person to a session or terminal of any machine, or to a folder here."""
        address, party = (
            parse_role_untrusted(call.text("role", bytes_max=4 * ADDRESS_CHARS_MAX)),
            await party_of(self.node, call),
        )
        check_not_reserved(address.role)
        named, folder, me = (_text(call, "session"), _text(call, "folder", PATH_BYTES_MAX), self.node.replica.me)
        if call.flag("check"):  # ``terminal new --role`` asks before it opens a terminal.
            if party.kind != "person":
                raise Refused(
                    _ONLY_ITSELF,
                    reason="agent_caller",
                    hint="tell the new session to run: hivemesh mail role bind NAME",
                )
            return {}
        before = self.roles.sessions()
        if party.kind != "person":
            member, binding = me, await self._bind_own(address, party, named, folder)
        elif named:
            member, order = await self._order_for(address, named, _text(call, "node"))
            binding = next(iter(await self._ask(member, order)), Binding(address.role, address.project, 0))
        else:
            member, binding = me, await self.orders.bind_folder(address, folder or _text(call, "cwd", PATH_BYTES_MAX))
        # Another machine's answer has none.
        bound = next((one.repository for one in before if one.session == binding.session), "")
        former = [
            one
            for one in holders_of(replace(binding.address, repository=binding.repository or bound), before)
            if one.session != binding.session and (one.by == "session" or not binding.folder)
        ]
        return self._binding_row(call, member, binding) | {
            "taken_from": [{"name": one.name, "session": one.session} for one in former]
        }

    async def free(self, call: Call) -> object:
        """Free a role: an agent its own, a person that of any machine."""
        party, text = await party_of(self.node, call), call.text("role", bytes_max=4 * ADDRESS_CHARS_MAX)
        address, me = parse_role_untrusted(text), self.node.replica.me
        if party.kind != "person":
            own = self.roles.binding_of((party.agent, party.session))
            if own is None or own.folder or own.role != address.role or address.project not in ("", own.project):
                raise Refused(
                    "an agent frees only the role that is bound to its own session",
                    reason="agent_caller",
                    hint=RUN_IT_YOURSELF,
                )
            return {"freed": [self._binding_row(call, me, one) for one in await self.orders.free([own], BY_AGENT)]}
        bindings, unheard = await self._ask_all(call)
        found = [
            (member, one)
            for member, one in bindings
            if one.role == address.role and address.project in ("", one.project)
        ]
        if session := _text(call, "session"):  # The screens free the role of one row, and leave that of its folder.
            found = [(member, one) for member, one in found if one.session == session]
            if not found:
                raise Usage(
                    f"{address} is not bound to this session, but perhaps to its folder",
                    hint=f"hivemesh mail role free {address}",
                )
        if len(projects := sorted({one.project for _, one in found})) > 1:
            raise Usage(
                f"{address.role} exists in several projects",
                hint=f"write one of: {', '.join(f'{address.role}@{one}' for one in projects[:5])}",
            )
        known = {one.session: one.repository for one in self.roles.sessions()}
        identities = [one.repository or known.get(one.session, "") for _, one in found]
        if any(differs(one, other) for one in identities for other in identities) and (
            ids := [one.session for _, one in found if one.session]
        ):
            raise Usage(
                f"{address} exists in several repositories of that name",
                hint=f"choose one: hivemesh mail role free {address} --session {ids[0]}",
            )
        machines = {base32(member.node) for member, _ in found} or {one.node for one in self.roles.holders(address)}
        order = FreeOrder(address.role, projects[0] if projects else address.project, session)
        freed = [
            self._binding_row(call, member, one)
            for member in map(self._machine, machines)
            for one in await self._ask(member, order)
        ]
        if not freed and unheard:
            raise Unreachable(
                f"{address} is bound on no machine that answered",
                hint=f"try again when {unheard[0]} is awake; see hivemesh machine list",
            )
        if not freed:
            raise Usage(f"nobody is {address}", hint="see hivemesh mail role list")
        return {"freed": freed}

    async def suggest(self, call: Call) -> object:
        """Suggest free roles for the calling session, a named one, or a person's folder."""
        party, named = await party_of(self.node, call), _text(call, "session")
        session = self.roles.resolve(named).session if named and party.kind == "person" else party.session
        row = next((row for row in self.node.get(FLEET).rows() if session and row["session"] == session), None)
        if row is None:
            place = await trio.to_thread.run_sync(read_place, cwd := _text(call, "cwd", PATH_BYTES_MAX))
            row = {"project": party.project or place.project, "cwd": cwd, "branch": place.branch, "title": None}
        project, cwd, branch, title = (row[name] or "" for name in ("project", "cwd", "branch", "title"))
        taken = {
            one.role
            for one in self.roles.sessions()
            if one.running and one.project == project and one.session != session
        }
        return [
            {"role": role, "why": why} for role, why in suggest(project, os.path.basename(cwd), branch, title, taken)
        ]

    async def _bind_own(self, address: Address, party: Party, named: str, folder: str) -> Binding:
        if party.kind == "task":
            raise Refused("a delegated task has no role", reason="agent_caller", hint="mail reaches it by its id")
        if folder or not party.session.startswith(named):
            raise Refused(_ONLY_ITSELF, reason="agent_caller", hint=RUN_IT_YOURSELF)
        return await self.orders.bind_session(BindOrder(address.role, address.project, party.session), BY_AGENT)

    async def _order_for(self, address: Address, named: str, node: str) -> tuple[Member, BindOrder]:
        """Find the machine of a session or terminal; with ``node``, it is a terminal that has just been
        opened there.
        """
        if node:
            return self._machine(node), BindOrder(address.role, address.project, "", one_line(named, 26))
        fleet = self.node.get(FLEET)
        rows = reduce(lambda rows, extend: extend(rows), fleet.extensions, fleet.rows())
        if row := terminal_row(rows, named):
            return self._machine(row["node"]), BindOrder(address.role, address.project, "", row["terminal"] or "")
        session = self.roles.resolve(named).session
        if not session:
            raise Usage(
                f"no session has an id that starts with {one_line(named, 40)!r}",
                reason=NOT_FOUND,
                hint="see hivemesh fleet",
            )
        holder = next(iter(self.roles.holders(Address(session=session))), None)
        if holder is None or holder.task == holder.session:
            raise Usage(
                "a delegated task has no role" if holder else "this session has ended", hint="see hivemesh fleet"
            )
        return self._machine(holder.node), BindOrder(address.role, address.project, holder.session)

    def _machine(self, node: str) -> Member:
        replica = self.node.replica
        member = machine_by_id(node, (replica.me, *replica.members()))
        if member is None:
            raise Usage("that machine is no longer in the mesh")
        return member

    async def _ask(self, member: Member, request: RoleRequest) -> Sequence[Binding]:
        node = self.node
        return await (
            self.orders.carry_out(BY_PERSON, request)
            if member.node == node.replica.me.node
            else ask_machine(node.channels, member, request)
        )

    async def _ask_all(self, call: Call) -> tuple[Sequence[tuple[Member, Binding]], Sequence[str]]:
        """Ask all machines of the owner for their bindings; also returns the names of those that did not answer, and
        tells the caller.
        """
        replica = self.node.replica
        with_sessions = {one.node for one in self.roles.sessions()}
        others = [one for one in replica.members() if one.is_in_fleet]
        found = [(replica.me, one) for one in await self._ask(replica.me, AskBindings())]
        answers = await ask_all(
            others,
            lambda member: self._ask(member, AskBindings()),
            first={one.node for one in others if base32(one.node) in with_sessions},
        )
        found += [(member, one) for member, bindings in answers.got for one in bindings]
        if unheard := sorted(one.name for one in answers.unheard if "member" in one.roles):
            await call.event({"kind": "note", "text": unheard_note(unheard, "roles"), "unheard": unheard})
        return found, unheard

    def _binding_row(self, call: Call, member: Member, binding: Binding) -> Row:
        node = base32(member.node)
        status = _status_of(self.roles.sessions(), node, binding.session)
        by: Any = "cwd" if binding.folder else "session"
        holder = Holder(
            node,
            member.name,
            binding.agent,
            binding.session,
            binding.project,
            status,
            role=binding.role,
            by=by,
            since_ms=binding.since_ms,
        )
        return _role_row(call, holder, binding.folder)


def _status_of(sessions: Iterable[Holder], node: str, session: str) -> str:
    return (
        next((one.status for one in sessions if (one.node, one.session) == (node, session)), "ended") if session else ""
    )


def _text(call: Call, name: str, bytes_max: int = 256) -> str:
    return encodable(call.optional_text(name, bytes_max=bytes_max) or "")


def _role_row(call: Call, holder: Holder, folder: str) -> Row:
    texts = {
        name: getattr(holder, name) or None
        for name in ("role", "project", "node", "name", "session", "agent", "status", "by")
    }
    return texts | {
        "since": rfc3339(holder.since_ms),
        "cwd": folder if folder and call.may_read(holder.project) else None,
        "stale": holder.stale,
    }


def _agent_row(holder: Holder, details: replies.Session, caller: Party) -> Row:
    """Describe a session in few words, because a model reads them."""
    row: Row = {
        name: getattr(holder, name) or None for name in ("session", "role", "project", "name", "agent", "status")
    }
    more = {"title": details.get("title"), "branch": details.get("branch"), "task": holder.task, "stale": holder.stale}
    more["you"] = (holder.node, holder.session) == (caller.node, caller.session)
    return row | {name: value for name, value in more.items() if value}


def open_handlers(node: Node, nursery: Supervisor) -> RoleHandlers:
    """Create the handlers."""
    roles = node.get(ROLES)
    return RoleHandlers(node, roles, Orders(roles, node, node.get(TERMINALS)))


def suggest(project: str, folder: str, branch: str, title: str, taken: Collection[str]) -> list[tuple[str, str]]:
    """Return free roles, the most fitting first, each with its reason.

    Args:
        project: Name of the project.
        folder: Last part of the folder's path.
        branch: The branch, or empty.
        title: The session's title, or empty.
        taken: Roles that others have in the project.
    """
    found: dict[str, str] = {}
    for source, text in (("title", title), ("folder", folder), ("branch", branch)):
        for word, role in _BY_WORD.items():
            if re.search(rf"(?<![a-z]){word}(s|er|ing|ning|ement|umentation)?(?![a-z])", text.lower()):
                found.setdefault(role, f"by the {source}")
    found.setdefault(folder.lower().removeprefix(project).strip("-_."), "by the folder")
    for role in _USUAL:
        found.setdefault(role, "a usual one")
    free = []
    for role, why in found.items():
        with suppress(Refused):
            check_not_reserved(role)
            free += [(role, why)] * (is_role(role) and role not in taken)
    return free[:SUGGESTIONS_MAX]
