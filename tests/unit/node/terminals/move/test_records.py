"""The records of moved sessions, as the node and the hook read them."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest
import trio

from mesh.base.errors import OurFault
from node.hooks.moved_session import read_moved, record_path
from node.terminals.move import state
from node.terminals.move.records import Record, Records
from tests.support.fakes.desk import refused

RECORD = Record("claude", "one", bytes(16), folder=b"/here", custody=state.Custody(move=b"1", peer=b"mini"))
MARK = partial(state.mark, move=b"1")


def test_a_mark_survives_the_node_and_the_hook_names_the_machine(tmp_path: Path):
    marked = trio.run(Records(str(tmp_path), bytes.decode).advance, RECORD, MARK)
    assert Records(str(tmp_path), str).all() == [marked]
    assert "has moved to mini" in read_moved(str(tmp_path), "claude", "one")[0]
    assert [read_moved(str(tmp_path), "claude", session) for session in ("two", "../one", "\0", 5_000 * "x")] == 4 * [
        ("", "")
    ]


def test_a_state_that_cannot_be_stored_is_not_taken(tmp_path: Path):
    (tmp_path / "moves").touch()
    records = Records(str(tmp_path), str)
    with pytest.raises(OurFault):
        trio.run(records.advance, RECORD, MARK)
    assert records.all() == []


def test_a_damaged_record_does_not_stop_the_node(tmp_path: Path):
    trio.run(Records(str(tmp_path), str).advance, RECORD, MARK)
    Path(record_path(str(tmp_path), *RECORD.key)).write_text("{")
    assert Records(str(tmp_path), str).all() == []


def test_no_further_session_moves_beyond_the_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.terminals.move.records.RECORDS_MAX", 1)
    records = Records(str(tmp_path), str)
    trio.run(records.advance, RECORD, MARK)
    records.check_room(RECORD.key)
    with refused("limit"):
        records.check_room(("claude", "two"))
