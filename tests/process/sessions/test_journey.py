"""A session is followed from another machine."""

from __future__ import annotations

from tests.process.sessions.test_fleet import World, statuses, world
from tests.support.fakes.screens import Screen

__all__ = ["world"]  # fixtures


def test_watch_and_wait_follow_a_session_of_another_machine(world: World) -> None:
    laptop, agent = world.laptop, world.agents["shop-mini"]
    only = ("--watch", "--search", "shop-mini")
    lines = laptop.begin("fleet", *only, "--format", "{project}: {status}")
    assert lines.stdout is not None
    assert lines.stdout.readline() == b"shop: your_turn\n"
    with Screen(laptop.words("fleet", *only), laptop.environ) as screen:
        assert [row["status"] for row in screen.until("fleet")["fleet"]] == ["your_turn"]
    agent.report("busy")
    assert lines.stdout.readline() == b"shop: working\n"
    waiting = laptop.begin("wait", "shop-mini")
    assert laptop.fault("wait", "shop-mini", "--timeout", "1s", code=124)["kind"] == "timeout"
    agent.report("waiting", waitingFor="permission prompt")
    assert laptop.finish(waiting).out == "needs_you\n"
    assert lines.stdout.readline() == b"shop: needs_you\n"
    lines.terminate()
    assert list(statuses(laptop, focus="attention")) == list(statuses(laptop, status="needs_you")) == ["shop-mini"]
    assert laptop.run("wait", "vault-old").out == "ended\n"
    assert "no such session" in laptop.run("wait", "nothing", code=125).err
