"""The real Claude Code and Codex in terminals, as the user and in a sandbox; only their models are a stand-in."""

from __future__ import annotations

import json
import shutil

import pytest

from mesh.base.errors import Refused
from node.base.operations.caller import CallerGuard
from node.base.system.processes import descendants
from node.cli.client import NodeError
from node.hooks.protocol import MAIL_SENTENCE
from node.tasks.launcher.executor_handle import read_executor_process
from tests.fakes.agents import needs, open_agents
from tests.fakes.checkouts import write
from tests.fakes.operations import OPERATIONS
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


@pytest.mark.parametrize("agent", BOTH)
def test_an_agent_asks_is_answered_and_resumes_after_a_reboot(scene, agent):
    laptop, mini, agents, _ = scene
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
    if agent == "claude":  # After its first approval it offers auto mode, in a dialog without a hook.
        [offer] = until(
            "it is listed", lambda: [one for one in ask(mini, "inbox") if "Make auto mode" in one["command"]]
        )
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
    ask(laptop, "terminal.rm", terminal=terminal)

    terminal = new(laptop, "--resume", session[:13], "--prompt", "Go on.\nSAY second turn")
    assert reaches(laptop, mini, terminal, "your_turn", last_words="second turn")["session"] == session
    assert json.dumps(agents.models.seen[-1][2]).count("It's $(a) test.") >= 1
    ask(laptop, "terminal.rm", terminal=terminal)


@needs_sandbox
@pytest.mark.parametrize("agent", BOTH)
def test_an_agent_in_a_sandbox_has_status_gate_inbox_mail_and_restart(scene, agent):
    laptop, mini, agents, shop = scene
    (shop / ".claude").mkdir(exist_ok=True)
    hook = {"hooks": [{"type": "command", "command": "touch hook-of-the-repository"}]}
    (shop / ".claude/settings.json").write_text(json.dumps({"hooks": {"SessionStart": [hook]}}))
    mini.run("rule", "add", f'ask command="touch asked-{agent}"')
    # Codex has no dialog for a rule's question: it repeats the call after the yes.
    again = f"HOLD inside\nDO touch asked-{agent}\n" if agent == "codex" else ""
    terminal = new(
        laptop,
        "mini",
        "--agent",
        agent,
        "--prompt",
        f"Work.\nDO touch forbidden\nDO touch asked-{agent}\n{again}SAY in the sandbox",
        cwd=shop,
    )
    allow_the_prompt(laptop, reaches(laptop, mini, terminal, "working" if again else "needs_you")["session"], terminal)
    if again:
        agents.models.release("inside")
    row = reaches(laptop, mini, terminal, "your_turn", last_words="in the sandbox")
    assert row["project"] == "shop"
    assert [action["refused"] is None for action in row["actions"] if action["do"] in ("say", "move")] == [True, False]
    assert [file["path"] for file in laptop.ask("diff", terminal, cwd=shop)["files"]] == [f"asked-{agent}"]

    agents.models.scripts[MAIL_SENTENCE] = "DO echo any call\nSAY woken inside"
    laptop.run("mail", "send", row["session"], f"into the sandbox of {agent}")
    reaches(laptop, mini, terminal, "your_turn", last_words="woken inside")
    assert agents.models.heard(f"| into the sandbox of {agent}")

    laptop.run("terminal", "restart", terminal, "--yes")
    wait_for(mini, terminal, "woken inside")
    assert row_of(laptop, terminal)["terminal_state"] == "running"
    ask(laptop, "terminal.rm", terminal=terminal)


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
            CallerGuard(frozenset()).admit(OPERATIONS["answer"], {}, descendants(executor)[0], tuple)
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
    ask(laptop, "terminal.rm", terminal=terminal)


def log_in_for_work(mini, agents, agent, folder):
    """Give an agent a second folder, with the key ``key-of-work``."""
    own, base = mini.user / f".{agent}-work", f"http://{agents.models.address}"
    state = {"hasCompletedOnboarding": True, "customApiKeyResponses": {"approved": ["key-of-work"]}}
    claude = {
        "settings.json": json.dumps({"env": {"ANTHROPIC_API_KEY": "key-of-work", "ANTHROPIC_BASE_URL": base}}),
        ".claude.json": json.dumps(state | {"projects": {str(folder): {"hasTrustDialogAccepted": True}}}),
    }
    config = (mini.user / ".codex/config.toml").read_text()
    config = config.replace("wire_api =", 'experimental_bearer_token = "key-of-work"\nwire_api =')
    codex = {"config.toml": f'{config}\n[projects."{folder}"]\ntrust_level = "trusted"\n'}
    write(own, claude if agent == "claude" else codex)
    return own


