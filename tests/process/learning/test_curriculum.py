"""Lessons in prompts, on real nodes with the real hook; the delegated agent is a script that keeps its prompt."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.base.messages.prompt import PROMPT_BYTES_MAX
from tests.process.lessons import (
    LOGGED,
    OPENING,
    SECRETS,
    accept,
    curriculum,
    hook,
    lesson_with,
    stored_bytes,
    write_leaky_session,
)
from tests.process.nodes import Network, Node, git, open_network, repository, until
from tests.process.prompts import name_answerers, verb

AGENT = """#!/bin/sh
[ "$1" = -p ] || exit 0
kept=$HOME/.claude/projects/kept/0a1b2c3d-0000.jsonl
mkdir -p "${kept%/*}"
tee "$kept" >"$0.prompt"
while [ -e "$0.hold" ]; do sleep 0.05; done
echo '{"type":"system","subtype":"init","session_id":"0a1b2c3d-0000"}'
echo '{"type":"result","subtype":"success","result":"done","total_cost_usd":0.01,'\\
'"usage":{"output_tokens":9},"modelUsage":{"any":{"outputTokens":9}}}'
! grep -q ^FAIL "$kept"
"""


def worker(network: Network, name: str) -> Node:
    node = network.node(name)
    (node.user / "claude").write_text(AGENT)
    (node.user / "claude").chmod(0o755)
    node.environ |= {"PATH": f"{node.user}:{node.environ['PATH']}", "ANTHROPIC_API_KEY": "sk-of-the-worker"}
    return node


def delegated(requester: Node, node: Node, cwd: Path, prompt: str, code: int = 0) -> str:
    requester.run("delegate", node.name, "--agent", "claude", prompt, cwd=cwd, code=code)
    return (node.user / "claude.prompt").read_text()


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[tuple[Node, Node]]:
    with open_network(tmp_path) as network:
        laptop, tower = network.node("laptop").up(wait=False), worker(network, "tower").up("--runs", "mine")
        laptop.facts = laptop.first_line()
        network.pair(laptop, tower)
        yield laptop, tower


def test_only_accepted_text_reaches_a_prompt_and_no_secret_is_stored(pair: tuple[Node, Node]) -> None:
    laptop, tower = pair
    here, there = repository(laptop), repository(tower)
    assert hook(tower, there) == ""
    for _ in range(2):
        write_leaky_session(laptop, here)
    verb(laptop, "hive.learn")
    for text in (LOGGED, "test_total"):
        lesson_with(tower, text, positive=2)
    lesson_with(tower, "REGION first", positive=2)
    assert hook(tower, there) == curriculum(tower, "shop") == curriculum(laptop, "shop") == ""

    _, lesson = accept(tower, "REGION first"), accept(tower, LOGGED)
    after = hook(tower, there, agent="codex")
    assert all(text in after for text in (f"- {lesson}, from ", 'on "laptop", 2', "always set REGION first", LOGGED))
    assert after.index("instructions") < after.index("REGION") < after.index("Notes from") < after.index(LOGGED)
    assert tower.run("lesson", "list", "--prompt", cwd=there).out == f"{after}\n"
    assert curriculum(tower, "blog") == ""
    assert delegated(laptop, tower, here, "tidy up") == f"tidy up\n\n{after}"
    lesson_with(laptop, "REGION first", positive=3)

    verb(laptop, "hive.teach", text="Prices are cents.", project="shop")
    lesson = accept(tower, "Prices")
    assert "Prices are cents." in curriculum(tower, "shop")
    verb(laptop, "hive.teach", text="Prices are cents.", project="shop", files=["other.py"])
    lesson_with(tower, "Prices", files=["other.py"])
    assert "Prices" not in curriculum(tower, "shop")
    name_answerers(tower, laptop)
    until("the laptop's acceptance counts", lambda: "Prices" in curriculum(tower, "shop"))
    verb(tower, "hive.forget", lesson=lesson)
    until("it is gone", lambda: not any("Prices" in curriculum(node, "shop") for node in pair))
    verb(tower, "config.set", key="hive.lessons", value="off")
    assert hook(tower, there) == curriculum(tower, "shop") == ""

    stored = stored_bytes(laptop, tower) + stored_bytes(tower, laptop) + after.encode()
    assert [secret for secret in SECRETS if secret.encode() in stored] == []
    assert hook(laptop, here) == ""


def test_twenty_sessions_get_their_lessons_once_from_a_node_that_does_not_answer(pair: tuple[Node, Node]) -> None:
    laptop, _ = pair
    shop = repository(laptop)
    verb(laptop, "hive.teach", text="Prices are cents.", project="shop")
    laptop.process.send_signal(signal.SIGSTOP)
    try:
        assert [hook(laptop, shop, session_id=str(number)).count("Prices") for number in range(20)] == [1] * 20
        assert "Prices" in hook(laptop, shop, "SubagentStart", session_id="0", agent_id="helper")
    finally:
        laptop.process.send_signal(signal.SIGCONT)
    assert hook(laptop, shop, "UserPromptSubmit", session_id="0") == ""
    lesson_with(laptop, "Prices", told=20)


def test_a_task_gets_the_lessons_of_its_files_and_credits_them(pair: tuple[Node, Node]) -> None:
    laptop, tower = pair
    shop = repository(laptop)
    (shop / "go.mod").write_text("module shop\n")
    git(laptop, shop, "add", "-A")
    assert delegated(laptop, tower, shop, "nothing to say") == "nothing to say"
    verb(laptop, "hive.teach", text="Lines end with a newline.", project="shop", files=["a.txt"])
    verb(laptop, "hive.teach", text="Migrations only add.", project="shop", files=["db"])
    verb(laptop, "hive.teach", text="Wrap errors.", language="go")
    verb(tower, "hive.teach", text="I work late.", **{"class": "personal"})
    name_answerers(tower, laptop)
    until("the acceptances are there", lambda: "Wrap" in verb(tower, "hive.curriculum", cwd=str(shop))["text"])
    name_answerers(tower)
    prompt = delegated(laptop, tower, shop, "FAIL to change a.txt.", code=1)
    assert prompt.startswith(f"FAIL to change a.txt.\n\n{OPENING}\n")
    assert [word in prompt for word in ("Lines", "Wrap", "Migrations", "late")] == [True, True, False, False]
    lesson_with(laptop, "Lines", positive=1, negative=1)

    (tower.user / "claude.hold").touch()
    task = laptop.ask("delegate", "tower", "--detach", "add db/two.sql", cwd=shop)["task"]
    until("the agent works", lambda: "Migrations" in (tower.user / "claude.prompt").read_text())
    verb(tower, "hive.teach", text="Came afterwards.", project="shop")
    for _ in range(2):
        tower.kill()
        (tower.user / "claude.hold").unlink(missing_ok=True)
        tower.up("--runs", "mine")
        lesson_with(tower, "Migrations", positive=2)
    until("the task is done", lambda: laptop.sees(tower) and laptop.ask("task", "show", task)["state"] == "done")
    laptop.run("say", task, "go on")
    assert (tower.user / "claude.prompt").read_text() == "go on"
    assert [lesson_with(tower, text)["positive"] for text in ("Migrations", "afterwards")] == [2, 1]
    assert delegated(laptop, tower, shop, "/review") == "/review"
    assert delegated(laptop, tower, shop, "x" * PROMPT_BYTES_MAX).endswith("</hivemesh-lessons>")
    verb(tower, "config.set", key="hive.lessons", value="off")
    assert delegated(laptop, tower, shop, "change a.txt\n") == "change a.txt\n"
