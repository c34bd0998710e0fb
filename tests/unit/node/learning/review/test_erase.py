"""The erasure of forgotten lessons from the journal."""

from contextlib import closing

import pytest

from hive.shell.pattern import taught_patterns
from hive.unit import LESSON, NOTE_TOOL, PERMISSION, Topic, text_pattern
from mesh.base.clock import read_clock
from mesh.base.db import Database
from mesh.base.names import base32
from node.base.journal import store
from node.base.journal.journal import Journal
from node.learning.review.erase import erase_forgotten
from tests.support.fakes.journals import history, write_journal

WORDS = "Never feed the zebra."


@pytest.mark.parametrize("known", [False, True])
async def test_no_file_has_a_forgotten_text_and_all_rows_stay(tmp_path, known):
    topics = [
        (PERMISSION, "Bash", *taught_patterns("Bash", "make zebra")),
        (PERMISSION, "Edit", "zebra/*.py"),
        (LESSON, NOTE_TOOL, text_pattern(WORDS)),
    ]
    wide = Topic("global", PERMISSION, "Bash", "cat zebra*")
    by_key = {topic.key: topic for topic in (wide, *(Topic("project:shop", *topic) for topic in topics))}
    rows = [
        (
            "gate.decided",
            {
                "tool": "Bash",
                "subject": "make zebra && ls",
                "because": [{"id": "1", "text": 'ask command="make zebra"'}],
            },
        ),
        (
            "gate.decided",
            {
                "tool": "Bash",
                "subject": "\x00 less zebras",
                "prompt": True,
                "because": [{"id": base32(wide.key)[:8], "text": ""}],
            },
        ),
        ("inbox.asked", {"what": "claude wants to use Edit", "command": "--- ~/shop/zebra/a.py"}),
        ("inbox.expired", {"what": "codex wants to use Bash", "command": 'make zebra\n# with {"a": 1}'}),
        ("inbox.answered", {"text": f"Why would you? {WORDS}"}),
        ("session.status", {"waiting_for": "permission: Bash make zebra && l…"}),
    ]
    kept = [
        *history(150, 0, 1),
        store.Entry(0, "gate.decided", {"project": [], "tool": {}, "subject": "\x00", "because": [1]}),
    ]
    erased = [store.Entry(0, event, fields | {"project": "shop", "session": "s"}) for event, fields in rows]
    path = write_journal(tmp_path / "journal.db", [*erased, *kept], version=1)
    with closing(Database(path, store.SCHEMA)) as database:
        journal = Journal(database, read_clock)
        journal.record(erased[0].event, **erased[0].fields)
        await erase_forgotten(journal, frozenset(by_key), by_key if known else {})
        await journal.flush()
        left = store.read_after(database.reader, 0, 1000)
        assert [entry.fields for entry in left[len(rows) : -1]] == [entry.fields for entry in kept]
        assert not [file.name for file in tmp_path.iterdir() if b"zebra" in file.read_bytes()]
