"""State machine of a task, with one pure function per side.

Each function maps (task, event, time) to (task, actions). The caller stores the returned task, waits until it is on
disk, and only then performs the actions. So nothing starts twice and no acknowledged task is forgotten, whenever
the process dies.

Two rules ensure this. A task only moves to a higher rank (``queued`` < ``offered`` < ``asking`` < ``accepted`` <
``starting`` < ``running`` < any final state), so late, repeated and reordered reports change nothing. And the
requester accepts a final state only once it has stored all the output that the worker counted and has imported the
result.
"""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass
from signal import Signals

from mesh.base.printable import truncate
from node.base.config.policy_rules import TaskCaps
from node.base.messages.tasks import RECORD_BYTES_MAX, RECORDS_MAX, STATES, AnswerRecord, Hop
from node.base.operations.protocol import NOTE
from node.tasks.policy import Allow, Deny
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
    Overspent,
    PersonDecided,
    PolicyDecided,
    PromptAnswered,
    RequesterEvent,
    RequesterUnreachable,
    SlotFree,
    Started,
    Superseded,
    TaskLost,
    WithdrawAsked,
    WorkerEvent,
    WorkerReported,
)
from node.tasks.state.result import ImportedResult
from node.tasks.state.task import (
    DECLINED,
    DETAIL_BYTES_MAX,
    WITHDRAWN,
    Task,
    TerminalState,
    state_rank,
    with_end,
    with_state,
)

CANCELLED_CODE = 130
TIMED_OUT_CODE = 124


@dataclass(frozen=True, slots=True)
class Transition:
    """Result of applying an event to a task."""

    task: Task
    actions: tuple[Action, ...] = ()


def _settle(
    task: Task, state: str, now_ms: int, reason: str, detail: str, *, exit_code: int | None = None
) -> Transition:
    """End a task in a final state, and have it settled."""
    over = with_end(task, state, now_ms, exit_code=exit_code, reason=reason, detail=detail)
    return Transition(over, (Action.SETTLE,))


def apply_requester_event(task: Task, event: RequesterEvent, now_ms: int) -> Transition:
    """Apply an event to a task at its requester.

    Args:
        task: Task as stored.
        event: Event to apply.
        now_ms: Wall clock time.

    Returns:
        The task to store, and the actions to perform after that.
    """
    if task.final:
        return Transition(task)
    match event:
        case OfferSending():
            return _send_offer(task, event, now_ms)
        case WorkerReported():
            return _apply_report(task, event)
        case OfferUnsent():
            return Transition(_undo_sending(task))
        case TaskLost():
            return _settle(task, "lost", now_ms, event.reason, event.detail)
        case OfferRefused():
            return _settle(task, "refused", now_ms, event.reason, event.detail)
        case GaveUp():
            return _give_up(task, event.cause, now_ms)
        case Superseded():
            detail = (
                f"the machine was unreachable and attempt {event.attempt} replaced this one, whose result is ignored"
            )
            return _settle(task, "lost", now_ms, "superseded", detail)
        case CancelAsked():
            return _cancel_request(task, _bounded(event.refusal), now_ms)


def _send_offer(task: Task, event: OfferSending, now_ms: int) -> Transition:
    """Store the offer before its last byte is sent; later deliveries repeat the same signed bytes."""
    if task.state == "queued":
        return Transition(
            dataclasses.replace(with_state(task, "offered", now_ms), offer=event.offer), (Action.DELIVER,)
        )
    return Transition(task, (Action.DELIVER,) if task.state == "offered" and task.offer == event.offer else ())


def _undo_sending(task: Task) -> Task:
    """Undo the step to ``offered`` if nothing was sent. This is the only step back to a lower rank."""
    if task.state != "offered" or task.cancel_asked:
        return task
    return dataclasses.replace(task, state="queued", offer=b"", hops=task.hops[:-1])