def keys_for(agents, text):
    """Return the keys of the requests that contain a text."""
    headers = [sent for _, sent, body in agents.models.seen if text in json.dumps(body)]
    return {sent.get("x-api-key") or sent.get("authorization", "").removeprefix("Bearer ") for sent in headers}


@pytest.mark.parametrize("agent", BOTH)
def test_an_agent_gets_the_chosen_login_and_its_own_options(scene, agent):
    laptop, mini, agents, shop = scene
    (folder := mini.user / f"paid-{agent}").mkdir()
    own, work = log_in_for_work(mini, agents, agent, folder), ("mini", "--agent", agent, "--login", "work")
    marked = f"it's $(the) option of {agent}"
    option = ("--append-system-prompt", marked) if agent == "claude" else ("-c", f'developer_instructions="{marked}"')
    terminal = new(laptop, *work, "--dir", folder.name, "--prompt", "Work.\nSAY paid", "--", *option)
    session = reaches(laptop, mini, terminal, "your_turn", last_words="paid")["session"]
    assert (keys_for(agents, marked), any(own.rglob(f"*{session}.jsonl"))) == ({"key-of-work"}, True)
    ask(laptop, "terminal.rm", terminal=terminal)

    laptop.run("delegate", *work, f"Delegated to {agent}.\nSAY done", cwd=shop)
    assert keys_for(agents, f"Delegated to {agent}.") == {"key-of-work"}

    if agent == "claude":
        terminal = new(laptop, "--resume", session, "--prompt", "Resumed at work.\nSAY again")
        reaches(laptop, mini, terminal, "your_turn", last_words="again")
    else:
        terminal = new(laptop, *work, "--prompt", "Boxed at work.\nSAY again", "--", "--yolo", cwd=shop)
        reaches(laptop, mini, terminal, "your_turn", last_words="again")
    assert keys_for(agents, "Resumed at work." if agent == "claude" else "Boxed at work.") == {"key-of-work"}
    ask(laptop, "terminal.rm", terminal=terminal)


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


def test_a_restart_that_goes_back_to_the_resumed_session_is_no_second_writer(scene):
    _, mini, agents, _ = scene
    folder = mini.user / "twice"
    folder.mkdir()
    agents._trust_folder("claude", folder)
    first = new(mini, "--agent", "claude", "--prompt", "Begin.\nSAY first turn", cwd=folder)
    session = reaches(mini, mini, first, "your_turn", last_words="first turn")["session"]
    ask(mini, "terminal.rm", terminal=first)
    cleared = new(mini, "--resume", session)
    wait_for(mini, cleared, "first turn")
    enter(mini, cleared, "/clear")
    until("it has another session", lambda: ask(mini, "task", task=cleared)["session"] != session)
    later = ask(mini, "terminal.kill", terminal=cleared)["session"]
    for transcript in mini.user.glob(f".claude/projects/*/{later}.jsonl"):
        transcript.unlink()
    other = new(mini, "--resume", session)
    assert mini.fault("terminal", "restart", cleared, code=5)["reason"] == "in_use"
    for one in (cleared, other):
        ask(mini, "terminal.rm", terminal=one)


@needs_sandbox
def test_a_machine_starts_the_program_of_its_setting_as_the_user_and_in_the_sandbox(scene):
    laptop, mini, agents, shop = scene
    agent = "codex"  # As a script of Node.js that starts a program, it needs more of the sandbox than Claude Code.
    folder, wrapper = mini.user / f"wrapped-{agent}", mini.user / f"at work {agent}"
    folder.mkdir()
    agents._trust_folder(agent, folder)
    mini.run("config", "set", f"agents.{agent}", f"~/{wrapper.name}")
    laptop.run("config", "set", f"agents.{agent}", "/bin/false")
    try:
        refusal = laptop.fault("terminal", "new", "mini", "--agent", agent, "--dir", folder.name, code=5)["message"]
        assert (f"agents.{agent}" in refusal, wrapper.name in refusal) == (True, False)
        assert wrapper.name in " ".join(mini.run("doctor", code=None).out.split())
        wrapper.write_text(f'#!/bin/sh\ncase "$1" in --version) ;; *) touch wrapped ;; esac\nexec {agent} "$@"\n')
        wrapper.chmod(0o755)
        own = new(laptop, "mini", "--agent", agent, "--dir", folder.name, "--prompt", "Go.\nSAY as the user")
        reaches(laptop, mini, own, "your_turn", last_words="as the user")
        assert (folder / "wrapped").exists()
        inside = new(laptop, "mini", "--agent", agent, "--prompt", "Go.\nSAY inside", cwd=shop)
        reaches(laptop, mini, inside, "your_turn", last_words="inside")
        mini.run("config", "set", "runs", "mine")
        task = laptop.ask("delegate", "mini", "--agent", agent, "--detach", "Go.\nSAY delegated", cwd=shop)["task"]
        laptop.run("wait", task)
        assert [[file["path"] for file in laptop.ask("diff", one, cwd=shop)["files"]] for one in (inside, task)] == [
            ["wrapped"]
        ] * 2
        for one in (own, inside):
            ask(laptop, "terminal.rm", terminal=one)
    finally:
        for node in (laptop, mini):
            node.run("config", "set", f"agents.{agent}", "")


