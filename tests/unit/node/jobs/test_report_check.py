"""The check of reports within an agent's turn objects only to what the job's home would refuse."""

import pytest

from node.base.messages.steps import StepSpec
from node.jobs.report_check import objections_to

CHANGE = b"""
[[task]]
id = "new"
owns = ["a.py"]
brief = "Use {{report.message}}."
how = { needs = ["merged"], replaces = "old", covers = ["R9"] }
"""
PLAN = b"decided = []\nout_of_scope = []\n" + CHANGE
TDD = {"tool_calls": 40, "names_test": True}
LEAD = ("decisions.json", "plan.toml")


@pytest.mark.parametrize(
    ("stage", "letters", "files", "terms", "words"),
    [
        ("write", ("done.json",), {}, {"tool_calls": 40}, "not written $HOME/done.json"),
        ("write", ("done.json",), {}, {}, ""),
        ("write", ("done.json",), {}, {"read_only": True}, ""),
        ("write", ("done.json",), {"done.json": b"{"}, {}, ""),
        ("test", ("done.json",), {"done.json": b'{"blocked": "size"}'}, {"tool_calls": 40}, "needs a 'text'"),
        ("review", ("verdict.json",), {}, {}, "not written $HOME/verdict.json"),
        ("agent", ("verdict.json",), {}, {}, ""),
        ("agent", ("verdict.json",), {"verdict.json": b"{}"}, {}, "'verdict' is missing"),
        ("plan", ("plan.toml",), {}, {}, "not written $HOME/plan.toml"),
        ("part", ("plan.toml",), {"plan.toml": PLAN}, {}, ""),
        ("plan", ("plan.toml",), {"plan.toml": CHANGE}, {}, "'decided' is missing"),
        ("plan", ("plan.toml",), {"plan.toml": PLAN + b'model = "opus"'}, {}, "plan.toml:9"),
        ("lead", LEAD, {}, {}, ""),
        ("lead", LEAD, {"plan.toml": CHANGE}, {}, ""),
        ("lead", LEAD, {"plan.toml": b""}, {}, ""),
        ("lead", LEAD, {"decisions.json": b'{"decisions": [{"do": "merge"}]}'}, {}, "is one of retry"),
        ("spec", ("document.md",), {}, {}, "not written $HOME/document.md"),
        ("profile", ("profile.toml",), {}, {}, ""),
        ("profile", ("profile.toml",), {"profile.toml": b"check ="}, {}, "not valid TOML"),
        ("write", ("done.json",), {"done.json": b'{"summary": "s", "tests": "t"}'}, TDD, '"test" is missing'),
        ("write", ("done.json",), {"done.json": b'{"summary": "s", "test": "t; true"}'}, TDD, "must name one test"),
        ("write", ("done.json",), {"done.json": b'{"summary": "s", "test": "t"}'}, TDD, ""),
        ("write", ("done.json",), {"done.json": b'{"blocked": "size", "text": "two parts"}'}, TDD, ""),
    ],
)
def test_an_agent_hears_only_certain_objections(stage, letters, files, terms, words):
    text = objections_to(StepSpec("job", action=f"job/one/{stage}/7", letters=letters, **terms), files)
    assert (words in text, bool(text)) == (True, bool(words)), text
