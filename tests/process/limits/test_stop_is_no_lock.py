"""Which pauses of the real Claude Code end with a prompt, and with which prompts."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from node.limits.hold.end_at_prompt import NEAR_MS
from tests.fakes.agents import Agents, Terminal, needs, open_agents
from tests.process.nodes import Node, open_network, repository, until
from tests.process.terminals import ask

pytestmark = needs("claude", "tmux")


@dataclass
class Desk:
    laptop: Node
    mini: Node
    agents: Agents
    folder: Path
    window: Terminal
    session: str

    def stop_by_hand(self) -> None:
        ask(self.laptop, "hold.on", session=self.session, stop=True)

    def wait_denials(self, notice: str, count: int) -> None:
        self.window.until(f"{notice!r} is shown {count} times", lambda: self.window.screen().count(notice) >= count)


@pytest.fixture(scope="module")
def desk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Desk]:
    with open_network(tmp_path_factory.mktemp("lock")) as network:
        laptop, mini = network.mesh("laptop", "mini")
        with open_agents(mini) as agents:
            agents.skip_offer_of_auto_mode()
            mini.run("init", "--yes", "--agent", "claude")
            folder = repository(mini)
            window = agents.terminal("claude", folder, "--allowedTools", "Bash")
            window.prompt("SAY ready")
            [row] = until("it is listed", lambda: ask(laptop, "fleet", status="your_turn"))
            time.sleep(NEAR_MS / 1000)  # An earlier prompt may be the one that the agent was started with.
            yield Desk(laptop, mini, agents, folder, window, row["session"])


def test_a_prompt_ends_a_stop_by_hand_before_its_first_call_unless_it_was_entered_earlier(desk: Desk):
    desk.window.prompt("HOLD turn", "SAY over")
    desk.window.until("the model is asked", lambda: "turn" in desk.agents.models.holding)
    desk.window.prompt("DO touch queued")
    desk.stop_by_hand()
    desk.agents.models.release("turn")
    desk.wait_denials("You stopped this session. To continue, type a prompt", 1)

    desk.window.prompt("DO touch typed", "SAY continued")
    desk.window.wait_said("continued")
    assert (desk.folder / "typed").exists()
    assert not (desk.folder / "queued").exists()
    until("no machine has the hold", lambda: not ask(desk.laptop, "hold.status", brief=True)["holds"])


def test_every_other_pause_stays_also_after_a_stop_by_hand(desk: Desk):
    locks = (("session", "pause", desk.session), ("stop", "--all"))
    for count, words in enumerate(locks, 1):
        desk.stop_by_hand()
        desk.laptop.run(*words)
        desk.stop_by_hand()
        desk.window.prompt("DO touch locked")
        desk.wait_denials("This session is paused. To continue: hivemesh session resume", count)
        desk.laptop.run("fleet", "release", "--sessions")
    assert not (desk.folder / "locked").exists()


def test_the_prompt_in_a_command_line_ends_no_stop(desk: Desk):
    desk.stop_by_hand()
    desk.window.exit()
    desk.window = desk.agents.terminal("claude", desk.folder, "DO touch started", "--resume", desk.session)
    desk.window.until("the model has asked", lambda: desk.agents.models.heard("DO touch started"))
    desk.window.until("it is denied", lambda: "You stopped" in desk.window.screen().rpartition("DO touch started")[2])
    assert ask(desk.mini, "hold.status", brief=True)["holds"]
