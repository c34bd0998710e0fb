"""Who reads a session: an agent only its own project, another machine only with trust, and nobody its secrets."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from hive.redaction.redact import redact
from mesh.base.clock import read_clock
from mesh.base.errors import PeerFault, Refused
from mesh.base.ports import Incoming
from node.base.messages.record import RECORD_MESSAGES, AskConversation
from node.base.messages.search import SEARCH_MESSAGES, AskSearch, Hit, SearchEnd
from node.base.messages.sessions import TIME_MS_MAX, AskKnown, AskTurns, KnownSession, TurnPart
from node.base.operations.call import Call
from node.base.peers.channels import Conversation
from node.base.peers.purposes import PURPOSE_SEARCH
from node.base.peers.rights import RightSettings
from node.base.peers.serving import serve
from node.hooks.event import HookEvent
from node.sessions.conversations import Conversations
from node.sessions.fleet.handlers import FleetHandlers
from node.sessions.handlers import SessionHandlers
from node.sessions.publishing.publisher import SessionPublisher
from node.sessions.record import handlers as record
from node.sessions.record.handlers import ConversationHandlers
from node.sessions.remote import ask_machine
from node.sessions.search.handlers import SearchHandlers
from node.sessions.search.scan import Found
from node.sessions.status.summary import SessionState
from tests.fuzz.targets.share import BODY
from tests.support.fakes.channels import ALL_MINE, FakeNetwork
from tests.support.fakes.records import FakeMesh
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.terminals import AGENT, BOX, LAPTOP, MINI, arriving, cause_of, returning

ADDRESS = "ben@customer.org"
RIGHTS = RightSettings(must_ask=frozenset({("runs", BOX.node)}))
"""The box is not trusted."""
OWN = replace(AGENT, repository="r1")
BODIES = {
    "own": replace(BODY, session="own", repository="r1"),
    "vault": replace(BODY, session="vault", project="vault"),
    "namesake": replace(BODY, session="namesake", repository="r2"),
}
WHOLE = SearchEnd(None, 0, loading=False)
SEARCH = AskSearch("words", 2, None, 0, TIME_MS_MAX)


@pytest.fixture
def network() -> FakeNetwork:
    return FakeNetwork()


@pytest.fixture
def handlers(no_transcripts, network: FakeNetwork) -> SessionHandlers:
    states = [SessionState(body, True, "hook") for body in BODIES.values()]
    watcher = SimpleNamespace(listed=lambda: states, of_tasks=list, in_sandboxes=[], session_detail=returning({}))
    directory = MINI.directory
    replica = SimpleNamespace(
        me=directory.me,
        member=directory.member,
        members=list,
        entries=lambda _: [],
        changes=lambda _: trio.open_memory_channel(0)[1],
    )
    shared = SimpleNamespace(sessions=returning(([{"session": "bens", "agent": "claude", "status": "working"}], [])))
    conversations = Conversations(no_transcripts, watcher, redact)
    for session in BODIES:
        text = f"write to {ADDRESS} with PGPASSWORD={CANARY} psql"
        conversations.hook_rows.observe(HookEvent("claude", "UserPromptSubmit", session, 1, text=text))
    fleet = FleetHandlers(replica, watcher, None, read_clock, None, shared)
    messages = SimpleNamespace(delivered_ms=lambda *_: 0, pending=lambda *_: False)
    made = SessionHandlers(fleet, conversations, network.join(MINI.node), messages)
    made.read_diff = returning([])
    return made


@pytest.mark.parametrize("operation", ["show", "recent", "turns", "changes"])
async def test_an_agent_reads_only_sessions_of_its_own_repository(handlers: SessionHandlers, operation: str):
    for session, cause in (("own", ""), ("vault", "agent_caller"), ("namesake", "agent_caller")):
        assert await cause_of(getattr(handlers, operation)(Call("", {"session": session}, agent=OWN))) == cause


async def test_an_agent_sees_no_texts_in_the_rows_of_other_projects_or_people(handlers: SessionHandlers):
    assert await cause_of(handlers.show(Call("", {"session": "bens"}, agent=OWN))) == "agent_caller"
    assert (await handlers.wait(Call("", {"session": "vault"}, agent=OWN)))["title"] is None
    rows = handlers.fleet._select(call := Call("", {"search": "title"}, agent=OWN), handlers.fleet._filter(call), [])
    assert [row["session"] for row in rows] == ["own"]
    shell = rows[0] | {"session": None, "project": "vault", "terminal": "t" * 26, "terminal_name": "sh"}
    handlers.fleet.extensions.append(lambda _: [shell])
    assert await cause_of(handlers.show(Call("", {"session": "sh"}, agent=OWN))) == "agent_caller"


async def test_nobody_gets_a_conversations_secrets_and_no_agent_its_personal_data(handlers: SessionHandlers):
    for agent in (None, OWN):
        turns = str(await handlers.turns(Call("", {"session": "own"}, agent=agent)))
        assert ("psql" in turns, CANARY in turns, ADDRESS in turns) == (True, False, agent is None)
    assert CANARY not in str(await handlers.recent(Call("", {"session": "own"})))


async def test_the_output_of_a_call_is_shown_without_secrets(handlers: SessionHandlers):
    event = HookEvent("claude", "PostToolUse", "own", 2, tool="Bash", call_id="c", text=f"PGPASSWORD={CANARY} printed")
    handlers.conversations.hook_rows.observe(event)
    for more in ({}, {"output": "c"}):
        turns = str(await handlers.turns(Call("", {"session": "own", **more})))
        assert ("printed" in turns, CANARY in turns) == (True, False)


async def test_only_a_trusted_machine_gets_turns(handlers: SessionHandlers, network: FakeNetwork, nursery):
    nursery.start_soon(handlers.run, lambda: RIGHTS)
    await trio.testing.wait_all_tasks_blocked()

    def ask(sender, request, kind):
        return ask_machine(network.join(sender.node), MINI.member(sender), request, kind)

    turns = AskTurns("claude", "own", "", 5)
    assert await ask(LAPTOP, turns, TurnPart)
    assert await cause_of(ask(BOX, turns, TurnPart))
    assert await cause_of(ask(BOX, AskKnown("own"), KnownSession)) == ""


async def test_a_whole_conversation_goes_redacted_and_bounded_only_to_who_may_read_it(
    handlers: SessionHandlers, monkeypatch
):
    whole = ConversationHandlers(handlers.show, handlers.conversations, handlers.fleet.replica, None, lambda: RIGHTS)
    request = RECORD_MESSAGES.encode(AskConversation("claude", "own", 0, TIME_MS_MAX, False))
    for sender in (LAPTOP, BOX):
        incoming, channel = arriving(sender, request)
        await whole.serve(incoming)
        incoming.channel.close_nowait("")
        answer = ""
        while data := await channel.receive():
            answer += str(RECORD_MESSAGES.decode_untrusted(data, bytes_max=1 << 16))
        assert ("psql" in answer, CANARY in answer, ADDRESS in answer) == (sender is LAPTOP, False, False)
    assert await cause_of(whole.read(Call("", {"session": "vault"}, agent=OWN))) == "agent_caller"
    monkeypatch.setattr(record, "CONVERSATION_PARTS_MAX", 0)
    assert (await whole.read(Call("", {"session": "own"})))["cut"]


class Scanner:
    """Finds each session, and notes the requests."""

    def __init__(self) -> None:
        self.requests: list[AskSearch] = []
        self.conversations = SimpleNamespace(watcher=SimpleNamespace(running=list))

    async def search(self, request: AskSearch) -> Found:
        self.requests.append(request)
        known = (KnownSession("claude", id_, body.project, None, 1, body.repository) for id_, body in BODIES.items())
        return Found([Hit(one, 1, True, "words") for one in known], WHOLE)


async def test_a_search_tells_an_agent_only_of_its_repository_and_no_relay_or_untrusted_machine_anything():
    mesh, scanner = FakeMesh(), Scanner()
    mini, _ = mesh.node("mini", "ana"), mesh.node("relay", "ana", roles=("relay",))
    mesh.node("desk", "ben")
    search = SearchHandlers(scanner, mini.directory, None, lambda: RIGHTS)
    assert [one.name for one in search._machines(Call("", {}))] == ["mini"]
    found = await search.search(Call("", {"text": f"PGPASSWORD={CANARY} words"}, agent=OWN))
    assert [hit["session"] for hit in found["hits"]] == ["own"]
    assert CANARY not in scanner.requests[0].text
    assert await cause_of(search.search(Call("", {"text": "a", "project": "vault"}, agent=OWN))) == "agent_caller"
    incoming, _ = arriving(BOX, SEARCH_MESSAGES.encode(scanner.requests[0]))
    with pytest.raises(Refused, match="not trusted"):
        await replace(search, replica=MINI.directory).serve(incoming)


async def test_a_viewer_publishes_no_session(autojump_clock):
    sent = []

    async def publish(*record: object) -> None:
        sent.append(record)

    watcher = SimpleNamespace(listed=lambda: [SessionState(BODY, True, "hook")])
    post, changes = trio.open_memory_channel(0)
    for is_member in (False, True):
        members = SimpleNamespace(certificates=[])
        replica = SimpleNamespace(publish=publish, may=lambda _, answer=is_member: answer, members_now=members)
        with trio.move_on_after(1):
            await SessionPublisher(replica, watcher, MINI.sealer, read_clock, list)._run(changes)
        assert len(sent) == is_member
    post.close()


@pytest.mark.parametrize(
    ("count", "more", "cause"), [(2, [], ""), (3, [], PeerFault.kind), (0, [SEARCH], PeerFault.kind)]
)
async def test_another_machine_answers_a_search_with_nothing_but_as_many_hits_as_were_asked_for(
    network: FakeNetwork, nursery, count: int, more: list[AskSearch], cause: str
):
    async def answer(incoming: Incoming) -> None:
        hit = Hit(KnownSession("claude", "s", None, None, 1), 1, True, "words")
        await Conversation(incoming.channel, SEARCH_MESSAGES).send(*[hit] * count, *more, WHOLE)

    await nursery.start(serve, network.join(LAPTOP.node), ALL_MINE, PURPOSE_SEARCH, answer)
    search = SearchHandlers(None, MINI.directory, network.join(MINI.node), lambda: RIGHTS)
    assert await cause_of(search._ask(LAPTOP.member(MINI), SEARCH)) == cause
