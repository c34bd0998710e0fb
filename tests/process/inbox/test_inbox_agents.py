"""Tests of the inbox with the real agents on ``laptop``: each kind of item, answered on ``tower``."""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.process.nodes import Node, open_network, repository, until
from tests.process.prompts import answer, name_answerers, verb
from tests.support.fakes import asking_server
from tests.support.fakes.agents import Agents, Terminal, needs, open_agents

pytestmark = needs("claude", "codex", "tmux")


@dataclass
class Desk:
    """Two machines, and the agents of the first."""

    laptop: Node
    tower: Node
    agents: Agents

    def items(self, folder: Path, **equal: object) -> list[dict[str, Any]]:
        return [
            item
            for item in verb(self.tower, "inbox")
            if item["project"] == folder.name and equal.items() <= item.items()
        ]

    def item(self, folder: Path, terminal: Terminal | None = None, **equal: object) -> dict[str, Any]:
        return dict(
            (terminal.until if terminal else until)(f"tower lists {equal}", lambda: self.items(folder, **equal))[-1]
        )


@pytest.fixture(scope="module")
def desk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Desk]:
    with open_network(tmp_path_factory.mktemp("desk")) as network:
        laptop, tower = network.node("laptop"), network.node("tower")
        with open_agents(laptop) as agents:
            network.pair(laptop.up(), tower.up("--runs", "mine"))
            laptop.run("init", "--yes")
            agents.trust_hooks()
            name_answerers(laptop, tower)
            verb(laptop, "config.set", key="rules", value='ask command="sh build.sh"', how="add")
            yield Desk(laptop, tower, agents)


def test_claude_takes_questions_and_edits_and_a_local_yes_ends_the_item(desk: Desk) -> None:
    shop = repository(desk.laptop)
    claude = desk.agents.terminal("claude", shop)
    options = [{"label": "This", "description": "one"}, {"label": "That", "description": "other"}]
    questions = [
        {"question": text, "header": "Pick", "multiSelect": False, "options": options} for text in ("First?", "Second?")
    ]
    steps = (
        f"TOOL AskUserQuestion {json.dumps({'questions': questions})}",
        f"READ {shop}/a.txt",
        f"EDIT {shop}/a.txt one => two",
    )
    (shop / "slow.sh").write_text("touch begun; until [ -e go ]; do sleep 0.1; done\n")
    claude.prompt(*steps, "DO sh slow.sh", "SAY over")
    answer(desk.tower, desk.item(shop, claude, questions=2), "That\nmy own words")
    edit = desk.item(shop, claude, form="diff")
    assert desk.agents.models.heard("my own words")
    assert edit["command"] == f"--- {shop}/a.txt\n@@ line 1\n-one\n+two"
    answer(desk.tower, edit, "allow")
    slow = desk.item(shop, claude, command="sh slow.sh")
    assert (shop / "a.txt").read_text() == "two\n"
    claude.answer("Enter")
    claude.until("the item is gone while the tool runs", lambda: (shop / "begun").exists() and not desk.items(shop))
    assert "too late: it was answered or closed in the session itself" in desk.tower.run("deny", slow["id"], code=5).err
    (shop / "go").touch()
    claude.wait_said("over")
    claude.close()


def mode_of(claude: Terminal) -> str:
    return str(
        claude.until(
            "the mode is shown", lambda: re.search("(manual mode|accept edits|plan mode|auto mode) on", claude.screen())
        )[1]
    )


def test_a_plain_yes_to_a_plan_gives_manual_mode_and_another_mode_is_chosen(desk: Desk) -> None:
    shop = repository(desk.laptop, "planned")
    claude = desk.agents.terminal("claude", shop)
    claude.prompt("TOOL EnterPlanMode {}", "SAY planning")
    claude.wait_said("planning")
    transcript = next(desk.laptop.user.glob(".claude/projects/*planned/*.jsonl"))
    path = Path(
        claude.until("the plan has a file", lambda: re.search(r"/[\w/.-]+/plans/[\w-]+\.md", transcript.read_text()))[0]
    )
    path.parent.mkdir(exist_ok=True)
    left = False
    for number, (options, mode) in enumerate((((), "manual mode"), (("--mode", "accept-edits"), "accept edits"))):
        # Shift-Tab leads through the mode that accepts edits, to which Claude Code would return.
        while (before := mode_of(claude)) != "plan mode" or not left:
            claude.keys("BTab")
            left = claude.until("the mode has changed", lambda before=before: mode_of(claude) != before)
        path.write_text(f"Mend it.\nAttempt {number}\n")  # Claude Code does not ask again about the same plan.
        claude.prompt("TOOL ExitPlanMode {}", f"SAY over{number}")
        plan = desk.item(shop, claude, mode="dialog")
        assert "approval of a plan" in plan["what"]
        assert plan["command"].startswith("Mend it.")
        assert "a yes gives manual mode" in plan["how"]
        assert (
            f"continues in {options[-1] if options else 'manual'} mode"
            in desk.tower.run("allow", plan["id"], *options).err
        )
        claude.wait_said(f"over{number}")
        assert mode_of(claude) == mode
    claude.close()


