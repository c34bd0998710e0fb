"""Recovery after a restore from a backup: the node is suspended until it has synchronised or the user accepts the
state.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from mesh.base.clock import read_clock
from mesh.base.codec import encode
from mesh.base.errors import Refused
from mesh.base.names import base32
from mesh.records.kinds import ACCEPTANCE, GRANT, GRANT_REVOCATION, LESSON, Role
from mesh.records.record import parse_untrusted
from mesh.records.schemas import AboutBody
from mesh.replica import sync
from node.base.operations.call import Call
from node.base.storage.restore_mark import RestoreMarkFile
from node.machines.access.handlers import AccessHandlers
from node.machines.backup.recovery import RestoreRecovery
from query.access.grant_store import Register
from query.access.grants import AccessAttempt, Denied, Permit
from query.access.token import open_untrusted
from tests.support.fakes.overlays import Machine, founder, open_machine, until


@asynccontextmanager
async def open_recovery(machine: Machine, register: Register) -> AsyncIterator[RestoreRecovery]:
    """The part as the node composes it, running."""
    keeper = RestoreMarkFile(
        machine.folder / "mark", base32(machine.id), [machine.database.path, register._database.path]
    )
    machine.replica.raise_newest(keeper.mark.newest)
    access = AccessHandlers(machine.replica, register, machine.sealer)
    recovery = RestoreRecovery(
        keeper, machine.replica, register, machine.overlay.links, lambda: machine.replica.newest, access.apply
    )
    machine.pairing._suspended = lambda: recovery.suspended
    async with trio.open_nursery() as nursery:
        nursery.start_soon(recovery.run)
        nursery.start_soon(access.run)
        yield recovery
        nursery.cancel_scope.cancel()


def backup(folder: Path, name: str) -> None:
    """Copy a database whose node does not run."""
    shutil.copy(folder / name, folder / f"{name}.backup")


def restore(folder: Path, name: str) -> None:
    for ending in ("-wal", "-shm"):
        (folder / (name + ending)).unlink(missing_ok=True)
    shutil.copy(folder / f"{name}.backup", folder / name)


async def test_a_used_invite_stays_used_and_own_writes_win_after_the_database_came_back(tmp_path: Path):
    """One-use invites, and versions above everything this author ever wrote."""
    one_dir = tmp_path / "one"
    async with open_machine(one_dir, founder()) as one:
        port = int(one.address.rpartition(":")[2])
        register = Register(one_dir / "grants.db")
        async with open_recovery(one, register):
            _, invite = await one.pairing.mint(
                for_person=None, roles=Role.MEMBER, uses=1, ttl_s=600, addresses=[one.address]
            )
        register.close()
    backup(one_dir, "mesh.db")
    async with open_machine(one_dir, port=port) as one:
        register = Register(one_dir / "grants.db")
        async with open_recovery(one, register) as recovery:
            assert not recovery.suspended
            assert recovery.warnings() == []
            goods = await one.invited("two")
            async with open_machine(tmp_path / "two", goods) as two:
                await until(lambda: one.linked(two))
                await one.replica.publish(LESSON, b"k" * 16, one.sealer.seal(b"late"))
                await until(lambda: two.replica.entries(LESSON))
                newest = one.replica.newest
        register.close()
    restore(one_dir, "mesh.db")
    async with open_machine(one_dir, port=port) as one:
        register = Register(one_dir / "grants.db")
        async with open_recovery(one, register) as recovery:
            assert recovery.suspended
            assert "backup" in recovery.warnings()[0]
            assert not one.pairing.is_open()
            with pytest.raises(Refused, match="backup"):
                await one.invited("three")
            async with open_machine(tmp_path / "two") as two:
                await until(lambda: one.linked(two) and not recovery.suspended)
                await until(lambda: one.replica.entries(LESSON))
                assert one.replica.newest >= newest
                await one.replica.publish(LESSON, b"k" * 16, one.sealer.seal(b"later still"))
                await until(
                    lambda: (
                        {one.sealer.unseal(e.body, e.author) for e in two.replica.entries(LESSON)} == {b"later still"}
                    )
                )
            assert one.pairing.is_open(), "the invite that nobody used"
            assert invite.uses == 1
        register.close()


async def test_newer_own_records_at_another_member_suspend_the_node(tmp_path: Path):
    """Also where no mark tells: fewer own records than a peer holds."""
    one_dir = tmp_path / "one"
    async with open_machine(one_dir, founder()) as one:
        port = int(one.address.rpartition(":")[2])
        goods = await one.invited("two")
    backup(one_dir, "mesh.db")
    async with open_machine(tmp_path / "two", goods) as two:
        async with open_machine(one_dir, port=port) as one:
            await until(lambda: one.linked(two))
            await one.replica.publish(LESSON, b"k" * 16, one.sealer.seal(b"late"))
            await until(lambda: two.replica.entries(LESSON))
        await until(lambda: not two.overlay.links)
        restore(one_dir, "mesh.db")
        async with open_machine(one_dir, port=port) as one:
            assert not one.replica.own_came_back
            await until(lambda: one.replica.own_came_back)


async def test_grants_that_a_backup_lacks_are_lost_and_can_be_revoked(tmp_path: Path):
    """Also on another machine of the owner."""
    folder, now = tmp_path / "one", read_clock()
    async with open_machine(folder, founder()) as one, open_machine(tmp_path / "two", await one.invited("two")) as two:
        register, far = (
            Register(folder / "grants.db"),
            AccessHandlers(two.replica, Register(tmp_path / "two" / "grants.db"), two.sealer),
        )
        register.grant("p", ["query"], label="before", life_s=3600, now=now)
        register.close()
        backup(folder, "grants.db")
        register = Register(folder / "grants.db")
        register.grant("p", ["query"], label="after", life_s=3600, now=now)
        await AccessHandlers(one.replica, register, one.sealer).publish()
        assert AccessHandlers(one.replica, register, one.sealer).warnings() == []
        register.close()
        restore(folder, "grants.db")
        register = Register(folder / "grants.db")
        access = AccessHandlers(one.replica, register, one.sealer)

        async def states(handlers: AccessHandlers) -> dict[str, tuple[str, str | None]]:
            return {row["label"]: (row["state"], row["node"]) for row in await handlers.list_grants(None)}  # type: ignore[arg-type,attr-defined]

        assert await states(access) == {"before": ("active", None), "after": ("lost", None)}
        (warning,) = access.warnings()
        assert "no longer work: after." in warning
        await access.publish()
        await until(lambda: two.replica.entries(GRANT_REVOCATION) and len(two.replica.entries(GRANT)) == 2)
        assert await states(far) == {"before": ("active", "one"), "after": ("lost", "one")}
        assert (await states(access), access.warnings()) == (
            {"before": ("active", None), "after": ("lost", None)},
            [warning],
        )
        await access.revoke(Call("share.remove.outsider", {"grant": "after"}))
        assert await states(access) == {"before": ("active", None), "after": ("revoked", None)}
        assert access.warnings() == []
        await until(lambda: far._revoked() and len(two.replica.entries(GRANT)) == 2)
        assert (await states(far))["after"] == ("revoked", "one")
        register.close()
        far.register.close()


async def test_a_revoked_grant_stays_revoked_when_its_register_came_back(tmp_path: Path):
    """The mesh's own record of the revocation is applied again before anything is served; a mesh of one waits for a
    person.
    """
    folder, now = tmp_path / "one", read_clock()
    async with open_machine(folder, founder()) as one:
        register = Register(folder / "grants.db")
        row, token = register.grant("p", ["query"], life_s=3600, now=now)
        attempt = AccessAttempt(open_untrusted(f"Bearer {token}"), "p", "project.query", "q", "10.0.0.1")
        _, other = register.grant("p", ["query"], life_s=3600, now=now)
        lasting = AccessAttempt(open_untrusted(f"Bearer {other}"), "p", "project.query", "q", "10.0.0.1")
        async with open_recovery(one, register):
            assert isinstance(await register.authorise_and_charge_untrusted(attempt, now), Permit)
        register.close()
        backup(folder, "grants.db")
        register = Register(folder / "grants.db")
        async with open_recovery(one, register):
            register.revoke(base32(row.grant), now)
            await AccessHandlers(one.replica, register, one.sealer).publish()
        register.close()
        restore(folder, "grants.db")
        register = Register(folder / "grants.db")
        async with open_recovery(one, register) as recovery:
            await until(lambda: register._database.reader.execute("SELECT held FROM clock").get)
            assert await register.authorise_and_charge_untrusted(lasting, now) == Denied("held")
            assert recovery.keeper.old == ("grants.db",)
            assert await recovery.accept(None) == {"accepted": True}  # type: ignore[arg-type]
            assert await recovery.accept(None) == {"accepted": False}  # type: ignore[arg-type]
            assert await register.authorise_and_charge_untrusted(attempt, now) == Denied("revoked")
            assert isinstance(await register.authorise_and_charge_untrusted(lasting, now), Permit)
        register.close()
    assert os.stat(folder / "mark").st_mode & 0o077 == 0


@pytest.mark.parametrize(("kind", "settle_s"), [(GRANT_REVOCATION, 60), (ACCEPTANCE, 60), (ACCEPTANCE, 0)])
async def test_a_restored_node_is_suspended_until_revocations_and_forgettings_arrive_however_late(
    tmp_path: Path, monkeypatch, kind, settle_s
):
    monkeypatch.setattr(sync, "SETTLE_S", settle_s)
    async with open_machine(tmp_path / "one", founder()) as one:
        goods = await one.invited("two")
        await one.replica.publish(
            kind, b"key", one.sealer.seal(b"marks") if kind == ACCEPTANCE else encode(AboutBody(one.id, b""))
        )
        async with open_machine(tmp_path / "two", goods) as two:
            take, held, release = two.replica.take_untrusted, trio.Event(), trio.Event()

            async def take_slowly(wires, source):
                if any(parse_untrusted(wire).kind == kind for wire in wires):
                    held.set()
                    await release.wait()
                return await take(wires, source)

            two.replica.take_untrusted = take_slowly
            keeper, register = RestoreMarkFile(tmp_path / "mark", "two", []), Register(tmp_path / "grants.db")
            keeper.suspect()
            recovery = RestoreRecovery(keeper, two.replica, register, two.overlay.links, int, trio.lowlevel.checkpoint)
            await until(held.is_set)
            await recovery._check()
            assert recovery.suspended
            release.set()
            await until(lambda: two.overlay.links[one.id].exchange.level.is_set())
            await recovery._check()
            assert not recovery.suspended
            register.close()
