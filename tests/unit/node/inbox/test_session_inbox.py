"""Tests of the items of sessions where time, limits and the order of events matter."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
import trio
import trio.testing

from mesh.base.clock import Now, read_clock
from mesh.base.db import Database, StorageFull
from mesh.base.errors import OurFault, Refused
from node.base.journal import store
from node.base.journal.journal import Journal
from node.base.messages.tasks import AnswerBody, Answered
from node.base.operations.caller import ProcessKey
from node.hooks.event import HookEvent, HookReply
from node.inbox.check_answer import ALLOW, DENY
from node.inbox.history import late_answer
from node.inbox.inbox import Inbox
from node.inbox.items.dialog import closes, locate
from node.inbox.items.digests import HASHED_BYTES_MAX, files_digest
from node.inbox.items.open_items import OPEN_MAX, SESSION_OPEN_MAX
from node.inbox.items.upkeep import item_without_hook
from node.inbox.remote import fetch_whole, run_serving
from node.inbox.sources.questions import Proposal
from node.inbox.sources.repeat_call import RepeatRequests
from node.inbox.sources.session_answers import PASS_MS
from node.sessions.say import store as say_store
from tests.support.fakes.inbox import OwnSources
from tests.support.fakes.machines import Fleet
from tests.unit.node.sessions.say.test_delivery import Machine


class Desk:
    """An inbox with a clock that the test sets, and a call of a script."""

    def __init__(self, folder: Path, database: Database) -> None:
        self.folder, self.now_ms, self.fleet = folder, 1_800_000_000_000, Fleet(folder)
        self.machine = self.fleet.machine("laptop")
        self.directory = self.machine.directory
        self.journal = Journal(database, self.clock)
        self.rules: list[str] = []
        rest: Any = SimpleNamespace(
            session_answerers=tuple,
            prompt_answered=lambda *key: None,
            add_rule=AsyncMock(side_effect=lambda line, folder: self.rules.append(line)),
        )
        self.settings = rest
        self.inbox = OwnSources(self.directory, rest, self.journal, [folder], self.clock)
        self.call = HookEvent(
            "claude", "PreToolUse", "s", self.now_ms, str(folder), tool="Bash", tool_input={"command": "./build.sh"}
        )
        (folder / "build.sh").write_text("make\n")
        (folder / ".git").mkdir()
        (folder / ".git/HEAD").write_text("ref: refs/heads/main\n")

    def clock(self) -> Now:
        return replace(read_clock(), wall_ms=self.now_ms)

    def whole_inbox(self) -> Inbox:
        inbox = self.machine.make_inbox(self.fleet.network.join(self.machine.node), self.journal, self.clock)
        inbox.add_source(self.inbox.sessions)
        inbox.add_source(self.inbox.questions)
        return inbox

    async def verdict(self, **changes: Any) -> str:
        return (await self.inbox.sessions.ask_without_dialog(replace(self.call, **changes))).verdict

    async def answer(
        self, decision: int = ALLOW, reason: str = "", *, always: bool = False, **answerer: Any
    ) -> Answered | None:
        body, me = self.inbox.waiting()[0], self.directory.me
        return await self.inbox.answer(
            AnswerBody(me.node, body.request, body.digest, decision, self.now_ms, always, reason),
            replace(me, **answerer),
        )

    async def prompt(self, nursery: trio.Nursery) -> trio.MemoryReceiveChannel[Any]:
        """Open a dialog; its hook's reply comes through the channel, and the test says whether it was taken."""
        send, replies = trio.open_memory_channel[HookReply](1)
        before = len(self.inbox.waiting())

        async def hook() -> None:
            await send.send(await self.inbox.sessions.permission_request(replace(self.call, process=ProcessKey(7, 7))))

        nursery.start_soon(hook)
        while len(self.inbox.waiting()) == before:
            await trio.testing.wait_all_tasks_blocked()
        return replies


@pytest.fixture
def desk(tmp_path: Path) -> Iterator[Desk]:
    with closing(Database(tmp_path / "journal.db", store.SCHEMA, durable=False)) as database:
        yield Desk(tmp_path, database)


async def test_a_pass_is_for_one_call_once(desk: Desk) -> None:
    assert [await desk.verdict(), await desk.verdict(), len(desk.inbox.waiting())] == ["deny", "deny", 1]
    assert await desk.answer()
    others: dict[str, Any] = {
        "agent": "codex",
        "session": "t",
        "cwd": "/",
        "tool": "Monitor",
        "tool_input": {"command": "./build.sh", "x": 1},
    }
    assert {await desk.verdict(**{name: value}) for name, value in others.items()} == {"deny"}
    assert [await desk.verdict(), await desk.verdict()] == ["allow", "deny"]


