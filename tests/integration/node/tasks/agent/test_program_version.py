"""Tasks use a program only if it shows that it is new enough."""

import pytest

from node.tasks.agent import setup


@pytest.mark.parametrize(
    ("script", "is_refused"),
    [("echo opencode v2.2.5", False), ("echo 10.0.0", False), ("echo 1.19.5", True), ("exit 1", True)],
)
async def test_an_old_or_unknown_version_is_refused(script: str, is_refused: bool):
    program = setup.AgentProgram(("/bin/sh", "-c", script), ())
    assert await setup.is_too_old("opencode", program, {}) is is_refused
    assert not await setup.is_too_old("claude", program, {})


async def test_a_program_that_does_not_answer_is_refused(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(setup, "RENEW_S", 0.1)
    assert await setup.is_too_old("opencode", setup.AgentProgram(("/bin/sh", "-c", "sleep 60"), ()), {})
