"""The runner of exclusive claims on one machine with a real database, and the file that it keeps for the hook."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.clock import Now, read_clock
from mesh.base.db import Database, StorageFull
from mesh.base.errors import Refused, Unreachable
from mesh.base.names import NodeId, base32
from node.base.operations.caller import ProcessKey
from node.base.supervisor import open_supervisor
from node.base.system.processes import start_time
from node.coordination.claims.claim import Claim
from node.coordination.claims.exclusive import store
from node.coordination.claims.exclusive.held_periods import HeldPeriod
from node.coordination.claims.exclusive.runner import Runner, Surroundings
from node.coordination.claims.exclusive.service import Exclusive
from node.coordination.roles.proven_caller import Party
from node.hooks.gate.expired_claims import FILE, lapse_outcome

ME = NodeId(bytes(16))
PROCESS = ProcessKey(os.getpid(), start_time(os.getpid()))
WANTED = Claim(
    "one",
    "soft",
    "ab" * 16,
    "shop",
    ("db",),
    Party("session", base32(ME), "laptop", "claude", "s1"),
    0,
    0,
    top="/shop",
    process=PROCESS,
)


@asynccontextmanager
async def running(folder: Path, *, boot: str = "first", behind_s: float = 0) -> AsyncIterator[Exclusive]:
    def clock() -> Now:
        return replace(read_clock(), steady_s=read_clock().steady_s - behind_s)

    database = Database(folder / "keeper.db", store.SCHEMA, durable=False)
    around = Surroundings(
        ME,
        database,
        None,
        clock,
        boot,
        str(folder / FILE),
        lambda: frozenset({ME}),
        lambda node: "laptop",
        lambda process: True,
        bool,
        lambda report: None,
    )
    service = Exclusive(Runner(around), SimpleNamespace())
    async with trio.open_nursery() as nursery:
        await service.runner.start(nursery)
        yield service
    await service.runner.close()


async def test_a_claim_outlasts_a_restart_but_no_reboot_and_tokens_go_on(tmp_path: Path) -> None:
    async with running(tmp_path) as service:
        held = await service.take(WANTED, "first", 8 * 3600)
    async with running(tmp_path) as service:
        assert service.own() == [held]
        assert service.core(held.repository).holder.periods.rows == {"one": HeldPeriod(held)}
    async with running(tmp_path, boot="second") as service:
        assert (await service.take(replace(WANTED, id="two"), "second", 60, 30)).token == held.token + 1


async def test_an_event_after_the_end_of_its_tasks_is_told_that_the_node_stops(tmp_path: Path) -> None:
    async with running(tmp_path) as service:
        async with open_supervisor("exclusive claims") as ended:
            await service.runner.start(ended)
        with pytest.raises(Unreachable, match="the node is stopping"):
            await service.take(WANTED, "late", 60)
        with pytest.raises(Unreachable, match="the node is stopping"):
            await ended.start(service.run)


async def test_a_grant_that_was_not_committed_is_not_answered(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> None:
        raise StorageFull("the disk is full")

    async with running(tmp_path) as service:
        first = await service.take(WANTED, "first", 3600)
        with monkeypatch.context() as patch:
            patch.setattr(store, "write_rows", full)
            with pytest.raises(StorageFull):
                await service.take(replace(WANTED, id="two", paths=("a.py",)), "second", 3600)
        assert (
            await service.take(replace(WANTED, id="three", paths=("a.py",)), "third", 3600)
        ).token == first.token + 1
        assert [one.id for one in service.own()] == ["one", "three"]


@pytest.mark.parametrize("behind_s", [0, 31])
async def test_the_hook_denies_only_the_holder_of_a_claim_that_has_run_out(tmp_path: Path, behind_s: int) -> None:
    def is_denied(path: str, kind: str = "file", session: str = "s1", top: str = "/shop") -> bool:
        return lapse_outcome(str(tmp_path), "claude", session, [[top, path, kind]]) is not None

    async with running(tmp_path, behind_s=behind_s) as service:
        held = await service.take(WANTED, "first", 60 if behind_s else 3600)
        assert is_denied("db/a") == is_denied(".", "below") == bool(behind_s)
        assert not any((is_denied("dbx"), is_denied("db/a", session="s2"), is_denied("db/a", top="/other")))
        await service.free(held, "first")
        assert not (tmp_path / FILE).exists()


async def test_only_so_many_repositories_get_a_keeper(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.coordination.claims.exclusive.runner.REPOSITORIES_MAX", 1)
    async with running(tmp_path) as service:
        held = await service.take(WANTED, "first", 3600)
        with pytest.raises(Refused, match="repositories have a keeper"):
            await service.take(replace(WANTED, id="two", repository="cd" * 16), "first", 3600)
        assert service.own() == [held]
