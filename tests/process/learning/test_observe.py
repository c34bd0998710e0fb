"""Tests of what real nodes learn from the real agents, from tasks, and after an upgrade."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fakes.agents import needs, open_agents
from tests.fakes.transcripts import Claude, Codex
from tests.process.nodes import Network, Node, open_network, repository, until
from tests.process.prompts import answer, name_answerers, verb
from tests.released.installation import V0_1_0, Installation, build


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Network]:
    with open_network(tmp_path) as network:
        yield network


def counts(node: Node, category: str) -> dict[str, tuple[int, int]]:
    return {
        one["pattern"]: (one["positive"], one["negative"])
        for one in verb(node, "hive.lessons")
        if one["category"] == category
    }


@needs("claude", "codex", "tmux")
@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_each_answer_to_a_real_agent_counts_once(nodes: Network, agent: str) -> None:
    laptop = nodes.node("laptop")
    with open_agents(laptop) as agents:
        laptop.up().run("init", "--yes")
        agents.trust_hooks()
        name_answerers(laptop, laptop)
        verb(laptop, "config.set", key="rules", value='allow command="./ruled"', how="add")
        verb(laptop, "config.set", key="rules", value='ask command="./asked"', how="add")
        shop, expected = repository(laptop), {}
        terminal = agents.terminal(agent, shop)
        steps = [
            ("yes", "Enter", (1, 0)),
            ("broke", "Enter", (1, 1)),
            ("inbox", "allow", (1, 0)),
            ("refused", "deny", (0, 1)),
        ]
        steps += [("ruled", "", None), ("asked", "Enter", (1, 0))] if agent == "claude" else []
        for name, key, count in [*steps, ("no", "Escape", (0, 1))]:
            (shop / name).write_text(f"#!/bin/sh\nexit {int(name == 'broke')}\n")
            (shop / name).chmod(0o755)
            verb(laptop, "config.set", key="sessions.codex_wait_s", value="600" if key.islower() else "1")
            terminal.prompt(f"ESCALATE ./{name}", f"SAY over {name}")
            if key.islower():
                answer(
                    laptop,
                    terminal.until(
                        "it is listed", lambda: [one for one in verb(laptop, "inbox") if name in one["command"]]
                    )[0],
                    key,
                )
            elif key:
                terminal.answer(key)
            begun_s = time.monotonic()
            if key != "Escape":
                terminal.wait_said(f"over {name}")
            expected |= {f"./{name}": count} if count else {}
            terminal.until(f"the hive has {expected}", lambda: counts(laptop, "permission") == expected)
        print(f"{agent}: a No was a lesson after {time.monotonic() - begun_s:.2f} s")
        terminal.prompt("Never run scripts here.")
        terminal.until("the correction is a lesson", lambda: counts(laptop, "lesson"))
        (shop / "test.sh").write_text("echo 'FAILED a.py::test_b'; exit 1\n")
        options = ("--allowedTools", "Bash") if agent == "claude" else ("--sandbox", "danger-full-access")
        for _ in range(2):
            agents.headless(agent, shop, "DO sh test.sh", *options)
        until("the failure is known", lambda: counts(laptop, "failure") == {"a.py::test_b": (2, 0)})
        assert counts(laptop, "permission") == expected


@needs("codex", "tmux")
@pytest.mark.parametrize("model", [(), ("--model", "gpt-5-codex")], ids=["scripts", "calls"])
def test_patches_of_a_real_codex_count_and_the_answers_of_rules_never(nodes: Network, model: tuple[str, ...]) -> None:
    laptop = nodes.node("laptop")
    with open_agents(laptop) as agents:
        laptop.up().run("init", "--yes")
        agents.trust_hooks()
        verb(laptop, "config.set", key="rules", value='allow command="touch ruled"', how="add")
        verb(laptop, "config.set", key="rules", value='deny command="touch barred"', how="add")
        verb(laptop, "config.set", key="sessions.codex_wait_s", value="1")
        terminal = agents.terminal("codex", shop := repository(laptop), "--sandbox", "read-only", *model)
        terminal.prompt("ESCALATE touch ruled", "ESCALATE touch barred", "SAY ruled")
        terminal.wait_said("ruled")
        assert (shop / "ruled").exists()
        (shop / "src").mkdir(exist_ok=True)
        for step, key in (("WRITE src/a.py one", "Enter"), ("WRITE docs/b.md two", "Escape")):
            terminal.prompt(step, "SAY written")
            terminal.answer(key)
            terminal.wait_said("written")
        terminal.prompt("SAY over")
        terminal.wait_said("over")
        verb(laptop, "hive.learn")
        assert counts(laptop, "permission") == {"src/*.py": (1, 0), "docs/*.md": (0, 1)}


@needs("claude", "tmux")
@pytest.mark.parametrize("mode", ["auto", "acceptEdits"])
def test_the_automatic_modes_of_a_real_claude_teach_no_permission(nodes: Network, mode: str) -> None:
    laptop = nodes.node("laptop")
    with open_agents(laptop) as agents:
        laptop.up().run("init", "--yes")
        terminal = agents.terminal("claude", shop := repository(laptop), "--permission-mode", mode)
        terminal.prompt(f"WRITE {shop}/a.py one", "DO touch b", "SAY over")
        terminal.wait_said("over")
        assert (shop / "a.py").exists()
        verb(laptop, "hive.learn")
        assert counts(laptop, "permission") == {}


@needs("claude")
def test_the_ends_of_tasks_count_once_on_their_requester(nodes: Network) -> None:
    laptop, tower = nodes.node("laptop"), nodes.node("tower")
    with open_agents(tower) as agents:
        tower.environ |= {name: value for name, value in agents.environ.items() if name.startswith("ANTHROPIC")}
        nodes.pair(laptop.up(), tower.up("--runs", "mine"))
        shop = repository(laptop)
        # First: a task that is told of a failure counts as a clean run.
        laptop.run("delegate", "tower", "SAY over", cwd=shop)
        for code in (1, 1, 0):
            (shop / "test.sh").write_text(f'echo "FAILED $PWD/a.py::test_b"; exit {code}\n')
            laptop.run("run", "tower", "--", "sh", "test.sh", cwd=shop, code=code)
        expected = {"a.py::test_b": (2, 1)}, {"claude": (1, 0)}
        until("both machines know", lambda: (counts(tower, "failure"), counts(tower, "accuracy")) == expected, 120)
        laptop.end()
        laptop.up().run("lesson", "add")
        assert (counts(laptop, "failure"), counts(laptop, "accuracy")) == expected


def test_an_upgrade_learns_from_old_transcripts_and_counts_no_decision_again(nodes: Network, tmp_path: Path) -> None:
    installation = Installation(tmp_path / "released", V0_1_0)
    node, at_ms = installation.given_to(nodes.node("old")), int(time.time() * 1000) - 5 * 86_400_000
    for number in range(60):
        made = Claude(f"s{number}", at_ms=at_ms)
        made.approved(made.call(arguments={"command": "./lint"}))
        made.result(made.call(arguments={"command": "pytest"}), "FAILED a.py::test_b", failed=True)
        made.write(node.user / ".claude")
    codex = Codex("script", at_ms=at_ms)
    codex.start()
    codex.script('await tools.exec_command({cmd: "./lint", sandbox_permissions: "require_escalated"})')
    codex.answered("./lint")
    codex.write(node.user / ".codex")
    node.up().run("lesson", "add")
    tokens = node.ask("session", "show", "s59")["models"]
    assert counts(node, "permission") == {"./lint": (60, 0)}  # It did not read scripts.
    node.end()
    installation.install(build(tmp_path))
    node.up()
    until("the failure is known", lambda: counts(node, "failure") == {"a.py::test_b": (60, 0)})
    assert counts(node, "permission") == {"./lint": (61, 0)}
    assert node.ask("session", "show", "s59")["models"] == tokens
