"""The answer of a clone decides each path, and the answer to a question counts only for what that has shown."""

from __future__ import annotations

from dataclasses import replace
from itertools import product

from mesh.base.errors import Refused
from mesh.base.names import base32
from node.base.operations.questions import YES, Answer, Answers, Question
from node.tasks.requester.files.clone_answer import CloneAnswer, Machines
from node.tasks.requester.files.file_rule import Kind, should_send
from node.tasks.requester.request import Use
from tests.unit.node.tasks.test_policy import member

MACHINES = {
    "mini": member("mini"),
    "tower": member("tower"),
    "worker": member("worker", roles=("worker",)),
    "ephemeral": replace(member("ephemeral"), is_ephemeral=True),
    "stranger": member("stranger", mine=False),
}
PATHS = {"data/rows.csv": Kind.IGNORED, "a/b/dist/app.js": Kind.IGNORED, ".env": Kind.PRIVATE}


def sent(answer: CloneAnswer) -> set[tuple[str, str, str]]:
    cases = product(MACHINES, Use, PATHS)
    return {
        (name, use.name, path)
        for name, use, path in cases
        if should_send(answer, path, PATHS[path], use, MACHINES[name])
    }


def test_a_yes_to_everything_reaches_only_its_kind_of_task_on_lasting_machines():
    everywhere = Machines([base32(one.node) for name, one in MACHINES.items() if name != "tower"])
    answer = CloneAnswer(folder=everywhere, agents_folder=everywhere, paths=[".env"], builds={"a/**/dist/": "y"})
    ignored = ("data/rows.csv", "a/b/dist/app.js")
    assert sent(answer) == {
        *product(["mini"], ["COMMAND", "AGENTS_COMMAND"], ignored),
        *product(["mini", "tower"], ["COMMAND", "DELEGATE"], [".env"]),
        *product(["mini", "tower"], ["DELEGATE"], ["a/b/dist/app.js"]),
    }
    assert should_send(answer, "a/b/dist/", Kind.IGNORED, Use.DELEGATE, MACHINES["mini"], has_denials=True) is None
    with_agents = sent(replace(answer, agents_paths=True))
    assert with_agents - sent(answer) == set(product(["mini", "tower"], ["AGENTS_COMMAND"], [".env"]))
    assert sent(replace(answer, kept=["data", "a/b"], declined=[".env"])) == set()
    assert sent(CloneAnswer(agents_folder=everywhere)) == set()
    assert sent(CloneAnswer()) == set()


def test_an_answer_counts_only_for_its_question_and_from_a_caller_that_may_give_it():
    def question(path: str, *, is_lasting: bool) -> Question:
        return Question("it would go", "Send it?", reason="secret", about=[path], is_lasting=is_lasting)

    def outcome(answers: Answers, asked: Question) -> str:
        try:
            return answers.require(asked).choice
        except Refused as refusal:
            return "asked" if refusal.question else "refused"

    person = Answers({question(".env", is_lasting=True).question["digest"]: Answer(YES)}, is_person=True)
    callers = (person, replace(person, is_limited=True), replace(person, is_person=False))
    for asked, expected in (
        (question(".env", is_lasting=True), ["yes", "refused", "refused"]),
        (question(".env", is_lasting=False), ["yes", "yes", "refused"]),
        (question("id_rsa", is_lasting=False), ["asked", "asked", "refused"]),
    ):
        assert [outcome(caller, asked) for caller in callers] == expected
