"""The real Claude Code and Codex delegate to each other by tool, ask, answer and apply, without a person."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest

from node.hooks.protocol import MAIL_SENTENCE
from node.tasks.state.task import FOLDER_CHARS
from tests.fakes.agents import Terminal, needs, open_agents
from tests.features.coordination.test_interrupts import read_until
from tests.process.coordination import Fleet, machines, operate
from tests.process.jobs import kill_tasks
from tests.process.nodes import Node, git, open_network, repository, until

pytestmark = needs("claude", "codex", "tmux")
RUN_ALLOWED = "--allowedTools=mcp__plugin_hivemesh_hivemesh__run"
SLOW_S = 180
TASK = r"<<Your task ([a-z2-7]{26})>>"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_network(tmp_path_factory.mktemp("work")) as network, ExitStack() as stack:
        fleet = Fleet(network, stack)
        for name in machines(2):
            node = network.node(name)
            node.settings = ""
            agents = fleet.agents[name] = stack.enter_context(open_agents(node))
            base = f"http://{agents.models.address}"
            node.environ |= {
                "ANTHROPIC_BASE_URL": base,
                "OPENAI_BASE_URL": f"{base}/v1",
                "ANTHROPIC_API_KEY": "key-of-the-worker-1",
                "OPENAI_API_KEY": "key-of-the-worker-2",
            }
            fleet.nodes.append(node.up("--runs", "mine"))
            stack.callback(kill_tasks, node.home)
        laptop = fleet.nodes[0]
        for node in fleet.nodes[1:]:
            node.ask("join", laptop.ask("invite", "--trust")["link"])
        for node in fleet.nodes:
            until(
                f"{node.name} sees the others",
                lambda node=node: node.sees(*(other for other in fleet.nodes if other is not node)),
            )
            node.run("rule", "add", 'allow tool="mcp__*hivemesh__submit_task"')
        laptop.run("rule", "add", 'allow tool="mcp__hivemesh__run" agent=codex')
        laptop.run("init", "--yes")
        fleet.agents["laptop"].trust_hooks()
        yield fleet
        network.close()


def step(tool: str, **arguments: object) -> str:
    return f"MCP {tool} {json.dumps(arguments)}"


def open_session(fleet: Fleet, agent: str, name: str) -> tuple[Terminal, Path]:
    shop = repository(fleet.nodes[0], name)
    agents = fleet.agents["laptop"]
    if agent == "claude":
        return agents.terminal(agent, shop, "--permission-mode", "acceptEdits"), shop
    terminal = agents.terminal(agent, shop)
    for number in range(20):  # Codex takes prompts before its MCP servers have started.
        terminal.prompt(step("whoami"), f"SAY ready {number}")
        wait_said(terminal, f"ready {number}")
        if re.search(rf"project\W+{name}", json.dumps(agents.models.seen[-4:])):
            return terminal, shop
    raise AssertionError(terminal.screen())


def on_mail(fleet: Fleet, *steps: str) -> None:
    fleet.agents["laptop"].models.scripts[MAIL_SENTENCE] = "\n".join((step("read_inbox"), *steps))


def wait_said(terminal: Terminal, text: str) -> None:
    terminal.until(
        f"the model said {text!r}",
        lambda: any(line[2:].strip() == text for line in terminal.screen().splitlines()),
        SLOW_S,
    )


def journal(node: Node, *ids: str) -> list[dict[str, Any]]:
    return [row for row in node.lines("self", "events", "--since", "1h") if any(id_ in json.dumps(row) for id_ in ids)]


def test_codex_applies_a_result_only_if_its_sandbox_may_write(fleet: Fleet):
    laptop, agents, there = fleet.nodes[0], fleet.agents["laptop"], fleet.nodes[-1]
    fleet.agents[there.name].models.scripts["Add a file"] = "WRITE new.txt text\nSAY added"
    shop = repository(laptop, "shop-applied")
    task = laptop.ask("delegate", there.name, "--agent", "codex", "--detach", "Add a file", cwd=shop)["task"]
    laptop.run("wait", task, timeout_s=SLOW_S)
    prompt = "\n".join((step("task", id=task, part="apply"), "SAY tried"))
    for sandbox, is_applied in (("read-only", False), ("workspace-write", True)):
        assert agents.headless("codex", shop, prompt, "--sandbox", sandbox).out == "tried\n"
        assert (shop / "new.txt").exists() == is_applied
    assert agents.models.heard("your user can apply it: hivemesh apply")


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_an_agent_knows_the_machines_and_runs_a_command_there(fleet: Fleet, agent: str):
    agents, there = fleet.agents["laptop"], fleet.nodes[-1]
    options = ("--sandbox", "workspace-write") if agent == "codex" else ("--permission-mode", "default", RUN_ALLOWED)
    commands = (f"echo {agent}-$((6 * 7))", f"git push --force origin main; echo {agent}-$((8 * 9))")
    steps = [step("run", command=command, on=there.name) for command in commands]
    agents.headless(agent, repository(fleet.nodes[0], f"run-{agent}"), "\n".join([*steps, "SAY ran"]), *options)
    assert "runs commands on: mini" in json.dumps(agents.models.seen[-1])
    assert agents.models.heard(f"{agent}-42")
    assert not agents.models.heard(f"{agent}-72")


def requests_to_people(fleet: Fleet) -> list[object]:
    return [
        row
        for node in fleet.nodes
        for row in node.lines("self", "events", "--since", "1d")
        if row["event"] == "inbox.asked"
    ]


@pytest.mark.parametrize(("caller", "worker"), [("claude", "codex"), ("codex", "claude")])
def test_a_session_delegates_is_asked_answers_and_applies_without_a_person(fleet: Fleet, caller: str, worker: str):
    laptop, there, prompt = fleet.nodes[0], fleet.nodes[-1], f"Paint the shop for {caller}"
    asked_before = requests_to_people(fleet)
    models = fleet.agents[there.name].models
    models.scripts[prompt] = "\n".join(
        (
            f"HOLD ask-{caller}",
            step("publish", to="caller", kind="question", text="Which colour?"),
            step("read_inbox"),
            r"WRITE colour.txt <<Take (g\w+n)>>",
            f"HOLD end-{caller}",
            "SAY It is painted.",
        )
    )
    terminal, shop = open_session(fleet, caller, f"shop-{caller}")
    terminal.prompt(
        step(
            "submit_task",
            prompt=prompt,
            on=there.name,
            agent=worker,
            **({"budget_usd": 0.5} if worker == "claude" else {}),
        ),
        "SAY submitted",
    )
    wait_said(terminal, "submitted")
    task = operate(laptop, "tasks")[0]["task"]

    on_mail(
        fleet,
        step("publish", to=task, reply_to=r"<<message\W+([a-z2-7]{16})\W+kind\W+question>>", text="Take green").replace(
            "\\\\", "\\"
        ),
        "SAY answered",
    )
    models.release(f"ask-{caller}")
    wait_said(terminal, "answered")
    on_mail(fleet, step("task", id=TASK, part="diff"), step("task", id=TASK, part="apply"), "SAY applied")
    models.release(f"end-{caller}")
    wait_said(terminal, "applied")

    assert (shop / "colour.txt").read_text() == "green\n"
    done = operate(laptop, "task", task=task)
    assert (done["state"], done["agent"], done["timeout_s"], done["answers"]) == ("done", worker, 3600, [])
    assert worker == "codex" or done["cost_usd"] <= 0.5
    session = next(row["session"] for row in journal(laptop, task) if row["event"] == "work.submitted")
    sent = [
        row["message"]
        for node in (there, laptop)
        for row in journal(node, task, session)
        if row["event"] == "mail.sent"
    ]
    for id_ in sent:
        until("each message counts as shown", lambda id_=id_: operate(laptop, "mail.show", message=id_)["shown_at"])
    here = iter(row["event"] for row in journal(laptop, task, *sent))
    assert all(
        event in here
        for event in ("work.submitted", "mail.arrived", "mail.sent", "task.done", "mail.sent", "work.applied")
    )
    assert {"task.running", "mail.sent", "mail.arrived", "mail.shown", "task.done"} <= {
        row["event"] for row in journal(there, task, *sent)
    }
    assert (len(sent), operate(laptop, "mail.show", message=sent[1])["reply_to"]) == (3, sent[0])
    assert requests_to_people(fleet) == asked_before
    terminal.close()


@pytest.mark.parametrize("worker", ["claude", "codex"])
def test_a_real_agent_in_a_task_gets_mail_and_obeys_pause_and_stop(fleet: Fleet, worker: str):
    laptop, mini, models = fleet.nodes[0], fleet.nodes[1], fleet.agents["mini"].models
    steps = (
        f"HOLD mail-{worker}",
        "DO echo one",
        f"HOLD pause-{worker}",
        "DO echo $((6 * 7))x",
        f"HOLD stop-{worker}",
        "DO echo three",
    )
    allow = ["Bash"] if worker == "claude" else []
    task = operate(laptop, "delegate", node="mini", agent=worker, prompt="\n".join(steps), allow=allow, detach=True)[
        "task"
    ]
    until(
        "it works",
        lambda: f"mail-{worker}" in models.holding and any(row["session"] == task for row in operate(laptop, "fleet")),
        SLOW_S,
    )
    message = laptop.ask("mail", "send", task, f"Use tabs, {worker}")["message"]
    until("the mail is there", lambda: operate(laptop, "mail.show", message=message)["arrived_at"])
    models.release(f"mail-{worker}")
    until("its next request has it", lambda: f"pause-{worker}" in models.holding, SLOW_S)
    assert models.heard(f"| Use tabs, {worker}")
    until("it counts as shown", lambda: operate(laptop, "mail.show", message=message)["shown_at"])

    laptop.run("mail", "send", task, "--kind", "pause", "wait")
    until("it is paused", lambda: list(mini.home.glob("tasks/*/home/.hivemesh-gate/gate/pauses.json")))
    until(
        "fleet shows it",
        lambda: any(row["session"] == task and "paused" in row["health"] for row in operate(laptop, "fleet")),
    )
    models.release(f"pause-{worker}")
    until("its hook waits", lambda: has_hook(task), SLOW_S)
    assert f"stop-{worker}" not in models.holding
    laptop.run("mail", "send", task, "--kind", "resume", "go on")
    until("the call has run", lambda: f"stop-{worker}" in models.holding, SLOW_S)
    assert "42x" in json.dumps(models.seen[-1][2])
    laptop.run("mail", "send", task, "--kind", "stop", "enough")
    assert laptop.ask("wait", task, code=130)["state"] == "cancelled"
    models.release(f"stop-{worker}")


def test_a_hand_over_opens_once_as_a_task_on_the_other_machine_and_attaches_no_file(fleet: Fleet):
    (laptop, mini), models = fleet.nodes[:2], fleet.agents["mini"].models
    giver, taker = (fleet.session(node, repository(node, "moved")) for node in (laptop, mini))
    (giver.folder / "half.txt").write_text("half\n")
    giver.tool("publish", to=taker.id, kind="handoff", text="Fix paths\nnext: the other half of @half.txt")
    message = read_until(taker, "handoff")["message"]
    assert "error" not in taker.tool("take", message=message)
    assert "already taken" in taker.refused("mail.take", message=message)["message"]
    [task] = until(
        "its task has ended",
        lambda: [one for one in laptop.ask("task", "list", "--all") if one["project"] == "moved" and one["ended_at"]],
        SLOW_S,
    )
    assert (task["state"], task["name"]) == ("done", "mini")
    assert git(laptop, giver.folder, "show", f"{task['tree']}:half.txt") == "half\n"
    assert models.heard("> next: the other half of \\@half.txt")
    assert models.heard("so that they attach no file")
    assert ("of @half.txt" in task["prompt"], "backslash" in task["prompt"]) == (True, False)
    fleet.end_sessions()


def has_hook(task: str) -> bool:
    for folder in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if (
                b".hivemesh-gate/start.py\0" in (folder / "cmdline").read_bytes()
                and task[:FOLDER_CHARS] in (folder / "mountinfo").read_text()
            ):
                return True
    return False
