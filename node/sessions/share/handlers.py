"""Handlers of ``share add|remove`` and ``share index ask --machine``."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

import trio

from mesh.base.clock import read_clock, rfc3339
from mesh.base.errors import Refused, Usage
from mesh.base.names import NodeId, base32, name_key, typed_project
from mesh.base.ports import Member
from mesh.overlay.overlay import Overlay
from mesh.records.kinds import Role
from mesh.replica.replica import Replica
from node.base import replies
from node.base.agents.transcript import encodable, fit
from node.base.config.people import find_person
from node.base.config.policy_rules import person_text
from node.base.journal.journal import Journal
from node.base.messages.share import SHARES_MAX, AskIndex, AwaitShares
from node.base.operations.call import Call
from node.base.peers.machine_names import find_machine
from node.base.peers.on_demand import whom_to_ask
from node.base.peers.purposes import PURPOSE_SHARE
from node.base.peers.serving import serve
from node.base.storage.restore_mark import ACCEPT_HINT
from node.sessions.share.client import ShareClient, read_reply
from node.sessions.share.index_source import index_source
from node.sessions.share.levels import LEVELS
from node.sessions.share.projects import Projects
from node.sessions.share.server import ShareServer, search_index
from node.sessions.share.table import LESSONS, Share, ShareTable
from node.sessions.status.summary import SessionBody, SessionState, newest_first

SYNC_S = 5.0
"""Age of a link until which another person's requests wait for the revocations that their machine has."""


