"""Replies of another machine to the inbox that come out of order."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.codec import encode
from mesh.base.errors import PeerFault
from node.base.messages.inbox import INBOX_MESSAGES, HooksState, Whole, WholeChunk
from node.base.messages.tasks import TASK_MESSAGES, Answer, Answered, WaitingBody
from node.base.peers.loopback import channel_pair
from node.inbox.remote import fetch_whole, send_answer

MINI: Any = b"m" * 16


def replying(*messages: bytes) -> Any:
    """Make the channels to a machine that sends these messages, whatever it is asked."""

    async def open_channel(*_: object, **__: object) -> object:
        ours, theirs = channel_pair(MINI)
        for message in messages:
            await theirs.send(message)
        await theirs.aclose()
        return ours

    return SimpleNamespace(open_channel=open_channel)


async def test_an_answer_counts_as_taken_only_if_its_machine_confirms_it() -> None:
    answer = Answer(b"body", bytes(64))
    assert (await send_answer(replying(TASK_MESSAGES.encode(Answered(True, "", ""))), MINI, answer)).taken
    for channels in (replying(), replying(TASK_MESSAGES.encode(answer))):
        with pytest.raises(PeerFault, match="did not confirm"):
            await send_answer(channels, MINI, answer)


async def test_a_whole_text_with_another_message_among_its_chunks_is_not_taken() -> None:
    cut = WaitingBody("task", b"r" * 16, None, None, None, "w", "make", False, b"c" * 32, 5)
    chunk = INBOX_MESSAGES.encode(WholeChunk(encode(Whole("w", "make test", b"d" * 32))))
    assert (await fetch_whole(replying(chunk), MINI, cut)).command == "make test"
    assert await fetch_whole(replying(INBOX_MESSAGES.encode(HooksState(True)), chunk), MINI, cut) is None
