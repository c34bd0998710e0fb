"""The rights that the answers to the node's own decisions and proposals need."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from node.base.peers.approvals import push_effect
from node.base.peers.rights import RightSettings
from node.inbox.check_answer import DENY
from node.inbox.sources.questions import Proposal, Question
from tests.support.fakes.inbox_machine import SECRET, Laptop


class Settled(list[tuple[object, ...]]):
    """The answers that have taken effect."""

    async def take(self, *answer: object) -> str:
        self.append(answer)
        return ""

    def decision(self) -> Question:
        return Question("job", "gate", "job x", "Push?", self.take, ("approve", "cancel"))

    def proposal(self) -> Proposal:
        return Proposal("rule", "a rule", "allow make", self.take)


async def test_a_proposal_is_accepted_only_on_its_own_machine(laptop: Laptop) -> None:
    settled = Settled()
    laptop.let_tower_speak(terminals="mine")
    await laptop.questions.ask_person(settled.proposal())
    assert await laptop.answer(laptop.tower) == "local_only"
    assert await laptop.answer(laptop.me, always=True) == "always"
    assert (await laptop.answer(laptop.me), settled) == ("taken", [(True,)])


async def test_a_right_is_given_only_by_another_machine_that_has_a_shell_here(laptop: Laptop) -> None:
    settled = Settled()
    laptop.let_tower_speak()
    await laptop.questions.ask_person(replace(settled.proposal(), introduces=laptop.tower.node))
    assert await laptop.answer(laptop.tower) == "requester"
    await laptop.questions.ask_person(replace(settled.proposal(), introduces=b"n" * 16))
    assert (await laptop.answer(laptop.tower), settled) == ("policy", [])
    laptop.let_tower_speak(terminals="mine")
    assert (await laptop.answer(laptop.tower), settled) == ("taken", [(True,)])


async def test_the_no_of_somebody_who_could_not_say_yes_does_not_last(laptop: Laptop) -> None:
    settled = Settled()
    proposal = replace(settled.proposal(), settle_limited=partial(settled.take, "for now"))
    for by, is_limited in ((laptop.tower, False), (laptop.me, True), (laptop.me, False)):
        await laptop.questions.ask_person(proposal)
        await laptop.answer(by, decision=DENY, is_limited=is_limited)
    assert settled == [("for now",), ("for now",), (False,)]


async def test_a_raised_limit_wakes_sessions_only_for_somebody_who_may_write(laptop: Laptop) -> None:
    settled, woken = Settled(), []

    async def wake(is_here: bool) -> None:
        woken.append(len(settled))

    for wakes in (False, True):
        await laptop.questions.ask_person(replace(settled.proposal(), wake=wake))
        await laptop.answer(laptop.me, wakes=wakes)
    assert woken == [2]


async def test_a_machine_approves_nothing_that_it_could_not_cause_and_only_stops_without_words(laptop: Laptop) -> None:
    settled = Settled()
    question = replace(settled.decision(), effect=push_effect)
    await laptop.questions.ask_person(question)
    assert await laptop.answer(laptop.tower) == "not_named"
    assert await laptop.answer(laptop.tower, decision=DENY, reason="push it by hand") == "taken"
    laptop.settings.current = RightSettings(terminals="mine")
    await laptop.questions.ask_person(question)
    assert await laptop.answer(laptop.tower) == "taken"
    assert settled == [("cancel", ""), ("approve", "")]


async def test_words_for_a_model_need_the_right_to_speak(laptop: Laptop) -> None:
    settled = Settled()
    await laptop.questions.ask_person(replace(settled.decision(), passes_words=True))
    assert (await laptop.answer(laptop.tower, reason="go on"), settled) == ("not_named", [])
    laptop.let_tower_speak()
    assert (await laptop.answer(laptop.tower, reason="go on"), settled) == ("taken", [("", "go on")])


async def test_a_decision_takes_only_a_fresh_yes_to_its_whole_text_from_a_named_machine(laptop: Laptop) -> None:
    settled = Settled()
    await laptop.questions.ask_person(replace(settled.decision(), text=f"Deploy with {SECRET}?"))
    [one] = laptop.items
    assert await laptop.answer(laptop.me, expires_ms=laptop.now_ms - 1) == "expired"
    assert await laptop.answer(laptop.me, digest=one.item.cut_digest) == "incomplete"
    assert await laptop.answer(laptop.tower) == "incomplete"
    laptop.settings.current = RightSettings(answerers=(b"n" * 16,))
    assert await laptop.answer(laptop.tower, decision=DENY) == "not_named"
    stranger = replace(laptop.tower, node=b"n" * 16, mine=False)
    assert await laptop.answer(stranger, decision=DENY) == "other_person"
    assert settled == []


async def test_the_id_of_a_question_betrays_no_secret_in_it(laptop: Laptop) -> None:
    for question in (Settled().decision(), Settled().proposal()):
        for text, count in (("Deploy?", 1), (f"Deploy with {SECRET}?", 2)):
            ids = set()
            for _ in range(2):
                ids.add(await laptop.questions.ask_person(replace(question, text=text)))
                laptop.questions.withdraw(question.key)
            assert len(ids) == count
