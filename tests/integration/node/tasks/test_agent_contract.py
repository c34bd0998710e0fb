"""What the parts ``task`` and ``terminal`` of every agent's folder must do.

``tests/support/vectors/tasks`` has the real output of each agent that takes no steps of jobs, for a run with five
calls. The output of the others is tested in ``tests/unit/node/base/agents/test_event_stream.py``.
"""

from __future__ import annotations

import json
import os
import sqlite3
from contextlib import closing
from dataclasses import replace
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from mesh.base.errors import Usage
from node.base.agents.catalog import JOB_AGENTS, TASK_AGENTS, TERMINAL_AGENTS, task_part, terminal_part
from node.base.agents.config import Collector, Installation, Origin, Target
from node.base.agents.event_stream import EventParser
from node.base.agents.parts.task import Launch
from node.base.agents.parts.terminal import Start
from node.base.agents.pricing import PRICES
from node.base.agents.registry import get_agent
from node.base.messages.agent_config import AgentConfig, ConfigFile
from node.base.messages.agents import AgentSpec
from node.base.messages.terminals import TerminalSpec
from node.tasks.agent.config_files import ProjectFiles
from node.tasks.agent.monitor import AgentAccount
from node.tasks.agent.setup import login_of
from node.tasks.requester.files.agent_config import left_out_line
from node.tasks.state.terminal_spec import check_terminal

RECORDED = Path(__file__).parents[3] / "support/vectors/tasks"
FURTHER = [name for name in TASK_AGENTS if name not in JOB_AGENTS]
SESSION = "0a1b2c3d-0000-4000-8000-000000000000"


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(text.encode())


def account_of(agent: str, data: bytes) -> AgentAccount:
    account, parser = AgentAccount(PRICES), EventParser(agent)
    for at in range(0, len(data), 100):
        account.take(parser.take_untrusted(data[at : at + 100]))
    return account


@pytest.mark.parametrize("agent", FURTHER)
@pytest.mark.parametrize("line_end", [b"\n", b"\r\n", b"\n\nnoise\n"])
def test_a_recorded_run_has_its_steps_and_message_and_no_cost_of_zero(agent: str, line_end: bytes):
    lines = [line + line_end for line in (RECORDED / f"{agent}.jsonl").read_bytes().splitlines()]
    account = account_of(agent, b"".join(lines))
    assert (account.steps, account.report.message, account.report.cost_micro) == (5, "all done", None)
    assert account.session
    assert account.final_state(0)[0] == "done"
    assert account_of(agent, b"".join(lines[:-1])).final_state(0)[0] == "failed"


@pytest.mark.parametrize("agent", TASK_AGENTS)
def test_a_launch_has_the_gate_and_neither_key_nor_prompt(agent: str, tmp_path: Path):
    part, own = task_part(agent), {"HOME": str(tmp_path)}
    assert login_of(agent, own, 0).why_not
    login = login_of(agent, {**own, part.keys[0][0]: "the-key"}, 0)
    assert part.secrets(login) == ("the-key",)
    assert "the-key" not in repr(part.with_placeholders(login, os.urandom)[0])
    spec = AgentSpec(agent, "the-prompt", f"{agent}/the-model", "xhigh" if part.takes_effort else "")
    gate: dict[str, str | int] = {"type": "command", "command": "the-gate", "timeout": 5}
    command = repr(part.launch(Launch(spec, login, Installation(), gate, "/tree/shop", "/home/task", resume=SESSION)))
    assert all(word in command for word in ("the-gate", "the-model", spec.effort, SESSION))
    assert not any(word in command for word in ("the-key", "the-prompt"))
    assert fnmatchcase(part.restored.format(session=SESSION), part.conversation.format(session=SESSION))


