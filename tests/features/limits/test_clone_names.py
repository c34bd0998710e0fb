"""Rules, limits and holds for a project also bind a clone of its repository that has another name."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from node.base.projects.clones import read_clones
from tests.features.fleet import open_fleet
from tests.features.sessions.test_projects import clone, make
from tests.process.coordination import Fleet, Session, operate
from tests.process.nodes import Node, until


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("clones")) as opened:
        yield opened


def verdict(session: Session, command: str) -> str | None:
    reply = session.hook("PreToolUse", tool_name="Bash", tool_input={"command": command})
    return reply.get("hookSpecificOutput", {}).get("permissionDecision")


def health(node: Node, session: Session) -> set[str]:
    return {word for row in operate(node, "fleet") if row["session"] == session.id for word in row["health"]}


def test_a_limit_follows_the_repository(fleet: Fleet):
    laptop, mini = fleet.nodes
    costly = make(laptop, "costly")
    laptop.run("rule", "add", "--everywhere", "limit tokens=50000 per=project project=costly then=pause", cwd=costly)
    bound, free = (fleet.session(mini, top) for top in (clone(mini, costly, "costly-main"), make(mini, "blog")))
    assert verdict(bound, "ls") is None
    for session in (bound, free):
        session.transcript.reply(usage={"input_tokens": 60_000, "output_tokens": 1})
        session.save()
    assert (verdict(bound, "ls"), verdict(free, "ls")) == ("deny", None)
    until("the list says why", lambda: {"paused", "at_limit"} <= health(laptop, bound))
    assert "paused" not in health(mini, free)


def test_a_hold_follows_the_repository(fleet: Fleet):
    laptop, mini = fleet.nodes
    held = make(laptop, "held")
    laptop.run("fleet", "hold", "--project", "held", cwd=held)
    until("mini knows it", lambda: read_clones(f"{mini.home}/gate").repositories("held"))
    task = mini.ask("run", "--detach", "laptop", "--", "true", cwd=clone(mini, held, "held-main"))["task"]
    until("it waits", lambda: operate(mini, "task", task=task)["reason"] == "hold")
    mini.run("task", "cancel", task)


def test_a_when_line_follows_the_repository(fleet: Fleet):
    laptop, mini = fleet.nodes
    watched = make(laptop, "watched")
    laptop.run("rule", "add", "--everywhere", "when status=working project=watched then=pause", cwd=watched)
    busy = fleet.session(mini, clone(mini, watched, "watched-main"))
    busy.prompt("work")
    until("the clone is paused", lambda: "paused" in health(mini, busy))


def test_a_denial_follows_the_repository_also_without_the_node_and_a_permission_does_not(fleet: Fleet, tmp_path: Path):
    laptop, mini = fleet.nodes
    shop, line = make(laptop, "shop"), 'deny project=shop command="touch *"'
    assert "no repository named shop" in laptop.run("rule", "add", "--everywhere", line, cwd=tmp_path).err
    assert "no repository" not in laptop.run("rule", "add", "--everywhere", line, cwd=shop).err
    mini.run("rule", "add", 'allow project=shop command="mkdir x"')
    bound, free = (fleet.session(mini, top) for top in (clone(mini, shop, "shop-main"), make(mini, "news")))
    until("the clone is bound", lambda: verdict(bound, "touch x") == "deny")
    assert (verdict(free, "touch x"), verdict(bound, "mkdir x")) == (None, None)
    mini.end()
    assert verdict(bound, "touch x") == "deny"
