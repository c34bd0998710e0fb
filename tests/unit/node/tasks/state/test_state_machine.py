"""Tests of both state machines: every path, and properties that hold for events in any order."""

from __future__ import annotations

import dataclasses

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from mesh.base.names import NodeId, TaskId
from node.base.messages.tasks import STATES, Hop, TaskReport, TaskSpec
from node.tasks.policy import Allow, Ask, Deny
from node.tasks.state.events import (
    Action,
    AskExpired,
    CancelAsked,
    CannotStart,
    ExecutorLost,
    Exited,
    GaveUp,
    OfferRefused,
    OfferSending,
    OfferUnsent,
    PersonDecided,
    PolicyDecided,
    RequesterUnreachable,
    SlotFree,
    Started,
    Superseded,
    TaskLost,
    WorkerReported,
)
from node.tasks.state.state_machine import apply_requester_event, apply_worker_event
from node.tasks.state.task import REQUESTED, WORKED, Key, Task, report_of, state_rank

SPEC = TaskSpec(1, (b"true",), "", None, None, 60)
KEY = Key(REQUESTED, NodeId(b"q" * 16), TaskId(b"t" * 16), 1)
QUEUED = Task(KEY, NodeId(b"w" * 16), SPEC, "queued", 100, hops=(Hop(0, 100),))
OFFERED = Task(dataclasses.replace(KEY, side=WORKED), NodeId(b"w" * 16), SPEC, "offered", 100, hops=(Hop(1, 100),))
JUDGED = PolicyDecided(Allow(), b"", 0)
ASKED = PolicyDecided(Ask(), b"r" * 16, 900)
EXITED = Exited("exited", 0, 150, 160, 10, "")


def report(state: str, output_bytes: int = 0, code: int | None = None) -> TaskReport:
    number = STATES.index(state)
    hops = tuple(Hop(n, 200 + n) for n in range(1, min(number, 5) + 1)) + ((Hop(number, 300),) if number > 5 else ())
    return TaskReport(KEY.task, 1, number, code, "", "", 205, None, output_bytes, hops)


def run_worker(*events: object) -> tuple[Task, list[tuple[Action, ...]]]:
    task, actions = OFFERED, []
    for now_ms, event in enumerate(events, 200):
        step = apply_worker_event(task, event, now_ms)  # type: ignore[arg-type]
        task = step.task
        actions.append(step.actions)
    return task, actions


def test_a_normal_task_at_the_worker():
    task, actions = run_worker(JUDGED, SlotFree(), Started(), EXITED)
    assert actions == [(Action.QUEUE,), (Action.LAUNCH,), (), (Action.SETTLE,)]
    assert [STATES[hop.state] for hop in task.hops] == ["offered", "accepted", "starting", "running", "done"]
    assert (task.exit_code, task.output_bytes, task.started_ms, task.ended_ms) == (0, 10, 150, 160)


def test_a_normal_task_at_the_requester():
    step = apply_requester_event(QUEUED, OfferSending(b"offer"), 110)
    assert step.actions == (Action.DELIVER,)
    assert step.task.offer == b"offer"
    step = apply_requester_event(step.task, WorkerReported(report("running", 5), 0), 120)
    assert step.actions == (Action.WATCH,)
    assert step.task.state == "running"
    step = apply_requester_event(step.task, WorkerReported(report("done", 10, 0), 10), 130)
    assert step.actions == (Action.SETTLE,)
    assert [STATES[hop.state] for hop in step.task.hops] == [
        "queued",
        "offered",
        "asking",
        "accepted",
        "starting",
        "running",
        "done",
    ]


def test_a_task_is_done_only_after_its_last_output():
    """A final report is accepted only once all the output that it counts is stored here."""
    running = apply_requester_event(
        apply_requester_event(QUEUED, OfferSending(b"o"), 1).task, WorkerReported(report("running"), 0), 2
    ).task
    early = apply_requester_event(running, WorkerReported(report("done", 100, 0), 99), 3)
    assert early.task == running
    assert early.actions == (Action.WATCH,)
    assert apply_requester_event(running, WorkerReported(report("done", 100, 0), 100), 3).task.state == "done"


