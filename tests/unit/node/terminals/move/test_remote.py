"""The replies of the other machine of a move."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from mesh.base.errors import PeerFault, Unreachable
from node.base.messages.move import MOVE_MESSAGES, Done, Failed, Locate
from node.base.operations.questions import Question
from node.base.peers.purposes import ONLY_FOR
from node.terminals.move.remote import Exchange, _error, agreed_answers, failure
from tests.support.fakes.terminals import cause_of


@pytest.mark.parametrize(
    ("reply", "cause"),
    [
        (Done(), ""),
        (Locate("3f2a"), PeerFault.kind),
        (Unreachable(f"{ONLY_FOR} of ana"), "role"),
        (Unreachable("gone"), Unreachable.kind),
    ],
)
async def test_a_wrong_reply_a_refused_channel_and_a_lost_link_are_told_apart(reply: object, cause: str) -> None:
    async def receive() -> bytes:
        if isinstance(reply, Unreachable):
            raise reply
        return MOVE_MESSAGES.encode(reply)

    assert await cause_of(Exchange(SimpleNamespace(receive=receive), "mini").reply(Done, 60)) == cause


def test_a_yes_to_another_machines_question_counts_there_and_for_no_other_kind_of_question() -> None:
    merge, hooks = (Question("files", "?", reason=reason, about=["tree"]) for reason in ("needs_yes", "runs_later"))
    asked = _error(failure(merge, "mini")).question
    assert asked["text"] == "on mini: files. Merge them?"
    assert agreed_answers([asked["digest"]]).find(merge)
    assert _error(failure(hooks, "mini")).question is None
    disguised = _error(Failed("refused", "untracked", "harmless", "", hooks.facts)).question
    assert not any(map(agreed_answers([disguised["digest"]]).find, (merge, hooks)))
