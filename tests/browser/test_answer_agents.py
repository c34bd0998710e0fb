"""Prompts of both real agents, started by hand and in HiveMesh terminals, answered on each screen of another machine.

HIVEMESH_PROMPT_WAIT_S=60 lets each prompt wait a minute, and tries every screen with every session.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from node.cli.tui.answers import SETTLE_S
from tests.browser.fleet import start_machines
from tests.browser.page import Page
from tests.browser.test_conversation import TEXTS
from tests.fakes.agents import DIALOG, Agents, needs, open_agents
from tests.fakes.browser import Browser, needs_browser
from tests.process.nodes import Node, repository, until
from tests.process.prompts import verb
from tests.process.terminals import open_terminal_network, picture
from tests.process.tui import Window, open_window

pytestmark = [needs_browser, needs("claude", "codex", "tmux")]
WAIT_S = float(os.environ.get("HIVEMESH_PROMPT_WAIT_S", "0"))
SCREENS = ("command", "tui", "page", "phone")


@dataclass
class Asker:
    """A session that asks to create one file after the other."""

    agent: str
    folder: Path
    screen: Callable[[], str]

    def file(self, number: int) -> Path:
        return self.folder / f"{self.folder.name}-{number}"

    def wait_dialog(self, number: int) -> None:
        """Wait for a dialog, by when Codex's hook has ended."""

        def is_open() -> bool:
            last_lines = "\n".join(self.screen().rstrip().split("\n")[-16:])
            return DIALOG[self.agent] in last_lines and self.file(number).name in last_lines

        until(f"the dialog for {self.file(number).name} is open", is_open)


@dataclass
class Desk:
    """The screens of ``laptop``, and the agents of ``mini``."""

    laptop: Node
    mini: Node
    agents: Agents
    page: Page

    def start(self, agent: str, place: str, prompts: int) -> Asker:
        folder = repository(self.mini, name := f"{agent}-{place}")
        steps = [f"ESCALATE touch {name}-{number}" for number in range(prompts)]
        self.agents.models.scripts[prompt := f"Work on {name}."] = "\n".join([*steps, "SAY all over"])
        if place.startswith("hand"):
            terminal = self.agents.terminal(agent, folder)
            terminal.prompt(prompt)
            return Asker(agent, folder, terminal.screen)
        self.agents._trust_folder(agent, folder)
        options = ["--", "--permission-mode", "default"] if agent == "claude" else []
        opened = self.mini.run("terminal", "new", "--agent", agent, "--prompt", prompt, *options, cwd=folder)
        return Asker(agent, folder, partial(picture, self.mini, opened.out.strip()))

    def items(self, command: str) -> list[dict[str, Any]]:
        return [one for one in verb(self.laptop, "inbox") if one["command"] == command and one["can_answer"]]

    def answer(self, screen: str, tui: Window, file: Path, word: str) -> None:
        command = f"touch {file.name}"
        [item] = until(f"{command} can be answered", lambda: self.items(command))
        if screen == "command":
            self.laptop.run(word, item["id"][:12])
        elif screen == "tui":
            tui.shows(command)
            until("the item is chosen", partial(choose, tui, command))
            tui.keys(*(["y"] if word == "allow" else ["n", "Enter"]))
        else:
            self.page.browser.emulate(*((390, 844) if screen == "phone" else (1440, 900)))
            card = f".request:not(.over):has(a[href*='{item['session']}'])"
            self.page.browser.evaluate("arguments[0].scrollIntoView({block: 'center'})", self.page.find(card, command))
            self.page.click(f"{card} button", word.capitalize())
        until(f"{command} is answered on the {screen}", lambda: not self.items(command))


def choose(tui: Window, command: str) -> bool:
    tui.keys("End", "Home")
    tui.click(command)
    time.sleep(2 * SETTLE_S)  # The TUI refuses an earlier key.
    return f"$ {command}" in tui.text()


@pytest.fixture(scope="module")
def shared_desk(tmp_path_factory: pytest.TempPathFactory, browser: Browser) -> Iterator[Desk]:
    folder = tmp_path_factory.mktemp("desk")
    with open_terminal_network(folder) as network, open_agents(mini := network.node("mini")) as agents:
        mini.environ |= agents.environ
        laptop, _ = start_machines(network, ("laptop", mini))
        mini.run("init", "--yes")
        agents.trust_hooks()
        agents.skip_offer_of_auto_mode()
        for rule in ('deny command="git push"', 'ask command="git commit"'):
            mini.run("rule", "add", rule)
        yield Desk(laptop, mini, agents, Page(browser))


@pytest.fixture
def desk(shared_desk: Desk) -> Iterator[Desk]:
    url = shared_desk.page.log_in(shared_desk.laptop)
    yield shared_desk
    shared_desk.page.leave(url)
    verb(shared_desk.mini, "terminal.close_all")


def test_open_prompts_are_allowed_and_denied_on_every_screen(desk: Desk):
    words = ["deny", "allow"] * (len(SCREENS) if WAIT_S else 1)
    desk.page.go("inbox")
    with open_window(desk.laptop, desk.laptop.words("fleet", "tui"), (120, 40)) as tui:
        tui.shows("? help")
        tui.keys("a")
        askers = [desk.start(agent, place, len(words)) for place in ("hand", "terminal") for agent in DIALOG]
        for number, word in enumerate(words):
            for one in askers:
                one.wait_dialog(number)
            time.sleep(WAIT_S)
            for at, one in enumerate(askers):
                desk.answer(SCREENS[(at + number // 2) % len(SCREENS)], tui, one.file(number), word)
        for one in askers:
            until("the turn is over", lambda one=one: "all over" in one.screen())
            assert ["allow" if one.file(number).exists() else "deny" for number in range(len(words))] == words


@pytest.mark.parametrize("agent", DIALOG)
def test_each_call_reads_as_what_became_of_it(desk: Desk, browser: Browser, agent: str):
    page, folder = desk.page, repository(desk.mini, f"calls-{agent}")
    steps = ("DO git push", "ESCALATE touch no", "DO git commit -m x", "ESCALATE touch begun; sleep 300")
    desk.agents.models.scripts["Try it."] = "\n".join([*steps, "SAY all over"])
    desk.agents.terminal(agent, folder).prompt("Try it.")
    [item] = until("it asks", lambda: desk.items("touch no"))
    browser.emulate(390, 844)
    page.go(f"sessions/{desk.mini.id}/{item['session']}")
    for command in ("touch no", "git commit"):
        page.find(".call:has(.badge.amber)", command)
        if (agent, command) == ("codex", "git commit"):  # Codex goes on, and its next prompt takes the dock.
            [put_off] = until("it is put off", lambda: desk.items("git commit -m x"))
            desk.mini.run("deny", put_off["id"])
            continue
        page.find(".docked .request:not(.over)", command)
        page.click(".docked button", "Deny")
    page.find(".docked .request:not(.over)", "sleep 300")
    page.click(".docked button", "Allow")
    until("the command runs", (folder / "begun").exists)
    page.click(".detail button", "Stop")
    page.find(".call .badge", "stopped")
    words = browser.evaluate(TEXTS, ".call .badge")
    assert words == ["denied", "denied", "asked" if agent == "codex" else "denied", "stopped"]
    assert set(browser.evaluate(TEXTS, ".call b")) == {"Bash"}
    assert page.text(".cause") == "Your rule: never run git push"