@pytest.mark.parametrize(
    ("outcome", "code", "state", "reason"),
    [
        ("exited", 0, "done", ""),
        ("exited", 7, "failed", "exit"),
        ("exited", 137, "failed", "signal"),
        ("exited", 152, "failed", "cpu"),
        ("exited", 153, "failed", "file_size"),
        ("over_memory", 137, "failed", "memory"),
        ("over_processes", 137, "failed", "processes"),
        ("over_disk", 137, "failed", "disk"),
        ("unstarted", 127, "failed", "not_found"),
        ("unstarted", 126, "failed", "not_executable"),
        ("timed_out", 124, "timed_out", "timeout"),
        ("cancelled", 130, "cancelled", "cancelled"),
    ],
)
def test_the_final_state_is_derived_from_the_exit(outcome: str, code: int, state: str, reason: str):
    task, _ = run_worker(
        JUDGED, SlotFree(), Started(), Exited(outcome, code, 150, 160, 0, "", signalled=reason == "signal")
    )
    assert (task.state, task.exit_code, task.reason) == (state, code, reason)
    assert (task.started_ms is None) == (outcome == "unstarted")


def test_approval_denial_and_expiry():
    task, actions = run_worker(ASKED)
    assert task.state == "asking"
    assert actions == [(Action.ASK_PERSON,)]
    assert task.request == b"r" * 16
    assert run_worker(ASKED, PersonDecided(True))[1][-1] == (Action.WITHDRAW_REQUEST, Action.QUEUE)
    denied, actions = run_worker(ASKED, PersonDecided(False), PersonDecided(True))
    assert denied.state == "refused"
    assert actions[-1] == (), "an answer is used once"
    assert run_worker(ASKED, AskExpired())[0].reason == "unanswered"
    refused, actions = run_worker(PolicyDecided(Deny("policy", "no"), b"", 0))
    assert (refused.state, refused.reason, refused.detail) == ("refused", "policy", "no")


@pytest.mark.parametrize("before", [(), (JUDGED,), (ASKED,)])
def test_a_task_cancelled_before_its_start_never_starts(before: tuple[object, ...]):
    """No later event starts it."""
    task, actions = run_worker(
        *before, CancelAsked(), JUDGED, ASKED, PersonDecided(True), SlotFree(), Started(), EXITED
    )
    assert (task.state, task.exit_code) == ("cancelled", 130)
    assert not any(Action.LAUNCH in done for done in actions)


@pytest.mark.parametrize("before", [(JUDGED, SlotFree()), (JUDGED, SlotFree(), Started())])
def test_a_cancel_after_the_start_ends_the_processes_and_the_exit_is_final(before: tuple[object, ...]):
    task, actions = run_worker(*before, CancelAsked(), CancelAsked())
    assert actions[-1] == (Action.END_PROCESSES,)
    assert task.state in ("starting", "running")
    assert task.cancel_asked
    assert apply_worker_event(task, Exited("cancelled", 130, 1, 2, 3, ""), 300).task.state == "cancelled"
    assert apply_worker_event(task, EXITED, 300).task.state == "done", "it ended by itself before the cancel came"


def test_a_cancel_during_the_start_is_repeated_after_it():
    _, actions = run_worker(JUDGED, SlotFree(), CancelAsked(), Started())
    assert actions[-1] == (Action.END_PROCESSES,)