@needs_sandbox
def test_an_agent_in_a_sandbox_that_was_stopped_in_its_turn_is_idle_and_goes_on_with_a_message(scene):
    laptop, mini, agents, shop = scene
    prompt = "Work.\nHOLD stopped\nDO touch too-late\nSAY never said"
    terminal = new(laptop, "mini", "--agent", "claude", "--name", "api", "--prompt", prompt, cwd=shop)
    reaches(laptop, mini, terminal, "working")
    [stopped] = laptop.ask("stop", "api")
    agents.models.release("stopped")
    # Without the gate's word it is idle only after a minute, when Claude Code sends a notification.
    assert laptop.ask("wait", "api", "--timeout", "45s")["status"] == "your_turn"
    assert laptop.ask("say", "api", "SAY going on")["state"] == "queued"
    laptop.run(*stopped["back"].split()[1:])
    reaches(laptop, mini, terminal, "your_turn", last_words="going on")
    assert not list(mini.network.folder.rglob("too-late"))
    ask(laptop, "terminal.rm", terminal=terminal)


@needs_sandbox
def test_an_idle_claude_in_a_sandbox_takes_a_message_after_a_restart_of_its_node(scene):
    laptop, mini, _, shop = scene
    terminal = new(laptop, "mini", "--agent", "claude", cwd=shop)
    session = reaches(mini, mini, terminal, "your_turn")["session"]
    listen = mini.facts["listen"][0]
    mini.end()
    mini.up(listen=listen)
    reaches(mini, mini, terminal, "your_turn")
    mini.run("say", session, "SAY after")
    reaches(laptop, mini, terminal, "your_turn", last_words="after")
    ask(laptop, "terminal.rm", terminal=terminal)


@needs_sandbox
def test_say_to_codex_before_its_first_prompt_points_to_its_terminal(scene):
    laptop, mini, _, shop = scene
    terminal = new(laptop, "mini", "--agent", "codex", cwd=shop)
    wait_for(mini, terminal, "\u203a")
    refused = laptop.fault("say", terminal, "hello", code=2)
    assert "no session yet" in refused["message"]
    assert refused["hint"].endswith(f"terminal attach {terminal[:8]}")
    ask(laptop, "terminal.rm", terminal=terminal)


@needs_sandbox
def test_an_idle_codex_in_a_sandbox_takes_messages_but_keeps_a_draft(scene):
    laptop, mini, agents, shop = scene
    terminal = new(laptop, "mini", "--agent", "codex", "--prompt", "Work.\nSAY waiting", cwd=shop)
    session = reaches(mini, mini, terminal, "your_turn", last_words="waiting")["session"]
    texts = {
        "foreign": "\u65e5\u672c\u8a9e \U0001f469\u200d\U0001f4bb\te\u0301\r\n",
        "keys": "\x1b[201~\x03\x03\r/quit\r",
        "tall": "a line\n" * 100,
        "long": "many words " * 600,
    }
    for name, text in texts.items():
        said = laptop.ask("say", session, f"SAY {name}\n{text}\nend of {name} @a\n")
        assert said["state"] == "delivered", picture(mini, terminal)
        reaches(mini, mini, terminal, "your_turn", last_words=name)
        assert agents.models.heard(f"end of {name} @a")
    mini.run("terminal", "type", terminal, "half a thought")
    wait_for(mini, terminal, "half a thought")
    said = laptop.ask("say", session, "too early")
    assert (said["state"], "draft" in said["reason"], "too early" in picture(mini, terminal)) == ("queued", True, False)
    ask(laptop, "terminal.rm", terminal=terminal)
