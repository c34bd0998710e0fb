"""A node in this process with each database or state file damaged: it starts or says how, and says what is lost."""

from __future__ import annotations

import shutil
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio

from hive.knowledge import mark_store
from hive.unit import ACCEPTANCE_KIND
from mesh.base.db import Database, suspect_mark
from mesh.base.errors import Damaged, Refused
from mesh.base.readonly_db import WholeFile, read_once
from node.app import open_node
from node.base.config.settings import load_settings
from node.base.home.damaged import ACCEPT, damages, loss_warnings
from node.base.home.files import DATABASES, FILES, RENEW, STOP
from node.base.home.paths import Home
from node.base.home.preflight import explain_crash, faults_of
from node.base.operations.call import Call
from node.base.operations.caller import CallerGuard
from node.base.storage.checksummed import write_object
from node.base.storage.replaced_files import erase_in_replaced
from node.cli.commands.doctor.node_checks import check_databases
from node.coordination.claims.exclusive import store as keeper_store
from node.coordination.mail import store as mail_store
from node.hooks.gate.compiled import ANY_ROLE, read_role
from node.learning.memory import store as memory_store
from node.machines.doctor.accept_loss import accept_loss
from node.machines.state_files import keep_damaged_state_files
from tests.process.nodes import until
from tests.support.fakes.damage import USUAL_DAMAGE, overwrite
from tests.unit.node.machines.backup.homes import back_up, empty, founded, restore, sql

LESSON = b"k" * 16


@asynccontextmanager
async def started(home: Home) -> AsyncIterator[Any]:
    """Open the node; yields its operations."""
    settings = load_settings(home, {"HOME": str(Path(home.data_dir).parent)}, {})
    async with open_node(home, settings, {}, CallerGuard(frozenset()), trio.Event()) as inside:
        yield inside.handlers


async def soon(is_true: Callable[[], object]) -> None:
    await trio.to_thread.run_sync(until, "the node has stored it", is_true)


async def warnings_of(home: Home) -> str:
    async with started(home) as verbs:
        return "\n".join((await verbs["status"](Call("status", {})))["warnings"])


@pytest.fixture(scope="module")
def used(tmp_path_factory: pytest.TempPathFactory) -> Path:
    home = founded(empty(tmp_path_factory.mktemp("used") / "home"))
    home.config_file.write_text(
        'name = "laptop"\nlisten = ["127.0.0.1:0"]\ndiscovery = false\n[api]\nlisten = "off"\n[tasks]\n'
        'sandbox = "off"\n'
    )
    Database(home.keeper_db, keeper_store.SCHEMA).close()
    Database(Path(home.data_dir, "memory.db"), memory_store.SCHEMA).close()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("HOME", str(Path(home.data_dir).parent))
        assert "damaged" not in trio.run(warnings_of, home)
    return Path(home.data_dir)


