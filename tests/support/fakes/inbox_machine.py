"""The whole inbox of a machine, without a node around it, and a second machine of the same owner."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from mesh.base.clock import Now, read_clock
from mesh.base.db import Database
from mesh.base.errors import Refused
from mesh.base.names import NodeId
from mesh.base.ports import Member
from node.base.journal import store
from node.base.journal.journal import Journal
from node.base.messages.tasks import AnswerBody
from node.base.peers.rights import RightSettings
from node.hooks.event import HookEvent, HookReply
from node.inbox.check_answer import ALLOW
from node.inbox.daily_raise import DailyRaise
from node.inbox.handlers import InboxHandlers
from node.inbox.items.open_items import OpenItems
from node.inbox.sources.questions import NodeQuestions
from node.inbox.sources.recovery import Recovery
from node.inbox.sources.sessions import SessionInbox
from tests.support.fakes.machines import Fleet

SECRET = "ghp_" + "a1B2c3" * 6


@dataclass
class Settings:
    """Stands for the live settings, and keeps the rules that answers add."""

    current: RightSettings = field(default_factory=RightSettings)
    rules: list[str] = field(default_factory=list)

    def rights(self) -> RightSettings:
        return self.current

    def session_answerers(self) -> tuple[NodeId, ...]:
        return tuple(self.current.speakers)

    def task_answerers(self) -> tuple[NodeId, ...]:
        return tuple(self.current.answerers)

    async def add_rule(self, line: str, folder: str | None) -> None:
        self.rules.append(line)


async def _no_reply(event: HookEvent) -> HookReply:
    return HookReply()


class Laptop:
    """Has the inbox. At first ``tower`` has no right here, and ``call`` runs ``make`` in the project ``shop``."""

    def __init__(self, folder: Path, database: Database) -> None:
        self.now_ms = 1_800_000_000_000
        self.project = folder / "shop"
        (self.project / ".git").mkdir(parents=True)
        (self.project / ".git/HEAD").write_text("ref: refs/heads/main\n")
        self.gate_dir = str(folder / "gate")
        (folder / "gate").mkdir()
        self.fleet = Fleet(folder)
        self.machine = self.fleet.machine("laptop")
        directory: Any = self.machine.directory
        self.me = directory.me
        self.tower = directory.member(self.fleet.machine("tower").node)
        self.settings: Any = Settings()
        self.journal = Journal(database, self.clock)
        watcher: Any = SimpleNamespace(prompt_answered=lambda *key: None, process_of=lambda *key: None)
        self.items = OpenItems(watcher, self.journal, {}, self.clock)
        self.recovery = Recovery(self.gate_dir, _no_reply)
        self.sessions = SessionInbox(
            self.items, directory, watcher, self.journal, self.settings, lambda: 2, self.recovery
        )
        self.questions = NodeQuestions(self.items, directory, self.settings)
        channels = self.fleet.network.join(self.me.node)
        self.core = self.machine.make_inbox(channels, self.journal, self.clock)
        self.core.add_source(self.sessions)
        self.core.add_source(self.questions)
        daily_raise = DailyRaise(self.gate_dir, self.clock)
        self.handlers = InboxHandlers(directory, channels, self.core, self.items, bool, daily_raise)
        self.call = HookEvent(
            "claude", "PreToolUse", "s", self.now_ms, str(self.project), tool="Bash", tool_input={"command": "make"}
        )

    def clock(self) -> Now:
        return replace(read_clock(), wall_ms=self.now_ms)

    def let_tower_speak(self, **more: Any) -> None:
        self.settings.current = RightSettings(speakers=(self.tower.node,), **more)

    async def ask(self, **changes: Any) -> HookReply:
        """Make a call that has no dialog: it is denied and gets an item, unless it has been answered."""
        return await self.sessions.ask_without_dialog(replace(self.call, **changes))

    async def answer(self, by: Member, **changes: Any) -> str:
        """Allow the newest item, or give another answer; returns ``taken`` or the reason of the refusal."""
        body = list(self.items)[-1].item.body
        answer = AnswerBody(self.me.node, body.request, body.digest, ALLOW, self.now_ms)
        try:
            await self.core.take(replace(answer, **changes), by)
        except Refused as refusal:
            return refusal.reason
        return "taken"


@contextmanager
def open_laptop(folder: Path) -> Iterator[Laptop]:
    with closing(Database(folder / "journal.db", store.SCHEMA, durable=False)) as database:
        yield Laptop(folder, database)
