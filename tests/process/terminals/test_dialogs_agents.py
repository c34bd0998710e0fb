"""The dialogs of the real agents in terminals of ``laptop``, seen and answered on ``mini``."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.process.moves import Machine, open_machines
from tests.process.nodes import until
from tests.process.terminals import ask, row_of
from tests.support.fakes.agents import needs

pytestmark = needs("claude", "codex", "tmux")


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Machine]]:
    with open_machines(tmp_path_factory.mktemp("dialogs"), "laptop", "mini") as machines:
        yield machines


def dialog_with(pair: list[Machine], terminal: str, text: str) -> dict[str, Any]:
    def find() -> list[dict[str, Any]]:
        return [one for one in ask(pair[1].node, "inbox") if one["mode"] == "screen" and text in one["command"]]

    return dict(pair[0].until(terminal, f"mini lists {text!r}", find)[0])


def prompt_for(pair: list[Machine], terminal: str, on_screen: str, text: str) -> dict[str, Any]:
    """Wait for a dialog, by when its hook has ended, and return the item of its call."""

    def find() -> list[dict[str, Any]]:
        return [one for one in ask(pair[1].node, "inbox") if one["mode"] == "dialog" and text in one["command"]]

    pair[0].until(terminal, "the dialog is open", lambda: on_screen in pair[0].screen(terminal))
    return dict(pair[0].until(terminal, f"mini lists {text!r}", find)[0])


def refuses_a_message(machine: Machine, terminal: str) -> None:
    refused = machine.node.fault("terminal", "type", terminal, "fix bug 1", "--enter", code=5)
    assert (refused["reason"], refused["message"]) == ("prompt", "nothing was typed: the agent shows a dialog")


def test_the_question_of_trust_needs_you_and_is_answered_by_who_may_type(pair: list[Machine]) -> None:
    laptop, mini = pair
    top = laptop.shop()
    opened = laptop.node.run("terminal", "new", "--agent", "claude", "--name", "api", "--prompt", "SAY fixed", cwd=top)
    assert "whether to trust the folder" in opened.err
    terminal = opened.out.strip()
    refuses_a_message(laptop, terminal)  # Also before the dialog is drawn.
    item = dialog_with(pair, terminal, "Trust this folder?")
    assert item["command"].endswith("  - 1. No, exit\n  - 2. Yes, I trust this folder")
    assert item["open"] == "hivemesh terminal attach laptop:api"
    until("the row needs a person", lambda: row_of(mini.node, terminal).get("status") == "needs_you")
    assert row_of(mini.node, terminal)["waiting_for"] == "Trust this folder?"
    assert "machine trust" in mini.node.run("deny", item["id"], code=5).err
    laptop.node.run("config", "add", "sessions.answer_from", "mini")
    assert "one of its choices" in mini.node.run("allow", item["id"], code=2).err
    assert "1 to 2" in mini.node.run("inbox", "answer", item["id"], "3", code=5).err
    laptop.node.run("config", "set", "terminals.allow", "off")
    for words in (("inbox", "answer", item["id"], "2"), ("deny", item["id"])):
        assert "closed to other machines" in mini.node.run(*words, code=5).err
    laptop.node.run("config", "set", "terminals.allow", "ask")
    assert "chosen: Yes, I trust" in mini.node.run("inbox", "answer", item["id"], "2").err
    laptop.wait_said(terminal, "fixed")
    until("nothing waits", lambda: not ask(mini.node, "inbox") and row_of(mini.node, terminal)["status"] == "your_turn")


def test_codex_is_answered_from_its_start_to_its_question_and_its_prompt(pair: list[Machine]) -> None:
    laptop, mini = pair
    laptop.node.run("config", "set", "sessions.answer_from", "mini")
    top, steps = laptop.shop(), "ASK Which? / This / That\nESCALATE touch made\nSAY over"
    terminal = ask(laptop.node, "terminal.new", agent="codex", cwd=str(top), model="gpt-5-codex", prompt=steps)[
        "terminal"
    ]
    trust = dialog_with(pair, terminal, "Trust this folder?")
    refuses_a_message(laptop, terminal)
    mini.node.run("inbox", "answer", trust["id"], "trust")
    question = dialog_with(pair, terminal, "  - 1. This: take This\n  - 2. That: take That")
    assert "Which?" in question["command"]
    mini.node.run("inbox", "answer", question["id"], "2. That")
    prompt = prompt_for(pair, terminal, "$ touch made", "touch made")
    assert row_of(laptop.node, terminal)["status"] == "needs_you"
    until("it is listed once", lambda: len(ask(mini.node, "inbox")) == 1)
    until("it takes a choice", lambda: "1 to 3" in mini.node.run("inbox", "answer", prompt["id"], "9", code=None).err)
    laptop.node.run("config", "set", "terminals.allow", "off")
    assert "closed to other machines" in mini.node.run("inbox", "answer", prompt["id"], "1", code=5).err
    laptop.node.run("config", "set", "terminals.allow", "ask")
    assert "chosen: Yes" in mini.node.run("inbox", "answer", prompt["id"], "1").err
    laptop.wait_said(terminal, "over")
    assert (top / "made").exists()


def test_codex_goes_on_after_its_prompt_was_denied(pair: list[Machine], tmp_path: Path) -> None:
    """Its dialog's only No is Escape, which interrupts the turn."""
    laptop, mini = pair
    laptop.node.run("config", "set", "sessions.answer_from", "mini")
    laptop.agents._trust_folder("codex", top := laptop.shop())
    longer_than_the_screen = json.dumps(
        {"cmd": "true\n" * 70 + "touch long", "sandbox_permissions": "require_escalated"}
    )
    steps = f"ESCALATE touch no\nWRITE {tmp_path}/new.txt hi\nTOOL exec_command {longer_than_the_screen}\nSAY over"
    terminal = ask(laptop.node, "terminal.new", agent="codex", cwd=str(top), prompt=steps)["terminal"]
    mini.node.run("deny", prompt_for(pair, terminal, "$ touch no", "touch no")["id"], "--reason", "not that file")
    mini.node.run("allow", prompt_for(pair, terminal, "the following edits", "+hi")["id"])
    assert laptop.agents.models.heard("Their reason: not that file")
    mini.node.run("allow", prompt_for(pair, terminal, "$ true", "touch long")["id"])
    laptop.wait_said(terminal, "over")
    assert ((tmp_path / "new.txt").read_text(), (top / "long").exists()) == ("hi\n", True)
    until("the turn is over", lambda: row_of(mini.node, terminal).get("status") == "your_turn")
    assert mini.node.ask("say", terminal, "SAY another way")["state"] == "delivered"
    laptop.wait_said(terminal, "another way")
    assert not (top / "no").exists()