@dataclass(frozen=True, slots=True)
class ShareHandlers:
    """Handlers of the commands for shared projects.

    Attributes:
        rows: Returns the rows of ``fleet``.
        task_project: Returns the project of a task that runs here; None for another person's.
    """

    replica: Replica
    overlay: Overlay
    table: ShareTable
    client: ShareClient
    rows: Callable[[], Sequence[replies.Session]]
    listed_here: Callable[[], list[SessionState]]
    journal: Journal
    projects: Projects
    task_project: Callable[[str], str | None]

    async def run(self) -> None:
        """Keep the table current, and answer other machines, until cancelled."""
        search = partial(search_index, self.projects.home.index_dir)
        server = ShareServer(
            self.replica, self.table, self.journal, self._own_sessions, search, self._wait_synced, self._shares_index
        )
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.table.run, self._is_synced_with_own)
            nursery.start_soon(self.projects.run)
            await serve(self.overlay, self.replica, PURPOSE_SHARE, server.serve)

    def warnings(self) -> list[str]:
        """Return one warning if shares are suspended."""
        if not any(map(self.table.is_suspended, self.table.shares((*LEVELS, LESSONS)))):
            return []
        return ["shares are suspended on this machine, because it was restored from a backup; see: hivemesh share list"]

    async def share(self, call: Call) -> object:
        """Share a project with a person, or change the level."""
        project, see = typed_project(call.text("project")), call.optional_text("see") or LEVELS[0]
        if see not in LEVELS:
            raise Usage(f"see must be one of {', '.join(LEVELS)}")
        self.check_may_share()
        theirs = self.machines_of(call.text("person", bytes_max=256))
        repository = await self.projects.repository_at(call.optional_text("folder", bytes_max=4096), project)
        with trio.CancelScope(shield=True):
            new, old = await self.table.add(project, theirs[0], see, repository)
            await self.record("share.added", [new])
        await self.projects.look()
        for warning in self.projects.warnings(project):
            await call.warn(warning)
        return _share_json(new) | {
            "machines": await self.confirm([new], old, theirs),
            "their_machines": [{"node": base32(one.node), "name": one.name} for one in theirs],
            "lessons": new.has_lessons,
            "sessions": sum(row["project"] == project for row in self.rows()),
        }

    async def remove(self, call: Call) -> replies.Fields:
        """End the shares of a project, with one person or with all."""
        project, person = typed_project(call.text("project")), call.optional_text("person", bytes_max=256)
        self.check_role()
        shares = self.table.shares((*LEVELS, LESSONS))
        found = [
            share
            for share in shares
            if share.target[0] == f"project:{project}" and (person is None or _is_with(share, person))
        ]
        if not found:
            cause = "is not shared with anybody" if person is None else f"has no share for {person[:63]!r}"
            raise Usage(f"{project} {cause}", hint="list your shares: hivemesh share list")
        if person is not None and len(people := {f"{share.name}~{base32(share.person)}" for share in found}) > 1:
            raise Usage(
                f"{len(people)} people have the name {person[:63]}", hint=f"choose one: {', '.join(sorted(people))}"
            )
        with trio.CancelScope(shield=True):
            await self.table.end(found)
            await self.record("share.removed", found)
        return {
            "ended": [_share_json(share) for share in _effective(found)],
            "machines": await self.confirm([], found, []),
        }

    async def list_shares(self, call: Call) -> list[replies.Fields]:
        """List the shares; an agent gets those of its project."""
        shares = _effective([share for share in self.table.shares() if call.may_read(share.project)])
        return [
            _share_json(share) | {"state": "suspended" if self.table.is_suspended(share) else "active"}
            for share in shares
        ]

    async def ask(self, call: Call) -> object:
        """Ask the index of one of the user's machines, or of a person who shares it."""
        project = typed_project(call.text("project"))
        call.check_read(project, "this index")
        question = fit(encodable(call.text("question", bytes_max=8_192)), 8_192)
        if not question.strip():
            raise Usage("the question is empty")
        others = call.texts("also", count_max=3, bytes_max=3 * 1_024)
        also = tuple(fit(encodable(text), 1_024) for text in others if text)
        request = AskIndex(project, question, call.integer("limit", low=1, high=20), also)
        me = self.replica.me
        machine = find_machine(call.text("node", bytes_max=256), [me, *self.replica.members()])
        if machine.node == me.node:
            if call.agent and (source := await trio.to_thread.run_sync(index_source, self.projects.home, project)):
                call.check_read(project, "this index", source.identity)
            return read_reply(await search_index(self.projects.home.index_dir, request), me, request)
        return await self.client.ask(machine, request)

    def check_may_share(self) -> None:
        """Refuse a new share on a machine that lacks the role, or was restored."""
        self.check_role()
        if self.table.is_restored():
            raise Refused(
                "this machine was restored from a backup, and shares nothing for now",
                reason="restored",
                hint=ACCEPT_HINT,
            )

    def check_role(self) -> None:
        """Refuse a change of the table on a machine that cannot publish it."""
        if not self.replica.may(Role.MEMBER):
            raise Refused(
                "only a machine with the role member changes shares", reason="role", hint="use another machine of yours"
            )

    def machines_of(self, person: str) -> list[Member]:
        """List the machines of another person, given by name."""
        others = [member for member in self.replica.members() if member.is_in and not member.mine]
        if not others:
            raise Usage("there is no other person in this mesh", hint="invite one: hivemesh invite --for NAME")
        if name_key(person) in {name_key(self.replica.me.owner_name)} - {
            name_key(member.owner_name) for member in others
        }:
            raise Usage("that is you; your own machines see all your projects")
        found = find_person(person, others)
        return [member for member in others if person_text(member.owner_name, member.owner) == found]

    async def record(self, event: str, shares: Sequence[Share]) -> None:
        """Write one row per entry to the journal."""
        for share in shares:
            self.journal.record(event, project=share.project.removeprefix("project:"), person=share.name, see=share.see)
        await self.journal.flush()

    async def confirm(
        self, begun: Sequence[Share], ended: Sequence[Share], theirs: Sequence[Member]
    ) -> list[dict[str, str]]:
        """Wait until the next request to any machine meets the change, and return the state of each of the user's
        machines.
        """
        me, own = self.replica.me, [member for member in self.replica.members() if member.is_in_fleet]
        change = AwaitShares(tuple(share.key for share in begun), tuple(share.key for share in ended[:SHARES_MAX]))
        states = await self.client.confirm([*whom_to_ask(own)[0], *(one for one in theirs if one.linked)], change) | {
            me.node: "confirmed"
        }
        return [
            {"node": base32(one.node), "name": one.name, "state": states.get(one.node, "pending")} for one in (me, *own)
        ]

    def _own_sessions(self, asker: Member | None) -> list[SessionBody]:
        """List the sessions that are shared with a machine: never the agents that run other people's tasks here."""
        listed = newest_first(self.listed_here()) if self.replica.may(Role.MEMBER) else []
        own = (state.body for state in listed if state.body.task is None or self.task_project(state.body.task))
        return self.projects.shared(self.table.shares_for(asker), own)

    async def _shares_index(self, asker: Member, project: str) -> bool:
        return await self.projects.shares_index(self.table.shares_for(asker), project)

    async def _wait_synced(self, node: NodeId) -> None:
        while (held := self.overlay.links.get(node)) and not held.exchange.has_grants:
            if read_clock().steady_s - held.since.steady_s >= SYNC_S:
                return
            await trio.sleep(0.02)

    def _is_synced_with_own(self) -> bool:
        synced = (self.replica.member(node) for node, held in self.overlay.links.items() if held.exchange.has_grants)
        return any(member is not None and member.mine for member in synced)


def _is_with(share: Share, person: str) -> bool:
    name, _, mark = person.partition("~")
    return name_key(name) == name_key(share.name) and base32(share.person).startswith(mark.lower())


def _effective(shares: Sequence[Share]) -> list[Share]:
    """Keep the one that counts of the shares that two machines made for the same project and person."""
    return list({(share.target[0], share.person): share for share in shares}.values())


def _share_json(share: Share) -> dict[str, Any]:
    person = {"person": share.name, "person_id": base32(share.person)}
    return {
        "project": share.project.removeprefix("project:"),
        **person,
        "see": share.see,
        "since": rfc3339(share.since_ms),
    }
