"""Mail and interrupts into the real Claude Code and Codex in a delegated task."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from node.tasks.state.task import FOLDER_CHARS
from tests.process.coordination import Fleet, machines, operate
from tests.process.jobs import kill_tasks
from tests.process.nodes import open_network, until
from tests.support.fakes.agents import needs, open_agents

pytestmark = needs("claude", "codex", "tmux")
SLOW_S = 180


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
        yield fleet
        network.close()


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


def has_hook(task: str) -> bool:
    for folder in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if (
                b".hivemesh-gate/start.py\0" in (folder / "cmdline").read_bytes()
                and task[:FOLDER_CHARS] in (folder / "mountinfo").read_text()
            ):
                return True
    return False
