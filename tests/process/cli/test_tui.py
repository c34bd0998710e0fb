"""Tests of the full screen with real nodes: the laptop looks, and the sessions are on mini."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.cli.tui.app import FleetApp
from node.cli.tui.client import NodeClient
from node.cli.tui.options import read_options
from node.cli.tui.state import read_state
from tests.process.nodes import Node, repository, until
from tests.process.prompts import Session, name_answerers, reply
from tests.process.terminals import ask, enter, needs_tmux, open_terminal_network, row_of
from tests.process.tui import open_window
from tests.support.fakes import fleet_screen
from tests.support.fakes.agents import Agents, open_agents
from tests.support.fakes.fleet_screen import on_asyncio, press, shows, text_of
from tests.support.fakes.ports import free_port

pytestmark = needs_tmux


@dataclass
class Fleet:
    laptop: Node
    mini: Node
    agents: Agents
    shop: Path
    listen: str


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("tui")) as opened:
        yield opened


@contextmanager
def open_fleet(folder: Path) -> Iterator[Fleet]:
    with open_terminal_network(folder) as network:
        laptop, mini, listen = network.node("laptop"), network.node("mini"), f"127.0.0.1:{free_port()}"
        mini.settings += '[terminals]\nallow = "mine"\n'
        with open_agents(mini) as agents, open_agents(laptop) as others:
            for node, own in ((mini, agents), (laptop, others)):
                node.environ |= {
                    key: value
                    for key, value in own.environ.items()
                    if key.startswith(("ANTHROPIC_", "DISABLE_", "CLAUDE_CODE_DISABLE"))
                }
            for node in (laptop.up(listen=listen, wait=False), mini.up(wait=False)):
                node.facts = node.first_line()
            network.pair(laptop, mini)
            name_answerers(mini, laptop)
            yield Fleet(laptop, mini, agents, repository(mini), listen)


def test_the_command_shows_another_machine_live_and_outlasts_a_restart_of_the_node(fleet: Fleet):
    laptop, mini = fleet.laptop, fleet.mini
    terminal = ask(mini, "terminal.new", agent="shell", name="work", cwd=str(fleet.shop))["terminal"]
    with open_window(laptop, laptop.words("fleet", "tui")) as window:
        window.shows("○ work", "main clean  mini", "0 waiting", "Ctrl-b ? help")
        window.keys("C-b", "1", "C-b", "s")

        def calculate(sum_: int) -> None:
            """Type once the picture is live, since earlier keys are refused."""
            enter(mini, terminal, f"echo =$(({sum_} + 0))=")
            window.shows(f"={sum_}=")
            for _ in range(5):  # On a busy machine keys come too late and are dropped; a user types them again.
                window.keys("C-u", f"echo +$(({sum_} + 1))+", "Enter")
                with suppress(AssertionError):
                    until("the answer", lambda: f"+{sum_ + 1}+" in window.text(), 10)
                    break
            window.shows(f"+{sum_ + 1}+")

        calculate(41)
        laptop.kill()
        window.shows("no node for", "+42+", "work")
        laptop.up(listen=fleet.listen)
        hook = Session(mini, fleet.shop).prompt(command="make deploy")
        window.shows("Needs you", "1 waiting")
        until(
            "title and bell",
            lambda: (window.fact("pane_title"), window.fact("window_bell_flag")) == ("(1) hivemesh", "1"),
        )
        calculate(6)
        window.keys("C-b", "t", "Home", "j")
        window.shows("$ make deploy")
        window.keys("n", "not today", "Enter")
        assert "not today" in reply(hook)["message"]
        window.keys("C-b", "d")
        window.ends(0)
        assert (window.fact("alternate_on"), window.fact("mouse_any_flag")) == ("0", "0")
        assert "hivemesh" not in window.fact("pane_title")
    assert row_of(mini, terminal)["terminal_state"] == "running"
    ask(mini, "terminal.remove", terminal=terminal)


def real_app(node: Node) -> FleetApp:
    home = find_home(str(node.home), {})
    return FleetApp(NodeClient(home), read_state(home), partial(read_options, home.config_file, {}), str(node.user))


async def choose(app: FleetApp, name: str, status: str) -> None:
    """Move the cursor to a session by the search, once it has a status."""
    await press(app, "escape", "/", *name, "enter", "end")
    await fleet_screen.until(
        lambda: f"{name} is {status}\n{text_of(app)}",
        lambda: [1 for one in app.sidebar.entries if (one.name, one.status) == (name, status)],
    )
    await press(app, "end", "escape")
    assert app.sidebar.chosen.name == name


@on_asyncio
async def test_restart_and_end_all_by_their_keys(fleet: Fleet):
    laptop, mini = fleet.laptop, fleet.mini
    there, here = (
        ask(node, "terminal.new", agent="shell", name=f"on-{node.name}", cwd=str(node.user))["terminal"]
        for node in (mini, laptop)
    )
    app = real_app(laptop)
    async with app.run_test():
        await choose(app, "on-mini", "unknown")
        await press(app, "ctrl+b", "R", "y")
        await shows(app, "restarted on-mini on mini")
        await press(app, "ctrl+b", "Q")
        await shows(app, "End 1 terminal on laptop: on-laptop?")
        await press(app, "y")
        await shows(app, "ended 1 terminal")
    assert (row_of(laptop, here)["status"], row_of(mini, there)["terminal_state"]) == ("ended", "running")
