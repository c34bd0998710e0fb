"""Interrupts, hand-overs and the steps of roles with the real agents."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.agents import Terminal, needs
from tests.fakes.ref_stores import store_of
from tests.features.coordination.test_interrupts import ended, read_until
from tests.process.base.test_odd_systems import after
from tests.process.coordination import Fleet, machines, open_fleet, operate
from tests.process.coordination.test_interrupts import job_until
from tests.process.jobs import kill_tasks
from tests.process.nodes import Node, git, repository, until

pytestmark = needs("claude", "codex", "tmux")
FREE = {"claude": ("--allowedTools", "Bash,mcp__plugin_hivemesh_hivemesh__publish"), "codex": ()}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("interrupted"), *machines(2), real=True) as found:
        mini, agents = found.nodes[1], found.agents["mini"]
        mini.run("config", "set", "tasks.network_allow", agents.models.address)
        mini.run("config", "set", "tasks.sandbox", "auto")
        mini.end()
        mini.environ |= {key: agents.environ[key] for key in ("ANTHROPIC_BASE_URL", "ANTHROPIC_API_KEY")}
        mini.up("--runs", "mine")
        until("they see each other", lambda: mini.sees(found.nodes[0]) and found.nodes[0].sees(mini))
        try:
            yield found
        finally:
            mini.end()
            kill_tasks(mini.home)


def row_of(node: Node, project: str, name: str, status: str) -> Any:
    return until(
        f"{project} is {status}", lambda: operate(node, "fleet", project=project, node=name, status=status), 120
    )[0]


def holder(fleet: Fleet, node: Node, folder: Path, role: str) -> Terminal:
    terminal = fleet.agents[node.name].terminal("claude", folder, *FREE["claude"])
    terminal.prompt("SAY ready")
    terminal.wait_said("ready")
    node.run("mail", "role", "bind", role, "--session", row_of(node, folder.name, node.name, "your_turn")["session"])
    until(
        "all know the role",
        lambda: all(any(row["role"] == role for row in one.ask("mail", "role", "list")) for one in fleet.nodes),
    )
    return terminal


def tool(name: str, **args: object) -> str:
    return f"MCP {name} {json.dumps(args)}"


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_a_pause_stops_a_chain_of_calls_and_a_resume_wakes_it(fleet: Fleet, agent: str) -> None:
    (laptop, mini), agents = fleet.nodes[:2], fleet.agents["mini"]
    folder = repository(mini, agent)
    terminal = agents.terminal(agent, folder, *FREE[agent])
    terminal.prompt("DO touch first", f"HOLD {agent}", "DO touch second", "SAY turn over")
    terminal.until("the model is asked", lambda: agent in agents.models.holding)
    session = row_of(laptop, agent, "mini", "working")["session"]
    assert (
        laptop.ask("mail", "send", session, "--kind", "pause", "lease conflict", "--wait", "1m")["result"] == "paused"
    )
    agents.models.release(agent)
    row_of(laptop, agent, "mini", "your_turn")
    assert [path.name for path in folder.iterdir() if path.name in ("first", "second")] == ["first"]
    assert "[paused]" in laptop.run("fleet", "--project", agent).out
    agents.models.seen.clear()
    assert laptop.ask("mail", "send", session, "--kind", "resume", "--wait", "1m")["result"] == "resumed"
    terminal.until("it is woken", lambda: agents.models.heard("mail"))
    row_of(laptop, agent, "mini", "your_turn")
    terminal.prompt("DO touch second", "SAY went on")
    terminal.until("the call runs", (folder / "second").exists)
    terminal.close()


def test_a_hand_over_opens_once_as_a_task_on_the_other_machine(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes[:2]
    shop, models = repository(laptop, "moved"), fleet.agents["mini"].models
    giver, taker = holder(fleet, laptop, shop, "giver"), holder(fleet, mini, repository(mini, "moved"), "taker")
    giver.prompt(
        "DO echo half > half.txt",
        tool("publish", to="taker", kind="handoff", text="Fix paths\nnext: the other half of @half.txt"),
        "SAY handed",
    )
    giver.wait_said("handed")
    (sent,) = until("it has arrived", lambda: mini.ask("mail", "--role", "taker", "--peek"))
    row_of(laptop, "moved", "mini", "your_turn")
    taker.prompt(*[tool("take", message=sent["message"])] * 2, "SAY took it")
    taker.wait_said("took it")
    assert models.heard("already taken")
    (task,) = until(
        "its task has ended",
        lambda: [one for one in laptop.ask("task", "list", "--all") if one["project"] == "moved" and one["ended_at"]],
        180,
    )
    assert (task["state"], task["name"], git(laptop, shop, "show", f"{task['tree']}:half.txt").strip()) == (
        "done",
        "mini",
        "half",
    )
    assert models.heard("> next: the other half of \\@half.txt")
    assert models.heard("so that they attach no file")
    assert ("of @half.txt" in task["prompt"], "backslash" in task["prompt"]) == (True, False)
    giver.close()
    taker.close()


def test_a_real_session_on_another_machine_does_a_step(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes[:2]
    shop, terminal = repository(laptop, "stepped"), holder(fleet, mini, repository(mini, "stepped"), "backend")
    job = laptop.ask(
        "job", "start", "--single", "Write it.", "--role", "backend", "--verify", "cat done.txt", "--detach", cwd=shop
    )["job"]
    (sent,) = until("it has arrived", lambda: mini.ask("mail", "--role", "backend", "--peek"), 120)
    row_of(laptop, "stepped", "mini", "your_turn")
    terminal.prompt(
        tool("take", message=sent["message"]),
        "DO echo done > done.txt",
        tool("ack", message=sent["message"], result="written"),
        "SAY acked",
    )
    job_until(laptop, job, "the job is ready", lambda row: row["state"] == "ready")
    assert git(laptop, store_of(laptop.home, shop), "show", f"refs/hivemesh/job/{job}/line:done.txt").strip() == "done"
    terminal.close()


def test_a_step_that_its_role_does_not_take_is_delegated(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes[:2]
    laptop.end()
    impatient = after("from node.jobs.work import role_run; role_run.TAKE_S = 60")
    laptop.up("--runs", "mine", listen=laptop.facts["listen"][0], through=impatient)
    until("they see each other", lambda: mini.sees(laptop) and laptop.sees(mini))
    session = fleet.session(laptop, shop := repository(laptop, "untaken"), role="idle")
    plan = (
        '[[task]]\nname = "a"\nrole = "idle"\non = "mini"\nagent = "claude"\nprompt = """\nWRITE a.txt by an agent\n'
        '"""\n'
    )
    job = laptop.ask("job", "start", "--file", "-", "--detach", stdin=plan, cwd=shop)["job"]
    message = read_until(session, "task")["message"]
    until("its minute is over", lambda: operate(laptop, "mail.show", message=message)["state"] == "expired", 180)
    assert session.refused("mail.take", message=message)["reason"] == "expired"
    assert job_until(laptop, job, "the job is ready", lambda row: row["state"] == "ready")["steps"][0]["name"] == "mini"


def test_an_agent_pauses_and_stops_the_task_that_it_started(fleet: Fleet) -> None:
    laptop, models = fleet.nodes[0], fleet.agents["mini"].models
    session = fleet.session(laptop, repository(laptop, "started"))
    task = session.ask("delegate", "mini", "--agent", "claude", "--detach", "HOLD started")["task"]
    until("its model is asked", lambda: "started" in models.holding, 120)
    row_of(laptop, "started", "mini", "working")
    assert ended(laptop, session.call("mail.send", to=task, kind="pause", text="wait"))["result"] == "paused"
    until("fleet shows it", lambda: "paused" in row_of(laptop, "started", "mini", "working")["health"])
    assert (
        ended(laptop, session.call("mail.send", to=task, kind="stop", text="enough"))["result"]
        == "its task is cancelled"
    )
    until("it is cancelled", lambda: laptop.ask("task", "show", task)["state"] == "cancelled")
