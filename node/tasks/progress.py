"""Streams a task's states, output and questions as events to the command that waits for it."""

from __future__ import annotations

import os
from contextlib import aclosing
from dataclasses import dataclass, field

import trio

from mesh.base.errors import Refused
from mesh.base.names import base32
from mesh.records.kinds import WAITING
from mesh.replica.replica import Replica
from node.base import replies
from node.base.git.untracked import ReportedFiles
from node.base.messages.inbox import QUESTION
from node.base.messages.place import NO_FOLDER
from node.base.operations.call import Call
from node.base.operations.questions import answers_of
from node.base.operations.task_command import why_moved
from node.tasks.arguments import requirements_of
from node.tasks.policy import TOO_LONG
from node.tasks.requester.attached_runs import AttachedRuns
from node.tasks.requester.caller_pace import CallerPace
from node.tasks.requester.files.clone_question import as_me_question
from node.tasks.requester.given_up import GivenUpTasks
from node.tasks.requester.notifier import Notifier
from node.tasks.requester.place import way_to_make_folder
from node.tasks.requester.placement import Requirement, read_requirements
from node.tasks.requester.request import SubmittedTask
from node.tasks.requester.run_notes import RunNotes
from node.tasks.requester.told_notes import ToldNotes
from node.tasks.requester.tracker import CANCEL_WAIT_S
from node.tasks.service import Tasks
from node.tasks.state.install_end import find_notice_end
from node.tasks.state.output_reader import Frame, Gap
from node.tasks.state.task import Key, Task

UNTRACKED_SHOWN_MAX = 60
"""Untracked files that `run` lists when it sends them; the others are counted."""
STREAMS = {1: "stdout", 2: "stderr"}
PROGRESS_INTERVAL_S = 0.5
UNREACHABLE_POLL_INTERVAL_S = 2.0
UNREACHABLE_AFTER_S = 10
"""Seconds for which a worker must be unreachable before the caller is notified."""


