"""When the gate answers a prompt without a person."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from hive.knowledge.by_hand import Statement
from hive.knowledge.curator import Curator
from mesh.base.clock import Now
from mesh.base.errors import Refused
from node.hooks.gate.learned import ProposedLine
from node.learning.gate.accepted_lines import PROJECTS_MAX, GateState
from node.learning.gate.decisions import Decision
from node.learning.gate.evidence import Evidence
from node.learning.gate.gate import Gate
from node.learning.gate.prompt import ModelAnswer, Prompt
from node.learning.gate.propose_lines import Proposer
from tests.support.fakes.desks import NO_JOURNAL, Asked, returning
from tests.support.fakes.secrets import SHAPES

PROMPT = Prompt("claude", "s1", "shop", "/shop", "Bash", "make", {"command": "make"})
FOUND = Evidence(PROMPT, SimpleNamespace(score=0, because=(), cautioners=()))
LINE = ProposedLine("key", "allow command=make", "allow", "shop", "Bash", "make", "You said yes.", frozenset())


def gate_of(folder: Path, mode: str = "auto") -> Gate:
    return Gate(str(folder), SimpleNamespace(accepted_here=bool), NO_JOURNAL, lambda: mode, lambda: Now(1, 0))


@pytest.mark.parametrize("is_restored", [False, True])
async def test_neither_lessons_nor_the_model_answer_after_a_restore(tmp_path: Path, is_restored: bool) -> None:
    gate, ended = gate_of(tmp_path), []

    async def end() -> None:
        ended.append("model")

    gate.on_model_ended.append(end)
    await gate.start(is_restored=lambda: is_restored)
    verdict = gate.verdict(replace(FOUND, verdict="allow", lessons=(SimpleNamespace(unit="one"),)))
    assert (verdict, ended) == (("none", ["model"]) if is_restored else ("allow", []))


@pytest.mark.parametrize("case", ["answers", "only advises", "mode advise", "denied before", "answered meanwhile"])
async def test_a_models_word_is_an_answer_only_if_it_may_answer_and_no_person_has_objected(
    tmp_path: Path, case: str
) -> None:
    gate = gate_of(tmp_path, "advise" if case == "mode advise" else "auto")
    model = returning(ModelAnswer("allow", 1, "so", answers=case != "only advises"))
    decision = Decision("one", "s1", "shop", "Bash", person="deny" * (case == "answered meanwhile"))
    found = replace(FOUND, advice=SimpleNamespace(score=-(case == "denied before"), because=()))
    assert bool((await gate._ask_model(model, decision, found)).reply) == (case == "answers")


async def test_the_starter_lines_hold_only_after_a_yes(tmp_path: Path, curator: Curator) -> None:
    gate = gate_of(tmp_path)
    for accepted in (False, True):
        await Proposer(gate, curator, Asked(), list, None)._settle_starter("shop", accepted)
        assert bool(gate.lines.state.lines) == accepted


def test_the_projects_with_a_mode_have_a_bound() -> None:
    full = GateState(modes={f"p{number}": "auto" for number in range(PROJECTS_MAX)})
    with pytest.raises(Refused, match="projects can have a mode"):
        full.with_mode("shop", "auto")
    assert full.with_mode("p0", "off").modes["p0"] == "off"


def test_a_proposal_names_its_repository_without_a_secret(tmp_path: Path, curator: Curator) -> None:
    line = replace(LINE, repositories=(f"/clones/{SHAPES[0]}/shop/.git",))
    advice = str(Proposer(gate_of(tmp_path), curator, Asked(), list, None)._proposal(line).advice)
    assert ("it applies to /clones/" in advice, SHAPES[0] in advice) == (True, False)


async def test_a_line_cannot_be_accepted_after_its_lesson_was_forgotten(tmp_path: Path, curator: Curator) -> None:
    gate, lesson = gate_of(tmp_path), await curator.teach(Statement("", "approve", "Bash", "make"))
    proposal = Proposer(gate, curator, Asked(), list, None)._proposal(replace(LINE, lessons=frozenset({lesson.key})))
    await curator.forget_all([lesson])
    with pytest.raises(Refused, match="was forgotten"):
        await proposal.settle(True)
    assert gate.lines.state.lines == ()
