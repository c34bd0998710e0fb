"""Messages of the ``lesson`` commands about proposals and projects."""

from pathlib import Path

import pytest

from node.cli.console import Console
from tests.features.fleet import open_fleet, open_network
from tests.features.learning.test_cures import ERROR, proposed
from tests.process.lessons import lesson_with
from tests.process.nodes import repository
from tests.process.prompts import answer
from tests.support.fakes.commands import call_here


def test_a_proposal_is_shown_text_first_until_replaced(tmp_path: Path) -> None:
    with open_fleet(tmp_path) as fleet:
        laptop, mini = fleet.nodes
        item = proposed(laptop, mini)
        assert "1 proposed lesson; see" in laptop.run("lesson", "add").err
        out = laptop.run("lesson", "show", lesson_with(laptop, "worked in place")["lesson"]).out
        assert out.index("text of") < out.index(f"\n  output: {ERROR}\n") < out.lower().index("decay")
        answer(laptop, item, "List the files by name.")
        for node, state in ((laptop, "muted"), (mini, "contested")):
            first = lesson_with(node, "worked in place", state=state)["lesson"]
            lists = (node.run("lesson", "list", *words).out for words in ((), ("--all",), ("--state", state)))
            assert [first in out for out in lists] == [False, True, True]
        assert "proposed" not in laptop.run("lesson", "add").err


def test_a_lesson_in_a_project_is_for_that_one_unless_you_widen_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with open_network(tmp_path) as network:
        laptop = network.node("laptop").up()
        monkeypatch.chdir(repository(laptop, "shop"))
        for options, scope in (((), "project:shop"), (("--yes",), "project:shop"), (("--all-projects",), "global")):
            assert f"lesson ({scope})" in call_here(laptop.home, "lesson", "add", "Use tabs.", *options).out
        assert "warning" not in laptop.run("lesson", "add", "Use tabs.", "--project", "shop").err
        assert "project shpo" in laptop.run("lesson", "add", "Use tabs.", "--project", "shpo").err
        monkeypatch.setattr(Console, "may_ask", lambda _: True)
        for line, scope in (("\n", "project:shop"), ("n\n", "global")):
            monkeypatch.setattr(Console, "read_answer", lambda *_, line=line: line)
            assert f"lesson ({scope})" in call_here(laptop.home, "lesson", "add", "Use tabs.").out


def test_counts_of_calls_are_not_listed_as_lessons(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    count = {"category": "permission", "stance": "approve", "tool": "Bash", "text": "", "score": 0.5, "owners": ["ana"]}
    count |= {"scope": "project:shop", "lesson": "abcd2345", "positive": 2, "negative": 0}
    rows = [count | {"state": "contested", "pattern": "make a"}, count | {"state": "mine", "pattern": "make b"}]
    monkeypatch.setattr(Console, "call", lambda *_: rows)
    (tmp_path / "identity").mkdir()
    listed = call_here(tmp_path, "lesson", "list")
    assert (listed.out.startswith("rules for calls:\n"), "make a" in listed.out) == (True, False)
    assert "left out: 1 count" in listed.err
    assert "make a" in call_here(tmp_path, "lesson", "list", "--all").out
