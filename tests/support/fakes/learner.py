"""A machine that learns from made-up transcripts, with real databases and without a node."""

from __future__ import annotations

from contextlib import closing, contextmanager

from hive.knowledge import store as hive_store
from hive.knowledge.curator import Curator
from hive.redaction.redact import redact
from mesh.base.clock import Now
from mesh.base.db import Database
from node.learning.observe.observer import Observer
from node.sessions.transcripts import schema
from node.sessions.transcripts.store import DAY_MS
from node.sessions.watcher import Watcher
from tests.support.fakes.lessons import Unshared
from tests.support.fakes.records import FakeMesh
from tests.support.fakes.transcripts import START_MS, Claude


class Machine:
    def __init__(self, folder, sessions, hive):
        self.folder, self.now, mesh = folder, Now(START_MS + 600_000, 0), FakeMesh()
        mesh.wall_ms = self.now.wall_ms
        node = mesh.node("a", "me")
        self.curator = Curator(hive, node.records, node.directory, node.sealer, lambda: self.now, Unshared())
        self.watcher = Watcher(
            sessions, {"claude": [folder / "Claude"], "codex": [folder / "Codex"]}, 24, redact, lambda: self.now
        )
        self.observer = Observer(self.curator, self.watcher, lambda: self.now)

    async def learn(self, *sessions, report=None):
        for made in sessions:
            made.write(self.folder / type(made).__name__)
        self.now = Now(self.now.wall_ms, self.now.steady_s + 100_000)
        return await self.observer.learn(report)

    def units(self, category):
        return [unit for unit in self.curator.own_units() if unit.category == category]

    def stored(self):
        return b"".join(path.read_bytes() for path in self.folder.glob("*.db*"))


@contextmanager
def open_machine(folder):
    with (
        closing(Database(folder / "sessions.db", schema.SCHEMA, durable=False)) as sessions,
        closing(Database(folder / "hive.db", hive_store.SCHEMA, durable=False)) as hive,
    ):
        yield Machine(folder, sessions, hive)


def session(name, days_ago=2, **more):
    made = Claude(name, at_ms=START_MS - days_ago * DAY_MS, **more)
    made.prompt()
    made.reply()
    return made


def run(made, command, error=""):
    made.result(made.call(arguments={"command": command}), error or "fine", failed=bool(error))
    return made


def edit(made, old, new):
    return made.call("Edit", {"file_path": "/srv/demo/src/a.py", "old_string": old, "new_string": new})
