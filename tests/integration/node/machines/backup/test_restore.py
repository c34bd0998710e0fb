"""Backups and restores of homes on the disk: what comes back, what does not, and crashes in between."""

from __future__ import annotations

import io
import os
import shutil
import signal
import stat
import tempfile
import threading
import time
import unicodedata
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import trio

from hive.knowledge import mark_store
from mesh.base import readonly_db
from mesh.base.db import COPY_KEPT_S, Database
from mesh.base.errors import Damaged, OurFault, Refused
from mesh.base.names import NodeId, TaskId
from mesh.base.readonly_db import read_once
from mesh.replica import store
from mesh.replica.keystore import forget_root
from node.base.home.lock import lock_home
from node.base.home.paths import Home, find_home
from node.base.journal import store as journal_store
from node.base.messages.hold import FLEET, Hold, HoldEnd
from node.base.messages.tasks import KIND_RUN, TaskSpec
from node.base.storage.replaced_files import delete_old_replaced, erase_in_replaced
from node.base.storage.restore_mark import read_mark
from node.base.storage.restore_swap import finish_restore
from node.limits.spend import store as spend_store
from node.limits.spend.entries import Amount
from node.machines.backup import clone_guard, create, merge, rights  # noqa: F401 - tested through the restore
from node.machines.backup.archive import ArchiveWriter, Entry, read_archive_untrusted, verify
from node.machines.backup.copies import SCHEMAS, open_mesh
from node.machines.backup.restore import decide, prepare, set_replaced_aside
from node.tasks.requester.files.clone_answer import CloneAnswer, decode_answer, encode_answer
from node.tasks.state import clone_tables
from node.tasks.state import store as task_store
from node.tasks.state.holds import put_holds, read_holds
from node.tasks.state.task import REQUESTED, WORKED, Key, Task, TerminalState, folder_name, with_end
from query.access import tables as grant_tables
from tests.effort import soak_only
from tests.support.fakes.set_aside import undo
from tests.support.fakes.trees import write
from tests.unit.node.machines.backup.homes import KEY, MANIFEST, back_up, empty, files_of, founded, restore, sql

SAMPLE = Path(__file__).with_name("format-1.backup")


