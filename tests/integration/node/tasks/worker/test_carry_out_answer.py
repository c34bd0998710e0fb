"""Answers applied by a real worker: only an allowed answer starts a task, only once, and ``--always`` writes a policy
line.
"""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.clock import read_clock
from mesh.base.codec import encode
from mesh.base.crypto import Context
from mesh.base.errors import OurFault
from mesh.base.names import base32
from node.base.config.policy_rules import person_text, read_line
from node.base.config.run_settings import RunSettings
from node.base.messages.tasks import TASK_MESSAGES, Answer, AnswerBody, Answered
from node.base.peers.purposes import PURPOSE_ANSWER
from node.tasks.requester.request import RunRequest
from node.tasks.service import Tasks
from node.tasks.state.task import Task
from tests.support.fakes.machines import MESH, Fleet, Machine
from tests.support.fakes.overlays import until

ASKS = RunSettings(runs="ask", terminals="mine")
"""These machines have no sandbox, so an approver needs a shell or must be named."""
LEGAL = ("me", ("member",))


@dataclass
class Scene:
    """The laptop offers a task to the mini, which asks for approval; other machines send answers built by hand."""

    fleet: Fleet
    laptop: Machine
    mini: Machine
    asks: Tasks
    works: Tasks

    async def wanted(self, script: str, *more: str) -> Task:
        task = (await self.asks.start(RunRequest(self.mini.node, ["sh", "-c", script, *more]))).task
        await until(lambda: self.asks.task(task.text_id).state not in ("queued", "offered"))
        return self.asks.task(task.text_id)

    async def say(self, answerer: Machine, task: Task, **change: object) -> Answered:
        """Answer what waits, as a machine that signs whatever it likes."""
        shown = self.works.queue.approvals.body(self.works.task(task.text_id))
        body = AnswerBody(self.mini.node, shown.request, shown.digest, 1, read_clock().wall_ms + 60_000)
        data = encode(dataclasses.replace(body, **change))  # type: ignore[arg-type]
        channels = self.fleet.network.ends.get(answerer.node) or self.fleet.network.join(answerer.node)
        message = TASK_MESSAGES.encode(Answer(data, answerer.key.sign(Context.ANSWER, MESH, data)))
        channel = await channels.open_channel(self.mini.node, PURPOSE_ANSWER.number, message)
        reply = TASK_MESSAGES.decode_untrusted(await channel.receive() or b"", bytes_max=60_000)
        await channel.aclose()
        assert isinstance(reply, Answered)
        return reply


@asynccontextmanager
async def scene(tmp_path: Path, settings: RunSettings = ASKS) -> AsyncIterator[Scene]:
    fleet = Fleet(tmp_path / "fleet")
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini", settings=settings)
    with trio.fail_after(40):
        async with laptop.up() as asks, mini.up() as works:
            yield Scene(fleet, laptop, mini, asks, works)


async def test_only_an_allowed_answer_starts_a_task_and_only_once(tmp_path: Path):
    """Role x owner x requester/other x named against allow; swap between show and answer; replay; truncated
    display.
    """
    async with scene(tmp_path) as s:
        cells = {
            (owner, roles): s.fleet.machine(f"{owner}-{'-'.join(roles)}", owner, roles=roles)
            for owner, roles in itertools.product(("me", "ben"), (("member",), ("viewer",), ("worker", "relay"), ()))
        }
        for named in (None, LEGAL, ("ben", ("member",)), ("ben", ("viewer",))):
            listed = () if named is None else (cells[named].node,)
            s.mini.settings = dataclasses.replace(ASKS, answer_from=listed, approvers=frozenset(listed))
            may = {named or LEGAL} - {("ben", ("viewer",))}
            ran = tmp_path / f"ran-{named}"
            task = await s.wanted('echo x >> "$0"', str(ran))
            for cell, answerer in [(None, s.laptop), *cells.items()]:
                assert cell in may or not (await s.say(answerer, task)).taken
            good = cells[next(iter(may), LEGAL)]
            s.mini.settings, before = dataclasses.replace(s.mini.settings, output_bytes_max=1 << 20), s.mini.settings
            stale = s.works.queue.approvals.body(s.works.task(task.text_id)).digest
            s.mini.settings = before
            assert not (await s.say(good, task, digest=stale)).taken, "something else would run than was shown"
            assert s.works.task(task.text_id).state == "asking"
            assert not ran.exists()
            for _ in may:
                assert await s.say(good, task) == Answered(True, "", "")
                assert (await s.asks.wait_final(task.key)).state == "done"
                assert (await s.say(good, task)).reason == "answered"
                assert ran.read_text() == "x\n"
        s.mini.settings = ASKS
        long = await s.wanted(f"touch {tmp_path}/long #" + "x" * 5_000)
        assert (await s.say(cells[LEGAL], long)).reason == "incomplete"
        assert (await s.say(cells[LEGAL], long, decision=2, reason="not before Monday")).taken
        over = await s.asks.wait_final(long.key)
        assert (over.state, over.reason, over.detail) == (
            "refused",
            "denied",
            "a person denied the task: not before Monday",
        )
        assert not (tmp_path / "long").exists()