@dataclass(frozen=True, slots=True)
class ProgressReporter:
    """Sends the events of tasks to their callers.

    Attributes:
        given_up: Names in the inbox the detached tasks whose failure nobody has seen.
        attached: The tasks that agents wait for.
        reported_files: Untracked files that were already reported to the user.
        shown_notes: The notes that the users of workspaces have seen.
    """

    replica: Replica
    tasks: Tasks
    notifier: Notifier
    given_up: GivenUpTasks
    attached: AttachedRuns | None = None
    reported_files: ReportedFiles = field(default_factory=ReportedFiles)
    shown_notes: ToldNotes = field(default_factory=ToldNotes)

    def notes(self, call: Call) -> RunNotes:
        """Return the notes for a caller."""
        return RunNotes(self.tasks.context, self.shown_notes, call)

    async def report_sent(self, call: Call, begun: SubmittedTask) -> None:
        """Send events about the untracked files of a new task, and its notes."""
        # Private files and many new ones are asked about, so on one's own machine the others need no line.
        is_ordinary = call.flag("once") and not begun.task.spec.agent and self.tasks.context.is_mine(begun.task.worker)
        if begun.untracked and not is_ordinary:
            new = self.reported_files.report_new(begun.task.worker, begun.task.spec.repository, begun.untracked)
            await call.event(
                {
                    "kind": "untracked",
                    "files": [{"path": file.path, "bytes": file.size_bytes} for file in new[:UNTRACKED_SHOWN_MAX]],
                    "more": max(0, len(new) - UNTRACKED_SHOWN_MAX),
                    "count": len(begun.untracked),
                    "bytes": sum(file.size_bytes for file in begun.untracked),
                }
            )
        notes = self.notes(call).at_start(begun)
        for note in (*notes, *await self.notes(call).of_variables(begun.task)):
            await call.note(note)

    async def report_task(self, call: Call, task: Task) -> None:
        """Send the event that describes a task."""
        event = {"kind": "task", "task": self.tasks.json(task), "top": os.fsdecode(task.origin)}
        await call.event(event if call.agent is None else event | {"by_agent": True})

    async def follow(
        self, call: Call, key: Key, offset: int, *, output: bool = True, is_starter: bool = True
    ) -> replies.Task:
        """Send events about a task until it is finished, also across moves; the caller can cancel it with a signal.

        With ``is_starter`` the caller has started the task, and a full log waits for it.
        """
        while True:
            with self.notifier.watching(key), self.given_up.awaiting([base32(key.task)]):
                task = await self._follow_attempt(call, key, offset, output=output, is_starter=is_starter)
                if not task.has_moved:
                    await self.mark_seen(call, task)
                    return await self._final_reply(call, task)
            self.shown_notes.move(key)
            key = key.next_attempt
            await self._report_move(call, task)

    async def mark_seen(self, call: Call, task: Task) -> None:
        """Note that the caller has seen a task's end, so that the inbox does not report it."""
        if call.agent is None or self.tasks.submitted_by(task, call.agent):
            await self.given_up.mark_seen(task)

    async def _report_move(self, call: Call, moved: Task) -> None:
        if (task := self.tasks.context.store.get(moved.key.next_attempt)) is not None:
            before, now = self.tasks.machine_name(moved.worker), self.tasks.machine_name(task.worker)
            await call.note(f"moved to {now} from {before} ({why_moved(moved.reason)})")
            await self.report_task(call, task)

    async def _follow_attempt(self, call: Call, key: Key, offset: int, *, output: bool, is_starter: bool) -> Task:
        pace = self._pace_for(call, key) if is_starter else None
        async with trio.open_nursery() as nursery:
            if pace is not None:
                nursery.start_soon(pace.renew_while_awake, call.caller.pid)
            # The other forms of `run` need their command while the task runs.
            if self.attached and call.agent and call.caller.pid and call.operation in ("run", "delegate", "say"):
                nursery.start_soon(self.attached.end_wait_for_approval, call, key)
            nursery.start_soon(self._handle_signals, call, key)
            nursery.start_soon(self._report_states, call, key)
            nursery.start_soon(self._report_unreachable, call, key)
            nursery.start_soon(self._report_questions, call, key)
            if call.flag("live"):
                nursery.start_soon(self._report_progress, call, key)
            if output:
                await self.report_output(call, key, offset, wait=True, pace=pace)
            task = await self.tasks.wait_final(key)
            self.notifier.mark_seen(key)
            nursery.cancel_scope.cancel()
        return task

    def _pace_for(self, call: Call, key: Key) -> CallerPace | None:
        task = self.tasks.context.store.require(key)
        if call.agent is not None and not self.tasks.submitted_by(task, call.agent):
            return None
        return self.tasks.tracker.pace_of(task)

    async def _final_reply(self, call: Call, task: Task) -> replies.Task:
        shown = await self.notes(call).at_end(task, self.tasks.json(task))
        if task.reason == NO_FOLDER and task.origin:
            return shown | {"hint": way_to_make_folder(task, self._command_for_workspace(call, task))}
        if task.state != "failed" or call.agent is not None:
            return shown
        from node.tasks.requester.files.unsent_hints import missing_build, sandbox_tip, take_as_me_offer, unsent_hint

        if build := missing_build(self.tasks.context, task):
            way = way_to_make_folder(task, self._command_for_workspace(call, task), build)
            return shown | {"hint": f"your {build}/ works only here; {way}"}
        hint = await unsent_hint(self.tasks.context, task)
        # A run with input cannot be repeated, and one of another commit would not get the option.
        may_offer = call.operation == "run" and answers_of(call).may_offer and not call.args.get("ref")
        if may_offer and not hint and await take_as_me_offer(self.tasks.context, task):
            shown["question"] = as_me_question().question
        if call.flag("live") and (tip := await sandbox_tip(self.tasks.context, task)):
            hint = f"{hint}; also, {tip}" if hint else tip
        return shown | {"hint": hint or None}

    def _command_for_workspace(self, call: Call, task: Task) -> list[str]:
        """Return the start of a command that gets a task's workspace; empty if it is not sure to."""
        if (
            not task.spec.workspace
            or "cwd" not in call.args
            or any(map(call.args.get, ("split", "fresh", "ref", "env")))
        ):
            return []
        options = filter(call.flag, ("warm", "auto_setup", "no_setup", "as_me", "isolated"))
        return [
            "hivemesh",
            "run",
            self.tasks.machine_name(task.worker),
            *(f"--{name.replace('_', '-')}" for name in options),
        ]

    async def _report_limits(self, call: Call, task: Task) -> None:
        """Send a note if the worker's first reply gives a task less than it asked for."""
        name, access = self.tasks.machine_name(task.worker), task.spec.access
        where = read_requirements(requirements_of(call))
        if task.caps.sandbox and not access.gpu and Requirement("gpu") in where:
            text, hint = f"the sandbox on {name} hides the GPU", "--gpu shows it"
            if self.notes(call).is_due(task, f"{text}; {hint}"):
                await call.event({"kind": "note", "text": text, "hint": hint})

    async def report_approval(self, call: Call, key: Key, wait_s: float) -> None:
        """Wait shortly for the worker's reply to a detached task, and send an event if the task needs approval there or
        a brake keeps it waiting.
        """
        with trio.move_on_after(wait_s):
            async with aclosing(self.tasks.watch(key)) as states:
                async for task in states:
                    if task.reason == TOO_LONG:
                        await self.given_up.mark_seen(task)
                        raise Refused(task.detail, reason=TOO_LONG)
                    if task.state == "asking":
                        await call.event({"kind": "state", "state": task.state})
                    elif task.detail and not task.final:
                        await call.event(
                            {"kind": "state", "state": task.state, "reason": task.reason, "detail": task.detail}
                        )
                    if task.state not in ("queued", "offered") or task.detail:
                        await self._report_limits(call, task)
                        return

    async def _handle_signals(self, call: Call, key: Key) -> None:
        async for word in call.signals:
            if word == "cancel":
                # The attempt may end by a move meanwhile, and the signal is for the task.
                with trio.CancelScope(deadline=trio.current_time() + 2 * CANCEL_WAIT_S, shield=True):
                    await self.tasks.cancel(key)

    async def _report_states(self, call: Call, key: Key) -> None:
        has_reply = False
        has_run = False
        async with aclosing(self.tasks.watch(key)) as states:
            async for task in states:
                if task.has_moved:
                    return
                if not has_reply and task.state not in ("queued", "offered") and not task.final:
                    has_reply = True
                    await self._report_limits(call, task)
                if task.state == "running" and call.operation == "run.watch" and not has_run:
                    has_run = True
                    for note in await self.notes(call).while_running(task):
                        await call.note(note)
                member = self.replica.member(task.worker)
                linked = member is not None and member.linked
                shown = self.tasks.json(task)
                event = {
                    "kind": "state",
                    "state": task.state,
                    "reason": task.reason,
                    "detail": task.detail,
                    "linked": linked,
                    "ahead": shown["ahead"],
                }
                await call.event(event | ({"waiting": self.tasks.waiting_on(task.worker)} if shown["ahead"] else {}))

    async def _report_unreachable(self, call: Call, key: Key) -> None:
        """Send an event when the worker becomes unreachable, and when it is reachable again."""
        silent = False
        while True:
            await trio.sleep(UNREACHABLE_POLL_INTERVAL_S)
            unheard_s = self.tasks.progress(key)["unheard_s"]
            assert unheard_s is None or isinstance(unheard_s, int)
            if (unheard_s or 0) >= UNREACHABLE_AFTER_S and not silent:
                silent = True
                await call.event({"kind": "silence", "unheard_s": unheard_s})
            elif silent and not unheard_s:
                silent = False
                await call.event({"kind": "silence", "unheard_s": 0})

    async def _report_questions(self, call: Call, key: Key) -> None:
        """Send an event for each question and permission request of the agent, and to a terminal for its end."""
        told: set[object] = set()
        with self.replica.changes({WAITING}) as changes:
            while True:
                items = self.tasks.questions(key)
                if call.flag("live"):
                    for closed in told - {item["id"] for item in items}:
                        told.remove(closed)
                        await call.event({"kind": "question_closed", "id": closed})
                for item in items:
                    if item["id"] not in told:
                        told.add(item["id"])
                        await call.event({**item, "kind": "question", "in_words": item["kind"] == QUESTION})
                await changes.receive()

    async def _report_progress(self, call: Call, key: Key) -> None:
        """Send the progress of a task every PROGRESS_INTERVAL_S, for the status line on a terminal."""
        with self.tasks.spending(key) as spending:
            while True:
                await call.event({"kind": "progress", **self.tasks.progress(key), **spending()})
                await trio.sleep(PROGRESS_INTERVAL_S)

    async def report_output(
        self, call: Call, key: Key, offset: int, *, wait: bool, pace: CallerPace | None = None
    ) -> None:
        """Send the output, and each answer to the task's requests at its place in the output."""
        answers = _AnswerEvents(call, self.tasks, key, offset)
        async with trio.open_nursery() as nursery, aclosing(self.tasks.follow(key, offset, wait=wait)) as pieces:
            if wait:
                nursery.start_soon(answers.run)
            async for piece in pieces:
                if isinstance(piece, Gap):
                    await call.event({"kind": "gap", "from": piece.start, "to": piece.end})
                    answers.at = piece.end
                else:
                    await self._report_frame(call, key, piece, answers)
                if pace is not None:
                    pace.advance(answers.at)
            await answers.send()
            nursery.cancel_scope.cancel()

    async def _report_frame(self, call: Call, key: Key, piece: Frame, answers: _AnswerEvents) -> None:
        start = piece.offset
        if not start and (notice_end := find_notice_end(self.tasks.context.folder_of(key))):
            await call.event({"kind": "notice", "until": notice_end})
        install_end = self.tasks.tracker.install_end(key)
        if start < install_end and call.operation != "logs":
            await call.event({"kind": "install", "until": install_end})
        for end in answers.places_in(piece):
            await answers.send()
            await call.output(STREAMS[piece.stream], start, piece.data[start - piece.offset : end - piece.offset])
            answers.at = start = end


class _AnswerEvents:
    """Sends an event for each answer to a task's requests, once the output before the answer was sent.

    Args:
        since: Position in the output at which the caller begins to read; earlier answers are left out.
    """

    def __init__(self, call: Call, tasks: Tasks, key: Key, since: int) -> None:
        self.at = since
        """Position up to which the output was sent."""
        self._call = call
        self._tasks = tasks
        self._key = key
        self._since = since
        self._told: set[bytes] = set()

    async def run(self) -> None:
        """Send answers as soon as they are known, until cancelled."""
        async with aclosing(self._tasks.changes(self._key)) as changes:
            async for _ in changes:
                await self.send()

    async def send(self) -> None:
        """Send the answers that are due."""
        for record in self._tasks.answers(self._key):
            if record.request not in self._told and self._since <= record.offset <= self.at:
                self._told.add(record.request)
                await self._call.event(
                    {"kind": "answered", "allowed": record.allowed, "on": record.machine, "text": record.text}
                )

    def places_in(self, piece: Frame) -> list[int]:
        """Return the positions at which a piece of output is divided by answers, and its end."""
        end = piece.offset + len(piece.data)
        return sorted(
            {end, *(record.offset for record in self._tasks.answers(self._key) if piece.offset < record.offset < end)}
        )
