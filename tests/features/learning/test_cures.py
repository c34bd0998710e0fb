"""A repeated failure becomes a proposal, and after a yes its cure is told at the call, on two machines."""

from __future__ import annotations

import time
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.cli.client import NodeError
from node.learning.prompts.lesson_use import RETIRING_SESSIONS
from tests.features.fleet import open_fleet
from tests.process.lessons import curriculum, hook, lesson_with, wait_for_trigger
from tests.process.nodes import Node, git, repository, until
from tests.process.prompts import answer, name_answerers, verb
from tests.support.fakes.learner import run
from tests.support.fakes.transcripts import Claude

ERROR = "unknown flag: --stat"


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[list[Node]]:
    with open_fleet(tmp_path) as fleet:
        name_answerers(fleet.nodes[1], fleet.nodes[0])
        yield fleet.nodes


def clone(node: Node) -> Path:
    """Make a machine's clone; a lesson does not reach another repository of the same name."""
    shop = repository(node)
    git(node, shop, "remote", "add", "origin", "https://example.com/ana/shop")
    return shop


def proposed(laptop: Node, mini: Node, sessions: int = 2) -> dict[str, Any]:
    """Let sessions of the laptop fail; returns the proposal as the other machine lists it."""
    shop = clone(laptop)
    for number in range(sessions):
        made = Claude(str(uuid.uuid4()), str(shop), at_ms=int(time.time() * 1000) - 600_000 + number)
        made.prompt()
        run(run(made, "gh pr diff --stat", ERROR), "gh pr diff --name-only").write(laptop.user / ".claude")
    verb(laptop, "hive.learn")
    return until("it is proposed", lambda: [one for one in verb(mini, "inbox") if one["complete"]])[0]


def call(node: Node, cwd: Path, session: str, command: str = "gh pr diff 7 --stat", error: str = ERROR) -> list[str]:
    """Return what an agent is told before and after a call."""
    fields = {
        "session_id": session,
        "tool_use_id": str(uuid.uuid4()),
        "tool_name": "Bash",
        "tool_input": {"command": command},
    }
    return [hook(node, cwd, "PreToolUse", **fields), hook(node, cwd, "PostToolUse", tool_response=error, **fields)]


def test_one_yes_has_the_cure_told_once_on_all_machines_until_it_proves_useless(pair: list[Node]) -> None:
    laptop, mini = pair
    item, shop = proposed(laptop, mini), clone(mini)
    assert all(
        text in item["command"] for text in ("Seen in 2 sessions", f"output: {ERROR}", "then: gh pr diff --name-only")
    )
    assert [*call(mini, shop, "early"), curriculum(mini, "shop"), curriculum(laptop, "shop")] == [""] * 4
    with pytest.raises(NodeError, match="answer"):
        answer(mini, item, "allow")
    name_answerers(laptop, mini)
    answer(mini, item, "allow")
    wait_for_trigger(mini, ERROR)
    assert call(mini, shop, "0", "gh pr diff", "fine") == call(mini, mini.user, "other project") == ["", ""]
    for session in range(RETIRING_SESSIONS):
        before, after = call(mini, shop, str(session))
        assert ("--name-only` worked" in before, after) == (True, "")
        row = lesson_with(mini, "worked in place", told=session + 1, failed_again=session, in_use=True)
        assert call(mini, shop, str(session)) == ["", ""]
    lesson_with(mini, "worked in place", retired=True, in_use=False)
    assert call(mini, shop, "late") == ["", ""]
    for words in (("list",), ("show", row["lesson"])):
        assert all(text in mini.run("lesson", *words).out for text in ("retired", "told 3 times, failed again 3 times"))
    mini.run("lesson", "accept", row["lesson"], "--yes")
    wait_for_trigger(mini, ERROR)
    mini.run("lesson", "remove", row["lesson"], "--yes")
    assert not (mini.home / "gate/triggers.json").exists()


def test_a_cure_reaches_a_clone_with_another_name_and_counts_once_for_a_session(pair: list[Node]) -> None:
    laptop, mini = pair
    answer(laptop, proposed(laptop, mini, sessions=3), "allow")
    assert "error loop" not in laptop.run("rule", "suggest").out
    clone, other = repository(mini, "shop-copy"), repository(mini, "blog")
    git(mini, clone, "remote", "add", "origin", "git@example.com:ana/shop.git")
    git(mini, other, "remote", "add", "origin", "git@example.com:ana/blog.git")
    wait_for_trigger(mini, ERROR)
    until("the clone gets it", lambda: "worked in place" in hook(mini, clone, "SessionStart", session_id="one"))
    assert "worked in place" in call(mini, clone, "one")[0]
    assert call(mini, other, "two") == ["", ""]
    lesson_with(mini, "worked in place", told=1, failed_again=1)


def test_an_edit_keeps_the_trigger_and_rejects_the_first_text_everywhere(pair: list[Node]) -> None:
    laptop, mini = pair
    item = proposed(laptop, mini)
    for words in ("yes", "edit"):
        with pytest.raises(NodeError, match="new text"):
            answer(laptop, item, words)
    answer(laptop, item, "List the files by name.")
    lesson_with(mini, f'When `gh pr diff --stat` fails with "{ERROR}": List the files by name.', in_use=True)
    first = lesson_with(mini, "worked in place", state="contested")
    assert "worked in place" not in curriculum(mini, "shop") + curriculum(laptop, "shop")
    until("nothing waits", lambda: verb(laptop, "inbox") == verb(mini, "inbox") == [])
    laptop.run("lesson", "accept", first["lesson"], "--yes")
    lesson_with(mini, "worked in place", in_use=True)


def test_an_error_alone_triggers_after_the_call_and_again_after_a_compaction(pair: list[Node]) -> None:
    laptop, _ = pair
    laptop.run("lesson", "add", f'When a call fails with "{ERROR}": leave it out.')
    wait_for_trigger(laptop, ERROR)
    for _ in range(2):
        assert ["leave it out" in text for text in call(laptop, laptop.user, "s")] == [False, True]
        assert call(laptop, laptop.user, "s", "cat NOTES.md") == ["", ""]
        hook(laptop, laptop.user, "PostCompact", session_id="s")
    lesson_with(laptop, "leave it out", told=2, failed_again=0)
    verb(laptop, "config.set", key="hive.lessons", value="off")
    assert call(laptop, laptop.user, "new") == ["", ""]
