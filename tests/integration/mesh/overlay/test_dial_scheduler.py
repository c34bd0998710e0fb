"""A sparse mesh of many machines on real sockets."""

from __future__ import annotations

from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from mesh.overlay import peer_selection as degree
from mesh.records.presence import PERIOD_S_MIN
from tests.fakes.overlays import Machine, founder, open_machine, until


async def test_in_a_sparse_mesh_all_learn_at_once_of_new_and_lost_machines(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """No machine is linked to all others: the presences are enough, long before a period is over."""
    for name, value in (
        ("FULL_MESH_MAX", 3),
        ("DIALLED_RANDOM", 1),
        ("INBOUND_MAX", 2),
        ("DEGREE_MAX", 4),
        ("SETTLE_S", 0.5),
    ):
        monkeypatch.setattr(degree, name, value)
    monkeypatch.setattr("mesh.overlay.relay.CIRCUIT_MESH_MAX", 3)
    async with AsyncExitStack() as stack:
        machines = [await stack.enter_async_context(open_machine(tmp_path / "m0", founder("m0")))]
        for number in range(1, 6):
            goods = await machines[0].invited(f"m{number}")
            machines.append(await stack.enter_async_context(open_machine(tmp_path / f"m{number}", goods)))
        await until(lambda: all(_sees(m, machines, "live") for m in machines))
        await until(lambda: max(len(m.overlay.links) for m in machines) <= 4)
        assert any(len(m.overlay.links) < len(machines) - 1 for m in machines)
        await until(lambda: all(_sees(m, machines, "live") for m in machines))
        dead, *rest = machines[::-1]
        dead.cut()
        # A quarter of a period for who has just said much, and some seconds for who doubts itself on a busy machine.
        await until(lambda: all(_sees(m, [dead], "stale") and _sees(m, rest, "live") for m in rest), PERIOD_S_MIN)


def _sees(at: Machine, others: list[Machine], state: str) -> bool:
    found = {member.node: member.state for member in at.replica.members()}
    return all(found.get(other.id) == state for other in others if other is not at)
