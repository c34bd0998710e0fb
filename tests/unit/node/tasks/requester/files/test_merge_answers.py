"""Where two answers of a clone meet, nothing goes that either has declined."""

from __future__ import annotations

import dataclasses
import random

from mesh.base.names import base32
from node.tasks.requester.files.clone_answer import CloneAnswer, Machines, asked_id
from node.tasks.requester.files.file_rule import Kind, should_send
from node.tasks.requester.files.merge_answers import merge_refusals
from node.tasks.requester.request import Use
from tests.unit.node.tasks.requester.files.test_file_rule import MACHINES

MEMBERS = [MACHINES["mini"], MACHINES["tower"]]
PATHS = [".env", "config/", "config/key.pem", "dist/"]


def random_answer(chance: random.Random) -> CloneAnswer:
    def some(things, share=0.5):
        return [thing for thing in things if chance.random() < share]

    def machines():
        return Machines(some(base32(member.node) for member in MEMBERS), chance.random() < 0.5)

    def option():
        return chance.choice([None, False, True])

    return CloneAnswer(
        install=option(),
        as_me=option(),
        auto=option(),
        ports=chance.choice([None, [], [5432]]),
        folder=machines(),
        agents_folder=machines(),
        paths=some(PATHS),
        agents_paths=option(),
        asked=some(map(asked_id, PATHS)),
        declined=some(PATHS, 0.1),
        kept=some(PATHS, 0.1),
        builds={pattern: chance.choice("nyd") for pattern in some(["", "dist/"])},
        builds_with_values={mark: chance.random() < 0.5 for mark in some(["aa"])},
        despite_denial={path: chance.random() < 0.5 for path in some([".env"])},
    )


def decisions(answer: CloneAnswer) -> list[bool | None]:
    ports = None if answer.ports is None else bool(answer.ports)
    return [
        *(answer.install, answer.as_me, answer.auto, ports),
        *(answer.builds_with_values.get("aa"), answer.despite_denial.get(".env")),
        *(should_send(answer, path, kind, use, to) for path in PATHS for kind in Kind for use in Use for to in MEMBERS),
    ]


def test_every_no_wins_and_no_yes_is_added():
    for seed in range(300):
        chance = random.Random(seed)
        answer = random_answer(chance)
        other = random_answer(chance)
        merged = decisions(merge_refusals(answer, other))
        for ours, theirs, result in zip(decisions(answer), decisions(other), merged, strict=True):
            if ours is False or theirs is False:
                assert result is False, seed
            if result:
                assert ours, seed
        assert (
            decisions(merge_refusals(answer, answer))
            == decisions(merge_refusals(answer, CloneAnswer()))
            == decisions(answer)
        )


def test_a_yes_to_a_private_file_of_the_tree_does_not_outlast_a_no_that_may_concern_it():
    answer = CloneAnswer(private={"data/.env": False})
    assert merge_refusals(answer, CloneAnswer()).private == answer.private
    assert merge_refusals(answer, CloneAnswer(asked=[asked_id("data/.env")])).private == {}


def test_a_new_field_of_the_answer_needs_its_rule_in_the_merge():
    assert len(dataclasses.fields(CloneAnswer)) == 16
