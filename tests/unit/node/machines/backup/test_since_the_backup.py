"""What has ended since a backup stays ended, and a restore that would do harm is refused."""

from __future__ import annotations

import io
import os
import shutil
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.clock import read_clock
from mesh.base.crypto import SigningKey
from mesh.base.errors import Damaged, OurFault, Refused
from mesh.base.names import base32
from mesh.join.invite_issuer import InviteIssuer
from mesh.records.kinds import Role
from mesh.replica import store
from node.base.config.decided import open_decided
from node.base.home.lock import lock_home
from node.base.home.paths import Home
from node.base.storage.restore_mark import RestoreMarkFile
from node.machines.backup import create, merge
from node.machines.backup import restore as restoring
from node.machines.backup.archive import ArchiveWriter, Entry
from node.machines.backup.copies import GENESIS_FACT, open_mesh
from node.machines.backup.recovery import RestoreRecovery
from node.machines.backup.rights import rights_of
from node.machines.doctor.accept_loss import accept_loss
from node.machines.state_files import keep_damaged_state_files
from query.access.grant_store import Register
from tests.support.fakes.bare_node import Fleet, call
from tests.support.fakes.bare_node import fleet as fleet
from tests.support.fakes.commands import call_here
from tests.support.fakes.desk import refused
from tests.support.fakes.grants import grant, outcome
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.trees import write
from tests.unit.node.machines.backup.homes import KEY, MANIFEST, back_up, empty, founded, restore, sql


