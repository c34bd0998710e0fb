"""The real Claude Code and Codex in terminals, as the user and in a sandbox; only their models are a stand-in."""

from __future__ import annotations

import json
import shutil

import pytest

from mesh.base.errors import Refused
from node.base.operations.caller import CallerGuard
from node.base.system.processes import descendants
from node.cli.client import NodeError
from node.tasks.launcher.executor_handle import read_executor_process
from tests.process.nodes import repository, until
from tests.process.terminals import (
    ask,
    enter,
    needs_tmux,
    new,
    open_terminal_network,
    picture,
    power_off,
    row_of,
    wait_for,
)
from tests.support.fakes.agents import needs, open_agents
from tests.support.fakes.operations import OPERATIONS

pytestmark = [needs_tmux, needs("claude", "codex")]
needs_sandbox = pytest.mark.skipif(shutil.which("bwrap") is None, reason="bubblewrap is not installed")
BOTH = ["claude", "codex"]


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    with open_terminal_network(tmp_path_factory.mktemp("owned")) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        with open_agents(mini) as agents:
            mini.settings = """rules = ['deny command="touch forbidden"']\n[terminals]\nallow = "mine"\n"""
            mini.settings = f'runs = "mine"\n{mini.settings}[sessions]\ncodex_wait_s = 120\n'
            mini.settings += "".join(f'{one}_dir = ["~/.{one}", "~/.{one}-work"]\n' for one in BOTH)
            mini.environ |= {
                **agents.environ,
                "OPENAI_BASE_URL": f"http://{agents.models.address}/v1",
                "OPENAI_API_KEY": "sk-of-mini",
            }
            (mini.user / ".bash_profile").write_text(
                "".join(
                    f"export {name}={value}\n"
                    for name, value in agents.environ.items()
                    if name.startswith("CLAUDE_CODE_")
                )
            )
            (mini.user / ".claude/settings.json").write_text(
                json.dumps({"prefersReducedMotion": True, "permissions": {"defaultMode": "default"}})
            )
            for node in (laptop, mini):
                node.up(wait=False)
            for node in (laptop, mini):
                node.facts = node.first_line()
            network.pair(laptop, mini)
            mini.run("config", "add", "sessions.answer_from", "laptop")
            yield laptop, mini, agents, repository(laptop)


def reaches(node, host, terminal, status, **fields):
    """Wait until a terminal's row on a machine has a status; a failure shows its screen."""
    wanted = {"status": status, **fields}.items()
    try:
        return until(
            f"it is {status}",
            lambda: (row := row_of(node, terminal, without_git=True)).items() >= wanted and row["session"] and row,
            120,
        )
    except AssertionError as late:
        raise AssertionError(f"{late}\n{row_of(node, terminal)}\n{picture(host, terminal).rstrip()}") from None


def allow_the_prompt(node, session, terminal=""):
    [item] = until(
        "the prompt is in the inbox", lambda: [one for one in ask(node, "inbox") if one["session"] == session]
    )
    if terminal:  # Its name finds the item, but a script must give the id.
        assert item["id"][:12] in node.fault("allow", row_of(node, terminal)["terminal_name"], code=5)["hint"]
    node.run("allow", item["id"], "--yes")


def test_claude_asks_is_answered_and_resumes_after_a_reboot(scene):
    laptop, mini, agents, _ = scene
    agent = "claude"
    folder = mini.user / f"of-{agent}"
    folder.mkdir()
    agents._trust_folder(agent, folder)
    files = {
        path: path.read_bytes() for path in (mini.user / ".claude/settings.json", mini.user / ".codex/config.toml")
    }
    prompt = f"It's $(a) test.\nHOLD {agent}\nESCALATE touch made\nSAY first turn"
    terminal = new(laptop, "mini", "--agent", agent, "--dir", folder.name, "--prompt", prompt)
    session = reaches(laptop, mini, terminal, "working")["session"]
    agents.models.release(agent)
    reaches(laptop, mini, terminal, "needs_you")
    allow_the_prompt(laptop, session)
    # After its first approval it offers auto mode, in a dialog without a hook.
    [offer] = until("it is listed", lambda: [one for one in ask(mini, "inbox") if "Make auto mode" in one["command"]])
    mini.run("deny", offer["id"])
    reaches(laptop, mini, terminal, "your_turn", last_words="first turn")
    assert (folder / "made").exists()
    assert [node.ask("wait", session[:13], "--timeout", "30s")["status"] for node in (laptop, mini)] == [
        "your_turn"
    ] * 2
    assert [path for path, data in files.items() if b"hivemesh" in path.read_bytes() or b"hooks" in data] == []
    assert sum(row["session"] == session or row["terminal"] == terminal for row in ask(laptop, "fleet", all=True)) == 1

    mini.kill()
    power_off(mini)
    mini.up()
    until("it is lost", lambda: laptop.sees(mini) and row_of(laptop, terminal).get("terminal_state") == "lost")
    assert laptop.ask("terminal", "restart", terminal)["session"] == session
    wait_for(mini, terminal, "first turn")
    assert laptop.fault("terminal", "restart", terminal, code=5)["reason"] == "running"
    assert laptop.fault("terminal", "new", "mini", "--resume", session[:13], code=5)["reason"] == "in_use"
    ask(laptop, "terminal.remove", terminal=terminal)

    terminal = new(laptop, "--resume", session[:13], "--prompt", "Go on.\nSAY second turn")
    assert reaches(laptop, mini, terminal, "your_turn", last_words="second turn")["session"] == session
    assert json.dumps(agents.models.seen[-1][2]).count("It's $(a) test.") >= 1
    ask(laptop, "terminal.remove", terminal=terminal)


