"""Promotions in which the owner's key must stay where it is."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from mesh.base.names import fingerprint_text
from node.base.operations.call import Call
from node.base.peers.machine_names import AmbiguousMachine
from node.machines.membership.promote import PromoteHandlers
from tests.support.fakes.desk import refused
from tests.support.fakes.meshes import Machine, Mesh
from tests.unit.mesh.records.test_rotation import Turn
from tests.unit.mesh.replica.test_promotion import Home


@contextmanager
def founder(folder: Path, mesh: Mesh) -> Iterator[PromoteHandlers]:
    """Open the founder's handlers without an overlay, so that an attempt to send anything fails the test."""
    home = Home(folder, mesh, mesh.founder)
    home.identity.owner = mesh.ana
    (folder / "identity" / "root.key").touch()
    with closing(home.database):
        yield PromoteHandlers(folder, home.database, home.identity, home.replica, None, home.sealer)  # type: ignore[arg-type]


def confirmed(machine: Machine) -> Call:
    return Call("promote", {"node": "tower", "fingerprint": fingerprint_text(machine.key.public)})


@pytest.mark.parametrize(("steps", "reason"), [(1, "rotating"), (3, "changed")])
async def test_a_machine_that_replaces_the_compared_key_is_not_promoted(tmp_path: Path, steps: int, reason: str):
    mesh = Mesh()
    tower = mesh.machine("tower")
    mesh.records += Turn(mesh, tower).records[:steps]
    with founder(tmp_path, mesh) as handlers, pytest.raises(Refused) as refused:
        await handlers.promote(confirmed(tower))
    assert refused.value.reason == reason


async def test_a_name_that_two_persons_use_promotes_nobody(tmp_path: Path):
    mesh = Mesh()
    mine, bens = mesh.machine("tower"), mesh.machine("tower", owner=mesh.signing_key())
    with founder(tmp_path, mesh) as handlers:
        with pytest.raises(AmbiguousMachine):
            await handlers.promote(confirmed(mine))
        for machine in (mine, bens):
            plan = await handlers.plan(Call("promote.plan", {"node": fingerprint_text(machine.key.public)}))
            assert isinstance(plan, dict)
            assert plan["owner_key"] is (machine is mine)


async def test_no_admin_is_made_of_a_machine_that_is_away_or_without_the_root_key(tmp_path: Path):
    mesh = Mesh()
    tower = mesh.machine("tower")
    with founder(tmp_path, mesh) as handlers:
        with refused("not_linked"):
            await handlers.promote(confirmed(tower))
        (tmp_path / "identity" / "root.key").unlink()
        with refused("no_root_key"):
            await handlers.promote(confirmed(tower))
        assert "admin" not in handlers.replica.member(tower.node).roles
