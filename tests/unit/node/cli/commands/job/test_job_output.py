"""The output, questions and exit codes of the commands of jobs, for a given reply of the node."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.cli.commands.job.follow import report_end
from node.cli.commands.job.orders import _note_waiting_words
from node.cli.commands.job.start import offer_last_passed, offer_proposal
from node.jobs.plan.plan import Plan, StepPlan, Verifier
from tests.sim.jobs import World
from tests.support.fakes.commands import Ran, call_here
from tests.support.fakes.daemon import FakeDaemon

ID = "j" * 26
PLAN = Plan((StepPlan("a", run="make", verify=(Verifier("run", "make test"),)),))
LINK = "https://forge.localhost/ana/shop/pull/1"
PASSED = {"on": ["laptop"], "failed_on": [], "not_run_on": [], "seconds": 0}


def finished(**fields: object) -> dict[str, Any]:
    """Return the row of a job that is ready."""
    more = {"job": ID, "name": "laptop", "created": "2026-01-01T00:00:00Z", "needs_person": False}
    return World(PLAN).run().json() | more | fields


def call(folder: Path, script: dict[str, object], *words: str) -> Ran:
    """Run a command against a node with these replies; runs of white space in what it says become one space."""
    with FakeDaemon(find_home(str(folder), {}), script):
        ran = call_here(folder, *words)
    return Ran(ran.code, " ".join(ran.out.split()), " ".join(ran.err.split()))


def lacking(text: str, *wanted: str) -> list[str]:
    return [words for words in wanted if words not in text]


def test_a_stuck_job_is_not_called_ready(tmp_path):
    job = finished(stuck="its CI is red", inbox=["i" * 26])
    listed = call(tmp_path, {"job.list": {"jobs": [job], "unreachable": []}}, "job", "list")
    assert ("stuck" in listed.out, "ready" in listed.out) == (True, False)
    assert "1 job with a question for you" in listed.err
    shown = call(tmp_path, {"job.show": job | {"inbox": []}}, "job", "show", ID)
    assert "state stuck: its CI is red" in shown.out


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"cost_usd": 1, "fixes_usd": 0.5}, "$1.00 and $0.50 for fixes"),
        ({"cost_usd": 1, "budget_usd": 5, "lost_usd": 2.5}, "$1.00 of $5.00 and $2.50 held for lost tasks"),
        ({"fix_answers": ["> Because it is short."]}, "> Because it is short."),
        ({"base": {"branch": "main", "moved": True}}, "the branch has moved since"),
        ({"planned": True, "text": "greet"}, "goal greet"),
        ({"handled": [{"what": "added models.py", "why": "a needs it"}]}, "added models.py: a needs it"),
    ],
)
def test_a_job_is_shown_with_all_its_costs_and_what_happened_around_it(tmp_path, fields, words):
    assert words in call(tmp_path, {"job.show": finished(**fields)}, "job", "show", ID).out


def test_a_tolerated_check_is_not_shown_as_a_pass(tmp_path):
    job = finished()
    job["steps"][0]["checks"][0]["tolerated"] = True
    assert "tolerated run: make test" in call(tmp_path, {"job.show": job}, "job", "show", ID).out


def test_a_document_of_a_job_is_printed_as_it_is(tmp_path):
    script = {"job.show": {"text": 'goal = "greet"\n', "version": 1, "findings": []}}
    assert call(tmp_path, script, "job", "show", ID, "--document", "plan") == (0, 'goal = "greet"', "")


def test_an_accept_says_what_git_commit_would_have_done_and_what_comes_next(tmp_path):
    accepted = {
        "job": ID,
        "state": "accepted",
        "branch": "topic",
        "commit": "c" * 40,
        "top": None,
        "files": [{"path": "Makefile", "change": "A"}],
        "runs_later": ["Makefile"],
        "uncommitted": [],
        "next": ["git push -u origin topic"],
        "skipped_hooks": ["pre-commit"],
        "unsigned": True,
    }
    ran = call(tmp_path, {"job.accept": accepted}, "job", "accept", ID, "--into", "topic")
    assert (ran.code, ran.out) == (0, "accepted: 1 file into topic, commit cccccccccccc git push -u origin topic")
    warnings = ("changed files later: Makefile", "did not run: pre-commit", "not signed", "no work tree was changed")
    assert lacking(ran.err, *warnings) == []


@pytest.mark.parametrize(("verb", "operation", "code"), [("list", "job.pr.list", 0), ("open", "job.pr.open", 1)])
def test_a_look_at_the_forge_that_failed_is_told_and_fails_a_command_that_was_to_push(tmp_path, verb, operation, code):
    found = {"job": ID, "state": "ready", "repository": LINK, "prs": [], "watched": False}
    ran = call(tmp_path, {operation: found | {"trouble": "status 401", "inbox": "i" * 26}}, "job", "pr", verb, ID)
    assert ran.code == code
    assert lacking(ran.err, "the last look failed: status 401", "inbox show iiiiiiiiiiii", "not watched") == []


def test_a_summary_that_set_no_commit_status_says_why(tmp_path):
    script = {"job.pr.comment": {"statuses": [{"url": LINK, "commit": "c" * 40, "state": None, "text": "other files"}]}}
    assert call(tmp_path, script, "job", "pr", "comment", ID) == (0, LINK, "no commit status: other files")
    ran = call(tmp_path, script, "--json", "job", "pr", "comment", ID)
    assert (json.loads(ran.out), ran.err) == (script["job.pr.comment"], "")


class Asking:
    """A console whose person gives one answer, in front of a node with one profile."""

    def __init__(self, profile: dict[str, object], *, says_yes: bool) -> None:
        self.profile, self.says_yes = profile, says_yes
        self.said, self.calls = list[str](), list[tuple[str, dict[str, object]]]()
        self.show_event, self.as_json, self.quiet, self.advice = None, False, True, str

    def call(self, operation: str, args: dict[str, object], **_: object) -> dict[str, object]:
        self.calls.append((operation, args))
        return self.profile

    def warn(self, line: str, **_: object) -> None:
        self.said.append(line)

    note = warn

    def ask(self, question: str, **_: object) -> bool:
        self.said.append(question)
        return self.says_yes


@pytest.mark.parametrize("says_yes", [False, True])
def test_a_first_job_shows_each_command_of_a_proposal_and_uses_that_very_proposal_only_after_a_yes(says_yes):
    values = {"setup": "make deps", "test_one": "sh {test}", "affected": "", "check": "sh check.sh"}
    keys = [{"key": key, "value": value, "checked": PASSED} for key, value in values.items()]
    profile = {"state": "proposed", "unproved": [], "installs": [], "left_out": [], "digest": "seen", "keys": keys}
    console = Asking(profile, says_yes=says_yes)
    assert offer_proposal(console, "/shop") == says_yes
    assert console.said == [
        "Install with: make deps",
        "One test with: sh {test}",
        "Test with sh check.sh, which passed on laptop?",
    ]
    assert [(name, args["digest"]) for name, args in console.calls[1:]] == [("job.profile.use", "seen")] * says_yes


@pytest.mark.parametrize("says_yes", [False, True])
def test_a_first_job_stores_the_tests_that_last_passed_only_after_a_yes(says_yes):
    console = Asking({"state": "none", "last_passed": "pytest", "stored": True, "checked": PASSED}, says_yes=says_yes)
    offer_last_passed(console, "/shop")
    assert console.said == ["Test with pytest?", *["passed on laptop"] * says_yes]
    assert [(name, args["value"]) for name, args in console.calls[1:]] == [("job.profile.edit", "pytest")] * says_yes


@pytest.mark.parametrize(("state", "code"), [("failed", 1), ("waiting", 5)])
def test_the_end_of_a_wait_tells_a_reason_that_no_item_has(state, code):
    job = finished(state=state, reason="nothing makes .venv/ready", needs_person=state == "waiting")
    console = Asking({}, says_yes=False)
    assert report_end(job, console) == code
    assert "  nothing makes .venv/ready" in console.said


def test_words_for_the_lead_of_a_finished_job_are_a_question(tmp_path):
    job = finished(answering=False)
    with FakeDaemon(find_home(str(tmp_path), {}), {"job.show": job, "job.order": job}) as daemon:
        assert call_here(tmp_path, "job", "say", ID, "why?").code == 0
    assert [(args["verb"], args["text"]) for name, args in daemon.asked if name == "job.order"] == [("ask", "why?")]


def test_a_note_for_the_planner_is_sent_with_the_order(tmp_path):
    with FakeDaemon(find_home(str(tmp_path), {}), {"job.show": finished(), "job.order": finished()}) as daemon:
        assert call_here(tmp_path, "job", "revise", "plan", ID, "less").code == 0
    assert [args["text"] for name, args in daemon.asked if name == "job.order"] == ["less"]


def test_words_that_an_agent_cannot_take_now_are_not_called_delivered():
    console = Asking({}, says_yes=False)
    _note_waiting_words(console, {"job": ID, "steps": [{"step": "a", "stage": "check"}]}, "a")
    assert console.said == []
    _note_waiting_words(console, {"job": ID, "steps": [{"step": "a", "stage": "write"}]}, "a")
    assert console.said[0].startswith("a: its agent cannot take this now")


def test_the_models_of_a_repository_are_listed_with_their_source(tmp_path):
    row = {"role": "lead", "model": "codex:big", "effort": "low", "fallback": None, "from": "profile", "choices": []}
    ran = call(tmp_path, {"job.models": [row]}, "job", "models")
    assert (ran.code, lacking(ran.out, "lead codex:big low", "profile")) == (0, [])


def test_an_apply_of_an_unfinished_job_says_that_it_is_not_whole(tmp_path):
    applied = {"job": ID, "state": "failed", "top": "/shop", "files": [], "not_deleted": []}
    assert "the job is failed, so these are only" in call(tmp_path, {"job.apply": applied}, "job", "apply", ID).err