def _apply_report(task: Task, event: WorkerReported) -> Transition:
    report = event.report
    state = STATES[report.state]
    if state_rank(state) < state_rank("asking") or state_rank(state) < state_rank(task.state):
        return Transition(task)
    final = state_rank(state) == state_rank("done")
    if final and (event.stored_bytes < report.output_bytes or (report.result_bytes and event.imported is None)):
        return Transition(task, (Action.WATCH,))
    imported = event.imported or ImportedResult(None)
    updated = dataclasses.replace(
        task,
        state=state,
        exit_code=report.exit_code,
        reason=report.reason,
        detail=_with_note(report.detail, _as_remark(imported.note, report.detail, state)),
        started_ms=report.started_ms,
        ended_ms=report.ended_ms,
        output_bytes=report.output_bytes,
        hops=_merge_hops(task.hops, report.hops),
        agent=report.agent,
        result_bytes=report.result_bytes,
        result=imported.result,
        answers=report.answers,
        is_warm=report.is_warm,
        left=report.left,
        ignored=report.ignored,
        # The replies to a cancel and to a repeated offer have neither.
        caps=TaskCaps(report.is_sandboxed or task.caps.sandbox, timeout_s=report.limit_s or task.caps.timeout_s),
    )
    if task.cancel_asked and task.reason == DECLINED and (state == "cancelled" or not final):
        updated = dataclasses.replace(updated, reason=DECLINED, detail=task.detail)
        if final and report.started_ms is None:
            updated = dataclasses.replace(updated, state="refused", exit_code=None)
    if task.spec.terminal is not None and report.started_ms is not None and not task.cancel_asked:
        # The request is fulfilled. A terminal lives on its own machine, so no channel or lease is kept for it.
        opened = updated if final else with_end(updated, "done", report.started_ms, reason="opened")
        return Transition(
            dataclasses.replace(opened, terminal=TerminalState(task.spec.terminal.name, notes=report.notes)),
            (Action.SETTLE,),
        )
    if final:
        return Transition(updated, (Action.SETTLE,))
    return Transition(updated, (Action.SEND_CANCEL, Action.WATCH) if task.cancel_asked else (Action.WATCH,))


def _with_note(detail: str, note: str) -> str:
    """Append the note about a result to the detail that the worker reported."""
    return _bounded(f"{detail.rstrip('. ')}. {note}" if detail and note else detail or note)


def _as_remark(note: str, detail: str, state: str) -> str:
    """Mark a note that follows the detail of a failed task, so that it does not read as the cause."""
    if state not in ("failed", "timed_out") or NOTE in detail or not note:
        return note
    return NOTE + note.replace(NOTE, "", 1)


def _bounded(detail: str) -> str:
    if truncate(detail, DETAIL_BYTES_MAX) == detail:
        return detail
    return truncate(detail, DETAIL_BYTES_MAX - 3) + "..."


def _merge_hops(own: tuple[Hop, ...], theirs: tuple[Hop, ...]) -> tuple[Hop, ...]:
    """Append the worker's transitions, timed by its clock, to the known ones."""
    known = {hop.state for hop in own}
    newest = max((min(hop.state, 6) for hop in own), default=-1)
    fresh = []
    for hop in theirs:
        if hop.state not in known and min(hop.state, 6) > newest:
            newest = min(hop.state, 6)
            fresh.append(hop)
    return (*own, *fresh)


def _give_up(task: Task, cause: str, now_ms: int) -> Transition:
    """Give up a task that certainly never reached the worker; any other one is followed until its end is known."""
    if task.state != "queued":
        return Transition(task)
    detail = f"nothing was started, because {cause or 'the machine could not be reached in time'}"
    return _settle(task, "failed", now_ms, "unreachable", detail)


def _cancel_request(task: Task, refusal: str, now_ms: int) -> Transition:
    if refusal and task.started_ms is not None:
        return Transition(task)
    if refusal and task.state == "queued":
        return _settle(task, "refused", now_ms, DECLINED, refusal)
    if refusal:
        task = dataclasses.replace(task, reason=DECLINED, detail=refusal)
    if task.state == "queued":
        return _settle(task, "cancelled", now_ms, "cancelled", "cancelled before it was sent", exit_code=CANCELLED_CODE)
    return Transition(dataclasses.replace(task, cancel_asked=True), (Action.SEND_CANCEL,))


