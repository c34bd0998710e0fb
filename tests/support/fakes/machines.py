"""Whole machines for runs: real keys, ledgers, folders, git and processes, joined by channels and records in memory."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

from mesh.base.clock import Now, read_clock
from mesh.base.crypto import SigningKey
from mesh.base.db import Database
from mesh.base.names import MeshId, node_id
from mesh.base.ports import Channels, Member
from node.base.config.policy_rules import read_line
from node.base.config.run_settings import RunSettings
from node.base.journal import store as journal_store
from node.base.journal.journal import Journal
from node.base.supervisor import open_supervisor
from node.inbox.inbox import Inbox
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.service import Tasks, open_tasks
from node.tasks.state.run_times import RunTimes
from node.tasks.state.start_conditions import StartConditions
from node.tasks.state.store import SCHEMA
from node.tasks.state.task import Task
from tests.support.fakes.channels import FakeNetwork
from tests.support.fakes.limits import without_limits
from tests.support.fakes.records import FakeMesh, FakeNode

MESH = MeshId(b"mesh-of-the-test")
FAST = RunTimes(
    reach_s=1.0, detached_s=600.0, term_s=0.4, grace_s=0.3, retry_s=0.05, ask_s=600.0, refresh_s=300.0, git_s=60.0
)


NO_SANDBOX = Sandbox(reason="this machine of a test makes none", mend="nothing")


@asynccontextmanager
async def _running(inbox: Inbox) -> AsyncIterator[None]:
    async with open_supervisor("the inbox") as nursery:
        nursery.start_soon(inbox.run)
        yield


class Machine(FakeNode):
    """One machine that can ask for runs and take them on."""

    def __init__(
        self,
        fleet: Fleet,
        name: str,
        owner: str,
        roles: tuple[str, ...],
        settings: RunSettings,
        folder: Path,
        times: RunTimes,
    ) -> None:
        super().__init__(fleet.mesh, name, owner, roles)
        self.fleet = fleet
        self.key = SigningKey(name.encode().ljust(32, b"."))
        self.node = node_id(self.key.public)
        self.sealer._me = self.node
        self.settings = settings
        self.times = times
        self.folder = folder
        self.free_bytes = 10**12
        self.environment = dict(os.environ)
        self.clock = read_clock
        self.state = "live"
        self.sandbox = NO_SANDBOX
        self.ended: Callable[[Task], None] = lambda _: None
        fleet.mesh.nodes.append(self)

    def member(self, seen_by: FakeNode) -> Member:
        linked = self.fleet.network.linked(self.node, seen_by.node)
        return dataclasses.replace(super().member(seen_by), public_key=self.key.public, linked=linked, state=self.state)

    async def add_line(self, line: str, place: int) -> None:
        policy = self.settings.policy
        self.settings = dataclasses.replace(self.settings, policy=(*policy[:place], read_line(line), *policy[place:]))

    async def look(self) -> Sandbox:
        return self.sandbox

    def make_inbox(self, channels: Channels, journal: Journal, clock: Callable[[], Now]) -> Inbox:
        """Make this machine's inbox, without sources."""
        return Inbox(
            directory=self.directory,
            records=self.records,
            sealer=self.sealer,
            channels=channels,
            signing_key=self.key,
            mesh=MESH,
            journal=journal,
            clock=clock,
            answer_from=lambda: self.settings.answer_from,
        )

    @asynccontextmanager
    async def up(self) -> AsyncIterator[Tasks]:
        """Run this machine; leaving the block is a crash as far as its tasks can tell."""
        self.folder.mkdir(parents=True, exist_ok=True)
        database = Database(self.folder / "tasks.db", SCHEMA)
        events = Database(self.folder / "journal.db", journal_store.SCHEMA, durable=False)
        self.journal = Journal(events, lambda: self.clock())
        channels = self.fleet.network.join(self.node)
        inbox = self.make_inbox(channels, self.journal, lambda: self.clock())
        try:
            async with (
                _running(inbox),
                open_tasks(
                    brakes=without_limits(StartConditions()),
                    read_settings=lambda: self.settings,
                    database=database,
                    journal=self.journal,
                    channels=channels,
                    directory=self.directory,
                    records=self.records,
                    signing_key=self.key,
                    mesh=MESH,
                    inbox=inbox,
                    folder=self.folder / "tasks",
                    repositories=self.folder / "repos",
                    environment=self.environment,
                    user="tester",
                    clock=lambda: self.clock(),
                    entropy=os.urandom,
                    times=self.times,
                    free=lambda _: self.free_bytes,
                    look=self.look,
                    holder=[],
                    ended=self.ended,
                    add_line=self.add_line,
                ) as runs,
            ):
                yield runs
        finally:
            self.fleet.network.leave(self.node)
            database.close()
            events.close()


@dataclasses.dataclass
class Fleet:
    """Machines that may reach each other."""

    folder: Path
    mesh: FakeMesh = dataclasses.field(default_factory=FakeMesh)
    network: FakeNetwork = dataclasses.field(default_factory=FakeNetwork)

    def machine(
        self,
        name: str,
        owner: str = "me",
        *,
        roles: tuple[str, ...] = ("member", "worker"),
        settings: RunSettings | None = None,
        times: RunTimes = FAST,
    ) -> Machine:
        return Machine(self, name, owner, roles, settings or RunSettings(runs="mine"), self.folder / name, times)
