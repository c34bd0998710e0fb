"""A job gets past an old red test, a wrong brief and a missing file, and a person talks to it."""

from __future__ import annotations

import json
from contextlib import chdir

import pytest

from tests.fakes import models
from tests.fakes.agents import needs
from tests.fakes.screens import Terminal
from tests.process.jobs import PLANNER, REVIEWER, WRITER, done, letter, open_job_fleet, verdict
from tests.process.nodes import git, until

pytestmark = needs("bwrap")

LEAD = "You lead a job"
CHECK = "python3 -m unittest && test ! -e lint-error"
TESTS = """\
import os, unittest
class T(unittest.TestCase):
    def test_old(self):
        self.assertTrue(os.path.exists("two"))
    def test_routes(self):
        if os.path.exists("routes.py"):
            import routes
"""


def plan(*tasks: str) -> str:
    return letter("plan.toml", "decided = []\nout_of_scope = []\n" + "".join(tasks))


def task(name: str, *more: str, brief: str = "write it") -> str:
    return f'[[task]]\nid = "{name}"\nowns = {[f"{name}.py", *more]}\nbrief = "{brief}"\ntest = "check"\n'


def typed(fleet, *words: str, dialog: tuple[str, str] | None = None, code: int = 0) -> str:
    with Terminal(fleet.home.words(*words), fleet.home.environ, columns=80) as screen:
        if dialog:
            screen.until(dialog[0])
            screen.say(dialog[1])
        assert screen.end() == code, screen.text
        return screen.text


@pytest.fixture(scope="module")
def module_fleet(tmp_path_factory):
    with open_job_fleet(tmp_path_factory.mktemp("mistakes")) as fleet:
        yield fleet


@pytest.fixture
def fleet(module_fleet):
    module_fleet.forget()
    return module_fleet


def test_nothing_is_asked_after_the_plan_and_the_finished_job_takes_a_question(fleet):
    top = fleet.repository("app", {"test_app.py": TESTS, "models.py": "", ".gitignore": "__pycache__\n"})
    fleet.home.run("job", "profile", "edit", "check", CHECK, "--anyway", cwd=top)
    fleet.on(PLANNER).play(plan(task("plain"), task("routes"), task("column", brief="use the wrong column")))
    fleet.on(WRITER, "Your step: plain").play(f"WRITE plain.py pass\n{done()}")
    fleet.on(WRITER, "Your step: routes").play(
        f"WRITE routes.py from models import LIMIT\nWRITE models.py LIMIT = 5\n{done()}"
    )
    fleet.on(WRITER, "Your step: column").play(
        "HOLD column\n" + letter("done.json", {"blocked": "question", "text": "no such column"})
    )
    fleet.on(WRITER, "use the right column").play(f"WRITE column.py pass\n{done()}")
    fleet.on("You review the whole").play(verdict("approve"))
    fleet.on(LEAD).play(
        letter("plan.toml", task("routes", "models.py")),
        letter("plan.toml", task("column", brief="use the right column")),
    )
    job = fleet.home.ask("job", "start", "limit logins", "--budget-usd", "20", "--detach", cwd=top)["job"]
    assert fleet.wait(job)["failed_before"] == ["test_old (test_app.T.test_old)"]

    typed(fleet, "job", "approve", job, dialog=("[y/N/f]", "y\n"))
    until("the lead has added the file", lambda: fleet.show(job)["handled"], 120)
    fleet.release("column")
    shown = fleet.wait(job)
    assert shown["state"] == "ready", shown["log"]
    assert (len(fleet.prompts(WRITER)), len(fleet.prompts(REVIEWER))) == (4, 3)
    assert {"  test_old (test_app.T.test_old)", "  routes: models.py"} <= set(shown["cautions"])
    assert "test_old" in fleet.prompts(LEAD)[0].text

    fleet.on("You led a job").play("DO echo x > plain.py\n" + letter("plan.toml", task("more")) + "\nSAY It had to.")
    assert "It had to." in fleet.home.run("say", job, "why models.py?").out
    after = fleet.show(job)
    assert (after["state"], after["line"], len(after["steps"])) == ("ready", shown["line"], 3)
    assert after["cost_usd"] > shown["cost_usd"]
    screen = typed(fleet, "show", job)
    assert "tolerated  check" in screen
    assert "planned routes:" not in screen

    (top / "mine.txt").write_text("a commit meanwhile")
    git(fleet.home, top, "add", "mine.txt")
    git(fleet.home, top, "commit", "-qm", "mine")
    assert fleet.home.ask("job", "accept", job, cwd=top)["merge_checked"]
    assert "It had to." in fleet.home.ask("say", job, "and now?")["reply"]


