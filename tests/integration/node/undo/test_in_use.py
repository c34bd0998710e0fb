"""Undo beside running programs and databases (``node.undo.in_use``, ``node.undo.databases``,
``node.undo.replaceable``, ``node.base.system.file_writers``)."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

from node.base.system import file_writers, processes
from node.base.system.file_writers import Writer, find_writers
from node.machines.upkeep.rescue import list_only_copies, rescue_one
from tests.support.fakes.commands import call_here
from tests.support.fakes.database_server import checked_rows, open_database_server
from tests.support.fakes.destroyed import shell
from tests.support.fakes.trees import write
from tests.support.fakes.watched import Watched


@pytest.fixture
def agent(tmp_path, monkeypatch) -> Watched:
    monkeypatch.setenv("HOME", str(tmp_path.resolve()))
    (shop := tmp_path.resolve() / "shop").mkdir()
    shell(shop, "git init -q; echo 'db*' > .gitignore; seq 9 > a; git add .; git commit -qm a; echo mine >> a")
    return Watched(shop.with_name("home"), shop)


def left(done: dict) -> dict[str, str]:
    return {row["path"]: row["reason"] for row in done["not_restored"]}


@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.parametrize("words", [[], ["--changed"], ["--changed", "--overwrite"], [".", "--overwrite"]])
def test_no_form_replaces_a_file_of_a_running_server(agent, monkeypatch, mode, words):
    monkeypatch.chdir(agent.folder)
    with open_database_server(agent.folder / "db", mode) as server:
        server.add_row()
        id_ = agent.begin("./tidy.sh")
        shell(agent.folder, "git checkout a")
        server.add_row()
        ran = call_here(Path(agent.home.data_dir), "undo", agent.end(id_), *words)
        server.add_row()
    assert ran.code == 1
    assert f"(process {server.process.pid}) has it open for writing:\n  db" in ran.err
    assert "stop that program, then repeat this command" in ran.err
    assert checked_rows(agent.folder / "db") == server.rows
    assert shell(agent.folder, "grep -c INSERT db.requests; tail -n1 a") == "3\nmine\n"


def test_a_server_that_writes_to_its_deleted_database_is_named_and_its_rows_can_be_rescued(agent):
    path, home = agent.folder / "db", Path(agent.home.data_dir)
    with open_database_server(path, "wal") as server:
        server.add_row()
        id_ = agent.run("git clean -fdx")
        server.add_row()
        ran = call_here(home, "undo", id_, "--destroyed")
        assert (ran.code, "put back" in ran.out) == (1, True)
        assert f"(process {server.process.pid}) still writes to the deleted version of:\n  db\n" in ran.err
        assert "is lost when it ends" in " ".join(ran.err.split())
        again = agent.undo(id_, "--destroyed")["deleted_in_use"]
        assert (again[0]["path"], again[0]["pid"]) == ("db", server.process.pid)
        if processes.LINUX:
            shell(agent.folder, "\n".join(line for line in ran.err.splitlines() if line.startswith("  cp ")))
            assert checked_rows(agent.folder / "db.rescued") == server.rows
    assert call_here(home, "undo", id_, "--destroyed").code == 0
    assert checked_rows(path) == server.rows[:1]


def test_one_file_of_a_database_comes_back_with_its_companions_and_so_does_what_it_replaced(agent):
    path = agent.folder / "db"
    with open_database_server(path, "wal") as server:
        server.add_row()
        id_ = agent.begin("./migrate.sh")
        server.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        server.add_row()
        server.crash()
    done = agent.undo(agent.end(id_), "db")
    assert ({"db", "db-wal"} <= set(done["restored"]), left(done)) == (True, {})
    assert checked_rows(path) == server.rows[:1]
    agent.undo(done["replaced"])
    assert checked_rows(path) == server.rows


def test_the_log_of_a_later_database_is_not_replayed_into_the_restored_one(agent):
    path = agent.folder / "db"
    with open_database_server(path, "wal") as first:
        first.add_row()
    id_ = agent.run("rm db")
    with open_database_server(path, "wal") as second:
        second.add_row()
        second.crash()
    path.unlink()
    assert left(agent.undo(id_, "--destroyed")) == {"db": "part_of_database"}
    assert agent.undo(id_, "--destroyed", "--overwrite")["not_restored"] == []
    assert checked_rows(path) == first.rows


def test_a_log_alone_comes_back_only_while_its_database_is_as_it_was(agent):
    path = agent.folder / "db"
    with open_database_server(path, "wal") as server:
        server.add_row()
        server.crash()
    id_ = agent.script("rm db-wal")
    assert agent.undo(id_, "--destroyed")["restored"] == ["db-wal"]
    id_ = agent.script("rm db-wal")
    with open_database_server(path, "wal") as later:
        later.add_row()
    assert left(agent.undo(id_, "--destroyed")) == {"db-wal": "part_of_database"}
    assert checked_rows(path) == later.rows


def test_a_database_whose_log_was_left_out_comes_back_only_when_nothing_is_left_of_it(agent, monkeypatch):
    monkeypatch.setattr("node.undo.snapshots.selection.BYTES_MAX", 10_000)
    monkeypatch.setattr("node.undo.snapshots.selection.BLOCK_BYTES", 1)
    with open_database_server(agent.folder / "db", "wal") as server:
        server.add_row()
        server.crash()
    id_ = agent.script("rm db db-wal")
    assert left(agent.undo(id_, "--destroyed"))["db"] == "database_partly_saved"
    (agent.folder / "db-shm").unlink()
    done = agent.undo(id_, "--destroyed")
    assert (done["restored"], done["incomplete_databases"]) == (["db"], ["db"])


FOLDERS = {
    "postgres": "PG_VERSION global/pg_control global/pg_filenode.map base/1/16384",
    "leveldb": "CURRENT LOCK MANIFEST-000002 000003.log 000005.ldb",
    "mysql": "ibdata1 shop/orders.ibd tc.log",
    "mongodb": "WiredTiger collection-0.wt journal/WiredTigerLog.01",
}
CONTENTS = "find db -type f -exec cksum {} + | sort"


@pytest.mark.parametrize("kind", FOLDERS)
def test_a_deleted_database_folder_comes_back_by_every_form(agent, kind):
    write(agent.folder / "db", {name: name for name in FOLDERS[kind].split()})
    before = shell(agent.folder, CONTENTS)
    for delete, line, words in (
        (agent.run, "rm -rf db", ["--destroyed"]),
        (agent.run, "rm -rf db/*", ["db"]),
        (agent.run, "git clean -fdx", []),
        (agent.script, "rm -rf db", ["--destroyed"]),
    ):
        ran = call_here(Path(agent.home.data_dir), "undo", delete(line), *words)
        assert (ran.code, shell(agent.folder, CONTENTS)) == (0, before), (line, ran.err)
        assert "left alone" not in ran.err


@pytest.mark.parametrize("how", ["run", "script"])
@pytest.mark.parametrize("kind", FOLDERS)
def test_an_uninstall_saves_a_deleted_database_folder_whole(agent, tmp_path, kind, how):
    write(agent.folder / "db", {name: name for name in FOLDERS[kind].split()} | {"empty": ""})
    before = shell(agent.folder, CONTENTS)
    getattr(agent, how)("rm -rf db")
    home = agent.home
    [copy] = list_only_copies(home, [Path(home.undo_dir)])
    rescue_one(home, copy, tmp_path / "saved")
    files = tmp_path / "saved/files"
    assert shell(files, CONTENTS) == before
    if kind == "postgres":
        assert (files / "db").stat().st_mode & 0o777 == 0o700
        assert (files / "db/pg_logical/snapshots").is_dir()


@pytest.mark.parametrize("words", [[], ["--destroyed"]])
def test_an_incomplete_folder_comes_back_with_a_warning(agent, monkeypatch, words):
    monkeypatch.setattr("node.undo.snapshots.selection.BYTES_MAX", 10_000)
    monkeypatch.setattr("node.undo.snapshots.selection.BLOCK_BYTES", 1)
    write(agent.folder / "db", {"CURRENT": "1", "LOCK": "", "000003.log": "x" * 20_000})
    ran = call_here(Path(agent.home.data_dir), "undo", agent.script("rm -r db"), *words)
    assert (ran.code, shell(agent.folder, "ls db")) == (1, "CURRENT\nLOCK\n")
    assert "the copy of the database db is incomplete" in ran.err


def test_a_database_that_is_a_folder_is_one_unit_and_a_text_is_no_companion(agent):
    shell(agent.folder, "mkdir db; echo 1 | tee db/CURRENT db/LOCK db/1.ldb work work-journal")
    id_ = agent.script("rm db/1.ldb work-journal; echo 2 >> work")
    with open(agent.folder / "db/LOCK", "a"):
        done = agent.undo(id_, "--destroyed")
    assert (done["restored"], left(done)) == (["work-journal"], {"db/1.ldb": "in_use"})
    shell(agent.folder, "echo 2 | tee db/CURRENT db/2.ldb")
    assert left(agent.undo(id_, "--destroyed")) == {"db/1.ldb": "part_of_database"}
    agent.undo(id_, "db/1.ldb", "--overwrite")
    assert shell(agent.folder, "cd db; ls | sort -f; cat CURRENT") == "1.ldb\nCURRENT\nLOCK\n1\n"


@pytest.mark.parametrize("has_proc", {processes.LINUX, False})
def test_a_reader_is_no_writer_and_a_hidden_server_is_known_by_its_lock(tmp_path, monkeypatch, has_proc):
    monkeypatch.setattr(processes, "LINUX", has_proc)
    path, text = str(tmp_path / "db"), tmp_path / "text"
    text.write_text("")
    with open_database_server(Path(path), "wal") as server, open(text):
        server.add_row()
        writers = find_writers([path, str(text), str(tmp_path / "missing")])
        assert {name: writer.pid for name, writer in writers.items()} == {path: server.process.pid}
        for name in ("_written_on_linux", "_written_elsewhere"):
            monkeypatch.setattr(file_writers, name, lambda *_: ())
        assert find_writers([path], [path]) == {path: Writer()}
    assert find_writers([path], [path]) == {}


def test_nothing_is_restored_if_the_search_for_writers_hangs(agent, monkeypatch):
    id_, over = agent.script(": > a"), threading.Event()
    monkeypatch.setattr(file_writers, "SEARCH_S", 0.01)
    monkeypatch.setattr(file_writers, "_search", lambda *_: over.wait())
    ran = call_here(Path(agent.home.data_dir), "undo", id_, "--destroyed")
    over.set()
    assert (ran.code, "which files are in use" in ran.err, (agent.folder / "a").read_text()) == (5, True, "")
