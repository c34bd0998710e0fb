"""A real project gets a feature by ``job start``, with Claude Code and Codex themselves on three machines.

The project is jpvanhal/inflection (MIT). HIVEMESH_INFLECTION names a clone of it, or its address.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys

import pytest

from tests.process import jobs
from tests.process.jobs import PLANNER, REVIEWER, WRITER, letter, open_job_fleet, verdict
from tests.process.nodes import git, until
from tests.support.fakes.agents import PLACES, needs

SOURCE = os.environ.get("HIVEMESH_INFLECTION", "")
COMMIT = "88eefaacf7d0caaa701af7c8ab2d0ab3f17086f1"
LONG_S = 900

pytestmark = [
    needs("claude", "codex", "bwrap"),
    pytest.mark.skipif(
        not SOURCE, reason="set HIVEMESH_INFLECTION to a clone of github.com/jpvanhal/inflection, or to its address"
    ),
]

GOAL = "Add helpers that put lists and counts into words."
PLAN = """
decided = ["lists have a comma before 'and'"]
out_of_scope = ["other languages than English"]
requirement = [
  { id = "R1", text = "to_sentence(['a', 'b', 'c']) is 'a, b, and c'" },
  { id = "R2", text = "count_of(2, 'person') is '2 people'" },
  { id = "R3", text = "both are documented" },
]
[[task]]
id = "sentence"
owns = ["inflection/sentence.py", "test_sentence.py"]
brief = "Add to_sentence(words) in inflection/sentence.py."
how = { size = "S", test = "tdd", covers = ["R1"] }
[[task]]
id = "count"
owns = ["inflection/count.py", "test_count.py"]
brief = "Add count_of(number, noun) in inflection/count.py."
how = { size = "S", test = "tdd", covers = ["R2"] }
[[task]]
id = "docs"
owns = ["docs/index.rst"]
brief = "List both functions in docs/index.rst."
how = { size = "S", test = "check", needs = ["sentence", "count"], covers = ["R3"] }
"""
SENTENCE = '''def to_sentence(words):
    """
    >>> to_sentence(["tea", "milk"])
    '%s'
    """
    if len(words) < 3:
        return " and ".join(words)
    return ", ".join(words[:-1]) + ", and " + words[-1]'''
SENTENCE_TEST = """from inflection.sentence import to_sentence


def test_three_words():
    assert to_sentence(["a", "b", "c"]) == "a, b, and c"
"""
COUNT = """from inflection import pluralize


def count_of(number, noun):
    return "{} {}".format(number, %s)"""
COUNT_TEST = """from inflection.count import count_of


def test_two_people():
    assert count_of(2, "person") == "2 people"
"""
FLAKY_TEST = """import urllib.request


def test_service_answers():
    assert urllib.request.urlopen("http://%s/count/service").read() != b"1000"
"""
FINDING = "count_of(1, 'person') gives '1 people'"


def write(path: str, text: str) -> str:
    return f"WRITE {path} " + text.strip("\n").replace("\n", "\\n")


def report(test: str) -> str:
    """Write the step that names a test and the one commit that the agent has made."""
    return (
        f"""DO printf '{{"summary": "done", "test": "{test}", "red": """
        f""""%s"}}' "$(git log -1 --format=%H --grep='^Add a test')" > "$HOME/done.json\""""
    )


