"""Whole conversations of the agents that rewrite their messages."""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from node.base.agents.opencode import database as opencode_db
from node.base.agents.transcript import Kind
from node.sessions import conversations
from tests.support.homes import recorded

SESSION = "ses_d54ce68cfffeqcmwc4embbY8WV"


@pytest.fixture
def short_tail(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("TAIL_BYTES_MAX", "_FIRST_TAIL_BYTES"):
        monkeypatch.setattr(conversations, name, 200)
    monkeypatch.setattr(opencode_db, "MESSAGES_MAX", 2)


def gemini_line(number: int, text: str) -> str:
    return (
        json.dumps(
            {
                "id": f"m{number}",
                "timestamp": f"2026-01-01T00:{number // 60:02}:{number % 60:02}Z",
                "type": "gemini",
                "content": text,
            }
        )
        + "\n"
    )


def test_gemini_is_read_from_its_start_with_each_message_once_also_after_a_resume(tmp_path: Path, short_tail: None):
    (tmp_path / "a").write_text(
        "".join(gemini_line(number, text) for number in range(700) for text in ("", f"reply {number}"))
    )
    (tmp_path / "b").write_text("".join(gemini_line(number, f"reply {number}") for number in (*range(690, 710), 3)))
    rows = conversations._all_rows("gemini", [f"{tmp_path}/b", f"{tmp_path}/a"])
    assert [row.text for row in rows] == [f"reply {number}" for number in range(710)]


def test_opencode_is_read_from_its_start(tmp_path: Path, short_tail: None):
    recorded(tmp_path)
    with closing(sqlite3.connect(database := tmp_path / "opencode/opencode.db")) as connection:
        ids = [
            id_
            for (id_,) in connection.execute(
                "SELECT id FROM message WHERE session_id=? ORDER BY time_created, id", (SESSION,)
            )
        ]
    rows = conversations._all_rows("opencode", [f"{database}/{SESSION}"])
    assert len(ids) > 4
    assert [row.message_id for row in rows if row.message_id and row.kind in (Kind.PROMPT, Kind.REPLY)] == ids
