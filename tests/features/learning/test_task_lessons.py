"""Lessons in the prompts of tasks, and what their ends teach; the agent is a script that keeps its prompt."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from node.base.messages.prompt import PROMPT_BYTES_MAX
from tests.features.fleet import open_network
from tests.process.lessons import OPENING, lesson_with
from tests.process.nodes import Network, Node, git, repository, until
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


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node]]:
    with open_network(tmp_path_factory.mktemp("lessons")) as network:
        laptop, tower = network.node("laptop").up(), worker(network, "tower").up("--runs", "mine")
        network.pair(laptop, tower)
        yield laptop, tower


def counts(node: Node, project: str, category: str) -> dict[str, tuple[int, int]]:
    rows = (row for row in verb(node, "hive.lessons", category=category) if row["scope"] == f"project:{project}")
    return {row["pattern"]: (row["positive"], row["negative"]) for row in rows}


def restart(node: Node, *options: str) -> None:
    node.end()
    node.up(*options, listen=node.facts["listen"][0])
    others = [other for other in node.network.nodes if other is not node]
    until("it is linked again", lambda: node.sees(*others) and all(other.sees(node) for other in others))


def test_a_task_gets_the_lessons_of_its_files_and_language_and_its_failure_counts(pair: tuple[Node, Node]) -> None:
    laptop, tower = pair
    shop = repository(laptop)
    (shop / "go.mod").write_text("module shop\n")
    git(laptop, shop, "add", "-A")
    verb(laptop, "lesson.add", text="Lines end with a newline.", project="shop", files=["a.txt"])
    verb(laptop, "lesson.add", text="Schemas only grow.", project="shop", files=["db"])
    verb(laptop, "lesson.add", text="Wrap errors.", language="go")
    verb(tower, "lesson.add", text="I work late.", **{"class": "personal"})
    name_answerers(tower, laptop)
    until("the acceptances are there", lambda: "Wrap" in verb(tower, "lesson.list.prompt", cwd=str(shop))["text"])
    name_answerers(tower)
    prompt = delegated(laptop, tower, shop, "FAIL to change a.txt.", code=1)
    assert prompt.startswith(f"FAIL to change a.txt.\n\n{OPENING}\n")
    assert [word in prompt for word in ("Lines", "Wrap", "Schemas", "late")] == [True, True, False, False]
    lesson_with(laptop, "Lines", positive=1, negative=1)


def test_a_task_that_outlasts_its_node_credits_only_the_lessons_that_it_got(pair: tuple[Node, Node]) -> None:
    laptop, tower = pair
    verb(tower, "lesson.add", text="Migrations only add.", project="mill")
    (hold := tower.user / "claude.hold").touch()
    (prompt := tower.user / "claude.prompt").write_text("")
    laptop.run("delegate", "tower", "--agent", "claude", "--detach", "migrate", cwd=repository(laptop, "mill"))
    until("the agent works", lambda: "Migrations" in prompt.read_text())
    verb(tower, "lesson.add", text="Came afterwards.", project="mill")
    restart(tower, "--runs", "mine")
    hold.unlink()
    lesson_with(tower, "Migrations", positive=2)
    until("the agent is credited", lambda: counts(laptop, "mill", "accuracy") == {"claude": (1, 0)})
    for node in pair:
        restart(node, "--runs", "mine")
    assert [lesson_with(tower, text)["positive"] for text in ("Migrations", "afterwards")] == [2, 1]
    assert counts(laptop, "mill", "accuracy") == {"claude": (1, 0)}


def test_lessons_fit_behind_the_longest_prompt_and_never_follow_a_slash_command(pair: tuple[Node, Node]) -> None:
    laptop, tower = pair
    blog = repository(laptop, "blog")
    verb(tower, "lesson.add", text="Posts have a date.", project="blog")
    assert delegated(laptop, tower, blog, "/review") == "/review"
    assert delegated(laptop, tower, blog, "x" * PROMPT_BYTES_MAX).endswith("</hivemesh-lessons>")


def test_a_task_gets_no_lessons_where_they_are_off(pair: tuple[Node, Node]) -> None:
    laptop, tower = pair
    verb(tower, "lesson.add", text="Pages have a title.", project="site")
    verb(tower, "config.set", key="hive.lessons", value="off")
    try:
        assert delegated(laptop, tower, repository(laptop, "site"), "change a.txt\n") == "change a.txt\n"
    finally:
        tower.run("config", "unset", "hive.lessons")


def test_a_test_that_fails_in_two_runs_is_a_known_failure_on_both_machines(pair: tuple[Node, Node]) -> None:
    laptop, _ = pair
    cart = repository(laptop, "cart")
    for code in (1, 1, 0):
        (cart / "test.sh").write_text(f'echo "FAILED $PWD/a.py::test_b"; exit {code}\n')
        laptop.run("run", "tower", "--", "sh", "test.sh", cwd=cart, code=code)
    until("both know", lambda: all(counts(node, "cart", "failure") == {"a.py::test_b": (2, 1)} for node in pair))
