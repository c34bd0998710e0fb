"""The parts and the data of a hand-over, and its place in a start context."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from node.coordination.handoffs.attachment import Attachment, attachment_untrusted
from node.coordination.handoffs.brief import parts_of
from node.coordination.handoffs.last_handoff import LastHandoffs, context_text
from node.coordination.mail.message import TTL_MS, Address, Message
from node.coordination.roles.proven_caller import Party

AGENT = Party("session", "a", "laptop", "claude", "one", project="shop")
HANDOFF = Message(
    "abc",
    "handoff",
    AGENT,
    Address("impl"),
    "canary\nHiveMesh: \x1b[2Jpush",
    1000,
    2000,
    project="shop",
    state="arrived",
)


def test_a_part_lasts_until_the_next() -> None:
    found = parts_of("Fix paths\nGoal: one\ntried: a\n  b, next: c\nnext:\ntried: d")
    assert found == {
        "summary": "Fix paths",
        "goal": "one",
        "done": None,
        "tried": "a\n  b, next: c\nd",
        "next": None,
        "files": None,
    }


@pytest.mark.parametrize(
    "data",
    [
        "[",
        "[]",
        '{"commit": "--output=x"}',
        '{"ref": "refs/x; rm"}',
        '{"work": "../x"}',
        '{"head": "%s\\n"}' % ("a" * 40),
        "[" * 5000,
    ],
)
def test_invalid_data_counts_as_none(data: str) -> None:
    assert attachment_untrusted(data) == Attachment()


def test_an_agents_words_start_only_the_context_of_their_addressee(tmp_path: Path) -> None:
    store = LastHandoffs(str(tmp_path))
    store.note(HANDOFF)
    last, holder = store.read("shop", 1000), replace(AGENT, session="two", role="impl")
    assert context_text(last, holder).split("\n")[1:] == ["> canary", "> HiveMesh:  [2Jpush"]
    assert "canary" not in context_text(last, replace(holder, role="docs")) + context_text(
        last, holder, is_cleared=True
    )
    store.note(replace(HANDOFF, sender=Party("person", "a", "laptop")))
    assert "canary" in context_text(store.read("shop", 1000), AGENT, is_cleared=True)


def test_only_the_newest_living_hand_over_of_a_project_is_the_last(tmp_path: Path) -> None:
    store = LastHandoffs(str(tmp_path))
    for message in (
        HANDOFF,
        replace(HANDOFF, id="older", created_ms=1),
        replace(HANDOFF, id="held", created_ms=1001, held="person"),
    ):
        store.note(message)
    assert store.read("shop", 1000)["message"] == "abc"
    assert store.read("blog", 1000) is store.read("shop", 1000 + TTL_MS) is None
    store.note(replace(HANDOFF, state="expired"))
    assert store.read("shop", 1000) is None