@pytest.fixture(scope="module")
def first(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Make a folder with a home, and with its backup that has a link and an open invite."""
    folder = tmp_path_factory.mktemp("first")
    home = founded(empty(folder / "home"))
    with closing(Register(home.grants_db)) as register:
        grant(register, read_clock())
    with open_mesh(folder / "home") as (identity, replica, keys):
        issuer = InviteIssuer(keys.database, identity, replica, read_clock, os.urandom, keys, lambda: False)
        trio.run(partial(issuer.mint, for_person=None, roles=Role.MEMBER, uses=1, ttl_s=3600, addresses=[]))
    back_up(home, folder / "backup")
    return folder


@pytest.fixture
def home(first: Path, tmp_path: Path) -> Home:
    return empty(shutil.copytree(first / "home", tmp_path / "home"))


def test_no_invite_and_no_revoked_link_comes_back(first: Path, home: Home) -> None:
    with closing(Register(home.grants_db)) as register:
        register.revoke(base32(register.list()[0].grant), read_clock())
    restore(home, first / "backup")
    with closing(Register(home.grants_db)) as register, open_mesh(Path(home.data_dir)) as (_, _, keys):
        assert not register.active(read_clock())
        assert not any(invite.uses_left for invite in store.invites(keys.database.reader))


def test_a_machine_that_was_removed_since_stays_removed(fleet: Fleet, tmp_path: Path) -> None:
    stolen = fleet.machine("stolen")
    for name in ("new", "now"):
        (tmp_path / name).mkdir()
        with merge.opened(tmp_path / name, "mesh.db") as database:
            database.write_now(store.put_records, fleet.records, read_clock().wall_ms)
            database.write_now(store.put_fact, GENESIS_FACT, fleet.genesis)
            database.write_now(store.put_fact, "node key", fleet.founder.key.public)
        fleet.expel(fleet.founder.key, stolen.node)
    merge.merge_mesh(tmp_path / "new", tmp_path / "now", read_clock(), same=True)
    with merge.opened(tmp_path / "new", "mesh.db") as database:
        assert stolen.node in database.read(merge.standing_of).members.expelled_lineages


def test_no_restore_while_a_task_or_the_original_machine_runs(
    first: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def find_original(folder: Path) -> str:
        return "its old address"

    new = empty(tmp_path / "new")
    monkeypatch.setattr(restoring, "find_original", find_original)
    with refused("original_runs"):
        restore(new, first / "backup")
    (new.tasks_dir / ("a" * 16)).mkdir(parents=True)
    monkeypatch.setattr("node.machines.upkeep.purge.has_executor", lambda _: True)
    with refused("busy"):
        restore(new, first / "backup")
    assert not new.mesh_db.exists()


@pytest.mark.parametrize("fault", ["another key", "a move", "a write"])
def test_a_backup_that_could_not_be_restored_does_not_replace_the_last_one(
    home: Home, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    (file := tmp_path / "backup").write_text("the last one")
    if fault == "another key":
        (home.identity_dir / "node.key").write_bytes(bytes(32))
    elif fault == "a move":
        Path(home.data_dir, "moved").mkdir()
    else:
        monkeypatch.setattr(create, "sync_to_disk", lambda handle: os.ftruncate(handle, 100))
    with pytest.raises((Damaged, Refused)):
        back_up(home, file)
    assert file.read_text() == "the last one"


def test_a_damaged_key_takes_a_machine_out_of_its_fleet_only_after_a_yes(home: Home) -> None:
    (home.identity_dir / "node.key").write_bytes(b"cut")
    with refused("needs_yes"):
        accept_loss(home, lambda _: False)
    assert (home.identity_dir / "root.key").exists()
    assert (accept_loss(home, lambda _: True)[1]["identity/node.key"] / "root.key").exists()


def test_a_damaged_list_of_tasks_is_moved_away_only_when_neither_node_nor_task_runs(
    home: Home, monkeypatch: pytest.MonkeyPatch
) -> None:
    home.tasks_db.write_text(damaged := "no database" * 100)
    with lock_home(home), refused("already_running"):
        accept_loss(home, lambda _: True)
    (home.tasks_dir / ("a" * 16)).mkdir(parents=True)
    with monkeypatch.context() as patch, refused("busy"):
        patch.setattr("node.machines.upkeep.purge.has_executor", lambda _: True)
        accept_loss(home, lambda _: True)
    assert home.tasks_db.read_text() == damaged
    _, moved = accept_loss(home, lambda _: False)
    assert (moved["tasks.db"] / "tasks.db").read_text() == damaged


def test_doctor_asks_before_it_gives_up_the_keys_of_a_machine(home: Home) -> None:
    (key := home.identity_dir / "node.key").write_bytes(b"cut")
    call_here(home.data_dir, "doctor", "--accept-loss")
    assert key.exists()
    call_here(home.data_dir, "doctor", "--accept-loss", "--yes")
    assert not key.exists()


async def test_a_machine_that_the_backup_trusts_is_among_the_rights_shown(tmp_path: Path) -> None:
    (tmp_path / "gate").mkdir()
    await open_decided(str(tmp_path / "gate")).change(lambda old: replace(old, trusted={"a" * 26: ["terminals"]}))
    assert [right.text for right in rights_of(tmp_path, restored=True)] == ["in the machine aaaaaaaa: terminals"]


async def test_links_are_refused_once_newer_own_records_come_back_until_the_revocations_are_applied(
    tmp_path: Path,
) -> None:
    with closing(Register(tmp_path / "grants.db")) as register:
        now = read_clock()
        (_, kept), (row, ended) = (grant(register, now) for _ in range(2))

        async def apply() -> None:
            register.revoke(base32(row.grant), now)

        keeper = RestoreMarkFile(tmp_path / "mark", "a" * 26, [])
        recovery = RestoreRecovery(keeper, SimpleNamespace(own_came_back=True), register, {}, lambda: 0, apply)
        await recovery._check()
        assert await outcome(register, kept, now) == "held"
        await recovery.accept(call())
        assert [await outcome(register, token, now) for token in (kept, ended)] == ["ok", "revoked"]


def test_a_backup_is_private_and_a_restore_keeps_the_identity_that_it_replaces(first: Path, tmp_path: Path) -> None:
    other = empty(tmp_path / "other")
    write(other.identity_dir, {"node.key": "k" * 32})
    restore(other, first / "backup")
    assert [path.read_text() for path in tmp_path.glob("other/restore/replaced-*/identity/node.key")] == ["k" * 32]
    assert not any(path.stat().st_mode & 0o077 for path in (first / "backup", other.identity_dir / "node.key"))


def test_a_damaged_state_file_is_kept_before_anything_overwrites_it(tmp_path: Path) -> None:
    write(tmp_path, {"profiles.json": "{cut"})
    keep_damaged_state_files(empty(tmp_path))
    assert [path.read_text() for path in tmp_path.glob("damaged/*/profiles.json")] == ["{cut"]


def test_no_backup_is_made_of_an_unused_home_or_of_too_many_files(
    home: Home, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with refused("no_mesh"):
        back_up(empty(tmp_path / "unused"), tmp_path / "backup")
    monkeypatch.setattr(create, "FILES_MAX", 1)
    with refused("limit"):
        back_up(home, tmp_path / "backup")
    assert not (tmp_path / "backup").exists()


def test_a_backup_during_which_the_key_was_replaced_is_not_kept(
    home: Home, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def replace_key(_: int) -> None:
        key = SigningKey(bytes(32))
        (home.identity_dir / "node.key").write_bytes(key.seed)
        sql(home, "mesh.db", lambda connection: store.put_fact(connection, "node key", key.public))

    monkeypatch.setattr(create, "sync_to_disk", replace_key)
    with refused("changed"):
        back_up(home, tmp_path / "backup")
    assert not (tmp_path / "backup").exists()


def test_a_backup_is_not_written_through_a_link_in_the_place_of_its_unfinished_file(
    home: Home, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def unlink_and_plant(path: Path, *, missing_ok: bool = False) -> None:
        unlink(path, missing_ok=missing_ok)
        if path.suffix == ".part":
            path.symlink_to(victim)

    (victim := tmp_path / "victim").write_text("mine")
    unlink = Path.unlink
    monkeypatch.setattr(Path, "unlink", unlink_and_plant)
    with pytest.raises(OurFault, match="was not written"):
        back_up(home, tmp_path / "backup")
    assert victim.read_text() == "mine"


def test_a_backup_is_not_unpacked_through_a_link(first: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def plant(*_: object) -> None:
        staged = Path(new.data_dir, restoring.FOLDER, restoring.STAGED, restoring.NEW)
        staged.mkdir(parents=True)
        (staged / "config.toml").symlink_to(victim)

    (victim := tmp_path / "victim").write_text("mine")
    new = empty(tmp_path / "new")
    monkeypatch.setattr(restoring, "_check_place", plant)
    with pytest.raises(OurFault, match="nothing was restored"):
        restore(new, first / "backup")
    assert victim.read_text() == "mine"


@pytest.mark.parametrize("name", ["mesh.db", "identity/node.key"])
def test_a_backup_with_half_an_identity_is_not_restored(first: Path, tmp_path: Path, name: str) -> None:
    data, new = (first / "home" / name).read_bytes(), empty(tmp_path / "new")
    with (tmp_path / "backup").open("wb") as file:
        writer = ArchiveWriter(file, KEY, MANIFEST)
        writer.add(Entry(name, len(data)), io.BytesIO(data))
        writer.finish()
    with pytest.raises(Refused, match="it has no identity"):
        restore(new, tmp_path / "backup")
    assert not Path(new.data_dir, name).exists()


@pytest.mark.parametrize("end", ["]", ""], ids=["valid", "invalid"])
def test_the_rights_shown_hide_the_address_of_a_notice_but_not_that_it_differs(tmp_path: Path, end: str) -> None:
    rights = set()
    for topic in ("one", "two"):
        write(
            tmp_path,
            {"config.toml": f'rules = ["when status=needs_you then=webhook:https://a.invalid/{CANARY}{topic}"{end}'},
        )
        rights.update(rights_of(tmp_path, restored=True))
    assert [("status=needs_you" in right.text, CANARY in right.text) for right in rights] == [(True, False)] * 2
