"""A whole day on the full screen at 80x24, without a shell. The laptop looks; the real Claude Code works on mini, and
the job's light agents at home.
"""

from __future__ import annotations

import asyncio
import json
import shutil
import time
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.base.system.late_keys import PAUSE_MS
from node.cli.tui import answers
from node.cli.tui import app as app_module
from node.cli.tui import state as state_module
from node.cli.tui.app import FleetApp
from node.cli.tui.client import NodeClient
from node.cli.tui.options import read_options
from node.cli.tui.state import read_state
from tests.fakes.agents import needs, open_agents
from tests.fakes.fleet_screen import by_menu, on_asyncio, press, shows, text_of, until
from tests.fakes.transcripts import Claude
from tests.process.jobs import PLANNER, WRITER, Fleet, done, job_models, kill_tasks, letter, with_agents
from tests.process.nodes import repository
from tests.process.prompts import name_answerers
from tests.process.terminals import ask, needs_tmux, open_terminal_network

pytestmark = [needs_tmux, needs("claude"), pytest.mark.skipif(not shutil.which("bwrap"), reason="no bubblewrap")]

B = "ctrl+b"
PLAN = """goal = "Count the tries"
decided = []
out_of_scope = []
requirement = [{ id = "R1", text = "the 6th try is refused" }]
[[task]]
id = "limit"
title = "Count them"
owns = ["Dockerfile"]
brief = "Count each account's tries."
done_when = ["the 6th is refused"]
how = { size = "S", test = "check", covers = ["R1"], stage = 1 }
"""


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    with job_models() as models, open_terminal_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        laptop.settings = f'runs = "mine"\ntasks.network_allow = ["{models.address}"]\nhive.distil = false\n'
        laptop.environ = with_agents(laptop.environ, laptop.user / "bin", models, ("claude", "codex"), real=False)
        with open_agents(mini) as agents:
            mini.settings = """rules = ['ask command="touch asked"']\nterminals.allow = "mine"\n"""
            mini.environ |= agents.environ
            (mini.user / ".claude/settings.json").write_text(json.dumps({"permissions": {"defaultMode": "default"}}))
            write_old_conversation(mini.user / ".claude")
            for node in (laptop.up(wait=False), mini.up(wait=False)):
                node.facts = node.first_line()
            network.pair(laptop, mini)
            name_answerers(mini, laptop)
            try:
                yield Fleet(network, [laptop, mini], models, repository(laptop))
            finally:
                network.close()
                kill_tasks(laptop.home)


def write_old_conversation(folder: Path) -> None:
    """Write one that is no longer listed, with more parts after its topic than one reading has."""
    made = Claude(str(uuid.uuid4()), at_ms=int(1000 * time.time()) - 30 * 3_600_000)
    made.title("Round the prices")
    made.prompt("how do we round?")
    made.reply("Like a **zebrafinch**, to even.")
    for number in range(210):
        made.prompt(f"and {number}?")
        made.reply(f"so {number}")
    made.write(folder)


async def type_and_see(app: FleetApp, keys: list[str], text: str) -> None:
    """Type into a terminal, which refuses keys before its picture is live and drops those that come late."""
    for _ in range(10):
        await until("the picture is live", lambda: not app.pane.stream.obstacle())
        await press(app, *keys)
        if await until(lambda: text_of(app), lambda: text in text_of(app) or app.notices.shown) is True:
            return
        await asyncio.sleep(1.2 * PAUSE_MS / 1000)  # After a loss, keys are refused until the typing pauses.
    raise AssertionError(text_of(app))


