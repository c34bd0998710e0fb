"""Claude Code with what is in no transcript: drafts, background commands and wake-ups are named before a move."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.process.moves import Machine, open_machines
from tests.process.nodes import until
from tests.process.terminals.test_move_agents import begin
from tests.support.fakes.agents import needs

pytestmark = needs("claude", "codex", "tmux")
DRAFT = "drop the zebra table\nbut only after the backup"
IN_BACKGROUND = (
    'TOOL Bash {"command":"sleep 301","run_in_background":true}',
    'TOOL CronCreate {"cron":"7 3 * * *","prompt":"look at CI"}',
    "DO nohup sleep 302 >/dev/null 2>&1 &",
)


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Machine]]:
    with open_machines(tmp_path_factory.mktemp("unfinished"), "laptop", "mini") as machines:
        machines[0].agents.install_hooks("claude", {"permissions": {"allow": ["Bash", "CronCreate"]}})
        machines[0].node.run("init", "--yes")
        yield machines


def write_draft(machine: Machine, terminal: str) -> None:
    machine.paste(terminal, DRAFT)
    machine.until(terminal, "the draft is in the box", lambda: has_draft(machine, terminal))


def has_draft(machine: Machine, terminal: str) -> bool:
    return all(line in machine.screen(terminal) for line in DRAFT.splitlines())


def test_move_names_what_would_end_with_the_agent_and_needs_a_yes(pair: list[Machine]):
    laptop, agent = pair[0], "claude"
    _, terminal, session = begin(laptop, agent, f"SAY begun{agent}")
    laptop.wait_said(terminal, f"begun{agent}")
    # The stand-in for the model lacks the check of auto mode.
    laptop.press(terminal, "BTab", lambda: "auto mode on" not in laptop.screen(terminal))
    laptop.prompt(terminal, *IN_BACKGROUND, f"SAY started{agent}")
    laptop.wait_said(terminal, f"started{agent}")
    until("the turn is over", lambda: laptop.row(session).get("background"))
    write_draft(laptop, terminal)
    refused = laptop.node.run("session", "move", session, "mini", code=5).err
    names = ("sleep 301", "drop the zebra table", "look at CI", "sleep 302")
    assert all(name in " ".join(refused.split()) for name in (*names, "--yes")), refused
    assert has_draft(laptop, terminal)
    assert "sleep 301 " in laptop.agents.processes().values()
    moved = laptop.node.run("session", "move", session, "mini", "--yes").err
    assert all(name in " ".join(moved.split()) for name in (*names, "build.log")), moved