def apply_worker_event(task: Task, event: WorkerEvent, now_ms: int) -> Transition:
    """Apply an event to a task at its worker.

    Args:
        task: Task as stored; a new one is in the state ``offered``.
        event: Event to apply.
        now_ms: Wall clock time.

    Returns:
        The task to store, and the actions to perform after that.
    """
    if task.final:
        return Transition(task)
    match event:
        case PolicyDecided():
            return _apply_policy(task, event, now_ms)
        case PersonDecided() | AskExpired() | PromptAnswered():
            return _apply_answer(task, event, now_ms)
        case SlotFree():
            return (
                Transition(with_state(task, "starting", now_ms), (Action.LAUNCH,))
                if task.state == "accepted"
                else Transition(task)
            )
        case Started():
            return _start(task, event, now_ms)
        case CannotStart():
            return _settle(task, "failed", now_ms, event.reason, event.detail)
        case CancelAsked():
            return _cancel_work(task, now_ms, "", "cancelled before it was started")
        case WithdrawAsked():
            return _withdraw(task, now_ms)
        case RequesterUnreachable() | Overspent():
            return _end_early(task, event, now_ms)
        case Exited() | ExecutorLost():
            return _finish(task, event, now_ms)


def _apply_policy(task: Task, event: PolicyDecided, now_ms: int) -> Transition:
    if task.state != "offered":
        return Transition(task)
    if isinstance(event.verdict, Deny):
        return _settle(task, "refused", now_ms, event.verdict.reason, event.verdict.detail)
    task = dataclasses.replace(task, caps=event.verdict.caps)
    if isinstance(event.verdict, Allow):
        return Transition(with_state(task, "accepted", now_ms), (Action.QUEUE,))
    asked = dataclasses.replace(with_state(task, "asking", now_ms), request=event.request, until_ms=event.until_ms)
    return Transition(asked, (Action.ASK_PERSON,))


def _apply_answer(task: Task, event: PersonDecided | AskExpired | PromptAnswered, now_ms: int) -> Transition:
    if isinstance(event, PromptAnswered):
        return Transition(_with_answer(task, event.record))
    if task.state != "asking":
        return Transition(task)
    if isinstance(event, AskExpired):
        over = with_end(
            task, "refused", now_ms, reason="unanswered", detail="nobody answered the approval request in time"
        )
        return Transition(over, (Action.WITHDRAW_REQUEST, Action.SETTLE))
    if event.machine:
        task = _with_answer(
            task,
            AnswerRecord(
                task.request,
                event.allowed,
                truncate(event.machine, 64),
                truncate(event.reason, RECORD_BYTES_MAX),
                "",
                now_ms,
            ),
        )
    if not event.allowed:
        why = f"a person denied the task: {event.reason}" if event.reason else "a person denied the task"
        return Transition(
            with_end(task, "refused", now_ms, reason="denied", detail=why), (Action.WITHDRAW_REQUEST, Action.SETTLE)
        )
    return Transition(with_state(task, "accepted", now_ms), (Action.WITHDRAW_REQUEST, Action.QUEUE))


def _with_answer(task: Task, record: AnswerRecord) -> Task:
    return dataclasses.replace(task, answers=(*task.answers, record)[-RECORDS_MAX:])


def _start(task: Task, event: Started, now_ms: int) -> Transition:
    if task.state != "starting":
        return Transition(task)
    running = dataclasses.replace(with_state(task, "running", now_ms), started_ms=now_ms, ignored=event.ignored)
    return Transition(running, (Action.END_PROCESSES,) if task.cancel_asked else ())


def _end_early(task: Task, event: RequesterUnreachable | Overspent, now_ms: int) -> Transition:
    """End a task that nobody cancelled; only a running one can exceed its budget."""
    if isinstance(event, Overspent):
        return _cancel_work(task, now_ms, event.reason, "its budget was used up")
    return _cancel_work(
        task, now_ms, "partition", f"the requester was unreachable for {event.wait_s} s; the task was not started"
    )


def _cancel_work(task: Task, now_ms: int, reason: str, detail: str) -> Transition:
    """Cancel a task. Before the start it is final at once; later its processes are ended, and the exit file
    settles it.
    """
    if task.state in ("starting", "running"):
        return Transition(
            dataclasses.replace(task, cancel_asked=True, reason=task.reason or reason), (Action.END_PROCESSES,)
        )
    over = with_end(task, "cancelled", now_ms, exit_code=CANCELLED_CODE, reason=reason or "cancelled", detail=detail)
    return Transition(over, (Action.WITHDRAW_REQUEST, Action.SETTLE) if task.state == "asking" else (Action.SETTLE,))


def _withdraw(task: Task, now_ms: int) -> Transition:
    if task.state not in ("asking", "accepted") or task.spec.terminal is not None:
        return Transition(task)
    return _cancel_work(task, now_ms, WITHDRAWN, "it was waiting, and its requester took it back for another machine")


