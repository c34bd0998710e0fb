"""Roles and the proof of the caller with the real agents."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import pytest

from tests.fakes.agents import Terminal, needs
from tests.process.coordination import Fleet, open_fleet, operate
from tests.process.nodes import repository, until

pytestmark = needs("claude", "codex", "tmux")


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("roles"), "mini", real=True) as found:
        found.nodes[0].run("rule", "add", "allow tool=Bash")
        yield found


def session_of(fleet: Fleet, project: str, *known: str) -> str:
    """Wait until the node lists a further running session of a project."""

    def find() -> list[str]:
        return [
            row["session"]
            for row in operate(fleet.nodes[0], "fleet", project=project, status="your_turn")
            if row["session"] not in known
        ]

    return str(until("a new session is listed", find)[0])


def holder_of(fleet: Fleet, role: str, project: str) -> Any:
    return next(
        (
            row["session"]
            for row in operate(fleet.nodes[0], "role.list")
            if (row["role"], row["project"]) == (role, project)
        ),
        None,
    )


def heard_in_turn(fleet: Fleet, terminal: Terminal, step: str, mark: str) -> str:
    """Play a step, and return the requests to the model with its prompt, without backslashes."""
    models = fleet.agents["mini"].models
    models.seen.clear()
    terminal.prompt(step, f"SAY {mark}")
    terminal.wait_said(mark)
    return " ".join(text for text in map(str, list(models.seen)) if f"SAY {mark}" in text).replace("\\", "")


def whoami(fleet: Fleet, terminal: Terminal, mark: str, step: str = "MCP whoami {}") -> tuple[str, str]:
    found = re.findall(
        r'"kind": ?"session", ?"role": ?"?(\w+).*?"session": ?"([\w-]+)"', heard_in_turn(fleet, terminal, step, mark)
    )
    assert found, terminal.screen()
    return found[-1]


def test_two_sessions_of_codex_in_one_folder_are_told_apart_also_after_clear(fleet: Fleet):
    mini, agents, agent = fleet.nodes[0], fleet.agents["mini"], "codex"
    folder, terminals, ids = repository(mini, agent), {}, {}
    for role in ("impl", "tester"):
        terminals[role] = agents.terminal(agent, folder)
        heard_in_turn(fleet, terminals[role], "hello", f"ready-{role}")
        ids[role] = session_of(fleet, agent, *ids.values())
        mini.run("mail", "role", "bind", role, "--session", ids[role])
    for role, terminal in terminals.items():
        assert whoami(fleet, terminal, f"asked-{role}") == (role, ids[role])
    terminals["impl"].prompt("/clear")
    terminals["impl"].wait_gone("asked-impl")
    role, cleared = whoami(fleet, terminals["impl"], "asked-again")
    assert (role, cleared in ids.values()) == ("impl", False)
    until("the role is listed with the new id", lambda: holder_of(fleet, "impl", agent) == cleared)
    for terminal in terminals.values():
        terminal.close()


def test_a_session_of_claude_code_binds_itself_and_keeps_the_role_in_a_sub_agent_and_after_a_resume(fleet: Fleet):
    mini, agents = fleet.nodes[0], fleet.agents["mini"]
    folder = repository(mini, "resumed")
    command = f"env PYTHONPATH={mini.environ['PYTHONPATH']} {' '.join(mini.words())}"
    terminal = agents.terminal("claude", folder)
    heard_in_turn(fleet, terminal, f"DO {command} mail role bind docs", "bound")
    session = until("it has the role", lambda: holder_of(fleet, "docs", "resumed"))
    terminal.prompt(f"AGENT DO {command} --json mail role > sub.json ;; SAY sub-done", "SAY started")
    until(
        "the sub-agent has asked",
        lambda: (folder / "sub.json").exists() and session in (folder / "sub.json").read_text(),
    )
    terminal.close()
    terminal = agents.terminal("claude", folder, "--resume", session)
    assert whoami(fleet, terminal, "back") == ("docs", session)
    terminal.close()


def test_new_gives_its_role_to_the_session_of_the_terminal(fleet: Fleet):
    mini, agents = fleet.nodes[0], fleet.agents["mini"]
    folder = repository(mini, "opened")
    agents._trust_folder("claude", folder)
    variables = " ".join(f"{name}={value}" for name, value in agents.environ.items())
    opened = mini.ask("terminal", "new", "--agent", "shell", "--role", "planner", cwd=folder)
    assert [
        (row["role"], row["session"]) for row in mini.ask("mail", "role", "list") if row["project"] == "opened"
    ] == [("planner", None)]
    mini.run("terminal", "type", opened["terminal"], f"env {variables} claude 'SAY hello'", "--enter")
    session = session_of(fleet, "opened")
    until("the session has the role", lambda: holder_of(fleet, "planner", "opened") == session)
    mini.run("terminal", "kill", opened["terminal"])