@pytest.mark.parametrize("agent", TASK_AGENTS)
def test_a_requester_cannot_send_settings_or_code(agent: str):
    names = ("settings.json", "opencode.json", ".env", "hooks/a.json", "plugins/a.js", "extensions/a/b.json")
    paths = [f"{folder}/{name}" for folder in (get_agent(agent).folder, f".config/{agent}") for name in names]
    config = AgentConfig(tuple(ConfigFile(path, b"sent") for path in paths))
    installed = task_part(agent).config().install(config, Target("/home/task", ["/tree/shop"], ".", (), lambda _: ()))
    assert b"sent" not in [one.data for one in installed.files]
    assert installed.locked


@pytest.mark.parametrize(
    ("agent", "path", "settings"),
    [
        ("gemini", ".gemini/settings.json", '"model": {"name": "a/b"}, "tools": {"allowed": ["x"]}'),
        ("copilot", ".copilot/settings.json", '"model": "a/b", "allowedUrls": ["x"]'),
        ("opencode", ".config/opencode/opencode.jsonc", '"model": "a/b", "permission": {"bash": "allow"}'),
    ],
)
def test_settings_that_stay_behind_are_named(tmp_path: Path, agent: str, path: str, settings: str):
    write(tmp_path / path, f'\ufeff// Mine.\r\n{{{settings}, "odd": "http://a",\r\n}}')
    write((tmp_path / path).with_name("skills") / "a/SKILL.md", "private")
    origin = Origin(str(tmp_path), str(tmp_path / get_agent(agent).folder))
    collect = task_part(agent).config().collect
    config = collect(found := Collector(ProjectFiles("", []), origin))
    assert (config.model, [one.data for one in config.files]) == ("a/b", [b"private"])
    assert left_out_line(found, may_add_auto=True) == (
        f"left out: the agent's own permissions, except denials, in ~/{path}; "
        "these entries of the agent's settings: odd"
    )
    assert collect(Collector(ProjectFiles("", []), replace(origin, is_own=False))) == AgentConfig()


def test_only_the_key_of_one_provider_is_taken_from_opencodes_database(tmp_path: Path):
    own, settings = {"HOME": str(tmp_path)}, tmp_path / ".config/opencode/opencode.json"
    write(database := tmp_path / ".local/share/opencode/opencode.db", "")
    rows = {"a": {"type": "key", "key": "of-a"}, "b": {"type": "key", "key": "of-b"}, "c": {"type": "oauth"}}
    with closing(sqlite3.connect(database)) as db, db:
        db.execute("CREATE TABLE credential (integration_id, value, active, time_updated)")
        db.executemany("INSERT INTO credential VALUES (?, ?, 1, 0)", [(name, json.dumps(rows[name])) for name in rows])
    write(settings, '{"model": "b/m", "providers": {"b": {"headers": {"x": "of-a"}}}}')
    login = login_of("opencode", own, 0)
    assert list(login.env.values()) == ["of-b"]
    assert "of-a" not in repr(login)
    write(settings, '{"model": "c/m"}')
    assert "API key of the provider c" in login_of("opencode", own, 0).why_not


@pytest.mark.parametrize("line", ["GEMINI_API_KEY=k", '\ufeffexport GEMINI_API_KEY = "k" # Mine.\r\n'])
def test_the_key_of_gemini_is_found_in_its_file(tmp_path: Path, line: str):
    write(tmp_path / ".gemini/.env", line)
    assert login_of("gemini", {"HOME": str(tmp_path)}, 0).env == {"GEMINI_API_KEY": "k"}


@pytest.mark.parametrize("agent", TERMINAL_AGENTS)
def test_a_terminal_passes_on_each_choice_or_refuses_it(agent: str):
    part = terminal_part(agent)
    start = Start("--help me", "the-model", "xhigh" if part.takes_effort else "", SESSION, user_options=("--mine",))
    words = [*part.prefix(start.model, start.user_options), *part.arguments(start)]
    assert all(one in " ".join(words) for one in (start.prompt, start.model, start.effort, SESSION, "--mine"))
    assert part.resume_option in words
    assert start.prompt not in words or words[-2] == "--", "the prompt would pass for an option"
    check_terminal(TerminalSpec(agent, effort=start.effort))
    if not part.takes_effort:
        with pytest.raises(Usage):
            check_terminal(TerminalSpec(agent, effort="high"))