def _finish(task: Task, event: Exited | ExecutorLost, now_ms: int) -> Transition:
    if task.state not in ("starting", "running"):
        return Transition(task)
    if isinstance(event, ExecutorLost):
        lost = with_end(task, "lost", now_ms, reason=event.reason, detail=event.detail)
        return Transition(
            dataclasses.replace(lost, output_bytes=max(task.output_bytes, event.output_bytes), agent=event.agent),
            (Action.SETTLE,),
        )
    running = task
    began = event.outcome not in ("unstarted", "unprepared")
    if began and task.state == "starting":
        running = with_state(task, "running", event.started_ms)
    state, reason, detail = event.final_state or _final_state(event)
    if state == "cancelled" and task.reason in _ENDED_BY_WORKER:
        state, reason, detail = _ENDED_BY_WORKER[task.reason]
    detail += event.cause
    over = with_end(
        running,
        state,
        event.ended_ms,
        exit_code=event.code,
        reason=reason,
        detail=_bounded(f"{detail}{_as_remark(event.note, detail, state)}".strip()),
    )
    started_ms = event.started_ms if began else None
    over = dataclasses.replace(
        over, started_ms=started_ms, output_bytes=event.output_bytes, result_bytes=event.result_bytes
    )
    return Transition(
        dataclasses.replace(over, agent=event.agent, is_warm=event.is_warm, left=event.left, ignored=event.ignored),
        (Action.SETTLE,),
    )


_ENDED_BY_WORKER = {
    "partition": ("cancelled", "partition", "the requester was unreachable for too long; the processes were ended. "),
    "budget": (
        "failed",
        "budget",
        "the agent continued although its budget was used up; its processes were ended. "
        "`hivemesh say` lets it continue. ",
    ),
    "effort": (
        "failed",
        "effort",
        "the agent used one and a half times the step's budget of tool calls or time; its processes were ended. ",
    ),
    "stalled": (
        "failed",
        "stalled",
        "the agent had no output, no child process and no processor time for too long; its processes were ended. ",
    ),
}
"""Final state, reason and detail of a task that this worker ended itself, by the reason stored with it."""
_LIMITS_EXCEEDED = {
    "over_memory": "the task used more memory than that machine allows (tasks.memory_bytes_max there)",
    "over_processes": "the task had more processes and threads than that machine allows (tasks.processes_max there)",
    "over_disk": "the task used more disk space than that machine can spare or allows (tasks.disk_bytes_max there)",
}
_KERNEL_LIMITS = {
    152: ("cpu", "the kernel ended the command because it exceeded its processor time (tasks.cpu_s there). "),
    153: ("file_size", "the kernel ended the command because a file became too large (tasks.disk_bytes_max there). "),
}
"""Reason and detail by exit code, which is 128 plus the number of the signal."""


def _final_state(event: Exited) -> tuple[str, str, str]:
    """Derive the final state, the reason and the detail from an exit."""
    if event.outcome == "cancelled":
        return "cancelled", "cancelled", "the processes were ended. "
    if event.outcome == "timed_out":
        return "timed_out", "timeout", "the time limit was reached; the processes were ended. "
    if event.outcome == "unprepared":
        return "failed", "setup", "the setup of the tree failed; see the output. "
    if event.outcome == "unstarted":
        missing = event.code == 127
        return "failed", *(
            ("not_found", "that program was not found on the worker. ")
            if missing
            else ("not_executable", "that file cannot be executed on the worker. ")
        )
    if event.outcome in _LIMITS_EXCEEDED:
        return (
            "failed",
            event.outcome.removeprefix("over_"),
            f"{_LIMITS_EXCEEDED[event.outcome]}; the processes were ended. ",
        )
    if event.code == 0:
        return "done", "", ""
    if event.code in _KERNEL_LIMITS:
        return "failed", *_KERNEL_LIMITS[event.code]
    name = _signal_name(event.code)
    if event.signalled:
        return "failed", "signal", f"killed ({name}). " if name else ""
    return "failed", "exit", f"this code usually means {name}. " if name in _FATAL else ""


_FATAL = ("SIGABRT", "SIGBUS", "SIGFPE", "SIGILL", "SIGKILL", "SIGSEGV")
"""Signals that a shell reports as an exit code if they end a command that it ran."""


def _signal_name(code: int) -> str:
    """Return the name of the signal that an exit code above 128 stands for, or an empty string."""
    try:
        return Signals(code - 128).name
    except ValueError:
        return ""