@needs_sandbox
def test_a_terminal_that_an_agent_opened_stays_in_its_sandbox_and_stays_an_agents(scene):
    laptop, mini, _, shop = scene
    terminal = laptop.ask("terminal", "new", "mini", cwd=shop, CLAUDECODE="1")["terminal"]
    assert row_of(laptop, terminal)["terminal_state"] == "running"
    for attempt in (1, 2):
        enter(mini, terminal, "sh -c 'echo sleeps$((1+1)); exec sleep 1000'")
        wait_for(mini, terminal, "sleeps2")
        enter(mini, terminal, "\x03")
        wait_for(mini, terminal, "^C")
        executor = read_executor_process(next(mini.home.glob(f"tasks/{terminal[:8]}*")))[0]
        with pytest.raises(Refused, match="delegated task"):
            CallerGuard(frozenset()).admit(OPERATIONS["inbox.answer"], {}, descendants(executor)[0], tuple)
        enter(mini, terminal, f"ls {mini.home}/run {mini.user} 2>&1 | grep -c 'No such' | sed 's/^/hidden{attempt}:/'")
        wait_for(mini, terminal, f"hidden{attempt}:2")
        ask(laptop, "terminal.restart", terminal=terminal)
    mini.run("config", "set", "tasks.sandbox", "off")
    try:
        with pytest.raises(NodeError, match="only in a sandbox"):
            ask(laptop, "terminal.restart", terminal=terminal)
    finally:
        mini.run("config", "set", "tasks.sandbox", "auto")
    assert next(mini.home.glob(f"tasks/{terminal[:8]}*/tree/a.txt")).exists()
    ask(laptop, "terminal.remove", terminal=terminal)


def test_a_login_or_options_that_cannot_hold_are_refused(scene):
    laptop, _, _, shop = scene
    for code, *words in (
        (5, "terminal", "new", "mini"),
        (125, "delegate", "mini", "Work."),
        (125, "delegate", "any", "Work."),
    ):
        words += ["--agent", "claude", "--login", "home"]
        assert "only default, work" in laptop.run(*words, code=code, cwd=shop).err
        assert laptop.fault(*words, code=code, cwd=shop, CLAUDECODE="1")["reason"] == "agent_caller"
    assert (
        laptop.fault("terminal", "new", "mini", "--", "--bare", code=5, cwd=shop, CLAUDECODE="1")["reason"]
        == "agent_caller"
    )
    assert (
        "would replace the hooks" in laptop.fault("terminal", "new", "mini", "--", "--settings={}", code=2)["message"]
    )
    assert (
        "not for a shell" in laptop.fault("terminal", "new", "mini", "--agent", "shell", "--", "-x", code=2)["message"]
    )


@needs_sandbox
def test_say_to_codex_before_its_first_prompt_points_to_its_terminal(scene):
    laptop, mini, _, shop = scene
    terminal = new(laptop, "mini", "--agent", "codex", cwd=shop)
    wait_for(mini, terminal, "\u203a")
    refused = laptop.fault("say", terminal, "hello", code=2)
    assert "no session yet" in refused["message"]
    assert refused["hint"].endswith(f"terminal attach {terminal[:8]}")
    ask(laptop, "terminal.remove", terminal=terminal)