def test_cancel_at_the_requester():
    """An unsent task is cancelled at once; a sent one ends only with the worker's report."""
    assert apply_requester_event(QUEUED, CancelAsked(), 5).task.state == "cancelled"
    offered = apply_requester_event(QUEUED, OfferSending(b"o"), 1).task
    step = apply_requester_event(offered, CancelAsked(), 5)
    assert step.actions == (Action.SEND_CANCEL,)
    assert step.task.state == "offered"
    assert step.task.cancel_asked
    assert apply_requester_event(step.task, WorkerReported(report("running"), 0), 6).actions == (
        Action.SEND_CANCEL,
        Action.WATCH,
    )
    ended = apply_requester_event(step.task, WorkerReported(report("cancelled", 0, 130), 0), 6).task
    assert apply_requester_event(ended, CancelAsked(), 7) == dataclasses.replace(
        apply_requester_event(ended, CancelAsked(), 8), task=ended
    )


def test_an_offer_that_was_not_sent_is_undone():
    offered = apply_requester_event(QUEUED, OfferSending(b"o"), 1).task
    assert apply_requester_event(offered, OfferUnsent(), 2).task == QUEUED
    running = apply_requester_event(offered, WorkerReported(report("running"), 0), 2).task
    assert apply_requester_event(running, OfferUnsent(), 3).task == running
    cancelled = apply_requester_event(offered, CancelAsked(), 2).task
    assert apply_requester_event(cancelled, OfferUnsent(), 3).task == cancelled


def test_only_an_unsent_task_is_given_up():
    assert apply_requester_event(QUEUED, GaveUp(), 5).task.reason == "unreachable"
    offered = apply_requester_event(QUEUED, OfferSending(b"o"), 1).task
    assert apply_requester_event(offered, GaveUp(), 5).task == offered


def test_a_task_whose_end_stays_unknown_is_lost():
    offered = apply_requester_event(QUEUED, OfferSending(b"o"), 1).task
    assert apply_requester_event(offered, TaskLost("unknown_there", "x"), 5).task.state == "lost"
    assert apply_worker_event(run_worker(JUDGED, SlotFree())[0], ExecutorLost(7), 9).task.state == "lost"
    assert apply_requester_event(QUEUED, OfferRefused("x", "y"), 5).task.state == "refused"


def test_later_reports_about_a_superseded_attempt_are_ignored():
    """This includes a report of success."""
    running = apply_requester_event(
        apply_requester_event(QUEUED, OfferSending(b"o"), 1).task, WorkerReported(report("running"), 0), 2
    ).task
    step = apply_requester_event(running, Superseded(2), 3)
    assert (step.task.state, step.task.reason, step.actions) == ("lost", "superseded", (Action.SETTLE,))
    assert "attempt 2" in step.task.detail
    late = apply_requester_event(step.task, WorkerReported(report("done", 10, 0), 10), 4)
    assert (late.task, late.actions) == (step.task, ())


def test_a_task_with_an_unreachable_requester_ends_with_the_reason():
    task, actions = run_worker(
        JUDGED, SlotFree(), Started(), RequesterUnreachable(30), Exited("cancelled", 130, 150, 160, 3, "")
    )
    assert actions[3:] == [(Action.END_PROCESSES,), (Action.SETTLE,)]
    assert (task.state, task.reason, task.exit_code) == ("cancelled", "partition", 130)
    task, actions = run_worker(JUDGED, RequesterUnreachable(30))
    assert (task.state, task.reason, actions[1]) == ("cancelled", "partition", (Action.SETTLE,))
    task, _ = run_worker(JUDGED, SlotFree(), Started(), RequesterUnreachable(30), EXITED)
    assert (task.state, task.reason) == ("done", ""), "one that ended by itself meanwhile did so"


def test_an_invalid_tree_fails_the_task():
    task, actions = run_worker(JUDGED, SlotFree(), CannotStart("checkout", "no"))
    assert (task.state, task.reason, actions[-1]) == ("failed", "checkout", (Action.SETTLE,))


WORKER_EVENTS = st.sampled_from(
    [
        JUDGED,
        ASKED,
        PolicyDecided(Deny("policy", ""), b"", 0),
        PersonDecided(True),
        PersonDecided(False),
        AskExpired(),
        SlotFree(),
        Started(),
        EXITED,
        Exited("cancelled", 130, 1, 2, 0, ""),
        ExecutorLost(0),
        CannotStart("x", "y"),
        RequesterUnreachable(30),
        CancelAsked(),
    ]
)


