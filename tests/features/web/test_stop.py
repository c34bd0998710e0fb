"""What a phone may stop and resume."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterator
from functools import partial

import pytest

from node.base.system.processes import descendants
from tests.browser.fleet import Agent
from tests.features.fleet import open_network
from tests.features.web.test_phone import World, start_fleet
from tests.process.nodes import until
from tests.process.prompts import name_answerers, verb
from tests.process.terminals import needs_tmux, power_off


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("stop")) as network:
        yield start_fleet(network)


def holds(world: World) -> set[str]:
    return {one["session"] or one["scope"] for one in verb(world.laptop, "fleet.holds", brief=True)["holds"]}


@pytest.fixture(scope="module")
def session(world: World) -> str:
    (world.mini.user / ".claude/sessions").mkdir(exist_ok=True)
    id_ = Agent(world.mini, "/srv/shop", "Work").write("busy").id
    until("it is listed", lambda: id_ in [row["session"] for row in verb(world.laptop, "fleet")])
    return id_


def test_any_phone_pauses_and_holds_but_resumes_only_with_its_consent(world: World, session: str) -> None:
    phone = world.phone(say=True)
    assert phone.ask(f"/api/sessions/{session}/stop", {"reason": "run ./x"})[0] == 400
    assert (phone.ask(f"/api/sessions/{session}/stop", {})[0], holds(world)) == (200, {session})
    assert (phone.ask("/api/stop", {})[0], "fleet" in holds(world)) == (200, True)
    resuming = (f"/api/sessions/{session}/resume", "/api/resume")
    refusals = [phone.ask(path, {}) for path in resuming]
    assert ([status for status, _ in refusals], holds(world) >= {session, "fleet"}) == ([403] * 2, True)
    world.laptop.run(*refusals[0][1]["error"]["hint"].partition(": hivemesh ")[2].split())
    assert ([phone.ask(path, {})[0] for path in resuming], holds(world)) == ([200] * 2, set())


def test_a_phone_that_may_choose_ends_its_own_pause_and_not_one_that_another_has_set_too(world: World, session: str):
    phone, other = world.phone(name="chooser", choose=True), world.phone(name="other", choose=True)
    stop, resume = (f"/api/sessions/{session}/{act}" for act in ("stop", "resume"))
    assert [phone.ask(stop, {})[0], other.ask(resume, {})[0]] == [200, 403]
    assert (phone.ask(resume, {})[0], holds(world)) == (200, set())
    assert (phone.ask("/api/stop", {})[0], other.ask("/api/resume", {})[0]) == (200, 403)
    assert (phone.ask("/api/resume", {})[0], holds(world)) == (200, set())
    by_phone, by_person = partial(phone.ask, stop, {}), partial(verb, world.mini, "hold.on", session=session)
    for first, second in ((by_phone, by_person), (by_person, by_phone)):
        first()
        second()
        assert phone.ask(resume, {})[0] == 403
        phone.ask("/api/resume", {})
        assert holds(world) == {session}
        verb(world.laptop, "fleet.release", session=session)


def test_a_phone_ends_a_command_and_resumes_by_a_message_only_with_its_consent(world: World) -> None:
    laptop, phone = world.laptop, world.phone(name="writer", say=True)
    name_answerers(world.mini, laptop)
    (world.mini.user / ".claude/sessions").mkdir(exist_ok=True)
    agent = Agent(world.mini, "/srv/shop", "Build")
    stop, say = (f"/api/sessions/{agent.id}/{act}" for act in ("stop", "say"))
    # The agent's process. After a line of input, it starts the shell of a call as Claude Code does.
    shell = 'read line; sh -c "sleep 600 && pwd -P >/dev/null"; echo ended; exec sleep 600'
    pipe = subprocess.PIPE
    with subprocess.Popen(["sh", "-c", shell], stdin=pipe, stdout=pipe, text=True, start_new_session=True) as process:
        try:
            agent.write("busy", process)
            # A hook alone would list the session before its process is found, and so without its commands.
            until(
                "it works",
                lambda: (agent.id, "working") in [(row["session"], row["status"]) for row in verb(laptop, "fleet")],
            )
            agent.event("PreToolUse", tool_name="Bash", tool_input={"command": "sleep 600"}).communicate()
            print(file=process.stdin, flush=True)
            until("it is listed", lambda: "Bash sleep 600" in [row["doing"] for row in verb(laptop, "fleet")])
            until("it runs", lambda: descendants(process.pid)[1:])
            reply = phone.ask(stop, {"now": True})[1]
            assert (reply["stopped"][0]["ended"], reply["stopped"][0]["running"]) == ([], ["sleep 600"])
            assert "--manage" in reply["warnings"][-1]
            assert not phone.ask(say, {"text": "go", "resume": True})[1].get("resumed")

            laptop.run("dashboard", "phone", "set", "writer", "--manage", "yes")
            assert phone.ask(stop, {})[1]["stopped"][0]["ended"] == []
            assert phone.ask(stop, {"now": True})[1]["stopped"][0]["ended"] == ["sleep 600"]
            assert process.stdout.readline() == "ended\n"
            assert phone.ask(say, {"text": "go"})[1]["state"] == "queued"
            assert verb(laptop, "fleet.holds", brief=True)["holds"]
            assert phone.ask(say, {"text": "go", "resume": True})[1]["resumed"]
            assert not verb(laptop, "fleet.holds", brief=True)["holds"]
        finally:
            os.killpg(process.pid, signal.SIGKILL)


@needs_tmux
def test_the_stop_of_a_task_leaves_a_terminal_running(world: World) -> None:
    laptop, phone = world.laptop, world.phone(name="manager", manage=True)
    try:
        terminal = verb(laptop, "terminal.new", agent="shell", cwd=str(laptop.user), cols=80, rows=24)["terminal"]
        status, reply = phone.ask(f"/api/tasks/{terminal}/stop", {})
        assert (status, reply["error"]["message"]) == (400, "this is a terminal, not a task")
        assert verb(laptop, "task", task=terminal)["ended_at"] is None
    finally:
        power_off(laptop)