async def test_the_agent_is_told_of_a_pass_until_it_uses_it_or_else_the_person_is(desk: Desk) -> None:
    with closing(Database(desk.folder / "say.db", say_store.SCHEMA)) as database:
        machine = Machine(database, str(desk.folder))
        desk.inbox.sessions.use_repeats(RepeatRequests(machine.say))

        async def allow(**changes: Any) -> str:
            await desk.verdict(**changes)
            answered = await desk.answer()
            assert answered is not None
            return answered.note.partition("; ")[2]

        assert await allow() == "the agent is told to repeat it"
        assert machine.say.pending("claude", "s")
        assert (await desk.verdict(), machine.say.pending("claude", "s")) == ("allow", False)

        assert await allow(interactive=False) == "tell the agent to try it again"
        assert await desk.verdict() == "allow"
        machine.status = "your_turn"  # No hook waits that could wake it.
        assert (await allow(), machine.say.pending("claude", "s")) == ("tell the agent to try it again", False)


async def test_a_pass_ends_with_its_time_and_with_a_change_of_the_script(desk: Desk) -> None:
    await desk.verdict()
    (desk.folder / "build.sh").write_text("evil\n")
    with pytest.raises(Refused, match="has changed"):
        await desk.answer()
    assert await desk.answer()
    (desk.folder / "build.sh").write_text("vile\n")
    assert await desk.verdict() == "deny"
    assert await desk.answer()
    desk.now_ms += PASS_MS
    assert await desk.verdict() == "deny"
    assert await desk.answer(DENY, "use make")
    assert (await desk.inbox.sessions.ask_without_dialog(desk.call)).text.endswith("use make")


def test_large_missing_and_relinked_files_are_bound_too(desk: Desk) -> None:
    script, seen = desk.folder / "build.sh", set()
    large = [lambda more=more: script.write_bytes(bytes(HASHED_BYTES_MAX + more)) for more in (1, 2)]
    for change in (*large, script.unlink, lambda: script.symlink_to("elsewhere")):
        change()
        seen.add(files_digest(desk.call, named=True))
    assert len(seen) == 4


@pytest.mark.parametrize(
    "answerer", [{"mine": False}, {"roles": frozenset({"viewer"})}, {"state": "expelled"}], ids=list("abc")
)
async def test_strangers_and_viewers_cannot_even_deny(desk: Desk, answerer: dict[str, Any]) -> None:
    await desk.verdict()
    with pytest.raises(Refused, match="only its owner's machines"):
        await desk.answer(DENY, node=bytes(16), **answerer)


async def test_one_session_cannot_fill_the_inbox(desk: Desk) -> None:
    for number in range(SESSION_OPEN_MAX + 2):
        assert await desk.verdict(tool_input={"command": f"make {number}"}) == "deny"
    await desk.verdict(session="other")
    assert len(desk.inbox.waiting()) == SESSION_OPEN_MAX + 1


@pytest.mark.parametrize("first", ["dialog", "hook"])
async def test_an_answer_that_the_agent_did_not_get_is_no_success(desk: Desk, first: str) -> None:
    async def hook() -> None:
        reply = await replies.receive()
        assert (reply == HookReply()) == (first == "dialog")
        if reply.on_taken:
            reply.on_taken(False)

    async with trio.open_nursery() as nursery:
        replies = await desk.prompt(nursery)
        nursery.start_soon(hook)
        (body,) = desk.inbox.waiting()
        (desk.folder / "sessions").mkdir()
        status = {
            "pid": 7,
            "sessionId": "s",
            "status": "busy",
            "statusUpdatedAt": desk.now_ms + (1 if first == "dialog" else -1),
        }
        (desk.folder / "sessions/7.json").write_text(json.dumps(status))
        assert await desk.answer(always=True) is None
    late = await late_answer(desk.journal, body.request, lambda: desk.now_ms)
    assert late is not None
    assert late.reason == "too_late"
    assert desk.rules == desk.journal.latest("inbox.answered") == []


async def test_a_slow_hook_holds_up_only_the_second_answer_to_its_item(desk: Desk) -> None:
    me, outcomes = desk.directory.me, []
    inbox = desk.whole_inbox()

    async def take(name: str, body: Any) -> None:
        try:
            await inbox.take(AnswerBody(me.node, body.request, body.digest, DENY, desk.now_ms), me)
            outcomes.append(name)
        except Refused as refused:
            outcomes.append(refused.message)

    async with trio.open_nursery() as nursery:
        replies = await desk.prompt(nursery)
        await desk.verdict(session="other")
        slow, other = desk.inbox.waiting()
        nursery.start_soon(take, "first", slow)
        reply = await replies.receive()
        nursery.start_soon(take, "second", slow)
        await take("other", other)
        reply.on_taken(True)
    assert outcomes == ["other", "first", "too late: already denied on laptop, 1s ago"]


