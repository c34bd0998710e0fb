"""Rules, notices and the old programs' command lines on real nodes (``node.api.rules``, ``node.cli.agents.notify``)."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from mesh.base.clock import rfc3339
from node.gate.check import check_call
from node.gate.compiled import read_compiled
from node.home.paths import find_home
from node.hooks.command import hooks_config
from node.system.processes import start_time
from tests.fakes.agents import needs, open_agents
from tests.fakes.commands import Ran, call_here
from tests.fakes.old_lines import README_RULES, WITH_NODES, WITH_THE_DEMO
from tests.fakes.webhook import open_webhook
from tests.process.nodes import Network, Node, open_network, repository, until


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with open_network(tmp_path) as network:
        yield network


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node]]:
    with open_network(tmp_path_factory.mktemp("rules")) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        (laptop.user / "notify-send").write_text('#!/bin/sh\necho "$@" >> "$HOME/desktop"\n')
        (laptop.user / "notify-send").chmod(0o755)
        laptop.environ["PATH"] = f"{laptop.user}:{laptop.environ['PATH']}"
        for folder in ("sessions", "projects/shop"):
            (mini.user / ".claude" / folder).mkdir(parents=True)
        network.pair(laptop.up(), mini.up())
        yield laptop, mini


def here(node: Node, *words: str, stdin: str = "", code: int = 0) -> Ran:
    ran = call_here(node.home, *words, stdin=stdin, environ={"HOME": str(node.user)})
    assert ran.code == code, ran
    return ran


def ask(node: Node, *words: str, code: int = 0) -> Any:
    return json.loads(here(node, "--json", *words, code=code).out)


def lines_of(path: Path) -> list[str]:
    return path.read_text().splitlines() if path.exists() else []


def verdict(node: Node, command: str) -> str:
    """Decide from the hook's file."""
    folder = str(node.home / "gate")
    call = {"agent": "claude", "session": "s", "cwd": str(node.user), "tool": "Bash", "tool_input": {"command": command}}
    return check_call(folder, read_compiled(folder), **call, remember=False)["verdict"]


def as_agent(node: Node, *words: str, code: int) -> Ran:
    """Run a command below a process that is called claude."""
    if not (program := node.user / "claude").exists():
        program.symlink_to("/bin/sh")
    done = subprocess.run([program, "-c", '"$@"; exit $?', "-", *node.words(*words)], env=node.environ, cwd=node.user, capture_output=True, text=True)
    assert done.returncode == code, done
    return Ran(code, done.stdout, done.stderr)


@contextmanager
def waiting_session(node: Node, *, typing: bool = False) -> Iterator[tuple[str, str]]:
    """Yield the id and the terminal of a session whose process runs and whose files say that a dialog stands."""
    session, now_ms, cwd = str(uuid.uuid4()), int(1000 * time.time()), str(node.user / "project")
    keyboard, terminal = os.openpty()
    os.utime(os.ttyname(terminal), (time.time() + 11 if typing else 0, 0))
    row = {"type": "user", "uuid": session, "sessionId": session, "cwd": cwd, "timestamp": rfc3339(now_ms), "entrypoint": "cli"}
    (node.user / f".claude/projects/shop/{session}.jsonl").write_text(json.dumps(row | {"message": {"role": "user", "content": "CONTENT"}}) + "\n")
    with subprocess.Popen(["sh", "-c", 'exec sleep 600 <"$0"', os.ttyname(terminal)], stdin=terminal, start_new_session=True) as process:
        state = {"pid": process.pid, "procStart": str(start_time(process.pid)), "sessionId": session, "cwd": cwd, "entrypoint": "cli"}
        state |= {"status": "waiting", "waitingFor": "permission prompt", "statusUpdatedAt": now_ms}
        (node.user / f".claude/sessions/{process.pid}.json").write_text(json.dumps(state))
        try:
            yield session, os.ttyname(terminal)
        finally:
            process.kill()
            os.close(keyboard)
            os.close(terminal)


