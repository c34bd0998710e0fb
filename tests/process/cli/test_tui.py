"""Tests of the full screen with real nodes: the laptop looks, and the sessions are on mini."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.cli.tui import answers
from node.cli.tui import app as app_module
from node.cli.tui.app import FleetApp
from node.cli.tui.client import NodeClient
from node.cli.tui.options import read_options
from node.cli.tui.state import read_state
from node.sessions.sample import write_sample
from tests.fakes import fleet_screen
from tests.fakes.agents import Agents, needs, open_agents
from tests.fakes.fleet_screen import by_menu, on_asyncio, press, shows, text_of
from tests.fakes.ports import free_port
from tests.fakes.screens import Terminal
from tests.process.nodes import ROOT, Node, git, repository, until
from tests.process.prompts import Session, name_answerers, reply
from tests.process.terminals import ask, enter, needs_tmux, open_terminal_network, row_of
from tests.process.tui import open_window
from tests.released.installation import V0_1_0, Installation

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


def test_bare_hivemesh_offers_the_screen_on_a_terminal_only(fleet: Fleet):
    with Terminal(fleet.laptop.words(), fleet.laptop.environ | {"TERM": "xterm", "CLAUDECODE": "1"}) as terminal:
        assert terminal.end() == 0
        assert terminal.text.splitlines()[-1].endswith(" tui")
    piped = fleet.laptop.run("fleet", "tui", code=2)
    assert "needs a terminal" in piped.err
    with Terminal(
        fleet.laptop.network.node("off").words("fleet", "tui"), fleet.laptop.environ | {"TERM": "xterm"}
    ) as terminal:
        assert terminal.end() == 3
        assert "\x1b" not in terminal.text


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
    ask(mini, "terminal.rm", terminal=terminal)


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


@needs("claude")
@on_asyncio
async def test_each_key_works_on_a_remote_session(fleet: Fleet, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(app_module, "DRAW_S", 0.1)
    monkeypatch.setattr(answers, "SETTLE_S", 0)
    laptop, mini, heard = fleet.laptop, fleet.mini, fleet.agents.models.heard
    fleet.agents.install_hooks("claude", {"permissions": {"disableAutoMode": "disable"}})
    fleet.agents._trust_folder("claude", fleet.shop)
    terminal = ask(
        mini,
        "terminal.new",
        agent="claude",
        name="api",
        cwd=str(fleet.shop),
        prompt="DO touch allowed\nDO touch denied\nSAY finished",
    )["terminal"]
    app = real_app(laptop)
    async with app.run_test(size=(120, 40)):
        await choose(app, "api", "needs_you")
        await shows(app, "$ touch allowed", "y allows", "mini · ", "  SAY finished", "─ terminal ─")
        await press(app, "k", "j")
        await press(app, "y")
        await shows(app, "│ $ touch denied")  # Not that of the picture.
        await press(app, "n", *"wrong file", "enter")
        await choose(app, "api", "your_turn")
        assert heard("wrong file")
        assert [path.name for path in fleet.shop.glob("*ed")] == ["allowed"]
        await press(app, "i", *"SAY pong", "enter")
        await fleet_screen.until("the reply", lambda: row_of(laptop, terminal)["last_words"] == "pong")
        for keys, text in (
            (["enter"], "pong"),
            (by_menu("open"), "pong"),
            ("m", "touch allowed"),
            (by_menu("decisions"), "insights"),
            (by_menu("machines"), "mini"),
            ("a", " inbox "),
            (by_menu("settings"), " settings "),
        ):
            await press(app, *keys)
            assert app.pane is not None
            await shows(app, text)
            await press(app, "ctrl+b", "t")
        await press(app, *by_menu("change the mode"))
        assert type(app.pane).__name__ == "GatePane"
        await press(app, "ctrl+b", "t", *by_menu("by machine"), *by_menu("sort by status"), *by_menu("attention"))
        await shows(app, "by machine, sort status,", "attention")
        await press(app, "escape", *by_menu("only your turn"), "ctrl+b", "r")
        await shows(app, "your turn", "◇ api")
        for _ in range(5):  # Keys that come late are refused.
            await choose(app, "api", "your_turn")
            await press(app, *by_menu("compact"), "y")
            if not (await fleet_screen.until("an outcome", lambda: app.notices.shown)).error:
                break
        await fleet_screen.until(lambda: text_of(app), lambda: heard("summary of the conversation"))
        await press(app, "ctrl+b", ",", "ctrl+u", *"orders", "enter")
        await choose(app, "orders", "your_turn")
        await press(app, "x", "x")
        await choose(app, "orders", "ended")
        await press(app, "x", "enter")
        await fleet_screen.until("it is gone", lambda: not row_of(mini, terminal))
        await press(app, "c", "tab", "m", "tab", "tab", "tab", "tab", *"fresh", "enter")
        await fleet_screen.until(lambda: text_of(app), lambda: app.pane and app.sidebar.chosen.name == "fresh")
        assert row_of(mini, app.sidebar.chosen.key)["name"] == "mini"
        await press(app, "ctrl+b", "t", "?")
        await shows(app, "allow or approve")
        await press(app, "q", "q")
        assert app._exit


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


@needs("claude")
@on_asyncio
async def test_an_agent_in_a_work_tree_there_is_moved_here_by_the_menu(fleet: Fleet):
    laptop, mini = fleet.laptop, fleet.mini
    name_answerers(laptop, mini)
    ask(laptop, "config.set", key="terminals.allow", value="mine")
    git(laptop, laptop.user, "clone", "-q", str(fleet.shop), "shop")
    ask(laptop, "terminal.new", agent="shell", name="known", cwd=str(laptop.user / "shop"))
    ask(mini, "terminal.new", agent="shell", name="known", cwd=str(fleet.shop))
    for folder in (fleet.shop, Path(f"{mini.home}-worktrees/shop/fix")):
        fleet.agents._trust_folder("claude", folder)
    app = real_app(laptop)
    async with app.run_test(size=(120, 40)):
        await press(
            app,
            "c",
            "c",
            "tab",
            "m",
            "tab",
            *"/shop",
            "tab",
            "t",
            "tab",
            "y",
            "tab",
            *"fix",
            "tab",
            *"fixer",
            "tab",
            "tab",
            *"SAY ready",
            "enter",
        )
        await shows(app, " fixer   fix clean  mini", "● ready")
        await press(app, "ctrl+b", "t")
        await choose(app, "fixer", "your_turn")
        await press(app, *by_menu("move to"), "enter")
        await shows(app, "moved fixer to laptop")


@pytest.mark.parametrize("case", ["older node", "agent"])
def test_an_older_node_is_named_and_the_fewer_fields_of_an_agent_are_shown(tmp_path: Path, case: str):
    with open_terminal_network(tmp_path) as network:
        desk, other = network.node("desk"), network.node("other")
        write_sample(desk.user / ".claude", desk.user / ".codex", int(time.time() * 1000))
        words = ["env", *["CLAUDECODE=1"] * (case == "agent"), f"PYTHONPATH={ROOT}", *desk.words("fleet", "tui")]
        if case == "older node":
            old = Installation(tmp_path / "old", V0_1_0)
            old.given_to(desk)
            old.given_to(other)
        network.pair(desk.up(), other.up())
        other.run("run", "desk", "--no-tree", "--detach", "--", "true")
        until("all is listed", lambda: ask(desk, "inbox") and ask(desk, "fleet"))
        with open_window(desk, words) as window:
            if case == "older node":
                window.ends(5)
                assert "0.1.0 is still running" in " ".join(window.text().split())
                return
            window.shows("wait", "? help")
            window.keys("/", "e", "Enter", *["j"] * 30)
            for words in ("by machine", "by status", "by activity", "by cost", "by context", "attention"):
                window.keys(".", words, "Enter")
            window.keys(*["k"] * 30, ".", "everything again", "Enter", "End", "a")
            window.shows("Inbox")
            window.keys("C-b", "1", "C-b", "t", "q")
            window.ends(0)
