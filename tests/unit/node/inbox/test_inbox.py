"""Tests of the inbox: requests as records, and answers from other machines."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest
import trio

from mesh.base.codec import encode
from mesh.base.crypto import Context
from mesh.base.errors import Refused, Usage
from node.base.config.run_settings import RunSettings
from node.base.messages.tasks import Answer, AnswerBody, Answered, TaskSpec, WaitingBody
from node.inbox.check_answer import ALLOW, DENY
from node.inbox.records import QUOTA, WAITING_KIND, WaitingRecords
from node.tasks.service import Tasks
from node.tasks.state.task import WORKED, Key, Task
from tests.support.fakes.machines import MESH, Fleet, Machine


async def asking(machine: Machine, works: Tasks, requester: Machine, number: int = 1) -> Task:
    from mesh.base.names import TaskId

    task = Task(
        Key(WORKED, requester.node, TaskId(bytes([number]) * 16), 1),
        machine.node,
        TaskSpec(1, (b"make",), "shop", None, None, 60),
        "offered",
        5,
    )
    from node.tasks.policy import Ask
    from node.tasks.state.events import PolicyDecided
    from node.tasks.state.state_machine import apply_worker_event

    task = apply_worker_event(task, PolicyDecided(Ask(), bytes([number]) * 16, 1 << 46), 7 + number).task
    await works.context.store.put(task)
    await works.queue.approvals.ask(task)
    return task


async def test_records_are_encrypted_for_the_owners_machines(tmp_path: Path):
    fleet = Fleet(tmp_path)
    mini, phone, bens, laptop = (
        fleet.machine("mini"),
        fleet.machine("phone"),
        fleet.machine("b", "ben"),
        fleet.machine("laptop"),
    )
    async with mini.up() as works, phone.up() as seen, bens.up() as stranger:
        task = await asking(mini, works, laptop)
        (item,) = seen.inbox.items()
        assert (item.node, item.body.task, item.body.command, item.body.requester) == (
            mini.node,
            task.key.task,
            "make",
            laptop.node,
        )
        assert stranger.inbox.items() == []
        assert set(seen.inbox.item_json(seen.inbox.items()[0])) >= {
            "id",
            "node",
            "name",
            "kind",
            "session",
            "task",
            "what",
            "command",
            "digest",
            "advice",
            "since",
        }
        await works.queue.approvals.withdraw(task)
        assert seen.inbox.items() == []
        assert len(works.inbox.items()) == 1, "here the ledger counts, not the record"


async def test_a_request_outlasts_more_answered_ones_than_the_mesh_keeps_records(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("tests.support.fakes.records.QUOTA", QUOTA)
    fleet = Fleet(tmp_path)
    machines = fleet.machine("mini"), fleet.machine("phone")
    here, there = (WaitingRecords(one.directory, one.records, one.sealer, tuple) for one in machines)
    waiting, *answered = (
        WaitingBody("task", bytes([number]) * 16, None, None, None, "w", "c", True, b"d" * 32, 5)
        for number in range(QUOTA + 6)
    )
    await here.publish(waiting)
    for body in answered:
        await here.publish(body)
        await here.withdraw(body.request)
    assert [body for _, body in there.of_others()] == [waiting]


async def test_malformed_requests_are_not_shown(tmp_path: Path):
    fleet = Fleet(tmp_path)
    mini, phone = fleet.machine("mini"), fleet.machine("phone")
    async with phone.up() as seen:
        sound = WaitingBody("task", b"r" * 16, None, None, None, "w", "c", True, b"d" * 32, 5)
        await mini.records.publish(WAITING_KIND, b"r" * 16, mini.sealer.seal(encode(sound)))
        await mini.records.publish(WAITING_KIND, b"x" * 16, mini.sealer.seal(encode(sound)))
        await mini.records.publish(WAITING_KIND, b"y" * 16, mini.sealer.seal(b"garbage"))
        await mini.records.publish(WAITING_KIND, b"z" * 16, b"not sealed")
        assert [item.body for item in seen.inbox.items()] == [sound], "a record shows only the request its key names"
        for text in ("", "7", "oooo"):
            with pytest.raises(Usage):
                await seen.inbox.answer(seen.inbox.item(text), allow=True)


@pytest.mark.parametrize(
    ("fault", "decision"),
    [("signature", ALLOW), *((fault, DENY) for fault in ("context", "mesh", "late", "digest", "worker", "unknown"))],
)
async def test_invalid_answers_are_rejected(tmp_path: Path, fault: str, decision: int):
    """Answers swapped, replayed in another mesh, signed for another purpose, or expired."""
    fleet = Fleet(tmp_path)
    mini, phone, laptop = fleet.machine("mini"), fleet.machine("phone"), fleet.machine("laptop")
    async with mini.up() as works:
        task = await asking(mini, works, laptop)
        (item,) = works.inbox.items()
        body = AnswerBody(mini.node, task.request, item.body.digest, 1, works.context.now_ms() + 60_000)

        async def send(
            change: dict[str, object], *, context: Context = Context.ANSWER, mesh: bytes = MESH, break_: bool = False
        ) -> Answered:
            data = encode(dataclasses.replace(body, **change))  # type: ignore[arg-type]
            signature = bytes(64) if break_ else phone.key.sign(context, mesh, data)
            return await works.inbox.take_untrusted(Answer(data, signature), phone.node)

        reason, invalid = {
            "signature": ("signature", lambda: send({}, break_=True)),
            "context": ("signature", lambda: send({}, context=Context.OFFER)),
            "mesh": ("signature", lambda: send({}, mesh=b"another-mesh-id!")),
            "late": ("expired", lambda: send({"expires_ms": 1})),
            "digest": ("changed", lambda: send({"digest": bytes(32)})),
            "worker": ("wrong_machine", lambda: send({"worker": phone.node})),
            "unknown": ("unknown", lambda: send({"request": b"?" * 16})),
        }[fault]
        reply = await invalid()
        assert (reply.taken, reply.reason, works.task(task.text_id).state) == (False, reason, "asking")
        assert await send({"decision": decision}) == Answered(True, "", "")
        assert [(one.allowed, one.machine) for one in works.answers(task.key)] == [(decision == ALLOW, "phone")]
        assert (await send({})).reason == "answered"


async def test_a_request_that_cannot_be_published_is_shown_locally(tmp_path: Path):
    fleet = Fleet(tmp_path)
    mini, laptop = fleet.machine("mini"), fleet.machine("laptop")
    async with mini.up() as works:
        mini.records.refuse = Refused("no")
        await asking(mini, works, laptop)
        assert len(works.inbox.items()) == 1


async def test_stale_requests_are_withdrawn_at_the_start(tmp_path: Path):
    fleet = Fleet(tmp_path)
    mini, phone, laptop = (
        fleet.machine("mini", settings=RunSettings(runs="ask")),
        fleet.machine("phone"),
        fleet.machine("laptop"),
    )
    async with phone.up() as seen:
        async with mini.up() as works:
            kept = await asking(mini, works, laptop)
            gone = await asking(mini, works, laptop, 2)
            works.context.store.database.write_now(
                lambda c: c.execute("UPDATE task SET state = 'refused', final = 1 WHERE task = ?", (gone.key.task,))
            )
        assert len(seen.inbox.items()) == 2
        async with mini.up():
            with trio.fail_after(10):
                while len(seen.inbox.items()) != 1:  # noqa: ASYNC110 - records wake nobody here
                    await trio.sleep(0.005)
            assert seen.inbox.items()[0].body.request == kept.request


async def test_of_two_answers_at_once_one_is_taken_and_journalled(tmp_path: Path):
    fleet = Fleet(tmp_path)
    mini, phone, laptop = fleet.machine("mini"), fleet.machine("phone"), fleet.machine("laptop")
    async with mini.up() as works, phone.up() as seen:
        await asking(mini, works, laptop)
        item, outcomes = seen.inbox.items()[0].text_id, []

        async def deny() -> None:
            try:
                outcomes.append((await seen.inbox.answer(seen.inbox.item(item), allow=False)).reason)
            except Refused as refused:
                outcomes.append(refused.reason)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(deny)
            nursery.start_soon(deny)
        assert sorted(outcomes) == ["", "answered"]
        (row,) = mini.journal.latest("inbox.answered", limit=9)
        assert [row.fields[name] for name in ("id", "answer", "from", "project")] == [item, "deny", "phone", "shop"]
        await works.cancel((await asking(mini, works, laptop, 2)).key)
        await mini.journal.flush()
        assert len(mini.journal.latest("inbox.asked", limit=9)) == 2
        assert [row.fields["reason"] for row in mini.journal.latest("inbox.expired", limit=9)] == ["withdrawn"]
