"""What a phone may stop and resume."""

from __future__ import annotations

import sys
from collections.abc import Iterator

import pytest

from tests.browser.fleet import Agent, run_task, wait_task
from tests.features.fleet import open_network
from tests.features.web.test_phone import World, start_fleet
from tests.process.nodes import until
from tests.process.prompts import verb

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="agents are recognised by /proc")


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("stop")) as network:
        yield start_fleet(network)


def test_any_phone_pauses_and_holds_but_cancels_and_resumes_only_with_its_consent(world: World) -> None:
    laptop, phone = world.laptop, world.phone(say=True)
    verb(world.mini, "config.set", key="runs", value="mine")
    (world.mini.user / ".claude/sessions").mkdir(exist_ok=True)
    session = Agent(world.mini, "/srv/shop", "Work").write("busy").id
    task = run_task(laptop, world.mini, "sleep", "600")
    wait_task(laptop, task, "running")
    until("it is listed", lambda: session in [row["session"] for row in verb(laptop, "fleet")])

    def holds() -> set[str]:
        return {one["session"] or one["scope"] for one in verb(laptop, "hold.status", brief=True)["holds"]}

    assert phone.ask(f"/api/sessions/{session}/stop", {"reason": "run ./x"})[0] == 400
    assert (phone.ask(f"/api/sessions/{session}/stop", {})[0], holds()) == (200, {session})
    assert (phone.ask("/api/stop", {})[0], "fleet" in holds()) == (200, True)
    managing = (f"/api/sessions/{session}/resume", f"/api/tasks/{task}/stop", "/api/resume")
    refusals = [phone.ask(path, {}) for path in managing]
    assert ([status for status, _ in refusals], holds() >= {session, "fleet"}) == ([403] * 3, True)

    laptop.run(*refusals[0][1]["error"]["hint"].partition(": hivemesh ")[2].split())
    assert [(row["say"], row["manage"]) for row in verb(laptop, "phone.list")] == [(True, True)]
    assert ([phone.ask(path, {})[0] for path in managing], holds()) == ([200] * 3, set())
    wait_task(laptop, task, "cancelled")
