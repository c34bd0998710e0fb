"""Changes of rules, and the notices that rules send."""

from __future__ import annotations

import json
import os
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
from node.base.system.processes import start_time
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import read_compiled
from tests.features.fleet import open_network
from tests.process.nodes import Network, Node, until
from tests.support.fakes.commands import Ran, call_here
from tests.support.fakes.webhook import open_webhook


def start_pair(network: Network) -> tuple[Node, Node]:
    laptop, mini = network.node("laptop"), network.node("mini")
    (laptop.user / "notify-send").write_text('#!/bin/sh\necho "$@" >> "$HOME/desktop"\n')
    (laptop.user / "notify-send").chmod(0o755)
    laptop.environ["PATH"] = f"{laptop.user}:{laptop.environ['PATH']}"
    for folder in ("sessions", "projects/shop"):
        (mini.user / ".claude" / folder).mkdir(parents=True)
    network.pair(laptop.up(), mini.up())
    return laptop, mini


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node]]:
    with open_network(tmp_path_factory.mktemp("rule")) as network:
        yield start_pair(network)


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
    call = {
        "agent": "claude",
        "session": "s",
        "cwd": str(node.user),
        "tool": "Bash",
        "tool_input": {"command": command},
    }
    return check_call(folder, read_compiled(folder), **call, remember=False)["verdict"]


def as_agent(node: Node, *words: str, code: int) -> Ran:
    """Run a command below a process that is called claude."""
    if not (program := node.user / "claude").exists():
        program.symlink_to("/bin/sh")
    done = subprocess.run(
        [program, "-c", '"$@"; exit $?', "-", *node.words(*words)],
        env=node.environ,
        cwd=node.user,
        capture_output=True,
        text=True,
    )
    assert done.returncode == code, done
    return Ran(code, done.stdout, done.stderr)


@contextmanager
def waiting_session(node: Node, *, typing: bool = False) -> Iterator[tuple[str, str]]:
    """Yield the id and the terminal of a session whose process runs and whose files say that a dialog stands."""
    session, now_ms, cwd = str(uuid.uuid4()), int(1000 * time.time()), str(node.user / "project")
    keyboard, terminal = os.openpty()
    os.utime(os.ttyname(terminal), (time.time() + 11 if typing else 0, 0))
    row = {
        "type": "user",
        "uuid": session,
        "sessionId": session,
        "cwd": cwd,
        "timestamp": rfc3339(now_ms),
        "entrypoint": "cli",
    }
    (node.user / f".claude/projects/shop/{session}.jsonl").write_text(
        json.dumps(row | {"message": {"role": "user", "content": "CONTENT"}}) + "\n"
    )
    with subprocess.Popen(
        ["sh", "-c", 'exec sleep 600 <"$0"', os.ttyname(terminal)], stdin=terminal, start_new_session=True
    ) as process:
        state = {
            "pid": process.pid,
            "procStart": str(start_time(process.pid)),
            "sessionId": session,
            "cwd": cwd,
            "entrypoint": "cli",
        }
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
    as_agent(node, "rule", "add", "deny command=make", code=0)
    assert verdict(node, "make") == "deny"
    assert "rule add 'allow tool=Bash'" in as_agent(node, "rule", "add", "allow tool=Bash", code=5).err
    refused = as_agent(node, "rule", "add", "when status=ended then=ntfy:http://127.0.0.1/SECRET", code=5).err
    assert ("SECRET" in refused, "rule add -" in refused) == (False, True)
    assert "rule remove 1" in as_agent(node, "rule", "remove", "1", code=5).err
    as_agent(node, "rule", "import", code=5)
    config = node.home / "config.toml"
    config.write_text(config.read_text().replace("deny", "allow"))
    assert "not applied" in as_agent(node, "rule", "add", "deny tool=Other", code=5).err
    assert verdict(node, "make") == "deny"
    here(node, "config", "set", "rules", "ask command=make")
    assert verdict(node, "make") == "ask"
    here(node, "rule", "remove", "1")
    assert verdict(node, "make") == "none"
    rows = map(json.loads, here(node, "claudectl", "coord", "events", "--json").out.splitlines())
    assert [(row["event"], row["rule"], row["by"]) for row in rows if "make" in row.get("rule", "")] == [
        ("rule.added", "deny command=make", "agent"),
        ("rule.removed", "deny command=make", "person"),
        ("rule.added", "ask command=make", "person"),
        ("rule.removed", "ask command=make", "person"),
    ]


def test_another_machine_s_prompt_is_told_once_the_typing_ends(pair: tuple[Node, Node]):
    laptop, mini = pair
    with open_webhook() as (url, posted), waiting_session(mini, typing=True) as (session, terminal):

        def seen_typing() -> bool:
            os.utime(terminal, (time.time() + 11, 0))
            return [
                row["typing"] for row in ask(laptop, "fleet", "--state", "needs_you") if row["session"] == session
            ] == [True]

        until("the laptop knows of the typing", seen_typing)
        here(laptop, "claudectl", "--notify")
        lines = f"when status=needs_you then=webhook:{url}/SECRET\nwhen status=needs_you then=ntfy:{url}/403/SECRET"
        said = [here(laptop, "rule", "add", "-", stdin=lines)]
        assert not posted
        os.utime(terminal, (0, 0))
        until(
            "all are told",
            lambda: len(posted) == 2 and lines_of(laptop.user / "desktop") and ask(laptop, "status")["warnings"],
        )
        assert [
            f"{session[:8]} of project on mini needs you" in line for line in lines_of(laptop.user / "desktop")
        ] == [True]
        assert b"CONTENT" not in posted[0].body + posted[1].body
        assert ask(laptop, "status")["warnings"] == [
            "the last notification of rule 3 (ntfy) failed: the server answered with status 403"
        ]
        assert [row["sent"] for row in ask(laptop, "rule", "test", "--notices", code=1)] == [True, True, False]
    said += [
        here(laptop, *words.split(), "--json")
        for words in ("rule", "config list", "config get rules", "self events", "status")
    ]
    assert "SECRET" not in repr(said)
    assert laptop.bytes_at_rest().count(b"SECRET") == (laptop.home / "config.toml").read_text().count("SECRET")
    here(laptop, "config", "set", "rules", "")


def test_a_rule_s_command_does_not_count_as_the_user(pair: tuple[Node, Node]):
    node = pair[1]
    words = shlex.join(
        ["env", "-i", f"PYTHONPATH={node.environ['PYTHONPATH']}", *node.words("rule", "add", "allow tool=Bash")]
    )
    here(node, "rule", "add", f'when status=limited then=run:"exec {words}"')
    assert ask(node, "rule", "test", "--notices", code=1)[0]["error"] == "the command exited with 5"
    here(node, "rule", "remove", "1")