def test_a_real_project_gets_a_feature_from_three_machines(tmp_path, monkeypatch):
    monkeypatch.setattr(jobs, "PLACES", f"{sys.prefix}/bin:{PLACES}")
    toolchain = f"tasks.sandbox_read = {json.dumps([sys.prefix, sys.base_prefix])}"
    with open_job_fleet(tmp_path, nodes=3, real=True, slots=1, settings=toolchain) as fleet:
        home, mini, _ = fleet.nodes
        top = home.user / "inflection"
        git(home, home.user, "clone", "-q", SOURCE, str(top))
        git(home, top, "checkout", "-q", "-B", "main", COMMIT)
        (top / "test_service.py").write_text(FLAKY_TEST % fleet.models.address)
        git(home, top, "add", "-A")
        git(home, top, "commit", "-q", "-m", "Test the service")
        head = git(home, top, "rev-parse", "HEAD")
        with (top / "README.rst").open("a") as readme:
            readme.write("\nA line that is not committed.\n")

        fleet.on(PLANNER).play("DO grep -n '^def ' inflection/__init__.py\n" + letter("plan.toml", PLAN))
        first = [
            write("test_sentence.py", SENTENCE_TEST),
            "COMMIT Add a test",
            "HOLD sentence",
            write("inflection/sentence.py", SENTENCE % "tea, milk"),
        ]
        named = report("test_sentence.py::test_three_words")
        fleet.on(WRITER, "## Your step: sentence").play(
            "\n".join([*first, named]), "\n".join([write("inflection/sentence.py", SENTENCE % "tea and milk"), named])
        )
        first = [
            write("test_count.py", COUNT_TEST),
            "COMMIT Add a test",
            "HOLD count",
            write("inflection/count.py", COUNT % "pluralize(noun)"),
        ]
        named = report("test_count.py::test_two_people")
        second = write("inflection/count.py", COUNT % "noun if number == 1 else pluralize(noun)")
        fleet.on(WRITER, "## Your step: count").play("\n".join([*first, named]), "\n".join([second, named]))
        lines = "\\n.. autofunction:: inflection.sentence.to_sentence\\n.. autofunction:: inflection.count.count_of\\n"
        fleet.on(WRITER, "## Your step: docs").play(f"HOLD docs\nDO printf '{lines}' >> docs/index.rst\n" + jobs.done())
        fleet.on(REVIEWER, "step count:").play(verdict("changes", FINDING), verdict("approve"))

        started = home.ask("job", "start", GOAL, "--detach", cwd=top)
        job = started["job"]
        assert started["state"] == "waiting"
        until("the search for a profile has ended", lambda: home.ask("inbox"), LONG_S)
        assert home.ask("job", "profile", "show", cwd=top)["state"] == "proposed"
        assert not fleet.prompts()
        home.ask("job", "profile", "use", cwd=top)

        until("the plan waits", lambda: fleet.show(job)["gate"], LONG_S)
        (item,) = until(
            "mini has the gate", lambda: [one for one in mini.ask("inbox") if one["kind"] == "gate"], LONG_S
        )
        assert "def pluralize" in fleet.prompts(PLANNER)[0].results[0]
        assert not fleet.prompts(WRITER)
        mini.ask("allow", item["id"])

        until("two steps run at once", lambda: {"sentence", "count"} <= fleet.holding, LONG_S)
        assert len({step["node"] for step in fleet.show(job)["steps"] if step["state"] == "running"}) == 2
        fleet.release("sentence")
        fleet.release("count")
        until(
            "the last step runs",
            lambda: (
                "docs" in fleet.holding or (fleet.show(job)["inbox"] and pytest.fail(home.run("job", "show", job).out))
            ),
            LONG_S,
        )
        fleet.models.counts["service"] = 999
        fleet.release("docs")
        shown = fleet.wait(job, time_s=LONG_S)
        assert shown["state"] == "ready", home.run("job", "show", job).out

        steps = {step["step"]: step for step in shown["steps"]}
        failed = {
            name: [check["kind"] for check in step["checks"] if check["verdict"] == "fail"]
            for name, step in steps.items()
        }
        assert failed == {"sentence": ["check"], "count": ["review"], "docs": []}
        assert [step["attempt"] for step in steps.values()] == [2, 2, 1]
        assert steps["docs"]["flaky"]
        assert "tea, milk" in fleet.prompts(WRITER, "## Your step: sentence")[-1].text
        assert FINDING in fleet.prompts(WRITER, "## Your step: count")[-1].text
        for name, step in steps.items():
            assert {turn.agent for turn in fleet.prompts(REVIEWER, f"step {name}:")} == {"claude", "codex"} - {
                step["agent"]
            }
        assert git(home, top, "rev-parse", "HEAD") == head
        assert git(home, top, "status", "--porcelain").split() == ["M", "README.rst"]

        (top / "notes.txt").write_text("mine\n")
        home.run("job", "accept", job, cwd=top)
        assert fleet.show(job)["state"] == "accepted"
        assert git(home, top, "status", "--porcelain").split() == ["M", "README.rst", "??", "notes.txt"]
        changed = git(home, top, "diff", "--name-only", head.strip(), "HEAD").split()
        assert changed == [
            "docs/index.rst",
            "inflection/count.py",
            "inflection/sentence.py",
            "test_count.py",
            "test_sentence.py",
        ]
        assert "A line that is not committed." in (top / "README.rst").read_text()
        ran = subprocess.run(
            [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--ignore", "test_service.py"],
            cwd=top,
            capture_output=True,
            text=True,
        )
        assert ran.returncode == 0, ran.stdout
