"""Handlers of ``fleet``."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import chain

import trio

from mesh.base.clock import Now
from mesh.base.errors import Usage
from mesh.base.names import base32, project_from
from mesh.base.ports import Member
from mesh.base.throttle import throttle
from mesh.records.kinds import CHECKOUT, SESSION, TERMINAL, TERMINAL_ACCESS
from mesh.records.sealing import FleetSealer
from mesh.replica.replica import Replica
from node.base import replies
from node.base.config.gate_rules import parse_rule_untrusted
from node.base.operations.call import Call
from node.base.operations.unheard import unheard_note
from node.base.peers.machine_names import find_machine
from node.base.peers.member_changes import MEMBER_CHANGED
from node.sessions.fleet.filter import FOCUSES, FleetFilter, names_and_status
from node.sessions.fleet.last_look import LastLook
from node.sessions.publishing.session_records import fleet_rows, remote_bodies_untrusted
from node.sessions.share.client import ShareClient
from node.sessions.status.summary import SessionBody, SessionState
from node.sessions.watcher import Watcher

WATCH_S_MIN = 0.1
"""Shortest time between two events of ``fleet --watch``."""
WATCH_S_MAX = 5.0
"""Longest time between two events of ``fleet --watch``, because the shown ages change."""


def row_for(call: Call, row: replies.Session, repositories: Mapping[str, str]) -> replies.Session:
    """Return as much of a row as the caller may read; no session of another person is of an agent's own project."""
    project = None if "shared_by" in row else row["project"]
    return row if call.may_read(project, repositories.get(row["session"] or "", "")) else names_and_status(row)


@dataclass(slots=True)
class FleetHandlers:
    """Handlers of ``fleet``.

    Attributes:
        shared: Fetches the sessions that other people share.
        at_work: Lists the agents that run tasks here.
        rules: Returns the lines of the setting ``rules``.
        extensions: Add the rows of terminals, and further fields, to the rows that ``fleet`` returns; applied in order.
        on_look: Called before a list is returned, and with True before each list of a watch.
        warnings: Returns the protections of this machine that are not in force.
    """

    replica: Replica
    watcher: Watcher
    sealer: FleetSealer
    read_clock: Callable[[], Now]
    last_look: LastLook
    shared: ShareClient
    at_work: Callable[[], list[SessionState]] = list
    rules: Callable[[], Iterable[str]] = tuple
    extensions: list[Callable[[list[replies.Session]], list[replies.Session]]] = field(default_factory=list)
    on_look: Callable[[bool], Awaitable[None]] | None = None
    warnings: Callable[[], Awaitable[list[str]]] | None = None

    def rows(self) -> list[replies.Session]:
        """Return the sessions of all machines of the owner."""
        remote = remote_bodies_untrusted(self.replica.entries(SESSION), self.replica.me.node, self.sealer)
        return fleet_rows(self.listed_here(), remote, self.replica.me, self.replica.member, self.read_clock())

    def bodies(self) -> list[SessionBody]:
        """Return the same sessions as their machines publish them."""
        remote = remote_bodies_untrusted(self.replica.entries(SESSION), self.replica.me.node, self.sealer)
        return [*(state.body for state in self.listed_here()), *(body for _, body, _ in remote)]

    def repositories(self, call: Call) -> dict[str, str]:
        """Return the identity of each session's repository, if a caller's rights depend on it."""
        return {body.session: body.repository for body in self.bodies()} if call.agent else {}

    def listed_here(self) -> list[SessionState]:
        """Return the sessions of this machine."""
        return [*self.watcher.listed(), *self.at_work()]

    async def fleet(self, call: Call) -> list[replies.Session]:
        """List the sessions, once or after each change; with ``own``, without those that other people share.

        ``without_git`` is for a caller that needs only names: no machine reads its checkouts for it.
        """
        wanted, own = self._filter(call), call.flag("own")

        def is_asked(machine: Member) -> bool:
            return not own and wanted.node in (None, base32(machine.node))

        if self.warnings is not None and call.flag("warnings"):
            for text in await self.warnings():
                await call.warn(text)
        if call.flag("watch"):
            await self._watch(call, wanted, is_asked)
        if self.on_look is not None and not call.flag("without_git"):
            await self.on_look(False)
        shared, silent = await self.shared.sessions(is_asked)
        if silent:
            await call.note(unheard_note([machine.label for machine in silent], "shared sessions"))
        return self._select(call, wanted, shared)

    async def _watch(self, call: Call, wanted: FleetFilter, is_asked: Callable[[Member], bool]) -> None:
        lists: dict[str, list[replies.Session]] = {}
        for row in (await self.shared.sessions(is_asked))[0]:
            lists.setdefault(row["node"], []).append(row)
        async with (
            trio.open_nursery() as nursery,
            self.replica.changes({SESSION, MEMBER_CHANGED, TERMINAL, TERMINAL_ACCESS, CHECKOUT}) as changes,
        ):
            nursery.start_soon(self.shared.run_watch, lists, is_asked, lambda: self.replica.wake({SESSION}))
            while True:
                if self.on_look is not None and not call.flag("without_git"):
                    await self.on_look(True)
                await call.event({"kind": "fleet", "fleet": self._select(call, wanted, chain(*lists.values()))})
                await throttle(WATCH_S_MIN)
                with trio.move_on_after(WATCH_S_MAX):
                    await changes.receive()

    async def looked(self, call: Call) -> object:
        """Record that the user has seen the table."""
        await self.last_look.record()
        return {}

    def _select(self, call: Call, wanted: FleetFilter, shared: Iterable[replies.Session]) -> list[replies.Session]:
        """Filter only what the caller may read, so that a filter reveals nothing else."""
        now_ms = self.read_clock().wall_ms
        rows = [*self.rows(), *shared]
        for extend in self.extensions:
            rows = extend(rows)
        repositories = self.repositories(call)
        readable = (row_for(call, row, repositories) for row in rows)
        return [row for row in readable if wanted.selects(row, now_ms)]

    def _filter(self, call: Call) -> FleetFilter:
        named, focus = call.optional_text("node", bytes_max=256), call.optional_text("focus")
        if focus not in (None, *FOCUSES):
            raise Usage(f"focus must be one of {', '.join(FOCUSES)}")
        rules = map(parse_rule_untrusted, self.rules() if focus else ())
        return FleetFilter(
            everything=call.flag("all"),
            looked_ms=self.last_look.at_ms() if call.flag("table") else None,
            status=call.optional_text("status"),
            project=project
            if (project := call.optional_text("project")) is None or project.isascii()
            else project_from(project),
            node=None
            if named is None
            else base32(find_machine(named, [self.replica.me, *self.replica.members()]).node),
            search=call.optional_text("search"),
            focus=focus,
            budgets=[rule.pairs for rule in rules if "cost_usd" in rule.pairs and rule.action != "allow"],
        )
