"""Tests of ``attach`` and ``type`` with the real agents in terminals of ``tower``, entered from ``laptop`` through a
relay.
"""

from __future__ import annotations

import os
import re
import shlex
import signal
import time
from collections.abc import Iterator

import pytest

from tests.fakes.agents import DIALOG, READY, Agents, needs, open_agents
from tests.process.nodes import Node, repository, until
from tests.process.prompts import name_answerers, relayed
from tests.process.terminals import ask, open_terminal_network, row_of
from tests.process.windows import Window, Windows, open_windows

pytestmark = needs("claude", "codex", "tmux")
Desk = tuple[Node, Node, Node, Agents, Windows]


@pytest.fixture(scope="module")
def desk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Desk]:
    with open_terminal_network(tmp_path_factory.mktemp("desk")) as network, open_windows() as windows:
        laptop, between, tower = relayed(network)
        listen = ask(tower, "status")["listen"][0]
        tower.end()
        with open_agents(tower) as agents:
            tower.up("--advertise", "127.0.0.1:1", listen=listen).run("init", "--yes")
            agents.trust_hooks()
            name_answerers(tower, laptop)
            until("a circuit stands", lambda: laptop.peer(tower).get("link") == "circuit")
            yield laptop, between, tower, agents, windows


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_only_a_seen_enter_answers_the_real_dialog_and_shift_enter_and_copy_work(desk: Desk, agent: str) -> None:
    laptop, _, tower, agents, windows = desk
    shop = repository(tower, agent)
    agents._trust_folder(agent, shop)
    (shop / "work.sh").write_text("touch ran; until [ -e go ]; do sleep 0.1; done\n")
    words = ("--permission-mode", "default") if agent == "claude" else ()
    (shop / "start").write_text(
        shlex.join(["exec", "env", *(f"{key}={value}" for key, value in agents.environ.items()), agent, *words])
    )
    terminal = ask(tower, "terminal.new", cwd=str(shop), agent="shell")["terminal"]
    until("laptop knows the terminal", lambda: row_of(laptop, terminal))
    ask(laptop, "config.set", key="terminals.clipboard", value="on")
    window = windows.attach(laptop, terminal, size=(120, 40))
    window.type(b"sh start\r", lambda: READY[agent].search(window.screen()))
    check_enter_at_dialog(desk, window, terminal, agent)
    check_shift_enter_and_copy(desk, window, terminal, agent)
    window.leave()
    ask(tower, "terminal.kill", terminal=terminal)


def check_shift_enter_and_copy(desk: Desk, window: Window, terminal: str, agent: str) -> None:
    laptop, _, _, agents, _ = desk
    for line, shift_enter in ((f"{agent}-first", b"\x1b[13;2u"), ("second", b"\x1b[27;2;13~")):
        window.type(line.encode(), line)
        window.type(shift_enter, lambda: window.state("#{cursor_x}") == "2")
    window.type(b"SAY", lambda: re.search("first *\n +second *\n +SAY", window.screen()))
    assert not agents.models.heard(f"{agent}-first")
    # With a text, `type` pauses before its Enter, which Codex would otherwise take for part of a paste.
    laptop.run("terminal", "type", terminal, " third", "--enter")
    window.until("the turn ends", lambda: re.search("[\u25cf\u2022] third", window.screen()))
    laptop.run("terminal", "type", terminal, "/copy", "--enter")
    if agent == "codex":
        window.wait("Copy whole response")
        window.type(b"\r", lambda: b"]52;" in window.raw())
    window.until("the reply is copied", lambda: b"\x1b]52;c;dGhpcmQ=\x07" in window.raw())


def check_enter_at_dialog(desk: Desk, window: Window, terminal: str, agent: str) -> None:
    """An Enter on its way does not answer the dialog, and one that is typed at its sight does."""
    laptop, between, tower, agents, _ = desk
    shop = tower.user / agent

    def status(node: Node) -> str:
        return next(
            row["status"] for row in ask(node, "fleet", without_git=True) if row["project"] == agent and row["session"]
        )

    laptop.run(
        "terminal",
        "type",
        terminal,
        f"HOLD {agent}\n{'DO' if agent == 'claude' else 'ESCALATE'} sh work.sh\nSAY over",
        "--enter",
    )
    window.until("the model has the prompt", lambda: agents.models.heard(f"HOLD {agent}"))
    if agent == "codex":  # Its dialog appears only after its hook has waited for 2 s.
        agents.models.release(agent)
        until("the prompt is reported", lambda: any(item["project"] == agent for item in ask(tower, "inbox")))
    os.kill(between.process.pid, signal.SIGSTOP)
    try:
        time.sleep(1.5 if agent == "codex" else 0)  # So that the Enter is not simply too old.
        window.send(b"\r")
        agents.models.release(agent)
        until(
            "the dialog stands",
            lambda: DIALOG[agent] in "".join(ask(tower, "terminal.screen", terminal=terminal)["lines"]),
        )
    finally:
        os.kill(between.process.pid, signal.SIGCONT)
    window.until("the user is told", lambda: re.search(b"keys dropped|keys are not sent", window.raw()))
    window.wait(DIALOG[agent])
    window.until("the notice has gone", lambda: "keys" not in window.screen().partition("\n")[0])
    assert (status(tower), (shop / "ran").exists()) == ("needs_you", False)
    window.type(b"\r", (shop / "ran").exists)
    window.until("the typed answer ends needs_you", lambda: status(laptop) == "working")
    (shop / "go").touch()
    window.until("the turn ends", lambda: status(laptop) == "your_turn")