@on_asyncio
async def test_a_whole_day_at_80x24(fleet: Fleet, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(app_module, "DRAW_S", 0.1)
    monkeypatch.setattr(answers, "SETTLE_S", 0)
    monkeypatch.setattr(state_module, "POLL_S", 0.5)
    laptop, shop = fleet.home, fleet.shop
    laptop.ask("job", "profile", "edit", "check", "true", "--anyway", cwd=shop)
    fleet.on(PLANNER).play(letter("plan.toml", PLAN))
    fleet.on(WRITER).play(f"WRITE Dockerfile six\n{done()}")
    home = find_home(str(laptop.home), {})
    app = FleetApp(NodeClient(home), read_state(home), lambda: read_options(home.config_file, {}), str(shop))
    async with app.run_test(size=(80, 24)):
        # Start an agent elsewhere, answer it, and write to it.
        await press(app, "c", "c", "tab", "m", *["tab"] * 4, *"api", "tab", "tab", *"DO touch asked", "enter")
        await shows(app, "Do that", "from now on?")
        await press(app, "n")
        await until(lambda: text_of(app), lambda: app.pane)
        await press(app, B, "t")
        await shows(app, "Needs you", "$ touch asked", "y allows", " 1 waiting ")
        await press(app, "y")
        await shows(app, "your turn", "▸ Bash: touch asked", "to apply", " 1 waiting ")
        await press(app, "i", *"SAY **pong**", "enter")
        await shows(app, "> SAY **pong**", "│   pong")

        # Enter its terminal; review, apply and undo.
        await press(app, "enter")
        await type_and_see(app, ["ctrl+u", *"a draft"], "a draft")
        (shop / "a.txt").write_text("mine\n")
        await press(app, B, *by_menu("show the changes"))
        await shows(app, "1 file on mini: api", "asked", "Y apply")
        await press(app, "Y")
        await shows(app, "Apply the changes of api on mini")
        await press(app, "y")
        await shows(app, "applied: 1 file")
        assert (shop / "asked").exists()
        await press(app, "u")
        await shows(app, "Take the changes")
        await press(app, "y")
        await shows(app, "undone: 1 file")
        assert (not (shop / "asked").exists(), (shop / "a.txt").read_text()) == (True, "mine\n")
        [copy] = await until("the copy waits again", lambda: ask(laptop, "ready"))
        laptop.run("inbox", "dismiss", copy["id"])

        # Give a goal, approve its plan, and accept it from the first view.
        await press(app, B, "g", *"Count the tries", "ctrl+s")
        await shows(app, "Machines:", "y approve")
        await press(app, *["space"] * 9)
        await until("the end is drawn", lambda: app.pane.detail.end_drawn)
        await press(app, "y", "enter")
        await shows(app, "approve: done")
        await press(app, B, "t")
        await shows(app, "Finished", "to accept", " 1 waiting ")
        await press(app, "home", "j", "enter")
        await shows(app, "Y accept")
        await press(app, "Y", "y")
        await shows(app, "Dockerfile", "all the same? Y yes")
        await press(app, "Y")
        await shows(app, "accepted 1/1", "0 waiting")
        assert (shop / "Dockerfile").read_text() == "six\n"

        # Find yesterday's conversation.
        await press(app, B, *by_menu("find words"), *"zebrafinch", "enter")
        await shows(app, "1 hit", "Round the prices", "mini")
        await press(app, "enter")
        await shows(app, "> how do we round?", "▌  Like a zebrafinch, to even.")
        await press(app, "escape")
        await shows(app, "1 hit")

        # Hand over a prompt, write to that agent, and find its result in the first view.
        ask(fleet.nodes[1], "config.set", key="runs", value="mine")
        await press(app, B, "D", *"SAY **first**", "tab", "tab", "c", "ctrl+s")
        await shows(app, "with the internet from now on")
        await press(app, "n")
        await shows(app, "done, no change on mini", "> SAY **first**", "  first")
        await press(app, "i")
        await shows(app, "Say to")
        await press(app, *"DO touch asked", "enter")
        await shows(app, " 1 waiting ")
        await press(app, B, "t", "home", "j")
        await shows(app, "$ touch asked", "y allows")
        await press(app, "y")
        await shows(app, "to apply", "1 file changed")
        await press(app, "Y", "y")
        await shows(app, "applied: 1 file", "0 waiting")
        assert (shop / "asked").exists()
