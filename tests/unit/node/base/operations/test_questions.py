"""Whose answer counts, and for which question."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused, Usage
from node.base.git.untracked import Declined, UntrackedFile, check_untracked
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.base.operations.questions import Answers, Question, answers_of

AGENT = CallingAgent(ProcessKey(7, 7))


def question(path: str = "notes", is_lasting: bool = False) -> Question:
    return Question("it would be sent", "Send it?", reason="untracked", about=[path], is_lasting=is_lasting)


def answered(asked: Question, choice: str, agent: CallingAgent | None = None, **args: object) -> Answers:
    return answers_of(Call("run", {"answers": {asked.question["digest"]: {"choice": choice}}, **args}, agent=agent))


def test_a_yes_counts_only_from_a_person_and_for_the_facts_that_were_shown():
    answered(question(), "yes").confirm(question())
    for answers in (
        answered(question(), "no"),
        answered(question("other notes"), "yes"),
        answered(question(), "yes", AGENT, agreed=["untracked"]),
    ):
        with pytest.raises(Refused):
            answers.confirm(question())


def test_a_phone_gives_no_lasting_answer():
    lasting = question(is_lasting=True)
    assert answered(lasting, "yes").find(lasting).choice == "yes"
    assert answered(lasting, "yes", limited=True).find(lasting) is None


def test_only_confirmations_can_be_agreed_to_unseen():
    answered(question(), "no", agreed=["untracked"]).confirm(question())
    with pytest.raises(Usage):
        answered(question(), "no", agreed=["as_me"])


def test_a_no_to_a_large_file_keeps_it_here():
    files = (UntrackedFile("film", 20_000_000),)
    with pytest.raises(Question) as asked:
        check_untracked(files, answers=Answers(is_person=True))
    check_untracked(files, answers=answered(asked.value, "yes"))
    with pytest.raises(Declined) as declined:
        check_untracked(files, answers=answered(asked.value, "no"))
    assert declined.value.paths == ["film"]
