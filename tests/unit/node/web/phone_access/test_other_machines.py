"""Phones that were paired with another machine."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.errors import Unreachable
from node.base.operations.call import Call
from node.web.phone_access import other_machines
from node.web.phone_access.other_machines import FleetPhones
from tests.support.fakes.machines import Fleet


async def test_a_revocation_fails_while_a_machine_that_may_have_a_phone_is_away(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def call_machine(*_: object) -> None:
        raise Unreachable("the link broke")

    async def revoke_here(call: Call) -> list[object]:
        return []

    fleet = Fleet(tmp_path)
    replica: Any = fleet.machine("laptop").directory
    replica.members_now = SimpleNamespace(current=lambda node: node)
    fleet.machine("mini")
    monkeypatch.setattr(other_machines, "call_machine", call_machine)
    monkeypatch.setattr(other_machines, "check_reachable", lambda *_: None)
    parts = SimpleNamespace(phones=SimpleNamespace(revoke=revoke_here))
    home = SimpleNamespace(phone_dir=tmp_path)
    node: Any = SimpleNamespace(get=lambda feature: parts, home=home, replica=replica, channels=None)
    with pytest.raises(Unreachable, match="the link broke"):
        await FleetPhones(node, None).forward(
            Call("dashboard.phone.remote", {"operation": "dashboard.phone", "machine": "mini"})
        )
    restarted = FleetPhones(node, None)
    with pytest.raises(Unreachable) as failed:
        await restarted.revoke(Call("dashboard.phone.revoke", {}))
    assert "a phone there still has access" in failed.value.message
    assert await restarted.revoke(Call("dashboard.phone.revoke", {"only_here": True})) == {"revoked": []}
