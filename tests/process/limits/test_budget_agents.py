"""Limits and the acts of ``when`` lines with the real agents; every reply of the stand-in uses 1,100 tokens."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from node.hooks.gate.pauses import LIMITS, read_brakes
from tests.fakes.agents import needs
from tests.process.budgets import items, rules
from tests.process.moves import Machine, linked, open_machines
from tests.process.nodes import git, repository, until
from tests.process.prompts import answer
from tests.process.terminals import ask, row_of

pytestmark = needs("claude", "codex", "tmux")
BOTH = pytest.mark.parametrize("agent", ["claude", "codex"])
MODELS = {
    "claude": ("--model", "claude-sonnet-4-5", "--permission-mode", "acceptEdits"),
    "codex": ("--model", "gpt-5-codex", "--sandbox", "workspace-write"),
}
REPLY_TOKENS = 1_100


def installed(machines: list[Machine]) -> list[Machine]:
    for one in machines:
        one.node.run("init", "--yes", "--runs", "mine")
        one.agents.trust_hooks()
    return machines


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Machine]]:
    with open_machines(tmp_path_factory.mktemp("budgets"), "laptop", "mini") as machines:
        for key, value in (("tasks.sandbox", "auto"), ("terminals.allow", "mine")):
            ask(machines[1].node, "config.set", key=key, value=value)
        yield installed(machines)


def touches(count: int) -> str:
    return "\n".join(f"DO touch ran-{number}" for number in range(count))


def ran(folder: Path) -> int:
    return len(list(folder.glob("ran-*")))


def owned(machine: Machine, agent: str, name: str) -> str:
    machine.agents._trust_folder(agent, top := repository(machine.node, name))
    terminal = ask(machine.node, "terminal.new", agent=agent, cwd=str(top), name=name, cols=160, rows=50)["terminal"]
    machine.enter(terminal, agent, top)
    return terminal


@pytest.mark.parametrize(("agent", "reply_usd"), [("claude", 0.0045), ("codex", 0.00225)])
def test_the_next_call_after_the_limit_does_not_run(pair: list[Machine], agent: str, reply_usd: float):
    laptop, top = pair[0], repository(pair[0].node, f"check-{agent}")
    with rules(laptop.node, "limit usd=0.05 per=session then=stop"):
        said = laptop.agents.headless(agent, top, touches(26), *MODELS[agent]).err
        assert "is reached: $0.05 of $0.05 used in this session" in said
        # The reply that crosses the limit may reach the transcript only after its own call.
        assert ran(top) - int(0.05 / reply_usd) in (0, 1)
        assert agent == "codex" or not laptop.agents.models.heard("is reached"), "the turn has ended"
        assert agent == "claude" or laptop.agents.models.heard("end your turn")


def test_a_headless_run_at_a_limit_says_why_and_costs_nothing(pair: list[Machine]):
    laptop, top = pair[0], repository(pair[0].node, "headless")
    with rules(laptop.node, "limit tokens=1k per=project project=headless then=pause"):
        assert "HiveMesh stopped this run: the limit" in laptop.agents.headless("claude", top, touches(3)).err
        until(
            "the hook's file has it",
            lambda: "project=headless" in str(read_brakes(f"{laptop.node.home}/gate", LIMITS).get("reached")),
        )
        for agent in ("claude", "codex"):
            refused = laptop.agents.headless(agent, top, "SAY unpaid")
            assert "is reached" in refused.out + refused.err, refused.err
        assert not laptop.agents.models.heard("SAY unpaid")


def test_say_continues_a_session_whose_turn_a_limit_has_ended(pair: list[Machine]):
    laptop = pair[0]
    terminal = owned(laptop, "claude", "continued")
    with rules(laptop.node, f"limit tokens={3 * REPLY_TOKENS} per=session project=continued then=pause"):
        laptop.prompt(terminal, "SAY earlier words")
        laptop.wait_said(terminal, "earlier words")
        laptop.node.run("say", "continued", touches(8))
        laptop.until(
            terminal, "it shows why", lambda: "is reached" in (row_of(laptop.node, terminal)["last_words"] or "")
        )
        answer(laptop.node, until("the inbox has it", lambda: items(laptop.node, "reached its limit"))[0], "allow")
        laptop.node.run("say", "continued", "SAY on")
        laptop.wait_said(terminal, "on")
    ask(laptop.node, "terminal.kill", terminal=terminal)


def test_a_day_limit_on_two_machines_and_a_cut_link(tmp_path: Path):
    with open_machines(tmp_path, "laptop", "mini") as machines:
        laptop, mini = installed(machines)
        tops = [repository(one.node) for one in machines]
        for one in machines:
            one.node.run("rule", "add", f"limit tokens={8 * REPLY_TOKENS} per=day then=stop")
        steps = "\n".join(f"HOLD step-{number}\nDO touch ran-{number}" for number in range(8))
        terminals = [
            one.agents.terminal("claude", top, *MODELS["claude"]) for one, top in zip(machines, tops, strict=True)
        ]
        for terminal in terminals:
            terminal.prompt(steps)

        def used() -> list[int]:
            return [ask(one.node, "spend")["limits"][0]["used_pct"] for one in machines]

        for number in range(8):
            going = [
                (one, top, terminal)
                for one, top, terminal in zip(machines, tops, terminals, strict=True)
                if "is reached" not in terminal.screen()
            ]
            for one, _, _ in going:
                one.agents.models.release(f"step-{number}")
            for _, top, terminal in going:
                terminal.until(
                    "the call has run or is stopped",
                    lambda top=top, terminal=terminal, number=number: (
                        ran(top) > number or "is reached" in terminal.screen()
                    ),
                )
            until("both have heard", lambda: len(set(used())) == 1)
        assert 0 < sum(map(ran, tops)) <= 8 + 2
        assert min(used()) >= 100
        mini.node.end()
        until("it says who is unheard", lambda: ask(laptop.node, "spend")["limits"][0]["unheard"] == ["mini"])


def test_kill_on_budget_ends_an_agent_in_its_own_terminal(pair: list[Machine]):
    laptop, agent = pair[0], "claude"
    terminal = owned(laptop, agent, f"killed-{agent}")
    with rules(laptop.node, f"limit tokens=1k per=session then=end project=killed-{agent}"):
        laptop.prompt(terminal, f"SAY costly {agent}")
        until("it is ended", lambda: row_of(laptop.node, terminal)["terminal_state"] == "cancelled")


def test_a_looping_session_is_ended_in_a_persons_own_terminal(pair: list[Machine]):
    laptop, top = pair[0], repository(pair[0].node, "loop")
    other, looping = (laptop.agents.terminal("claude", top) for _ in range(2))
    with rules(laptop.node, "when health=loop then=end", 'allow command="ls nowhere"'):
        looping.prompt(*["DO ls nowhere"] * 4, "HOLD for-ever", "SAY never")
        looping.until("it is ended", lambda: not looping.alive())
    assert other.alive()
    other.close()


@BOTH
def test_a_line_compacts_an_owned_session_and_no_screen_is_open(pair: list[Machine], agent: str):
    laptop = pair[0]
    terminal = owned(laptop, agent, f"full-{agent}")
    # Codex starts its session with the first prompt, so a line could fire before the node knows its terminal.
    greeting = f"full-{agent} is ready"
    laptop.prompt(terminal, f"SAY {greeting}")
    laptop.until(terminal, "it has answered", lambda: row_of(laptop.node, terminal)["last_words"] == greeting)
    until("it is idle", lambda: row_of(laptop.node, terminal)["status"] == "your_turn")
    with rules(laptop.node, f"when status=working project=full-{agent} times=1 then=compact"):
        laptop.prompt(terminal, f"HOLD full-{agent}", f"SAY filled {agent}")
        until(
            "the line has fired",
            lambda: (
                (path := laptop.node.home / "notices.json").exists()
                and row_of(laptop.node, terminal)["session"]
                and row_of(laptop.node, terminal)["session"] in path.read_text()
            ),
        )
        laptop.agents.models.release(f"full-{agent}")
        laptop.until(terminal, "it has compacted", lambda: "ompacted" in laptop.screen(terminal))
    ask(laptop.node, "terminal.kill", terminal=terminal)


def test_a_limit_in_the_tree_of_a_task_holds_its_call_until_a_yes(pair: list[Machine]):
    laptop, mini = pair
    top = repository(laptop.node, "tree")
    (top / ".hivemesh").mkdir()
    (top / ".hivemesh/rules").write_text("limit tokens=2k per=task then=pause\n")
    git(laptop.node, top, "add", "-A")
    task = laptop.node.ask("delegate", "mini", "--agent", "claude", "--detach", touches(2), cwd=top)["task"]
    item = until("it asks", lambda: [item for item in ask(mini.node, "inbox") if item["task"] == task], 60)[0]
    assert [path.name for path in mini.node.home.glob(f"tasks/{task[:8]}*/tree/ran-*")] == ["ran-0"]
    answer(mini.node, item, "allow")
    until("it is done", lambda: ask(laptop.node, "task", task=task)["state"] == "done", 60)


def test_a_task_is_ended_at_its_limit_and_the_next_waits_until_a_yes(pair: list[Machine]):
    laptop, mini = pair
    top = repository(laptop.node, "capped")
    with rules(mini.node, "limit tokens=3k per=project project=capped then=stop"):
        task = laptop.node.ask("delegate", "mini", "--agent", "claude", "--detach", touches(8), cwd=top)["task"]
        ended = until("it has ended", lambda: (found := ask(laptop.node, "task", task=task))["ended_at"] and found, 60)
        assert ended["reason"] == "budget"
        assert len(laptop.node.ask("diff", task, cwd=top)["files"]) in (2, 3)
        task = laptop.node.ask("delegate", "mini", "--agent", "claude", "--detach", "SAY hello", cwd=top)["task"]
        until("it waits", lambda: ask(laptop.node, "task", task=task)["reason"] == "limit")
        answer(mini.node, until("the inbox has it", lambda: items(mini.node, "project capped"))[0], "allow")
        until("it is done", lambda: ask(laptop.node, "task", task=task)["state"] == "done", 60)


def test_a_task_whose_call_had_no_count_gets_an_ordinary_prompt(pair: list[Machine]):
    laptop, mini = pair
    top = repository(laptop.node, "uncounted")
    with rules(mini.node, "limit usd=20 per=task then=pause"):
        steps = "HOLD uncounted\nDO touch ran-0"
        task = laptop.node.ask("delegate", "mini", "--agent", "claude", "--detach", steps, cwd=top)["task"]
        until("it works", lambda: "uncounted" in mini.agents.models.holding, 60)
        mini.node.kill()
        mini.agents.models.release("uncounted")
        until("its hook has decided", lambda: list(mini.node.home.glob(f"tasks/{task[:8]}*/**/*.decided")), 60)
        mini.up()
        linked(*pair)

        def prompts() -> list[dict]:
            return [item for item in ask(mini.node, "inbox") if item["task"] == task]

        until("the call is judged anew", lambda: [item["dangerous"] for item in prompts()] == [False])
        answer(mini.node, prompts()[0], "allow")
        until("it is done", lambda: ask(laptop.node, "task", task=task)["state"] == "done", 60)
        assert len(laptop.node.ask("diff", task, cwd=top)["files"]) == 1


def test_a_sub_agent_of_claude_is_under_the_limit_of_its_session(pair: list[Machine]):
    laptop, top = pair[0], repository(pair[0].node, "helper")
    with rules(laptop.node, f"limit tokens={8 * REPLY_TOKENS} per=session then=stop"):
        laptop.agents.headless("claude", top, "AGENT " + touches(16).replace("\n", " ;; "), *MODELS["claude"])
        assert 0 < ran(top) <= 8
