"""Each record that a release hid in ``agreed_setup`` or ``answers`` gets its own place, and every no stays one."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import cbor2
import pytest

from mesh.base.codec import Malformed, encode
from mesh.base.db import Database, read_schema_version
from mesh.base.errors import Damaged
from mesh.base.names import NodeId, TaskId
from node.base.messages.tasks import TaskSpec
from node.migrations.tasks_db import _EarlierOptions
from node.tasks.requester.files.clone_answer import CloneAnswer, Machines, decode_answer, encode_answer
from node.tasks.state import clone_tables
from node.tasks.state.clone_tables import Deletion
from node.tasks.state.store import SCHEMA, TaskStore
from node.tasks.state.task import REQUESTED, AnyMachine, Key, NotSent

RELEASED_FORMAT = 15
"""The number of ``tasks.db`` in 0.9.0 and 0.10.0."""
CLONE = b"\xff" * 32
WORKER = NodeId(b"\xff" * 16)


@contextmanager
def migrated(path: Path, rows: Iterable[bytes] = (), answers: Iterable[bytes] = ()) -> Iterator[Database]:
    """Open a released database with some rows of ``agreed_setup``, and a task for each value of ``answers``."""
    spec = encode(TaskSpec(1, (b"make",), "shop", None, None, 60))
    with closing(Database(path, SCHEMA[:RELEASED_FORMAT], durable=False)) as database:

        def fill(connection) -> None:
            connection.executemany("INSERT INTO agreed_setup VALUES (?)", [(row,) for row in rows])
            connection.executemany(
                "INSERT INTO task (side, requester, task, attempt, text_id, worker, spec, spec_digest, state, final,"
                " cancel_asked, reason, detail, created_ms, output_bytes, until_ms, offer, request, answers)"
                " VALUES ('requested', ?1, ?1, ?2, '', ?1, ?3, x'', 'failed', 1, 0, '', '', 1, 0, 0, x'', x'', ?4)",
                [(WORKER, attempt, spec, encoded) for attempt, encoded in enumerate(answers, 1)],
            )

        database.write_now(fill)
    with closing(Database(path, SCHEMA, durable=False)) as database:
        yield database


def answer_of(tmp_path: Path, *rows: tuple[str, bytes]) -> CloneAnswer:
    stored = [f"clone {kind} ".encode() + CLONE + rest for kind, rest in rows]
    with migrated(tmp_path / "tasks.db", stored) as database:
        return decode_answer(database.read(clone_tables.get_answer, CLONE))


def test_the_noes_of_a_clone_stay_noes(tmp_path: Path):
    options = encode(_EarlierOptions(as_me=True, paths=(b".env",)))
    answer = answer_of(
        tmp_path, ("no", b""), ("options", options), ("folder", b":no"), ("declined", b":notes"), ("kept", b":keys")
    )
    assert (answer.install, answer.as_me, answer.paths) == (False, False, [])
    assert (answer.folder.answer_for(WORKER), answer.withheld) == (False, ["notes", "keys"])


def test_the_rows_of_two_releases_give_the_noes_of_both_and_no_further_yes(tmp_path: Path):
    later = encode_answer(CloneAnswer(install=False, auto=True, kept=["keys"])).encode()
    earlier = [("yes", b""), ("send", b":.env"), ("declined", b":notes"), ("later", b""), ("later", b":auto=0")]
    answer = answer_of(tmp_path, ("answer", later), *earlier)
    assert answer == CloneAnswer(install=False, auto=False, ports=[], declined=["notes"], kept=["keys"])


@pytest.mark.parametrize(("is_closed", "expected"), [(False, None), (True, False)])
def test_a_stored_yes_does_not_cover_agents_and_a_stored_no_to_them_covers_private_files(tmp_path, is_closed, expected):
    fields = json.loads(encode_answer(CloneAnswer(paths=[".env"], agents_folder=Machines(is_closed=is_closed))))
    del fields["agents_paths"]
    assert answer_of(tmp_path, ("answer", json.dumps(fields).encode())).agents_paths is expected


def test_only_setup_scripts_stay_in_their_table_and_no_id_is_missed(tmp_path: Path):
    workers = [NodeId(bytes([first]) * 16) for first in range(256)]
    rows = [b"drop sent:" + worker + b"s" * 16 + "café".encode() for worker in workers]
    rows += [b"clone note " + b" " * 16, b"clone named " + CLONE + b":" + b"d" * 8, b"script"]
    with migrated(tmp_path / "tasks.db", rows) as database:
        assert database.read(clone_tables.pending_deletions) == [Deletion(node, b"s" * 16, "café") for node in workers]
        assert database.read(clone_tables.has_shown_note, b" " * 16)
        assert database.read(clone_tables.named_paths, CLONE) == {b"d" * 8}
        assert database.read(clone_tables.all_answers) == {}
        assert database.reader.execute("SELECT id FROM agreed_setup").fetchall() == [(b"script",)]


def test_each_field_of_answers_gets_its_column_and_a_damaged_task_stops_no_other(tmp_path: Path):
    flags = {"is_warm": 1, "keeps_result": 4, "is_detached": 5, "has_typed_timeout": 6, "tells_end": 9}
    stored = []
    for place in flags.values():
        fields = [[], False, None, None, False, False, False, [["os=linux"], None, "", 2, False], True, False]
        fields[place] = True
        stored.append(cbor2.dumps([*fields, [[".env", "a secret"]]]))
    keys = [Key(REQUESTED, WORKER, TaskId(WORKER), attempt) for attempt in range(1, 8)]
    with migrated(tmp_path / "tasks.db", answers=[*stored, cbor2.dumps([[]]), b"\xff"]) as database:
        store = TaskStore(database)
        for key, flag in zip(keys, flags, strict=False):
            task = store.require(key)
            assert [name for name in flags if getattr(task, name)] == [flag]
            assert task.any_machine == AnyMachine(("os=linux",), moves=2)
            assert task.not_sent == (NotSent(".env", "a secret"),)
        assert store.require(keys[5]).any_machine is None
        with pytest.raises(Malformed):
            store.get(keys[6])


def test_an_answer_that_cannot_be_read_leaves_the_database_as_it_was(tmp_path: Path):
    with pytest.raises(Damaged, match="answers"):
        answer_of(tmp_path, ("kept", b":keys"), ("answer", b"{"))
    assert read_schema_version(tmp_path / "tasks.db") == RELEASED_FORMAT