def test_each_change_reaches_the_hook_and_the_journal_and_an_agent_may_only_add_caution(pair: tuple[Node, Node]):
    node = pair[1]
    as_agent(node, "rules", "add", "deny command=make", code=0)
    assert verdict(node, "make") == "deny"
    assert "rules add 'allow tool=Bash'" in as_agent(node, "rules", "add", "allow tool=Bash", code=5).err
    refused = as_agent(node, "rules", "add", "when status=ended then=ntfy:http://127.0.0.1/SECRET", code=5).err
    assert ("SECRET" in refused, "rules add -" in refused) == (False, True)
    assert "rules remove 1" in as_agent(node, "rules", "remove", "1", code=5).err
    as_agent(node, "rules", "import", code=5)
    config = node.home / "config.toml"
    config.write_text(config.read_text().replace("deny", "allow"))
    assert "not applied" in as_agent(node, "rules", "add", "deny tool=Other", code=5).err
    assert verdict(node, "make") == "deny"
    here(node, "config", "set", "rules", "ask command=make")
    assert verdict(node, "make") == "ask"
    here(node, "rules", "remove", "1")
    assert verdict(node, "make") == "none"
    rows = map(json.loads, here(node, "coord", "events", "--json").out.splitlines())
    assert [(row["event"], row["rule"], row["by"]) for row in rows if "make" in row.get("rule", "")] == [
        ("rule.added", "deny command=make", "agent"),
        ("rule.removed", "deny command=make", "person"),
        ("rule.added", "ask command=make", "person"),
        ("rule.removed", "ask command=make", "person"),
    ]


def test_agents_e23_next_29_another_machine_s_prompt_is_told_once_the_typing_ends(pair: tuple[Node, Node]):
    laptop, mini = pair
    with open_webhook() as (url, posted), waiting_session(mini, typing=True) as (session, terminal):

        def seen_typing() -> bool:
            os.utime(terminal, (time.time() + 11, 0))
            return [row["typing"] for row in ask(laptop, "fleet", "--status", "needs_you") if row["session"] == session] == [True]

        until("the laptop knows of the typing", seen_typing)
        here(laptop, "claudectl", "--notify")
        lines = f"when status=needs_you then=webhook:{url}/SECRET\nwhen status=needs_you then=ntfy:{url}/403/SECRET"
        said = [here(laptop, "rules", "add", "-", stdin=lines)]
        assert not posted
        os.utime(terminal, (0, 0))
        until("all are told", lambda: len(posted) == 2 and lines_of(laptop.user / "desktop") and ask(laptop, "status")["warnings"])
        assert [f"{session[:8]} of project on mini needs you" in line for line in lines_of(laptop.user / "desktop")] == [True]
        assert b"CONTENT" not in posted[0].body + posted[1].body
        assert ask(laptop, "status")["warnings"] == ["the last notice of rule 3 (ntfy) failed: the server answered with status 403"]
        assert [row["sent"] for row in ask(laptop, "notify", "test", code=1)] == [True, True, False]
    said += [here(laptop, *words.split(), "--json") for words in ("rules", "config show", "config get rules", "events", "status")]
    assert "SECRET" not in repr(said)
    assert laptop.bytes_at_rest().count(b"SECRET") == (laptop.home / "config.toml").read_text().count("SECRET")
    here(laptop, "config", "set", "rules", "")


def test_agents_b10_e17_to_e20_and_e22_run_as_written(pair: tuple[Node, Node]):
    mini = pair[1]
    headless = mini.begin("claudectl", "--headless", "--brain", "--auto-run", "--json", "--since", "1h")
    watch = mini.begin("claudectl", "--watch")
    with waiting_session(mini) as (session, _):
        until("it is listed", lambda: session[:8] in here(mini, "claudectl", "--filter-status", "NeedsInput").out)
        for line in ("--focus attention", '--search "project"', "coord events"):
            assert session[:8] in here(mini, "claudectl", *shlex.split(line)).out
        for line in ("--filter-status Processing", "--focus high-context", "--focus unknown-telemetry", "--search nothing"):
            assert session[:8] not in here(mini, "claudectl", *line.split()).out
        assert "project: needs_you" in here(mini, "claudectl", "--format", "{project}: {status} {cost} {context}").out
        assert any(session[:8].encode() in line for line in watch.stdout)
        assert any(json.loads(line)["session"] == session for line in headless.stdout)
    for command in (watch, headless):
        command.terminate()
    assert "gate auto" in mini.finish(headless, code=None).err
    assert ask(mini, "gate", "status")["mode"] == "auto"


def test_a_rule_s_command_does_not_count_as_the_user(pair: tuple[Node, Node]):
    node = pair[1]
    words = shlex.join(["env", "-i", f"PYTHONPATH={node.environ['PYTHONPATH']}", *node.words("rules", "add", "allow tool=Bash")])
    here(node, "rules", "add", f'when status=limited then=run:"exec {words}"')
    assert ask(node, "notify", "test", code=1)[0]["error"] == "the command exited with 5"
    here(node, "rules", "remove", "1")