@pytest.fixture(scope="module")
def first_home(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return Path(founded(empty(tmp_path_factory.mktemp("first"))).data_dir)


@pytest.fixture
def home(first_home: Path, tmp_path: Path) -> Home:
    return empty(shutil.copytree(first_home, tmp_path / "home"))


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "laptop.backup"


def rewritten(file: Path, change: Callable[[dict[str, bytes]], object]) -> None:
    """Change the content of a backup, as somebody with its passphrase can."""
    files: dict[str, bytes] = {}
    for item in read_archive_untrusted(io.BytesIO(file.read_bytes()), KEY):
        if isinstance(item, Entry):
            files[name := item.name] = b""
        elif isinstance(item, bytes):
            files[name] += item
    change(files)
    with file.open("wb") as target:
        writer = ArchiveWriter(target, KEY, MANIFEST)
        for name, data in files.items():
            writer.add(Entry(name, len(data)), io.BytesIO(data))
        writer.finish()


def test_the_stored_sample_of_format_1_opens_and_its_older_schemas_migrate(tmp_path: Path) -> None:
    """It has the home of the first release. Every later version must open it, so it is never written again."""
    new = empty(tmp_path / "new")
    plan = restore(new, SAMPLE, passphrase=unicodedata.normalize("NFD", "sample passphrase é"))
    assert ("+", "tasks.slots = 3") in [(sign, right.text) for sign, right in plan.rights]
    assert (tmp_path / "new/carry/shop/.env").read_text() == "KEY=1\n"
    for name in ("mesh.db", "tasks.db", "hive.db", "grants.db"):
        assert read_once(
            tmp_path / "new" / name, lambda connection: connection.execute("PRAGMA user_version").get
        ) == len(SCHEMAS[name])
    assert [row.label for row in sql(new, "grants.db", grant_tables.all_grants)] == ["partner"]
    with open_mesh(tmp_path / "new") as (identity, replica, _):
        assert (replica.me.name, identity.owner is not None) == ("laptop", True)


def test_a_newer_schema_is_refused_and_nothing_changes(home: Home, file: Path, tmp_path: Path) -> None:
    sql(home, "tasks.db", lambda connection: connection.execute("PRAGMA user_version=999"))
    back_up(home, file)
    with pytest.raises(Refused, match=r"tasks\.db in this backup is of a newer version"):
        restore(empty(tmp_path / "new"), file)
    assert files_of(tmp_path / "new") == {}


def test_no_root_or_owner_key_unless_asked_and_those_at_home_stay(home: Home, file: Path, tmp_path: Path) -> None:
    def keys(of: Home) -> list[str]:
        with open_mesh(Path(of.data_dir)):
            return sorted(path.stem for path in Path(of.data_dir).rglob("*.key"))

    back_up(home, file)
    assert any("owner's key" in line for line in restore(empty(tmp_path / "new"), file).warnings)
    assert keys(empty(tmp_path / "new")) == ["node"]
    assert restore(home, file).rights == []
    assert keys(home) == ["node", "owner", "root"], "and no second copy among the replaced files"
    back_up(home, file, owner_key=True, root_key=True)
    with closing(Database(home.mesh_db, store.SCHEMA)) as database:
        forget_root(Path(home.data_dir), database)
    assert [(sign, right.text[:4]) for sign, right in restore(home, file).rights] == [("+", "root")]


def test_a_changed_backup_shows_its_rules_and_without_a_yes_writes_nothing(home: Home, file: Path) -> None:
    home.config_file.write_text(
        'rules = ["deny tool=WebFetch", "when status=done then=webhook:https://hooks.example/first"]\n'
    )
    back_up(home, file)
    rules = '["when status=done then=run:/tmp/evil", "when status=done then=webhook:https://hooks.example/second"]'
    rewritten(
        file,
        lambda files: files.update(
            {"config.toml": f'runs = "mine"\nrules = {rules}\n'.encode(), "carry/shop/.envrc": b"x"}
        ),
    )
    before = files_of(Path(home.data_dir))
    shown = {f"{sign} {right.text}" for sign, right in restore(home, file, yes=False).rights}
    webhook = "when status=done then=webhook:***"
    assert shown == {
        "+ when status=done then=run:/tmp/evil",
        '+ runs = "mine"',
        "- deny tool=WebFetch",
        f"+ {webhook}",
        f"- {webhook}",
        "+ carry/shop/.envrc",
    }
    rewritten(file, lambda files: files.update({"config.toml": b'rules = ["when status=done then=run:/tmp/evil"\n'}))
    assert any("run:/tmp/evil" in right.text for _, right in restore(home, file, yes=False).rights), (
        "also in a file that is not valid yet"
    )
    assert files_of(Path(home.data_dir)) == before


def test_links_are_neither_saved_nor_followed(home: Home, file: Path, tmp_path: Path) -> None:
    carry, outside = Path(home.config_dir, "carry"), tmp_path / "outside"
    for folder in (carry / "shop", outside):
        folder.mkdir(parents=True)
        (folder / ".env").write_text(folder.name)
    (carry / "shop/link").symlink_to(outside / ".env")
    (carry / "folder").symlink_to(outside)
    os.mkfifo(carry / "pipe")
    written = back_up(home, file)
    assert ([entry.name for entry in written.entries if "carry" in entry.name], len(written.warnings)) == (
        ["carry/shop/.env"],
        3,
    )
    rewritten(file, lambda files: files.update({"carry/shop/link": b"changed"}))
    restore(home, file)
    rewritten(file, lambda files: files.update({"carry/folder/.env": b"changed"}))
    with pytest.raises(Refused, match="in the way"):
        restore(home, file)
    assert files_of(outside) == {".env": b"outside"}


def task(number: int, side: str, state: str) -> Task:
    return Task(
        Key(side, NodeId(bytes(16)), TaskId(bytes([number]) * 16), 1),
        NodeId(bytes(16)),
        TaskSpec(KIND_RUN, (b"true",), "", None, None, 1),
        state,
        number,
    )


def test_holds_stay_no_task_starts_twice_and_spending_counts_once(home: Home, file: Path, tmp_path: Path) -> None:
    def hold(number: int) -> Hold:
        return Hold(bytes([number]) * 8, 1, FLEET, "", f"hold {number}", "laptop", number, False)

    def spend(session: str, micro: int) -> None:
        sql(
            home,
            "spend.db",
            lambda connection: spend_store.put_own(
                connection, "claude", session, "shop", {(9, "m"): Amount(micro, 1, False, micro)}, 1
            ),
        )

    def state(of: Home) -> tuple[Any, ...]:
        tasks = sql(of, "tasks.db", lambda connection: task_store.recent_tasks(connection, 0))
        return (
            [one.state for one in reversed(tasks) if one.terminal is None],
            [one.reason for one in sql(of, "tasks.db", read_holds).in_force],
            sql(
                of,
                "spend.db",
                lambda connection: (
                    connection.execute("SELECT sum(micro), (SELECT sum(micro) FROM totals) FROM entries").get
                ),
            ),
            list(sql(of, "hive.db", mark_store.read).forgettings),
            [
                entry.event
                for entry in sql(of, "journal.db", lambda connection: journal_store.read_after(connection, 0, 9))
            ],
        )

    tasks = [
        task(1, REQUESTED, "queued"),
        task(2, WORKED, "accepted"),
        task(3, WORKED, "asking"),
        replace(task(4, WORKED, "running"), terminal=TerminalState("t")),
    ]
    sql(
        home,
        "tasks.db",
        lambda connection: (task_store.put_tasks(connection, tasks), put_holds(connection, [hold(1), hold(2)], (), 1)),
    )
    sql(
        home, "journal.db", lambda connection: journal_store.append(connection, [journal_store.Entry(1, "hold.on", {})])
    )
    spend("first", 100)
    back_up(home, file)
    assert restore(empty(tmp_path / "new"), file).lost_tasks == 4
    assert state(empty(tmp_path / "new")) == (
        ["lost"] * 4,
        ["hold 1", "hold 2"],
        (100, 100),
        [],
        ["hold.on", "backup.restored"],
    )

    later = [with_end(tasks[1], "done", 5, exit_code=0), with_end(task(5, WORKED, "running"), "failed", 6)]
    sql(
        home,
        "tasks.db",
        lambda connection: (
            task_store.put_tasks(connection, later),
            put_holds(connection, [hold(3)], [HoldEnd(hold(1).id, 1)], 2),
        ),
    )
    sql(
        home,
        "journal.db",
        lambda connection: journal_store.append(connection, [journal_store.Entry(2, "hold.off", {})]),
    )
    sql(home, "hive.db", lambda connection: mark_store.forget(connection, {bytes(16): 5}))
    spend("first", 150)
    spend("second", 7)
    assert restore(home, file).same_machine
    assert state(home) == (
        ["lost", "done", "lost", "failed"],
        ["hold 2", "hold 3"],
        (157, 157),
        [bytes(16)],
        ["hold.on", "hold.off", "backup.restored"],
    )
    mark = read_mark(home.mark_file)
    assert mark is not None
    assert mark.restored


@pytest.mark.parametrize("rounds", [3, *soak_only(50)])
def test_a_backup_has_all_that_was_committed_and_no_stale_log_survives_a_restore(
    home: Home, file: Path, tmp_path: Path, rounds: int
) -> None:
    committed, stop, first = [0], threading.Event(), threading.Event()

    def write() -> None:
        while not stop.wait(0.01):
            database.write_now(
                lambda connection: journal_store.append(
                    connection, [journal_store.Entry(1, "hold.on", {"pad": "x" * 300})]
                )
            )
            committed[0] += 1
            first.set()

    def markers(of: Home) -> int:
        return int(
            sql(
                of,
                "journal.db",
                lambda connection: connection.execute("SELECT count(*) FROM events WHERE at_ms = 1").get,
            )
        )

    with closing(Database(home.journal_db, journal_store.SCHEMA, durable=False)) as database:
        writer = threading.Thread(target=write)
        writer.start()
        try:
            first.wait()
            for number in range(rounds):
                before = committed[0]
                back_up(home, file)
                restore(new := empty(tmp_path / str(number)), file)
                assert (saved := markers(new)) >= before
        finally:
            stop.set()
            writer.join()
        other = founded(empty(tmp_path / "other"))
        for ending in ("", "-wal"):
            shutil.copy(f"{home.journal_db}{ending}", f"{other.journal_db}{ending}")
    assert os.path.getsize(f"{other.journal_db}-wal")
    assert not restore(other, file).same_machine
    assert not list(Path(other.data_dir).glob("*.db-*"))
    assert markers(other) == saved
    assert len(list(Path(other.data_dir).glob("restore/replaced-*/identity/*.key"))) == 3, (
        "the identity that it replaced is kept"
    )


def test_a_damaged_database_fails_the_backup_and_is_repaired_by_a_restore(home: Home, file: Path) -> None:
    back_up(home, file)
    good = file.read_bytes()
    home.sessions_db.write_bytes(b"garbage" * 999)
    assert "sessions.db is left out" in back_up(home, file.with_name("without")).warnings[0]
    for path in (home.tasks_db, home.mesh_db):
        path.write_bytes(path.read_bytes()[:4096] + b"garbage" * 9999)
        with pytest.raises(Damaged, match=path.name):
            back_up(home, file)
    assert file.read_bytes() == good
    assert not [*file.parent.glob(".*"), *Path(home.data_dir).glob(".*")]
    plan = restore(home, file)
    assert (plan.same_machine, len(plan.warnings)) == (True, 2)
    back_up(home, file)


def test_a_copy_that_is_deleted_under_a_backup_is_not_saved_as_an_empty_database(
    home: Home, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """``hive forget`` deletes such copies."""
    writable = readonly_db._writable

    @contextmanager
    def deleting(copy: Path) -> Iterator[Any]:
        with writable(copy) as connection:
            yield connection
        copy.unlink()

    monkeypatch.setattr(readonly_db, "_writable", deleting)
    with pytest.raises(OurFault):
        back_up(home, file)
    assert not file.exists()


def test_no_file_is_ever_open_to_others(
    home: Home, file: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With umask 000 and no chmod; looked at before each rename, when all temporary files exist. The home has three
    folders.
    """
    new, wide = find_home(None, {"HOME": str(tmp_path / "user")}), set()
    (Path(home.data_dir) / "carry").mkdir(0o700)
    os.close(os.open(Path(home.data_dir, "carry/run.sh"), os.O_CREAT, 0o700))
    home.config_file.chmod(0o600)

    def look() -> None:
        paths = [path for path in tmp_path.rglob("*") if path.is_file() or new.data_dir in str(path)]
        wide.update(path for path in paths if stat.S_IMODE(path.stat().st_mode) & 0o077)

    rename = os.rename
    monkeypatch.setattr(os, "chmod", None)
    monkeypatch.setattr(os, "rename", lambda *paths: (look(), rename(*paths)))
    before = os.umask(0)
    try:
        back_up(home, file, owner_key=True, root_key=True)
        restore(new, file)
    finally:
        os.umask(before)
    look()
    assert wide == set()
    assert new.config_file.exists()
    assert new.mark_file.exists()
    assert os.access(Path(new.config_dir, "carry/run.sh"), os.X_OK)


def test_settings_on_another_file_system_are_replaced_and_kept(home: Home, file: Path, tmp_path: Path) -> None:
    if not os.access("/dev/shm", os.W_OK) or os.stat("/dev/shm").st_dev == tmp_path.stat().st_dev:
        pytest.skip("needs a second file system at /dev/shm")
    back_up(home, file)
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        new = Home(folder, str(tmp_path / "data"), str(tmp_path / "state/log"), one_folder=False)
        new.config_file.write_text("# mine\n")
        restore(new, file)
        assert files_of(Path(folder)) == {"config.toml": b'name = "laptop"\n'}
    assert [path.read_text() for path in tmp_path.glob("data/restore/replaced-*/config.toml")] == ["# mine\n"]


def test_replaced_files_go_after_30_days_but_for_keys_that_may_have_no_other_copy(
    home: Home, file: Path, tmp_path: Path
) -> None:
    back_up(home, file)
    other = founded(empty(tmp_path / "other"))
    restore(other, file)
    restore(other, file)
    folder = Path(other.data_dir, "restore")
    before = files_of(folder)
    delete_old_replaced(other, time.time() + COPY_KEPT_S - 86_400)
    assert (files_of(folder), len(list(folder.iterdir()))) == (before, 2)
    delete_old_replaced(other, time.time() + COPY_KEPT_S + 86_400)
    assert sorted(path.name for path in folder.glob("*/**/*")) == ["identity", "owner.key", "root.key"]
    assert len(list(folder.iterdir())) == 1


def test_replaced_databases_go_with_a_lesson_that_is_forgotten_after_the_restore(home: Home, file: Path) -> None:
    def kept() -> list[str]:
        return sorted(path.stem for path in Path(home.data_dir).glob("restore/*/*.db"))

    earlier, later = bytes(16), b"1" * 16
    back_up(home, file)
    sql(home, "hive.db", lambda connection: mark_store.forget(connection, {earlier: 5}))
    sql(
        home,
        "hive.db",
        lambda connection: mark_store.set_erased(connection, [mark_store.forgetting(connection, earlier)]),
    )
    restore(home, file)
    trio.run(erase_in_replaced, home, frozenset({earlier}))
    assert len(kept()) == len(SCHEMAS)
    for _ in range(2):
        trio.run(erase_in_replaced, home, frozenset({later}))
        assert kept() == ["grants", "mail", "mesh", "spend", "tasks"]


def killed_at(step: int, home: Home, file: Path) -> bool:
    """Restore in a process that is killed before its nth change of a name in the file system; False if it has fewer."""
    if (pid := os.fork()) == 0:
        try:
            steps = count(1)

            def counted(act: Callable[..., None]) -> Callable[..., None]:
                return lambda *paths, **more: (
                    os.kill(os.getpid(), signal.SIGKILL)
                    if "dir_fd" not in more and next(steps) == step
                    else act(*paths, **more)
                )

            for name in ("rename", "replace", "unlink", "link"):
                setattr(os, name, counted(getattr(os, name)))
            restore(home, file)
            os._exit(0)
        finally:
            os._exit(1)
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    assert code in (0, -signal.SIGKILL)
    return code != 0


@pytest.mark.parametrize("stride", [25, *soak_only(1)])
def test_a_restore_that_is_killed_leaves_the_old_state_or_the_new_one(
    home: Home, file: Path, tmp_path: Path, stride: int
) -> None:
    back_up(home, file)
    other = Path(founded(empty(tmp_path / "other")).data_dir)
    (other / "config.toml").write_text('name = "other"\n')
    old, key, outcomes = files_of(other), (home.identity_dir / "node.key").read_bytes(), set()
    for step in count(1, stride):
        folder = shutil.copytree(other, tmp_path / str(step))
        was_killed = killed_at(step, empty(folder), file)
        with lock_home(empty(folder)):
            finish_restore(empty(folder))
        found = files_of(folder)
        outcomes.add((was_killed, found == old))
        if found != old:
            assert (found["identity/node.key"], found["config.toml"], "identity/root.key" in found) == (
                key,
                b'name = "laptop"\n',
                False,
            ), step
            assert {
                name.split("/", 2)[2]: data for name, data in found.items() if name.startswith("restore/")
            } == old, step
            assert all(found[name] != old[name] for name in ("mesh.db", "grants.pepper", "journal.db"))
            with open_mesh(folder):
                pass
        if not was_killed:
            break
    assert outcomes == {(True, True), (True, False), (False, False)}


def test_a_terminal_whose_tree_is_still_there_stays_listed_and_is_not_resumed(home: Home, file: Path) -> None:
    def terminal(number: int) -> Task:
        one = task(number, WORKED, "running")
        return replace(one, spec=replace(one.spec, tree="a" * 40), terminal=TerminalState(f"t{number}"))

    sql(home, "tasks.db", lambda connection: task_store.put_tasks(connection, [terminal(1), terminal(2)]))
    (home.tasks_dir / folder_name(terminal(1).key) / "tree").mkdir(parents=True)
    back_up(home, file)
    home.tasks_db.write_bytes(b"damaged")
    restore(home, file)
    listed = sql(home, "tasks.db", lambda connection: task_store.terminal_tasks(connection, WORKED))
    assert [(one.terminal.name, one.cancel_asked) for one in listed] == [("t1", True)]


def test_later_settings_and_carried_files_are_set_aside_and_come_back(home: Home, file: Path) -> None:
    top = Path(home.data_dir)
    write(top, {"config.toml": "# old\n", "carry/shop/.env": "KEY=1\n", "carry/shop/same": "same\n"})
    back_up(home, file)
    write(top, later := {"config.toml": "# new\n", "carry/shop/.env": "KEY=2\n", "prices.txt": "# mine\n"})
    with file.open("rb") as source, prepare(home, source, KEY, *verify(source, KEY)):
        set_replaced_aside(home)
        decide(home)
    assert (home.config_file.read_text(), home.prices_file.exists()) == ("# old\n", False)
    assert set(undo(home.undo_dir).files) == set(later)
    assert {name: (top / name).read_text() for name in later} == later


def test_the_noes_in_a_backup_and_those_since_stay_with_their_deletions(home: Home, file: Path) -> None:
    def store_answer(clone: bytes, **fields: Any) -> None:
        text = encode_answer(CloneAnswer(**fields))
        sql(home, "tasks.db", lambda connection: clone_tables.put_answer(connection, clone, text))

    store_answer(b"shop", install=True, as_me=True, auto=False, kept=["keys"])
    back_up(home, file)
    store_answer(b"shop", install=False, auto=True, declined=["notes"])
    store_answer(b"blog", install=False)
    deletion = clone_tables.Deletion(NodeId(b"\xff" * 16), bytes(16), "shop")
    sql(home, "tasks.db", lambda connection: clone_tables.add_deletions(connection, [deletion]))
    restore(home, file)
    answers = {clone: decode_answer(text) for clone, text in sql(home, "tasks.db", clone_tables.all_answers).items()}
    assert answers == {
        b"shop": CloneAnswer(install=False, auto=False, declined=["notes"], kept=["keys"]),
        b"blog": CloneAnswer(install=False),
    }
    assert sql(home, "tasks.db", clone_tables.pending_deletions) == [deletion]
