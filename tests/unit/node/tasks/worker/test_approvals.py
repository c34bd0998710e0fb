"""Who may answer a task's request for approval, and what an answer may change."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.base.config.policy_rules import person_text, read_line
from node.base.messages.access import Access
from node.base.messages.tasks import AnswerBody, AnswerRecord
from node.inbox.check_answer import ALLOW
from node.tasks.state.task import Task
from node.tasks.worker.approvals import lapsed_right
from tests.support.fakes.machines import Machine
from tests.support.fakes.worker import Worker

REQUEST = b"r" * 16


async def asking(worker: Worker, **spec: Any) -> Task:
    worker.set(runs="ask")
    task = worker.task(state="asking", **spec)
    return await worker.record(task, request=task.key.task)


async def allow(worker: Worker, task: Task, machine: Machine, **changes: Any) -> str:
    """Return the reason of the refusal; empty if the answer was taken."""
    approvals = worker.queue.approvals
    answer = AnswerBody(
        worker.mini.node, task.request, approvals.body(task).digest, ALLOW, worker.context.now_ms() + 60_000
    )
    try:
        await approvals.answer(replace(answer, **changes), worker.member(machine))
    except Refused as refused:
        return refused.reason
    return ""


async def test_only_a_machine_with_the_right_approves_what_it_has_seen_and_only_once(worker: Worker):
    task = await asking(worker)
    assert await allow(worker, task, worker.mini, digest=bytes(32)) == "changed"
    assert await allow(worker, task, worker.laptop) == "requester"
    assert await allow(worker, task, worker.stranger) == "other_person"
    assert await allow(worker, task, worker.tablet) == "not_named", "the task has no sandbox"
    assert worker.now(task).state == "asking"
    assert await allow(worker, task, worker.mini) == ""
    assert worker.now(task).state == "starting"
    assert await allow(worker, task, worker.mini, always=True) == "answered"
    assert worker.mini.settings.policy == ()


async def test_always_gives_no_shell_and_no_right_to_an_untrusted_machine_or_by_a_stranger(worker: Worker):
    task = await asking(worker, access=Access(as_me=True))
    assert await allow(worker, task, worker.mini, always=True) == "always"
    task = await asking(worker)
    worker.set(answer_from=(worker.stranger.node,))
    assert await allow(worker, task, worker.stranger, always=True) == "other_person"
    worker.set(must_ask=frozenset({("runs", worker.laptop.node)}))
    assert await allow(worker, task, worker.mini, always=True) == "always"
    assert (worker.now(task).state, worker.mini.settings.policy) == ("asking", ())
    worker.set(must_ask=frozenset())
    assert await allow(worker, task, worker.mini, always=True) == ""
    assert [line.decision for line in worker.mini.settings.policy] == ["allow"]


async def test_always_overrides_no_denial_that_was_written_meanwhile(worker: Worker):
    task = await asking(worker)
    denial = read_line(f"deny owner={person_text(worker.laptop.owner_name, worker.laptop.owner)}")
    worker.set(policy=(denial,))
    await allow(worker, task, worker.mini, always=True)
    assert worker.mini.settings.policy == (denial,)
    assert worker.now(task).state == "failed"


@pytest.mark.parametrize("lost", [{"approvers": frozenset()}, {"answer_from": (bytes(16),)}])
def test_an_approval_lapses_with_the_right_of_the_machine_that_gave_it(worker: Worker, lost: dict[str, Any]):
    worker.set(runs="ask", approvers=frozenset({worker.tablet.node}))
    answers = (AnswerRecord(REQUEST, True, "tablet", "", "", 1),)
    task = replace(worker.task(state="accepted"), request=REQUEST, answers=answers)
    assert lapsed_right(worker.context, task) == ""
    worker.set(**lost)
    assert "tablet has lost a right" in lapsed_right(worker.context, task)
