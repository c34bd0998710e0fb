"""Agents' instruction files in an index of releases up to 0.6.0 stop reaching outsiders with the update."""

from __future__ import annotations

import sqlite3
from contextlib import closing

from query.indexing.outsiders_copy import ensure_copy
from query.server.service import NotFound
from tests.unit.query.server.test_service import Served
from tests.unit.query.server.test_service import served as served


async def test_an_index_that_names_none_as_included_is_served_without_them(served: Served) -> None:
    pages = dict.fromkeys(("README.md", "docs/agents.md"), "# Export\n\nThe export writes a table.\n")
    served.index(pages | dict.fromkeys(("CLAUDE.md", "web/AGENTS.md"), "# Export\n\nThe export is faked.\n"))
    with closing(sqlite3.connect(served.files.index, isolation_level=None)) as connection:
        assert connection.execute("DELETE FROM meta WHERE name = 'included_instructions'").rowcount == 1
    token = served.token()
    assert isinstance(await served.run(token, "topics"), NotFound)

    ensure_copy(served.files)

    topics = (await served.run(token, "topics")).body["topics"]
    assert {topic["path"] for topic in topics} == pages.keys()
    assert b"faked" not in served.files.outside.read_bytes()
    assert b"faked" in served.files.index.read_bytes(), "the owner keeps them"