@pytest.mark.soak
def test_a_restart_repeats_no_notice_and_an_agent_is_refused_meanwhile(pair: tuple[Node, Node]):
    mini = pair[1]
    with waiting_session(mini) as (first, _):
        until("only it waits", lambda: [row["session"] for row in ask(mini, "fleet", "--status", "needs_you")] == [first])
        here(mini, "rules", "add", 'when status=needs_you then=run:"echo $HIVEMESH_SESSION >> told"')
        until("it is told", lambda: lines_of(mini.user / "told"))
        mini.kill()
        as_agent(mini, "rules", "add", "ask tool=Offline", code=0)
        for words in (("add", "allow tool=Bash"), ("remove", "2"), ("import",)):
            as_agent(mini, "rules", *words, code=5)
        mini.up()
        until("it is listed again", lambda: ask(mini, "fleet", "--status", "needs_you"))
        with waiting_session(mini) as (second, _):
            until("the second is told", lambda: second in lines_of(mini.user / "told"))
    assert lines_of(mini.user / "told") == [first, second]
    assert 'rule="ask tool=Offline" by=agent' in here(mini, "events").out


@needs("claude", "tmux")
def test_agents_d_check_1_imported_rules_with_the_real_claude_code(network: Network):
    node = network.node("laptop")
    with open_agents(node) as agents:
        node.up()
        shop = repository(node)
        (shop / "x").mkdir()
        (node.user / "cargo").write_text('#!/bin/sh\necho "$@" >> cargo.log\n')
        (node.user / "cargo").chmod(0o755)
        agents.environ["PATH"] = f"{node.user}:{agents.environ['PATH']}"
        agents.install_hooks("claude", hooks_config(find_home(str(node.home), {}), "claude"))
        (node.user / "old.toml").write_text(README_RULES)
        (command,) = [part["command"] for part in ask(node, "rules", "import", str(node.user / "old.toml"))["parts"] if part["command"]]
        here(node, *shlex.split(command)[1:])
        terminal = agents.terminal("claude", shop)
        terminal.prompt("DO cargo test", "DO rm -rf x", "DO cargo test; rm -r x")
        terminal.wait_dialog()
        assert "cargo test; rm -r x" in terminal.screen().rpartition("Bash command")[2]
        assert (lines_of(shop / "cargo.log"), (shop / "x").exists()) == (["test"], True)


@pytest.mark.soak
@needs("claude", "codex", "tmux")
@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_a_real_agent_is_told_to_go_on_as_often_as_the_line_says(network: Network, agent: str):
    node = network.node("laptop")
    with open_agents(node) as agents:
        node.up()
        agents.install_hooks(agent, hooks_config(find_home(str(node.home), {}), agent))
        terminal = agents.terminal(agent, repository(node))
        terminal.prompt("SAY first")
        terminal.wait_said("first")
        terminal.until("keys count as typing", lambda: terminal.keys("End") or any(row["typing"] for row in ask(node, "fleet")))
        here(node, "rules", "add", 'when status=your_turn then=say:"carry on" times=2')
        here(node, "rules", "add", 'when status=your_turn for=15s then=run:"touch rested"')
        terminal.until("the session rests", (node.user / "rested").exists)
        rows = map(json.loads, here(node, "events", "--json").out.splitlines())
        assert [row["event"] for row in rows if row["event"] in ("say.queued", "say.delivered")] == ["say.queued", "say.delivered"] * 2
        assert (len(re.findall("[\u25cf\u23fa\u2022] first", terminal.screen())), ask(node, "status")["warnings"]) == (3, [])


@pytest.mark.soak
@needs("claude", "codex")
def test_the_old_lines_that_need_real_nodes(network: Network):
    mini, node = network.node("mini").up(), network.node("laptop")
    node.home.mkdir(mode=0o700)
    (node.home / "config.toml").write_text('listen = "127.0.0.1:0"\ndiscovery = false\n')
    shop = repository(node)
    with open_agents(node), open_webhook() as (url, _):
        values = {"LINK": mini.ask("invite")["link"], "ADDRESS": mini.facts["listen"][0], "URL": url}
        try:
            for line, printed in WITH_NODES.items():
                words = [values.get(word, word) for word in shlex.split(line)]
                stays, out = bool({"--foreground", "serve", "--headless", "metrics"} & set(words)), node.user / "out"
                place = {"env": node.environ, "cwd": shop, "stdin": subprocess.DEVNULL}
                with out.open("w") as file, subprocess.Popen(node.words(*words), **place, stdout=file, stderr=file) as command:
                    try:
                        until(line, lambda: command.poll() is not None or (stays and printed in out.read_text().partition("\n")[2]))
                        assert command.poll() in ((None,) if stays else (0, 1) if "doctor" in line else (0,)), out.read_text()
                    finally:
                        command.terminate()
                network.said.append(out.read_text())
                assert printed in out.read_text().partition("\n")[2], line
        finally:
            node.run("down", code=None)


@pytest.mark.soak
@pytest.mark.parametrize("line", WITH_THE_DEMO)
def test_the_demo_runs_by_its_old_lines(network: Network, line: str):
    network.node("laptop").run(*line.split(), timeout_s=300)
