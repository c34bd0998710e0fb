"""Mail, idle work and clusters in backups; no message is delivered twice."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
import trio

from mesh.base.names import base32
from node.base.home.paths import Home
from node.base.storage.checksummed import read_object, write_object
from node.coordination.mail import store
from node.coordination.mail.message import RESTORED, Address, Message
from node.coordination.roles.proven_caller import PERSON, Party
from node.machines.backup.copies import standing_of
from node.machines.backup.mail import NOT_KNOWN
from node.tasks.state.clusters import Cluster, ClusterTable
from tests.unit.node.machines.backup.homes import back_up, empty, founded, restore, sql


@pytest.fixture
def home(tmp_path: Path) -> Home:
    return founded(empty(tmp_path / "home"))


def put(home: Home, id_: str, role: str = "impl", /, **fields: object) -> None:
    me = base32(sql(home, "mesh.db", standing_of).me.lineage)
    message = Message(
        id_,
        "mail",
        Party("person", "n", "laptop"),
        Address(role),
        "hi",
        1,
        1 << 50,
        state="arrived",
        arrived_ms=1,
        places=(me,),
        home=me,
    )
    sql(home, "mail.db", partial(store.put, message=replace(message, **fields), me=me))


def states(home: Home) -> dict[str, str]:
    found = sql(
        home,
        "mail.db",
        lambda connection: [
            store.get(connection, id_) for (id_,) in connection.execute("SELECT id FROM mail").fetchall()
        ],
    )
    return {one.id: one.held or one.reason or one.state for one in found}


def offered(home: Home) -> list[str]:
    return sorted(one.id for one in sql(home, "mail.db", partial(store.offered_here, kinds=())) if store.is_new(one))


def test_on_the_same_machine_each_message_stays_as_it_is_now(home: Home, tmp_path: Path) -> None:
    for id_ in ("read", "unread"):
        put(home, id_)
    back_up(home, tmp_path / "backup")
    put(home, "read", state="done", places=())
    put(home, "later")
    sql(home, "mail.db", partial(store.put_text, id_="later", text=b"long"))
    assert restore(home, tmp_path / "backup").held_mail == 0
    assert (states(home), offered(home)) == (
        {"read": "done", "unread": "arrived", "later": "arrived"},
        ["later", "unread"],
    )
    assert sql(home, "mail.db", partial(store.text_of, id_="later")) == b"long"


@pytest.mark.parametrize("where", ["new machine", "after damage"])
def test_a_message_that_may_have_been_read_since_is_not_offered_again(home: Home, tmp_path: Path, where: str) -> None:
    put(home, "own")
    put(home, "question", PERSON)
    put(home, "theirs", home="mini")
    put(home, "done", state="done", places=())
    back_up(home, tmp_path / "backup")
    home.mail_db.write_bytes(b"")
    target = empty(tmp_path / "new") if where == "new machine" else home
    assert restore(target, tmp_path / "backup").held_mail == 1
    assert (states(target), offered(target)) == (
        {"own": RESTORED, "question": "arrived", "theirs": NOT_KNOWN, "done": "done"},
        ["question"],
    )
    assert [one.id for one in sql(target, "mail.db", partial(store.asking, sender="person", limit=9))] == [
        "own",
        "question",
    ]
    assert [one.id for _, one in sql(target, "mail.db", partial(store.post_for, machine="mini", limit=9))] == ["theirs"]


def set_up_work(home: Home) -> None:
    write_object(home.idle_file, {"file": "idle.toml", "cwd": "/shop", "is_on": True, "since_ms": 1})
    trio.run(ClusterTable(Path(home.data_dir, "clusters")).store, "hpc", Cluster("hpc", "slurm", "/scratch"))


def test_idle_work_and_clusters_come_back_and_are_listed(home: Home, tmp_path: Path) -> None:
    set_up_work(home)
    back_up(home, tmp_path / "backup")
    plan = restore(new := empty(tmp_path / "new"), tmp_path / "backup")
    assert {("idle", "idle.toml in /shop"), ("cluster", "hpc: slurm in /scratch")} <= {
        (right.area, right.text) for _, right in plan.rights
    }
    assert list(ClusterTable(tmp_path / "new/clusters").named) == ["hpc"]
    assert (read_object(new.idle_file) or {})["since_ms"] > 1, "it waits for the next absence"


def test_a_backup_without_them_as_of_earlier_versions_leaves_those_of_the_home(home: Home, tmp_path: Path) -> None:
    home.mail_db.unlink()
    back_up(home, tmp_path / "backup")
    put(home, "unread")
    set_up_work(home)
    assert restore(home, tmp_path / "backup").rights == []
    assert (offered(home), bool(read_object(home.idle_file)), list(ClusterTable(tmp_path / "home/clusters").named)) == (
        ["unread"],
        True,
        ["hpc"],
    )


def test_damaged_mail_and_state_files_are_left_out_with_a_warning(home: Home, tmp_path: Path) -> None:
    for path in (home.mail_db, Path(home.idle_file)):
        path.write_bytes(b"damaged" * 1000)
    written = back_up(home, tmp_path / "backup")
    assert [Path(text.partition(" is left out: it is damaged")[0]).name for text in written.warnings] == [
        "idle.json",
        "mail.db",
    ]
