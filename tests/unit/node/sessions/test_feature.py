"""The services of sessions as a node opens them."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

from mesh.base.db import Database
from node.base.agents.registry import NAMES
from node.base.home.paths import find_home
from node.sessions import feature
from node.sessions.transcripts import store
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.transcripts import Claude


async def test_a_node_neither_stores_nor_shows_the_secret_in_a_transcript(tmp_path: Path):
    made = Claude("s")
    made.prompt(f"run PGPASSWORD={CANARY} psql")
    made.write(tmp_path / "claude")
    other = SimpleNamespace(delivery=None, observe=lambda _: None)
    settings = SimpleNamespace(agent_folders={name: [tmp_path / name] for name in NAMES}, sessions_listed_h=24)
    with closing(Database(tmp_path / "sessions.db", store.SCHEMA, durable=False)) as database:
        node = SimpleNamespace(
            live=SimpleNamespace(current=settings, rights=None),
            databases={"sessions.db": database},
            home=find_home(str(tmp_path), {}),
            channels=None,
            get=lambda wanted: watcher if wanted is feature.WATCHER else other,
        )
        watcher = feature.WATCHER.open(node, None)
        details = feature.SESSION_DETAILS.open(node, SimpleNamespace(keep_running=lambda *_: None))
        await watcher.scan_once()
        stored = store.main_position(database.reader, "claude", "s").state
        shown = await details.conversations.recent_events("claude", "s")
    for text in map(str, (stored, shown)):
        assert ("psql" in text, CANARY in text) == (True, False)