def test_a_first_job_gets_its_red_check_and_an_answer_tolerates_it(fleet):
    top = fleet.repository("first", {"test_app.py": TESTS, ".gitignore": "__pycache__\n"})
    named = letter("profile.toml", 'check = "python3 -m unittest"')
    fleet.on("Find out how this repository is tested").play(named, named)
    found = fleet.call("profile.detect", cwd=str(top))
    assert (found["state"], found["why"]) == ("proposed", "the check failed on laptop")
    fleet.home.run("job", "profile", "use", cwd=top)
    fleet.on(PLANNER).play(plan(task("a"), task("b")))
    fleet.on(WRITER, "Your step: a").play(f"WRITE a.py pass\n{done()}")
    fleet.on(WRITER, "Your step: b").play(f"WRITE b.py pass\n{done()}")
    fleet.on("You review the whole").play(verdict("approve"))
    job = fleet.home.ask("job", "start", "write a and b", "--detach", cwd=top)["job"]
    (item,) = fleet.wait(job)["inbox"]

    assert fleet.show(job)["cautions"] == []

    fleet.home.run("say", f"{job}/b", "leave out the docstring")
    fleet.home.run("inbox", "answer", item, "tolerate")
    assert "  test_old (test_app.T.test_old)" in fleet.wait(job, "ready")["cautions"]
    assert "leave out the docstring" in fleet.prompts("You review the whole")[0].text


def test_a_plan_is_offered_to_run_and_a_message_waits_for_the_lead(fleet):
    top = fleet.repository("plans", {"name.txt": "plans"})
    fleet.home.run("job", "profile", "edit", "check", "true", "--anyway", cwd=top)
    fleet.on(PLANNER).play(plan(task("a"), task("b")))
    planned = fleet.home.ask("job", "start", "write a and b", "--plan-only", "--detach", cwd=top)["job"]
    fleet.wait(planned, "ready")
    assert "a job has finished its plan" in typed(fleet, "inbox")
    with chdir(top):
        assert "approve the plan (2 steps)" in typed(
            fleet, "job", "accept", planned, dialog=("Run the plan?", "\n"), code=5
        )

    job = fleet.call("job.list")["jobs"][0]["job"]
    fleet.on(WRITER).play("HOLD writers")
    fleet.on(LEAD).play("SAY Both are being written.")
    fleet.home.run("job", "approve", job)
    fleet.home.run("job", "cancel", f"{job}/b")
    assert "Both are being written." in typed(fleet, "say", job, "how is it going?")
    fleet.home.run("job", "cancel", job)


@needs("codex")
def test_words_reach_codex_on_the_jobs_own_machine(tmp_path):
    with open_job_fleet(tmp_path, agents=("codex",), real=True) as fleet:
        fleet.on(WRITER).play("HOLD thinking\nWRITE c.txt c\nWRITE e.txt e")
        job = fleet.start('[[task]]\nname = "a"\nprompt = "write files"\n')
        until("the model thinks", lambda: "thinking" in fleet.holding, 180)

        assert fleet.home.ask("say", f"{job}/a", "do not write c.txt")["at_next_call"]
        fleet.release("thinking")
        line = fleet.wait(job, "ready")["line"]

        assert git(fleet.home, fleet.shop, "ls-tree", "--name-only", line).split() == ["a.txt", "e.txt"]
        (turn,) = fleet.prompts(WRITER)
        assert "do not write c.txt" in turn.results[0]


@needs("claude")
def test_words_reach_claude_code_on_another_machine_before_any_call_of_its_next_reply(tmp_path, monkeypatch):
    def with_second_call(body, hold):
        """Make the reply that writes c.txt write d.txt too."""
        events = plain(body, hold)
        if "c.txt" in events[2]["delta"].get("partial_json", ""):
            second = json.dumps(events[1:4]).replace("c.txt", "d.txt").replace("toolu_", "toolu_2")
            events[4:4] = json.loads(second.replace('"index": 0', '"index": 1'))
        return events

    plain = models._messages
    monkeypatch.setattr(models, "_messages", with_second_call)
    with open_job_fleet(tmp_path, 2, agents=("claude",), real=True) as fleet:
        # The stand-in plays one step for each result, so the second call uses up the step `true`.
        fleet.on(WRITER).play("WRITE b.txt b\nHOLD thinking\nWRITE c.txt c\nDO true\nWRITE e.txt e")
        job = fleet.start('[[task]]\nname = "a"\nprompt = "write files"\non = "mini"\n')
        until("the model thinks", lambda: "thinking" in fleet.holding, 180)

        assert "before its next tool call" in fleet.home.run("say", f"{job}/a", "do not write c.txt").err
        fleet.release("thinking")
        line = fleet.wait(job, "ready")["line"]

        assert git(fleet.home, fleet.shop, "ls-tree", "--name-only", line).split() == ["a.txt", "b.txt", "e.txt"]
        (turn,) = fleet.prompts(WRITER)
        assert ["do not write c.txt" in result for result in turn.results] == [False, True, True, False]