@pytest.fixture
def home(used: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Home:
    monkeypatch.setenv("HOME", str(tmp_path))
    return empty(shutil.copytree(used, tmp_path / "home"))


@pytest.mark.parametrize("damage", USUAL_DAMAGE)
async def test_the_node_starts_without_its_optional_databases_and_says_what_is_lost(home: Home, damage: str) -> None:
    paths = [Path(home.data_dir, name) for name in DATABASES if FILES[name].if_damaged is RENEW]
    for path in paths:
        USUAL_DAMAGE[damage](path)
    spoiled = {path.name: path.read_bytes() for path in paths}
    assert {check.state for check in check_databases(home)} == {"fail"}
    assert len(check_databases(home)) == len(paths)
    said = await warnings_of(home)
    for one in damages(Path(home.data_dir)):
        assert f"{one.file.name} was damaged. Lost: {one.file.lost}. It is kept for 30 days in {one.folder}." in said
        assert (one.folder / one.file.name).read_bytes() == spoiled.pop(one.file.name)
    assert (spoiled, "restored" in said) == ({}, False)
    assert [(check.trouble, check.mend.endswith(ACCEPT)) for check in check_databases(home)] == [("lost", True)] * len(
        paths
    )
    assert len(accept_loss(home, lambda _: False)[0]) == len(paths)
    assert "damaged" not in await warnings_of(home)


@pytest.mark.parametrize("name", [name for name, file in FILES.items() if file.if_damaged is STOP])
@pytest.mark.parametrize("way", ["accept", "restore"])
async def test_both_ways_in_the_hint_of_a_refused_start_work(home: Home, name: str, way: str) -> None:
    back_up(home, file := Path(home.data_dir).with_name("backup"))
    (path := Path(home.data_dir, name)).touch()
    USUAL_DAMAGE["emptied" if way == "accept" else "truncated"](path)
    with pytest.raises(Damaged) as refused:
        await warnings_of(home)
    hint = getattr(explain_crash(refused.value, refused.value, home), "hint", "")
    assert all(words in hint for words in (FILES[name].lost, "hivemesh self restore FILE", ACCEPT))
    if way == "accept":
        assert list(accept_loss(home, lambda _: True)[1]) == [name]
    else:
        await trio.to_thread.run_sync(restore, home, file)
    assert "damaged" not in await warnings_of(home)


def test_a_machine_leaves_its_mesh_only_with_a_yes_and_its_keys_are_kept(home: Home) -> None:
    USUAL_DAMAGE["truncated"](home.mesh_db)
    root = (home.identity_dir / "root.key").read_bytes()
    with pytest.raises(Refused):
        accept_loss(home, lambda _: False)
    assert faults_of(home)
    assert (accept_loss(home, lambda _: True)[1]["mesh.db"] / "root.key").read_bytes() == root


async def test_a_large_database_that_ended_one_start_does_not_end_the_next(
    home: Home, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("mesh.base.db.CHECKED_AT_OPEN_BYTES_MAX", 0)
    overwrite(home.sessions_db, 2 * 4096, bytes(home.sessions_db.stat().st_size - 2 * 4096))
    assert "restart the node" in getattr(explain_crash(RuntimeError(), None, home), "hint", "")
    assert "sessions.db was damaged" in await warnings_of(home)


async def test_damage_that_a_read_meets_is_a_warning_and_the_restart_mends_it(
    home: Home, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("mesh.base.db.CHECKED_AT_OPEN_BYTES_MAX", 0)
    USUAL_DAMAGE["page zeroed"](home.mail_db)
    with closing(Database(home.mail_db, mail_store.SCHEMA, check_later=True)) as database, pytest.raises(Damaged):
        database.read(partial(mail_store.sent, sender=None, limit=1))
    assert suspect_mark(home.mail_db).exists()
    said = await warnings_of(home)
    assert ("mail.db was damaged" in said, "is damaged" in said) == (True, False)


@pytest.mark.parametrize("names", [("grants.pepper",), ("grants.pepper", "grants.db")])
async def test_a_damaged_key_of_the_grants_takes_them_along_and_a_backup_brings_them_back(
    home: Home, names: tuple[str, ...]
) -> None:
    back_up(home, file := Path(home.data_dir).with_name("backup"))
    for name in names:
        USUAL_DAMAGE["truncated"](Path(home.data_dir, name))
    assert "grants.pepper was damaged" in await warnings_of(home)
    assert {"grants.db", "grants.head", "grants.pepper"} <= {
        path.name for one in damages(Path(home.data_dir)) for path in one.kept()
    }
    await trio.to_thread.run_sync(restore, home, file)
    assert "damaged" not in await warnings_of(home)


@pytest.mark.parametrize("source", ["records", "damaged file"])
async def test_a_forgotten_lesson_stays_so_in_a_new_database(home: Home, source: str) -> None:
    sql(home, "hive.db", partial(mark_store.forget, before_ms={LESSON: 1_700_000_000_000}))
    if source == "records":
        async with started(home):
            await soon(
                lambda: read_once(
                    home.mesh_db,
                    lambda connection: connection.execute(f"SELECT 1 FROM record WHERE kind = {ACCEPTANCE_KIND}").get,
                )
            )
    USUAL_DAMAGE["emptied" if source == "records" else "page zeroed"](home.hive_db)
    async with started(home):
        await soon(
            lambda: LESSON in (marks := read_once(home.hive_db, mark_store.read)).forgettings and not marks.unerased
        )
    (damage,) = damages(Path(home.data_dir))
    assert (
        sql(home, "hive.db", partial(mark_store.forgetting, key=LESSON)).holds,
        (damage.folder / "hive.db").exists(),
    ) == (True, True)
    sql(home, "hive.db", partial(mark_store.forget, before_ms={b"n" * 16: int(damage.at_s * 1000) + 1}))
    await erase_in_replaced(home, frozenset({b"n" * 16}))
    assert "No copy of it is kept" in loss_warnings(Path(home.data_dir))[0], (
        "it may contain the lesson that was forgotten now"
    )


@pytest.mark.parametrize("damage", USUAL_DAMAGE)
def test_each_state_file_is_kept_once_and_damaged_roles_still_restrict(tmp_path: Path, damage: str) -> None:
    home, files = empty(tmp_path), [file for file in FILES.values() if file.form in ("checksum", "json")]
    paths = [tmp_path / file.name.replace("*", "one") for file in files]
    for path in paths:
        write_object(str(path), {"bindings": []})
    keep_damaged_state_files(home)
    assert damages(tmp_path) == []
    for path in paths:
        USUAL_DAMAGE[damage](path)
    assert len(check_databases(home)) == len(files)
    for _ in range(2):
        keep_damaged_state_files(home)
    assert sorted(one.file.name for one in damages(tmp_path) if one.kept()) == sorted(file.name for file in files)
    assert read_role(home.gate_dir, "claude", "s", "/shop") == ANY_ROLE


@pytest.mark.parametrize("damage", USUAL_DAMAGE)
def test_a_damaged_index_names_the_command_that_builds_it(tmp_path: Path, damage: str) -> None:
    Database(path := tmp_path / "shop.db", ("CREATE TABLE meta (name)",)).close()
    USUAL_DAMAGE[damage](path)
    with pytest.raises(Damaged) as found, closing(WholeFile(path)) as file:
        file.read(lambda connection: connection.execute("SELECT * FROM meta").fetchall(), time_ms_max=60_000)
    assert "hivemesh share index build" in found.value.hint
