"""What ``inbox`` shows to whom, and what ``answer`` takes."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from mesh.base.codec import encode
from mesh.base.crypto import Context
from mesh.base.errors import Refused, Unreachable, Usage
from node.base.messages.inbox import THERE, SessionRequest
from node.base.messages.tasks import Answer, AnswerBody, WaitingBody
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.base.peers.rights import RightSettings
from node.inbox.check_answer import ALLOW
from node.inbox.feature import INBOX
from node.inbox.items.call_text import CallText
from node.inbox.items.upkeep import Upkeep
from node.inbox.notices.feature import RULES
from node.inbox.records import WAITING_KIND, WaitingRecords
from node.inbox.sources.questions import Proposal
from node.sessions.status.open_questions import OpenQuestions
from tests.support.fakes.inbox_machine import SECRET, Laptop
from tests.support.fakes.machines import MESH, Machine


async def listed(laptop: Laptop, agent_of: str | None = None, **args: object) -> list[Any]:
    agent = CallingAgent(ProcessKey(7, 7), project=agent_of) if agent_of else None
    return await laptop.handlers.inbox(Call("inbox", args, agent=agent))


async def answer(laptop: Laptop, word: str = "allow", **args: object) -> object:
    item = laptop.core.items()[-1]
    return await laptop.handlers.answer(Call("inbox.answer", {"id": item.text_id, "answer": word, **args}))


async def publish(author: Machine, reader: Machine, body: WaitingBody) -> None:
    await author.records.publish(WAITING_KIND, body.request, author.sealer.seal(encode(body), reader.node))


def test_agents_neither_answer_nor_remove_rules() -> None:
    open_to_agents = {str(one.name) for one in (*INBOX.operations, *RULES.operations) if one.agents != "refused"}
    assert open_to_agents == {"inbox", "inbox.hooks", "rule.add"}


async def test_an_agent_sees_no_secret_no_file_no_digest_and_no_other_project(laptop: Laptop) -> None:
    await laptop.ask(tool_input={"command": f"deploy {SECRET}"})
    await laptop.ask(tool="Write", tool_input={"file_path": "notes.md", "content": "private words"})
    of_person = await listed(laptop)
    assert all(text in str(of_person) for text in (SECRET, "private words"))
    own = await listed(laptop, "shop")
    assert own[0]["command"].startswith("deploy")
    assert not any(text in str(own) for text in (SECRET, "private words"))
    assert [row["digest"] for row in own] == ["", ""]
    assert "deploy" not in str(await listed(laptop, "blog"))


async def test_a_yes_is_only_to_the_text_that_the_person_saw(laptop: Laptop) -> None:
    await laptop.ask()
    with pytest.raises(Refused, match="differs from what was shown"):
        await answer(laptop, digest="0" * 64)
    await answer(laptop, digest=(await listed(laptop))[0]["digest"])
    assert (await laptop.ask()).verdict == "allow"


async def test_an_answer_that_looks_like_a_secret_is_sent_only_on_request(laptop: Laptop) -> None:
    await laptop.ask()
    with pytest.raises(Refused, match="looks like a secret"):
        await answer(laptop, "deny", reason=f"use {SECRET}")
    await answer(laptop, "deny", reason=f"use {SECRET}", secret=True)
    assert SECRET in (await laptop.ask()).text


async def test_a_caller_that_may_not_write_starts_no_work(laptop: Laptop) -> None:
    await laptop.ask()
    [one] = laptop.items
    one.change(wakes=True)
    with pytest.raises(Refused, match="may not start agents"):
        await answer(laptop, no_wake=True)
    await answer(laptop)
    assert list(laptop.items) == []


async def test_phones_behind_a_relay_raise_a_limit_once_a_day(laptop: Laptop) -> None:
    raised = []

    async def settle(is_allowed: bool) -> str:
        raised.append(is_allowed)
        return ""

    await laptop.questions.ask_person(Proposal("limit", "a limit", "5 dollars more", settle))
    await answer(laptop, once_a_day=True)
    await laptop.questions.ask_person(Proposal("limit", "a limit", "6 dollars more", settle))
    with pytest.raises(Refused, match="only once a day"):
        await answer(laptop, once_a_day=True)
    assert raised == [True]


async def test_a_machine_cannot_catch_the_answer_to_the_request_of_another(laptop: Laptop) -> None:
    await laptop.ask()
    [one] = laptop.items
    await publish(laptop.fleet.machine("mini"), laptop.machine, one.item.published())
    with pytest.raises(Usage, match="several machines"):
        laptop.core.item(one.short_id)


async def test_only_the_owners_members_show_requests_as_those_of_sessions(laptop: Laptop) -> None:
    await laptop.ask()
    [one] = laptop.items
    laptop.items.close(one)
    authors = [laptop.fleet.machine("ben", "ben"), laptop.fleet.machine("ci"), laptop.fleet.machine("mini")]
    for author in authors:
        await publish(author, laptop.machine, one.item.published())
    authors[1].roles = ("worker",)
    of_sessions = {item.node: item.body.of_session is not None for item in laptop.core.items()}
    assert [of_sessions[author.node] for author in authors] == [False, False, True]


async def test_other_machines_get_no_secret_and_no_item_that_is_kept_here(laptop: Laptop) -> None:
    async def settle(is_allowed: bool) -> str:
        return ""

    await laptop.questions.ask_person(Proposal("lesson", "a lesson", "private words", settle, published=False))
    await laptop.ask(tool_input={"command": f"deploy {SECRET}"})
    watcher: Any = SimpleNamespace(
        listed=list, changes=lambda: changes, evidence=lambda *key: None, questions=OpenQuestions(lambda: None)
    )
    sender, changes = trio.open_memory_channel[None](0)
    records = laptop.core.records
    with sender:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(Upkeep(laptop.items, watcher, tuple, tuple, bool).run, records)
            await trio.testing.wait_all_tasks_blocked()
            [body] = map(records.read, records.own())
            nursery.cancel_scope.cancel()
    assert body is not None
    assert body.command.startswith("deploy")
    assert SECRET not in body.command


async def test_a_machine_that_is_no_member_publishes_no_request_of_a_session(laptop: Laptop) -> None:
    await laptop.ask()
    [one] = laptop.items
    directory: Any = SimpleNamespace(me=replace(laptop.me, roles=frozenset({"viewer"})))
    records = WaitingRecords(directory, laptop.machine.records, laptop.machine.sealer, tuple)
    await records.publish(one.item.published())
    assert records.own() == []
    await records.publish(replace(one.item.published(), of_session=None))
    assert records.own()


async def test_an_answer_counts_only_with_the_signature_of_the_machine_that_sends_it(laptop: Laptop) -> None:
    named, other = laptop.fleet.machine("mini"), laptop.fleet.machine("ci")
    laptop.settings.current = RightSettings(speakers=(named.node,))
    await laptop.ask()
    [body] = laptop.sessions.waiting()
    signed = encode(AnswerBody(laptop.me.node, body.request, body.digest, ALLOW, laptop.now_ms))
    for signer, is_taken in ((other, False), (named, True)):
        sent = Answer(signed, signer.key.sign(Context.ANSWER, MESH, signed))
        assert (await laptop.core.take_untrusted(sent, named.node)).taken == is_taken


async def test_the_request_of_a_task_is_shown_only_to_the_machines_that_may_answer(laptop: Laptop) -> None:
    named, other = laptop.fleet.machine("mini"), laptop.fleet.machine("ci")
    laptop.machine.settings = replace(laptop.machine.settings, answer_from=(named.node,))
    await laptop.core.records.publish(WaitingBody("task", b"r" * 16, None, None, None, "w", "c", True, b"d" * 32, 5))
    for machine, count in ((named, 1), (other, 0)):
        inbox = machine.make_inbox(laptop.fleet.network.join(machine.node), laptop.journal, laptop.clock)
        assert len(inbox.items()) == count


def test_a_text_that_is_too_long_to_be_sent_is_withheld(laptop: Laptop, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.inbox.items.item.WHOLE_BYTES_MAX", 100)
    request = SessionRequest("pass", "claude")
    items = [laptop.items.make("permission", "s", CallText("runs", "text", "a " * size), request) for size in (9, 99)]
    assert [item.request.withheld for item in items] == ["", "size"]


async def test_a_row_says_what_a_phone_behind_a_relay_must_not_allow(laptop: Laptop) -> None:
    asks = {"verdict": "ask", "reason": "it forces a push"}
    for session, decision in (("a", None), ("b", asks), ("c", asks | {"by_own_rules": True})):
        await laptop.ask(session=session, decision=decision)
    of_stranger = replace(laptop.sessions.waiting()[-1], request=b"r" * 16, dangerous=True)
    await publish(laptop.fleet.machine("ben", "ben"), laptop.machine, of_stranger)
    marks = [(row["dangerous"], row["by_own_rules"]) for row in await listed(laptop)]
    assert marks == [(False, False), (True, False), (True, True), (True, False)]


async def test_an_agent_sees_the_request_of_a_task_only_if_it_may_read_the_task(laptop: Laptop) -> None:
    body = WaitingBody("task", b"r" * 16, None, b"t" * 16, None, "a task", "make", True, b"d" * 32, 5)
    await publish(laptop.fleet.machine("mini"), laptop.machine, body)
    laptop.core.may_read_task = lambda call, task: call.may_read("shop")
    assert [(await listed(laptop, project))[0]["command"] for project in ("shop", "blog")] == ["make", ""]


async def test_a_shown_dialog_that_only_its_window_takes_is_refused_without_asking_its_machine(laptop: Laptop) -> None:
    body = (await laptop.items.read(laptop.call, THERE, 0)).item.published()
    await publish(laptop.fleet.machine("mini"), laptop.machine, body)
    with pytest.raises(Refused, match="answer it there, on mini"):
        await answer(laptop, digest=body.digest.hex())
    with pytest.raises(Unreachable):
        await answer(laptop)
