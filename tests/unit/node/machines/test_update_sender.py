"""The reports that the sender of updates takes."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest

from mesh.base.ports import Member
from node.base.messages.update import UpdateReport
from node.machines.update.sender import Sender


@pytest.mark.parametrize(("role", "is_noted"), [("member", True), ("worker", False), ("relay", False)])
async def test_only_a_member_can_report_on_an_unknown_offer(role: str, is_noted: bool) -> None:
    machine = Member(
        bytes(16), bytes(32), "vps", bytes(16), "ana", True, frozenset({role}), "live", None, True, (), None
    )
    journal = AsyncMock()
    await Sender(None, None, journal).note(machine, UpdateReport(bytes(16), "7.0.0", "failed", "run my script"))
    assert journal.commit.called == is_noted