async def test_an_answer_with_always_writes_a_line_for_exactly_what_was_shown(tmp_path: Path):
    anas = person_text("me", Fleet(tmp_path).machine("x").owner)
    policy = tuple(read_line(line) for line in (f"deny owner={anas} project=secret", f"ask owner={anas} timeout=2m"))
    async with scene(tmp_path, RunSettings(runs="mine", policy=policy)) as s:
        phone, bens = s.fleet.machine("phone"), s.fleet.machine("b", "ben")
        task = await s.wanted("true")
        listed = phone.node, bens.node
        s.mini.settings = dataclasses.replace(s.mini.settings, answer_from=listed, approvers=frozenset(listed))
        assert (await s.say(bens, task, always=True)).reason == "other_person", (
            "who may say yes once does not write another's policy"
        )
        reply = await s.say(phone, task, always=True)
        assert (reply.taken, reply.detail) == (True, f"allow owner={anas} repository=none agent=none timeout=2m")
        assert [str(line) for line in s.mini.settings.policy] == [str(policy[0]), reply.detail, str(policy[1])]
        assert (await s.asks.wait_final((await s.wanted("true")).key)).state == "done", (
            "the next one is not asked about"
        )
        wider = dataclasses.replace(task.spec, repository=b"r" * 16, project="shop")
        assert not s.mini.settings.policy[1].matches(s.laptop.member(s.mini), wider)


async def test_an_answer_whose_line_cannot_be_written_is_not_applied(tmp_path: Path):
    async with scene(tmp_path) as s:
        phone = s.fleet.machine("phone")
        task = await s.wanted("true")

        def full(line: str, place: int) -> None:
            raise OurFault("config.toml cannot be written: No space left on device")

        object.__setattr__(s.works.context, "add_line", full)
        reply = await s.say(phone, task, always=True)
        assert (reply.taken, reply.reason) == (False, "our_fault")
        assert s.works.task(task.text_id).state == "asking"
        (item,) = s.works.inbox.items()
        taken = await s.works.inbox.answer(item, allow=False, reason="no disk")
        assert (item.node, taken.detail) == (s.mini.node, "")
        assert (await s.asks.wait_final(task.key)).detail == "a person denied the task: no disk"


async def test_a_request_is_readable_only_on_machines_that_may_answer(tmp_path: Path):
    """Open requests are encrypted for the configured machines only, and are withdrawn there."""
    async with scene(tmp_path) as s:
        phone, tablet, bens = s.fleet.machine("phone"), s.fleet.machine("tablet"), s.fleet.machine("b", "ben")
        s.mini.settings = dataclasses.replace(
            ASKS, answer_from=(phone.node, bens.node), approvers=frozenset({bens.node})
        )
        async with phone.up() as one, tablet.up() as other, bens.up() as theirs:
            task = await s.wanted("true")
            assert [len(runs.inbox.items()) for runs in (one, other, theirs, s.works)] == [1, 0, 1, 1]
            item = theirs.inbox.item(base32(theirs.inbox.items()[0].body.request))
            taken = await theirs.inbox.answer(item, allow=True)
            assert (item.body.task, taken.detail) == (task.key.task, "")
            assert (await s.asks.wait_final(task.key)).state == "done"
            await until(lambda: not one.inbox.items() and not theirs.inbox.items())
