"""The pauses of sessions."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused
from tests.support.fakes.desks import Desk


async def test_at_the_limit_only_a_paused_session_gets_a_further_pause(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.limits.pauses.PAUSED_MAX", 1)
    for source in ("hold", "rule:1"):
        await desk.pauses.pause("claude", "ana", source, "")
    with pytest.raises(Refused, match="paused already"):
        await desk.pauses.pause("claude", "ben", "hold", "")
    assert [one[1:3] for one in desk.pauses.listed()] == [("ana", "hold"), ("ana", "rule:1")]
