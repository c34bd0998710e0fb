"""The answers that a command adds to its request, and the rights that it gives other machines."""

from __future__ import annotations

import pytest

from node.cli.shared import right_questions
from tests.support.fakes.command_user import Once, User, refusal

QUESTION = {"text": "Send them?", "default": "yes", "choices": ["yes", "no", "choose"], "digest": "d1"}
QUESTION |= {"details": [], "diff": ""}
QUESTION |= {"paths": [{"path": ".env", "files": 1}, {"path": "build", "files": 1}]}
PEER = {"mine": True, "roles": ["member"], "state": "live", "link": "direct", "node": "aaaa", "name": "mini"}
STRANGER = PEER | {"mine": False, "node": "bbbb", "name": "theirs"}
FLEET = {
    "peers": [PEER, STRANGER],
    "trust.gaps": {"undecided": {"aaaa": "mini", "bbbb": "theirs"}},
    "status": {"runs": "ask", "sandbox": "none"},
    "config.set": {},
    "machine.trust.change": {},
}


@pytest.fixture
def user(tmp_path, monkeypatch) -> User:
    return User(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("pick", "typed", "choice", "paths"),
    [
        ("send", "\n", "yes", []),
        ("send", "", "no", []),
        ("send", "c\nn\ny\n", "choose", ["build"]),
        ("keep", "c\n.env\n\n", "choose", [".env"]),
        ("keep", "c\n.env\n", "no", []),
    ],
    ids=["enter", "ctrl-d", "send one", "keep one", "ctrl-d while choosing"],
)
def test_files_are_sent_as_the_person_has_answered(user: User, pick: str, typed: str, choice: str, paths: list[str]):
    replies = {"run": Once(refusal("ignored", QUESTION | {"pick": pick}))}
    assert user.run("run mini -- true", replies, types=typed).args["answers"] == {
        "d1": {"choice": choice, "paths": paths}
    }


def test_the_input_of_a_script_answers_no_question(user: User):
    assert user.run("run mini -- true", {"run": Once(refusal("ignored", QUESTION))}, piped="y\n").reason == "ignored"


@pytest.mark.parametrize("reason", ["setup", "no_folder"])
def test_a_task_that_did_not_start_runs_again_only_after_a_typed_yes(user: User, reason: str):
    task = {"task": "t1", "name": "mini", "state": "failed", "reason": reason, "detail": "", "hint": ""}
    assert not user.run("run mini -- true", {"run": Once(task)}, types="\n").operation
    assert not user.run("run mini --yes -- true", {"run": Once(task)}).operation
    assert not user.run("run mini -i -- true", {"run_with_input": Once(task)}, types="y\n").operation
    assert user.run("run mini -- true", {"run": Once(task)}, types="y\n").operation == "run"


def settled(user: User, settle, typed: str, **options: bool) -> dict[str, str]:
    with user.console(FLEET, types=typed, **options) as (console, ran):
        settle(console)
    return {args["key"]: args["value"] for operation, args in ran.calls if operation == "config.set"}


def test_machines_control_agents_and_open_terminals_only_after_a_typed_yes(user: User):
    settle, key = right_questions.settle_answer_from, right_questions.KEY
    assert settled(user, settle, "", yes=True) == {}
    assert settled(user, settle, "n\ny\n") == {key: ""}
    assert settled(user, settle, "y\nn\n") == {key: "mini~aaaa"}
    assert settled(user, settle, "y\ny\n") == {key: "mini~aaaa", "terminals.allow": "mine"}


def test_machines_run_tasks_unasked_only_after_a_typed_yes(user: User):
    settle = right_questions.settle_runs
    assert settled(user, settle, "", yes=True) == {}
    assert settled(user, settle, "n\n") == {"runs": "ask"}
    assert settled(user, settle, "y\n") == {"runs": "mine"}
    user.home.config_file.write_text("managed = true\n")
    assert settled(user, lambda console: settle(console, after_join=True), "n\n") == {"runs": "ask", "managed": "off"}


def test_a_new_machine_gives_the_right_only_to_those_that_got_a_yes(user: User):
    for typed, word in (("n\n", "no"), ("y\n", "yes")):
        with user.console(FLEET, types=typed) as (console, ran):
            right_questions.settle_speakers(console, chooses=True)
        assert ran.calls[-1] == ("machine.trust.change", {"machine": "aaaa", "sessions": word})