def test_a_background_sub_agent_waits_for_the_inbox_until_a_key_is_pressed_at_its_terminal(desk: Desk) -> None:
    shop = repository(desk.laptop, "helped")
    claude = desk.agents.terminal("claude", shop)
    claude.prompt("AGENT HOLD left ;; DO touch first ;; DO touch second ;; SAY helped", "SAY begun")
    claude.wait_said("begun")
    os.utime(f"/proc/{claude.pid}/fd/0", (0, 0))  # The last key was long ago.
    desk.agents.models.release("left")
    answer(desk.tower, desk.item(shop, claude, command="touch first", mode="dialog", until=None), "allow")
    desk.item(shop, claude, command="touch second", mode="dialog", until=None)
    claude.keys("Right")
    claude.wait_dialog()
    desk.item(shop, claude, command="touch second", mode="there")
    claude.answer("Enter")
    claude.until("both ran", lambda: (shop / "first").exists() and (shop / "second").exists() and not desk.items(shop))
    claude.close()


def test_a_servers_question_is_answered_from_afar_until_somebody_is_at_the_terminal(desk: Desk) -> None:
    shop = repository(desk.laptop, "elicited")
    servers = {"mcpServers": {"db": {"command": sys.executable, "args": ["-I", asking_server.__file__]}}}
    claude = desk.agents.terminal("claude", shop, "--mcp-config", json.dumps(servers), "--allowedTools", "mcp__db")
    yes_or_no = {"message": "Sure?", "requestedSchema": {"type": "object", "properties": {}}}
    text = {"message": "Name?", "requestedSchema": {"type": "object", "properties": {"name": {"type": "string"}}}}
    steps = [f"TOOL mcp__db__pick {json.dumps(request)}" for request in ({}, yes_or_no, text, {})]
    claude.prompt("HOLD elicited", *steps, "SAY asked")
    claude.until("the model is asked", lambda: "elicited" in desk.agents.models.holding)
    os.utime(f"/proc/{claude.pid}/fd/0", (0, 0))
    desk.agents.models.release("elicited")

    def asked(words: str, mode: str = "dialog") -> dict[str, Any]:
        found = claude.until(words, lambda: [one for one in desk.items(shop, mode=mode) if words in one["command"]])
        return dict(found[0])

    which = asked("Which database?")
    claude.wait("An MCP server has a question")
    claude.until("it needs a person", lambda: verb(desk.tower, "fleet", project="elicited", status="needs_you"))
    assert "only its choices" in desk.tower.run("inbox", "answer", which["id"], "staging", code=5).err
    desk.tower.run("inbox", "answer", which["id"], "--pick", "2")
    answer(desk.tower, asked("Sure?"), "Yes")
    answer(desk.tower, asked("Name?"), "deny")
    asked("Which database?")
    assert all(desk.agents.models.heard(f"picked {end}") for end in ("test: accept", "None: accept", "None: decline"))
    claude.keys("Right")
    claude.wait("requests your input")
    asked("Which database?", "there")
    claude.keys("Escape")
    claude.wait_said("asked")
    claude.close()


def test_codex_is_answered_through_its_server_while_its_dialogs_are_open(desk: Desk, tmp_path: Path) -> None:
    shop, models = repository(desk.laptop, "served"), desk.agents.models
    config = desk.laptop.user / ".codex/config.toml"
    server = f'[mcp_servers.db]\ncommand = "{sys.executable}"\nargs = ["-I", "{asking_server.__file__}"]\n'
    config.write_text(f"{config.read_text()}\n{server}")
    (outside := tmp_path / "outside.txt").write_text("one\n")
    codex = desk.agents.terminal("codex", shop)
    calls = ("ESCALATE touch no", "ESCALATE touch own", f"EDIT {outside} one => two", "TOOL mcp__db__pick {}")
    codex.prompt(*calls, "ASK Which? / Yes: this / Yes: that", "SAY over")
    first = desk.item(shop, codex, command="touch no")
    codex.wait("$ touch no")
    assert not answer(desk.tower, first, "deny", reason="not that file")["note"]
    codex.wait("$ touch own")
    assert models.heard("Their reason: not that file")
    own = desk.item(shop, codex, command="touch own", mode="dialog", until=None)
    codex.answer("Enter", (shop / "own").exists)
    edit = desk.item(shop, codex, form="diff")
    assert "too late" in desk.tower.run("deny", own["id"], code=5).err
    codex.wait("make the following edits")
    answer(desk.tower, edit, "allow")
    codex.wait("Allow the db MCP server")
    answer(desk.tower, desk.item(shop, codex, command="{}"), "allow")
    form = desk.item(shop, codex, kind="question")
    assert form["command"] == "Which database? (asked by the MCP server db)\ndb\n  - prod\n  - test"
    assert [row["status"] for row in verb(desk.laptop, "fleet") if row["project"] == "served"] == ["needs_you"]
    assert "only its choices" in desk.tower.run("inbox", "answer", form["id"], "other", code=5).err
    answer(desk.tower, form, "2")
    codex.wait_said("over")
    assert (outside.read_text(), (shop / "no").exists(), models.heard("picked test")) == ("two\n", False, True)
    answer(desk.tower, desk.item(shop, codex, summary="Which?"), "2")
    codex.until("the model has the answer", lambda: models.heard('"Which?": Yes: that'))
    codex.prompt("AGENT ESCALATE touch helped", "SAY begun")
    codex.wait("$ touch helped")
    answer(desk.tower, desk.item(shop, codex, command="touch helped"), "allow")
    codex.until("all is done", lambda: (shop / "helped").exists() and not desk.items(shop))
    codex.close()