@given(st.lists(WORKER_EVENTS, max_size=25))
@example([JUDGED, SlotFree(), JUDGED, SlotFree()])
def test_in_any_order_of_events_the_worker_starts_once_and_never_after_a_cancel(events: list[object]):
    task, cancelled, launches = OFFERED, False, 0
    for now_ms, event in enumerate(events, 200):
        before = task
        step = apply_worker_event(task, event, now_ms)  # type: ignore[arg-type]
        task = step.task
        launches += step.actions.count(Action.LAUNCH)
        assert not (cancelled and Action.LAUNCH in step.actions)
        cancelled = cancelled or isinstance(event, CancelAsked | RequesterUnreachable)
        assert state_rank(task.state) >= state_rank(before.state)
        if before.final:
            assert step.task == before
            assert step.actions == ()
        assert (Action.SETTLE in step.actions) == (task.final and not before.final)
        if task.final:
            assert task.ended_ms is not None
        ranks = [min(hop.state, 6) for hop in task.hops]
        assert ranks == sorted(set(ranks))
        assert STATES[task.hops[-1].state] == task.state
    assert launches <= 1


REPORTS = st.builds(
    WorkerReported,
    st.builds(report, st.sampled_from(STATES), st.integers(0, 20), st.sampled_from([None, 0, 7])),
    st.integers(0, 20),
)
REQUESTER_EVENTS = st.one_of(
    REPORTS,
    st.sampled_from(
        [
            OfferSending(b"one"),
            OfferSending(b"two"),
            OfferUnsent(),
            TaskLost("x", "y"),
            OfferRefused("x", "y"),
            GaveUp(),
            Superseded(2),
            CancelAsked(),
        ]
    ),
)


@given(st.lists(REQUESTER_EVENTS, max_size=25))
def test_in_any_order_of_events_the_requester_ends_once_and_with_all_output(events: list[object]):
    task = QUEUED
    for now_ms, event in enumerate(events, 200):
        before = task
        step = apply_requester_event(task, event, now_ms)  # type: ignore[arg-type]
        task = step.task
        if before.final:
            assert step == dataclasses.replace(step, task=before, actions=())
        if not isinstance(event, OfferUnsent):
            assert state_rank(task.state) >= state_rank(before.state)
        if isinstance(event, WorkerReported) and task.final and not before.final:
            assert event.stored_bytes >= event.report.output_bytes
        assert (Action.SETTLE in step.actions) == (task.final and not before.final)
        assert not (before.cancel_asked and Action.DELIVER in step.actions and before.state == "queued")
        states = [hop.state for hop in task.hops]
        assert len(states) == len(set(states)) <= len(STATES)


@given(st.lists(WORKER_EVENTS, max_size=12))
def test_a_requester_with_every_report_ends_in_the_workers_state(events: list[object]):
    there, here = OFFERED, apply_requester_event(QUEUED, OfferSending(b"o"), 150).task
    for now_ms, event in enumerate(events, 200):
        there = apply_worker_event(there, event, now_ms).task  # type: ignore[arg-type]
        here = apply_requester_event(here, WorkerReported(report_of(there), there.output_bytes), now_ms).task
    if there.state != "offered":
        assert (here.state, here.exit_code, here.reason) == (there.state, there.exit_code, there.reason)


@pytest.mark.parametrize(
    ("signalled", "detail"), [(True, "killed (SIGKILL)."), (False, "this code usually means SIGKILL.")]
)
def test_the_signal_behind_an_exit_code_is_named(signalled: bool, detail: str):
    task, _ = run_worker(JUDGED, SlotFree(), Started(), Exited("exited", 137, 150, 160, 0, "", signalled=signalled))
    assert task.detail == detail
