"""A whole conversation: what is withheld from it, and answers that fail or are invalid."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from hive.redaction.redact import redact
from mesh.base.codec import Malformed, Registry
from mesh.base.errors import Refused
from mesh.base.names import base32
from mesh.base.ports import Incoming
from node.base.agents.transcript import BadLine, Kind, Row
from node.base.messages.record import RECORD_MESSAGES, AnswerEnd, AskSkills, StillReading
from node.base.peers.purposes import PURPOSE_RECORD
from node.base.peers.rights import RightSettings
from node.base.peers.serving import Handler, serve
from node.sessions.conversations import Conversations, Source
from node.sessions.record.handlers import ConversationHandlers
from node.sessions.record.remote import ask
from tests.support.fakes.channels import ALL_MINE, FakeChannels, FakeNetwork
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.terminals import LAPTOP, MINI, arriving, returning

TYPED = f"run PGPASSWORD={CANARY} psql"
NEWER = Registry({399: StillReading}).encode(StillReading())
"""A message that this version does not know."""


@pytest.fixture
def handlers(no_transcripts, monkeypatch: pytest.MonkeyPatch) -> ConversationHandlers:
    """Those of the mini, where every session has one prompt."""
    source = Source("claude", [], instead=[Row(Kind.PROMPT, 1, text=TYPED)])
    monkeypatch.setattr(Conversations, "source", returning(source))
    return ConversationHandlers(None, Conversations(no_transcripts, None, redact), MINI.directory, None, RightSettings)


async def read(handlers: ConversationHandlers, events: list[object], *, highlights: bool = False, **row: str) -> Any:
    async def event(one: object) -> None:
        events.append(one)

    show = returning({"session": "s", "agent": "claude", "state": {"project": "shop", **row}})
    call: Any = SimpleNamespace(optional_integer=lambda *_, **__: None, flag=lambda _: highlights, event=event)
    return await replace(handlers, show=show).read(call)


async def channels_to(nursery: trio.Nursery, laptop: Handler) -> FakeChannels:
    network = FakeNetwork()
    await nursery.start(serve, network.join(LAPTOP.node), ALL_MINE, PURPOSE_RECORD, laptop)
    return network.join(MINI.node)


async def test_highlights_and_the_facts_of_their_session_have_no_secret(handlers: ConversationHandlers):
    events: list[object] = []
    facts = await read(handlers, events, highlights=True, title=TYPED)
    for text in map(str, (events, facts)):
        assert ("psql" in text, CANARY in text) == (True, False)


async def test_a_shared_session_has_no_conversation(handlers: ConversationHandlers):
    events: list[object] = []
    with pytest.raises(Refused, match="ben's, and a share includes no conversations"):
        await read(handlers, events, shared_by="ben")
    assert events == []


async def test_a_transcript_that_breaks_off_does_not_pass_for_a_whole_conversation(
    handlers: ConversationHandlers, monkeypatch: pytest.MonkeyPatch
):
    def rows(source: Source) -> Iterator[Row]:
        yield from source.instead
        raise BadLine("its archive is damaged")

    monkeypatch.setattr(Source, "rows", rows)
    with pytest.raises(Refused, match="cannot be read to its end: its archive is damaged"):
        await read(handlers, [])


@pytest.mark.parametrize(
    ("message", "fault"), [(RECORD_MESSAGES.encode(AskSkills("")), "an invalid answer"), (NEWER, "an unknown message")]
)
async def test_another_machine_answers_only_with_parts(
    handlers: ConversationHandlers, nursery: trio.Nursery, message: bytes, fault: str
):
    async def answer(incoming: Incoming) -> None:
        for data in (message, RECORD_MESSAGES.encode(AnswerEnd())):
            await incoming.channel.send(data)

    handlers, events = replace(handlers, channels=await channels_to(nursery, answer)), []
    with pytest.raises(Malformed, match=fault):
        await read(handlers, events, node=base32(LAPTOP.node))
    assert events == []


async def test_a_refusal_reaches_the_asking_machine_without_its_secret(
    handlers: ConversationHandlers, nursery: trio.Nursery
):
    async def refuse(*_: object) -> None:
        raise Refused(f"the skill says: {TYPED}")

    handlers.answers[AskSkills] = refuse
    with pytest.raises(Refused, match=r"laptop: the skill says: .* psql") as refused:
        await ask(await channels_to(nursery, handlers.serve), LAPTOP.member(MINI), AskSkills("db"), returning(None))
    assert (refused.value.reason, CANARY in refused.value.message) == ("withheld", False)


async def test_a_message_that_is_no_request_gets_no_answer(handlers: ConversationHandlers):
    incoming, _ = arriving(LAPTOP, RECORD_MESSAGES.encode(StillReading()))
    with pytest.raises(Malformed, match="no request"):
        await handlers.serve(incoming)