def test_a_dialog_of_an_agent_that_was_started_in_a_shell_is_denied_by_a_person_and_not_by_an_agent(
    pair: list[Machine],
) -> None:
    laptop, mini = pair
    laptop.node.run("config", "set", "sessions.answer_from", "mini")
    terminal = ask(laptop.node, "terminal.new", agent="shell", cwd=str(laptop.shop()))["terminal"]
    claude = shutil.which("claude", path=laptop.agents.environ["PATH"])
    laptop.node.run("terminal", "type", terminal, f"{claude}; echo left $((6 * 7))", "--enter")
    item = dialog_with(pair, terminal, "Trust this folder?")
    refuses_a_message(laptop, terminal)
    refused = mini.node.fault("inbox", "answer", item["id"], "2", code=5, CLAUDECODE="1")
    assert refused["reason"] == "agent_caller"
    assert "Escape was pressed" in mini.node.run("deny", item["id"]).err
    laptop.until(terminal, "Claude Code has ended", lambda: "left 42" in laptop.screen(terminal))


def test_a_new_claude_takes_a_message_at_once_and_stays_in_manual_mode(pair: list[Machine]) -> None:
    """With this setting it offers its auto mode just after its input box, and withdraws the offer at a key."""
    laptop, top = pair[0], pair[0].shop()
    laptop.agents._trust_folder("claude", top)
    settings, manual = laptop.node.user / ".claude/settings.json", {"defaultMode": "default"}
    settings.write_text(json.dumps(json.loads(settings.read_text()) | {"permissions": manual}))
    terminal = ask(laptop.node, "terminal.new", agent="claude", cwd=str(top))["terminal"]
    laptop.node.run("terminal", "type", terminal, "SAY hello first", "--enter")
    laptop.wait_said(terminal, "hello first")
    assert json.loads(settings.read_text())["permissions"] == manual
