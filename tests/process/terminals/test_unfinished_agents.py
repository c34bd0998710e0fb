"""The real agents with what is in no transcript: drafts, background commands and wake-ups outlast acts and moves."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.fakes.agents import needs
from tests.fakes.webhook import open_webhook
from tests.process.budgets import rules
from tests.process.moves import Machine, open_machines
from tests.process.nodes import until
from tests.process.terminals import ask, row_of
from tests.process.terminals.test_move_agents import begin

pytestmark = needs("claude", "codex", "tmux")
DRAFT = "drop the zebra table\nbut only after the backup"
IN_BACKGROUND = {
    "claude": (
        'TOOL Bash {"command":"sleep 301","run_in_background":true}',
        'TOOL CronCreate {"cron":"7 3 * * *","prompt":"look at CI"}',
        "DO nohup sleep 302 >/dev/null 2>&1 &",
    ),
    "codex": ('TOOL exec_command {"cmd":"sleep 301","yield_time_ms":300}',),
}


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Machine]]:
    with open_machines(tmp_path_factory.mktemp("unfinished"), "laptop", "mini") as machines:
        machines[0].agents.install_hooks("claude", {"permissions": {"allow": ["Bash", "CronCreate"]}})
        machines[0].node.run("init", "--yes")
        machines[0].agents.trust_hooks()
        yield machines


def write_draft(machine: Machine, terminal: str) -> None:
    machine.paste(terminal, DRAFT)
    machine.until(terminal, "the draft is in the box", lambda: has_draft(machine, terminal))


def has_draft(machine: Machine, terminal: str) -> bool:
    return all(line in machine.screen(terminal) for line in DRAFT.splitlines())


@pytest.mark.parametrize(("act", "agent"), [("compact", "codex"), ("restart", "claude")])
def test_an_act_neither_sends_nor_erases_a_draft(pair: list[Machine], agent: str, act: str):
    laptop = pair[0]
    _, terminal, session = begin(laptop, agent, f"SAY {act}{agent}")
    laptop.wait_said(terminal, f"{act}{agent}")
    laptop.prompt(terminal, f"HOLD {act}-{agent}", f"SAY again{act}{agent}")
    write_draft(laptop, terminal)
    with (
        open_webhook() as (url, heard),
        rules(laptop.node, f"when errors=999 then=webhook:{url}", f"when status=your_turn times=1 then={act}"),
    ):
        laptop.agents.models.release(f"{act}-{agent}")
        laptop.until(
            terminal,
            "the act has met the draft",
            lambda: (
                "unsent draft" in str(heard) or not has_draft(laptop, terminal) or laptop.agents.models.heard("zebra")
            ),
        )
        assert has_draft(laptop, terminal)
        assert not laptop.agents.models.heard("zebra")
        laptop.keys(terminal, "C-c")
        done = {
            "compact": lambda: "ompacted" in laptop.screen(terminal),
            "restart": lambda: row_of(laptop.node, terminal).get("session") not in (None, session),
        }
        laptop.until(terminal, "the act follows when the box is empty", done[act])
    ask(laptop.node, "terminal.rm", terminal=terminal)


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_move_names_what_would_end_with_the_agent_and_needs_a_yes(pair: list[Machine], agent: str):
    laptop = pair[0]
    _, terminal, session = begin(laptop, agent, f"SAY begun{agent}")
    laptop.wait_said(terminal, f"begun{agent}")
    if agent == "claude":  # The stand-in for the model lacks the check of auto mode.
        laptop.press(terminal, "BTab", lambda: "auto mode on" not in laptop.screen(terminal))
    laptop.prompt(terminal, *IN_BACKGROUND[agent], f"SAY started{agent}")
    laptop.wait_said(terminal, f"started{agent}")
    until("the turn is over", lambda: laptop.row(session).get("background"))
    write_draft(laptop, terminal)
    refused = laptop.node.run("session", "move", session, "mini", code=5).err
    names = ("sleep 301", "drop the zebra table", *["look at CI", "sleep 302"] * (agent == "claude"))
    assert all(name in " ".join(refused.split()) for name in (*names, "--yes")), refused
    assert has_draft(laptop, terminal)
    assert "sleep 301 " in laptop.agents.processes().values()
    moved = laptop.node.run("session", "move", session, "mini", "--yes").err
    assert all(name in " ".join(moved.split()) for name in (*names, "build.log")), moved


def test_the_report_calls_only_a_finished_session_done(pair: list[Machine]):
    laptop, agent = pair[0], "claude"

    def reported(section: str) -> set[str]:
        return {row["session"] for row in laptop.node.ask("fleet", "report", "--since", "1h")[section]}

    laptop.agents.headless(agent, laptop.shop(), f"DO true\nSAY finished{agent}")
    _, terminal, cut = begin(laptop, agent, "DO true", f"HOLD never-{agent}")
    until("it waits for its model", lambda: f"never-{agent}" in laptop.agents.models.holding)
    until("it works", lambda: laptop.row(cut).get("status") == "working")
    laptop.node.run("terminal", "kill", terminal, "--yes")
    until("it has ended", lambda: laptop.row(cut).get("status") == "ended")
    until("it is listed as stopped", lambda: cut in reported("stopped"))
    [finished] = [
        row for row in ask(laptop.node, "fleet", all=True, without_git=True) if row["last_words"] == f"finished{agent}"
    ]
    assert reported("done") & {cut, finished["session"]} == {finished["session"]}