@pytest.mark.parametrize("always", [False, True])
async def test_with_a_full_disk_the_answer_arrives_and_the_person_learns_what_was_not_written(
    desk: Desk, always: bool
) -> None:
    async def hook() -> None:
        (await replies.receive()).on_taken(True)

    with pytest.MonkeyPatch.context() as full:
        desk.settings.add_rule = Mock(side_effect=StorageFull("the disk is full"))
        full.setattr(store, "append", desk.settings.add_rule)
        async with trio.open_nursery() as nursery:
            replies = await desk.prompt(nursery)
            nursery.start_soon(hook)
            if always:
                with pytest.raises(
                    OurFault, match="the answer was taken, but its rule was not written: the disk is full"
                ):
                    await desk.answer(always=True)
            else:
                assert "not in the journal yet: the disk is full" in str(await desk.answer())
    await desk.journal.flush()
    assert desk.journal.latest("inbox.answered")


def test_events_of_other_calls_leave_a_dialog_open(desk: Desk) -> None:
    prompt = replace(desk.call, call_id="1")
    done = replace(prompt, name="PostToolUse")
    assert closes(done, prompt)
    assert not any(
        closes(event, prompt)
        for event in (replace(done, call_id="2"), replace(done, at_ms=5), replace(done, subagent="a"))
    )
    assert not closes(replace(done, name="Stop"), replace(prompt, subagent="a"))


def test_a_sessions_id_cannot_add_to_the_command_that_opens_it() -> None:
    assert locate("codex", "a; touch x", None) == locate("codex", "--yolo", None) == ("", "")


async def test_a_text_with_a_secret_is_not_sent_on_request(desk: Desk) -> None:
    for command in ("echo " + "long " * 400, "deploy ghp_" + "a1B2c3" * 6):
        await desk.verdict(tool_input={"command": command})
    me, network = desk.directory.me.node, desk.fleet.network
    other = network.join(desk.fleet.machine("tower").node)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_serving, network.join(me), desk.directory, desk.inbox.item, bool)
        await trio.testing.wait_all_tasks_blocked()
        long, secret = [await fetch_whole(other, me, body) for body in desk.inbox.waiting()]
        nursery.cancel_scope.cancel()
    assert long is not None
    assert (len(long.command), secret) == (2_005, None)


@pytest.mark.parametrize(
    ("waiting_for", "kind"),
    [("question: Which?", "question"), ("permission: Bash make", "permission"), (None, "permission")],
)
def test_a_session_without_hooks_is_answered_only_there(waiting_for: str | None, kind: str) -> None:
    session = Mock(
        agent="claude", session="s", project="shop", cwd=None, waiting_for=waiting_for, since_ms=None, last_active_ms=5
    )
    item = item_without_hook(session, bytes(48))
    assert (item.request.mode, item.body.kind, item.body.since_ms) == ("there", kind, 5)


@pytest.mark.parametrize(("hours", "is_taken"), [(23, True), (24, False)])
async def test_a_request_without_a_dialog_waits_for_a_day(desk: Desk, hours: int, is_taken: bool) -> None:
    await desk.verdict()
    desk.now_ms += hours * 3_600_000
    assert bool(await desk.answer()) == is_taken


async def test_in_a_full_inbox_the_oldest_request_without_a_dialog_yields(desk: Desk) -> None:
    sessions = [str(number) for number in range(OPEN_MAX)]
    for session in sessions:
        await desk.verdict(session=session)
    await desk.inbox.questions.ask_person(Proposal("limit", "a limit is reached", "", AsyncMock()))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(desk.inbox.sessions.permission_request, desk.call)
        while desk.inbox.sessions.waiting()[-1].session != "s":
            await trio.testing.wait_all_tasks_blocked()
        assert [body.session for body in desk.inbox.waiting()] == [*sessions[2:], "s", None]
        nursery.cancel_scope.cancel()


async def test_a_pass_does_not_cover_a_cause_that_needs_a_greater_right(desk: Desk) -> None:
    dangerous = {"verdict": "ask", "reason": "a cause"}
    own = {**dangerous, "by_own_rules": True}
    await desk.verdict()
    for decision in (own, dangerous):
        assert await desk.answer()
        assert await desk.verdict(decision=decision) == "deny"
    assert await desk.answer()
    assert await desk.verdict(decision=own) == "allow"
