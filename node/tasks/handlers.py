"""Handlers of the commands for tasks."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import aclosing
from dataclasses import dataclass, field, replace

import trio

from mesh.base.errors import Refused, Usage
from mesh.base.names import base32
from mesh.base.ports import Member
from mesh.base.quantities import parse_duration_s
from mesh.records.kinds import WAITING
from mesh.replica.replica import Replica
from node.base import replies
from node.base.git.history import checked_history
from node.base.git.untracked import ReportedFiles
from node.base.messages.access import Access
from node.base.messages.agents import AgentSpec
from node.base.messages.inbox import QUESTION
from node.base.messages.place import IN_EMPTY, IN_TOP, NO_FOLDER, NOT_AT_ALL
from node.base.messages.private_paths import USUAL_UMASK
from node.base.messages.tasks import OFFSET_MAX, VALUES_BYTES_MAX, VARIABLES_MAX, TtySpec, TtyState
from node.base.messages.terminals import CELLS_MAX
from node.base.operations.call import Call
from node.base.operations.questions import answers_of
from node.base.operations.task_command import why_moved
from node.base.peers.machine_names import find_other
from node.sessions.status.summary import SessionState
from node.sessions.transcripts.workspace import read_place
from node.tasks.policy import TOO_LONG
from node.tasks.requester.attached_runs import AttachedRuns, waiting_agent
from node.tasks.requester.caller_pace import CallerPace
from node.tasks.requester.files.change_answer import show_or_change
from node.tasks.requester.files.clone_question import as_me_question
from node.tasks.requester.files.sent_list import list_sent
from node.tasks.requester.files.tree_consent import check_strangers
from node.tasks.requester.given_up import GivenUpTasks
from node.tasks.requester.live_runs import LiveRuns
from node.tasks.requester.notifier import Notifier
from node.tasks.requester.place import way_to_make_folder
from node.tasks.requester.placement import REQUIREMENTS_MAX, Choice, Requirement, read_requirements
from node.tasks.requester.recipients import require_recipient
from node.tasks.requester.request import RunRequest, SubmittedTask
from node.tasks.requester.resume import FollowUp
from node.tasks.requester.run_notes import RunNotes
from node.tasks.requester.told_notes import ToldNotes
from node.tasks.requester.tracker import CANCEL_WAIT_S
from node.tasks.requester.validate import checked_ports
from node.tasks.result_handlers import EditGate, apply_artifacts, apply_change, folder_of_call, show_change
from node.tasks.service import Tasks, may_read_task
from node.tasks.state.agent_spec import AgentRequest, agent_taking, checked_agent_request, last_agent
from node.tasks.state.install_end import find_notice_end
from node.tasks.state.output_reader import Frame, Gap
from node.tasks.state.part_rows import fold_parts, run_of
from node.tasks.state.task import REQUESTED, Key, Task

ARGV_MAX = 4096
"""Arguments of a command; more are a usage error."""
ARGV_BYTES_MAX = 256 * 1024
"""Bytes of a command's arguments, or of a prompt; more are a usage error."""
UNTRACKED_SHOWN_MAX = 60
"""Untracked files that `run` lists when it sends them; the others are counted."""
STREAMS = {1: "stdout", 2: "stderr"}
REPLY_S = 2.0
"""Longest wait of ``run --detach`` on a terminal for the reply of the worker, which may need approval."""
LIMIT_REPLY_S = 30.0
"""The same with ``--timeout``, also without a terminal: the reply follows the tree, and may refuse that time."""
PROGRESS_S = 0.5
SILENCE_LOOK_S = 2.0
SILENCE_S = 10
"""Seconds for which a worker must be unreachable before the caller is notified."""
ANY = "any"
"""MACHINE that lets the node choose one of the owner's machines."""


@dataclass(frozen=True, slots=True)
class TaskHandlers:
    """Handlers of the commands for tasks.

    Attributes:
        given_up: Names in the inbox the detached tasks whose failure nobody has seen.
        sessions: Returns this machine's agent sessions.
        gate: Checks the files that an agent applies; without it agents apply nothing.
        named: Untracked files that were already reported to the user.
        told: The notes that the users of workspaces have seen.
        live_runs: The runs in parts that go on.
        attached: The tasks that agents wait for.
    """

    replica: Replica
    tasks: Tasks
    notices: Notifier
    given_up: GivenUpTasks
    sessions: Callable[[], Iterable[SessionState]] = tuple
    gate: EditGate | None = None
    named: ReportedFiles = field(default_factory=ReportedFiles)
    told: ToldNotes = field(default_factory=ToldNotes)
    live_runs: LiveRuns = field(default_factory=LiveRuns)
    attached: AttachedRuns | None = None

    def notes(self, call: Call) -> RunNotes:
        """Return the notes for a caller."""
        return RunNotes(self.tasks.context, self.told, call)

    async def run(self, call: Call) -> replies.Task:
        """Run a command on another machine; returns the finished task, or with ``detach`` the new one."""
        return await self._begin(call, words_of(call, "argv"), None)

    async def run_with_input(self, call: Call) -> replies.Task:
        """Run a command whose input the caller sends with ``input``; otherwise like ``run``."""
        return await self._begin(call, words_of(call, "argv"), None, takes_input=True)

    async def run_with_tty(self, call: Call) -> replies.Task:
        """Run a command on a pseudo-terminal; otherwise like ``run_with_input``."""
        return await self._begin(call, words_of(call, "argv"), None, takes_input=True, tty=tty_of(call))

    async def machines(self, call: Call) -> object:
        """List the names of the owner's other machines that can run tasks."""
        return sorted(one.name for one in self.replica.members() if one.is_in_fleet and not one.is_mere_relay)

    async def files(self, call: Call) -> replies.CloneFiles:
        """Show or change the answer of a clone."""
        return await show_or_change(self.tasks.context, call, folder_of_call(call))

    async def input(self, call: Call) -> object:
        """Send a command's input; returns false if the connection to its machine was lost, and the input must be sent
        again from the last event on.
        """
        # An agent may send input only to its own tasks, which is stricter than the rule for reading.
        task, offset = self.tasks.task(call.text("task", bytes_max=128)), call.integer("offset", low=0, high=OFFSET_MAX)

        async def report(taken: int, over: bool) -> None:
            await call.event({"kind": "input", "offset": taken, "over": over})

        async def on_tty(state: TtyState) -> None:
            await call.event({"kind": "tty", "at_ms": state.at_ms, "drops": state.drops, "reason": state.reason})

        return await self.tasks.input_sender.send(task.key, offset, call.data, report, call.agent, on_tty)

    async def delegate(self, call: Call) -> replies.Task:
        """Run a coding agent on another machine; returns the finished task, or with ``detach`` the new one."""
        cwd = call.optional_text("cwd", bytes_max=8192)
        agent = call.optional_text("agent", bytes_max=64) or ""
        if not agent:
            project = read_place(cwd).project or ""
            agent, why = last_agent(project, self.used_agents())
            if option := next((one for one in ("allow", "budget_usd") if call.args.get(one)), None):
                agent, why = agent_taking("--" + option.replace("_", "-"), agent, why)
            if not call.args.get("answers"):  # Else the same command has printed it before its question.
                await call.event(
                    {"kind": "note", "text": f"agent: {agent} ({why})", "hint": "to use another, add --agent"}
                )
        agent_request = AgentRequest(
            call.text("prompt", bytes_max=ARGV_BYTES_MAX),
            agent,
            call.optional_text("model") or "",
            call.optional_text("effort") or "",
            call.optional_text("budget_usd") or "",
            words_of(call, "allow"),
            call.optional_text("login") or "",
        )
        return await self._begin(call, [], checked_agent_request(agent_request))

    async def say(self, call: Call) -> replies.Task:
        """Continue the conversation of a finished agent as a new task; returns it when it is finished, or with
        ``detach`` at once.
        """
        self._check_member()
        rules = words_of(call, "allow")
        # Not "yes", which is refused to agents: their `say --yes` has no effect.
        has_agreed = call.flag("send_anyway") and call.agent is None
        notes: list[str] = []
        follow_up = FollowUp(
            call.text("text", bytes_max=ARGV_BYTES_MAX),
            _lent(call),
            rules,
            waiting_agent(call),
            _workspace(call),
            yes=has_agreed,
            answers=answers_of(call),
            note=notes.append,
            detach=call.flag("detach"),
        )
        task = await self.tasks.say(self._task(call), follow_up)
        for note in notes:
            await call.note(note)
        await self._tell_task(call, task)
        return self.tasks.json(task) if call.flag("detach") else await self.follow(call, task.key, 0)

    async def _begin(
        self,
        call: Call,
        argv: list[str],
        agent: AgentSpec | None,
        *,
        takes_input: bool = False,
        tty: TtySpec | None = None,
    ) -> replies.Task:
        name = call.text("node", bytes_max=256)
        with self.tasks.placement.choosing(id(call)):
            member, cluster = await self.find_worker(call, name, agent, takes_input=takes_input, is_counted=True)
            check_owners(call, [member], agent)
            wanted = request_of(call, argv, member, cluster, agent)
            if id(call) in self.tasks.placement.chosen and not takes_input:
                wanted = replace(wanted, where=tuple(_where(call)))
            begun = await self.tasks.start(replace(wanted, takes_input=takes_input, tty=tty))
        await self.tell_sent(call, begun)
        await self._tell_task(call, begun.task)
        if call.flag("detach"):
            if wanted.timeout_s is not None and member.linked and call.agent is None:
                await self._tell_approval(call, begun.task.key, LIMIT_REPLY_S)
            elif call.flag("live"):
                await self._tell_approval(call, begun.task.key, REPLY_S)
            return self.tasks.json(begun.task)
        return await self.follow(call, begun.task.key, 0)

    async def tell_sent(self, call: Call, begun: SubmittedTask) -> None:
        """Send events about the untracked files of a new task, and its notes."""
        # Private files and many new ones are asked about, so on one's own machine the others need no line.
        is_ordinary = call.flag("once") and not begun.task.spec.agent and self.tasks.context.is_mine(begun.task.worker)
        if begun.untracked and not is_ordinary:
            new = self.named.report_new(begun.task.worker, begun.task.spec.repository, begun.untracked)
            await call.event(
                {
                    "kind": "untracked",
                    "files": [{"path": one.path, "bytes": one.size_bytes} for one in new[:UNTRACKED_SHOWN_MAX]],
                    "more": max(0, len(new) - UNTRACKED_SHOWN_MAX),
                    "count": len(begun.untracked),
                    "bytes": sum(one.size_bytes for one in begun.untracked),
                }
            )
        notes = self.notes(call).at_start(begun)
        for note in (*notes, *await self.notes(call).of_variables(begun.task)):
            await call.note(note)

    async def _tell_task(self, call: Call, task: Task) -> None:
        event = {"kind": "task", "task": self.tasks.json(task), "top": os.fsdecode(task.origin)}
        await call.event(event if call.agent is None else event | {"by_agent": True})

    async def find_worker(
        self,
        call: Call,
        name: str,
        agent: AgentSpec | None = None,
        *,
        takes_input: bool = False,
        is_counted: bool = False,
    ) -> tuple[Member, str]:
        """Find a machine by its name, or a cluster's gateway and that name; for ``any`` choose a machine, and send a
        note with the reasons. With ``is_counted``, later choices count that one, under the call's ``id``.
        """
        has_where = bool(call.args.get("where"))
        if not has_where and (gateway := self.tasks.context.clusters.gateway_of(name, self.replica)):
            await self._ask_about(call, gateway)
            return gateway, name
        if name.strip().lower() != ANY:
            self._check_member()
            if has_where:
                raise Usage("--where needs `any` as the machine", hint="hivemesh run any --where ... -- CMD")
            named = find_other(name, self.replica.me, self.replica.members(), prefer_live=True)
            await self._ask_about(call, named)
            return named, ""
        choice = await self.pick(call, agent, takes_input=takes_input)
        if is_counted:
            self.tasks.placement.chosen[id(call)] = choice.node
        others = f"; not {', '.join(choice.others)}" if choice.others else ""
        if agent is not None or not call.flag("once"):
            await call.note(f"chose {choice.why}{others}")
        member = self.replica.member(choice.node)
        assert member is not None, "only members are chosen"
        return member, ""

    async def _ask_about(self, call: Call, worker: Member) -> None:
        folder = folder_of_call(call) if call.flag("tree") else None
        await require_recipient(self.tasks.context, worker.node, folder, answers_of(call))

    async def pick(
        self, call: Call, agent: AgentSpec | None = None, *, takes_input: bool = False, asks_all: bool = False
    ) -> Choice:
        """Ask the owner's machines whether they would run the task of a call; raises Refused if none would."""
        self._check_member()
        return await self.tasks.placement.pick(
            folder_of_call(call) if call.flag("tree") else None,
            _timeout_s(call),
            _where(call),
            agent.agent if agent else "",
            takes_input=takes_input,
            caller=call.agent,
            login=agent.login if agent else "",
            access=_access(call),
            argv=[os.fsencode(word) for word in words_of(call, "argv")],
            asks_all=asks_all,
        )

    def _check_member(self) -> None:
        """Refuse new tasks on an expelled machine, because no other machine would ever accept them."""
        if self.replica.me.state == "expelled":
            raise Refused(
                "this machine was expelled from its mesh, so no other machine accepts its tasks",
                reason="expelled",
                hint="to join again with a new invite: hivemesh join --leave-current -",
            )

    def used_agents(self) -> Iterator[tuple[int, str, str]]:
        """List the time, project and agent of this machine's sessions and of the agent tasks that it requested; those
        of jobs are left out, since no person chose their agent.
        """
        for session in self.sessions():
            yield session.body.last_active_ms, session.body.project, session.body.agent
        for task in self.tasks.listed(all_=True):
            if task.spec.agent is not None and task.spec.step is None and task.key.side == REQUESTED:
                yield task.created_ms, task.spec.project, task.spec.agent.agent

    async def follow(
        self, call: Call, key: Key, offset: int, *, output: bool = True, is_starter: bool = True
    ) -> replies.Task:
        """Send events about a task until it is finished, also across moves; the caller can cancel it with a signal.

        With ``is_starter`` the caller has started the task, and a full log waits for it.
        """
        while True:
            with self.notices.watching(key), self.given_up.awaiting([base32(key.task)]):
                task = await self._follow_attempt(call, key, offset, output=output, is_starter=is_starter)
                if not task.has_moved:
                    await self._mark_seen(call, task)
                    return await self._with_advice(call, task)
            self.told.move(key)
            key = key.next_attempt
            await self._tell_move(call, task)

    async def _mark_seen(self, call: Call, task: Task) -> None:
        if call.agent is None or self.tasks.submitted_by(task, call.agent):
            await self.given_up.mark_seen(task)

    async def _tell_move(self, call: Call, moved: Task) -> None:
        if (task := self.tasks.context.store.get(moved.key.next_attempt)) is not None:
            before, now = self.tasks.machine_name(moved.worker), self.tasks.machine_name(task.worker)
            await call.note(f"moved to {now} from {before} ({why_moved(moved.reason)})")
            await self._tell_task(call, task)

    async def _follow_attempt(self, call: Call, key: Key, offset: int, *, output: bool, is_starter: bool) -> Task:
        pace = self._pace_for(call, key) if is_starter else None
        async with trio.open_nursery() as nursery:
            if pace is not None:
                nursery.start_soon(pace.renew_while_awake, call.caller.pid)
            # The other forms of `run` need their command while the task runs.
            if self.attached and call.agent and call.caller.pid and call.operation in ("run", "delegate", "say"):
                nursery.start_soon(self.attached.end_wait_for_approval, call, key)
            nursery.start_soon(self._take_signals, call, key)
            nursery.start_soon(self._tell_states, call, key)
            nursery.start_soon(self._tell_silence, call, key)
            nursery.start_soon(self._tell_questions, call, key)
            if call.flag("live"):
                nursery.start_soon(self._tell_progress, call, key)
            if output:
                await self._tell_output(call, key, offset, wait=True, pace=pace)
            task = await self.tasks.wait_final(key)
            self.notices.mark_seen(key)
            nursery.cancel_scope.cancel()
        return task

    def _pace_for(self, call: Call, key: Key) -> CallerPace | None:
        task = self.tasks.context.store.require(key)
        if call.agent is not None and not self.tasks.submitted_by(task, call.agent):
            return None
        return self.tasks.tracker.pace_of(task)

    async def _with_advice(self, call: Call, task: Task) -> replies.Task:
        shown = await self.notes(call).at_end(task, self.tasks.json(task))
        if task.reason == NO_FOLDER and task.origin:
            return shown | {"hint": way_to_make_folder(task, self._run_like(call, task))}
        if task.state != "failed" or call.agent is not None:
            return shown
        from node.tasks.requester.files.unsent_hints import missing_build, sandbox_tip, take_as_me_offer, unsent_hint

        if build := missing_build(self.tasks.context, task):
            way = way_to_make_folder(task, self._run_like(call, task), build)
            return shown | {"hint": f"your {build}/ works only here; {way}"}
        hint = await unsent_hint(self.tasks.context, task)
        # A run with input cannot be repeated, and one of another commit would not get the option.
        may_offer = call.operation == "run" and answers_of(call).may_offer and not call.args.get("ref")
        if may_offer and not hint and await take_as_me_offer(self.tasks.context, task):
            shown["question"] = as_me_question().question
        if call.flag("live") and (tip := await sandbox_tip(self.tasks.context, task)):
            hint = f"{hint}; also, {tip}" if hint else tip
        return shown | {"hint": hint or None}

    def _run_like(self, call: Call, task: Task) -> list[str]:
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

    async def _tell_terms(self, call: Call, task: Task) -> None:
        """Send notes about what a task gets less than it asked for, by its worker's first reply."""
        name, access = self.tasks.machine_name(task.worker), task.spec.access
        where = read_requirements(_where(call))
        if task.caps.sandbox and not access.gpu and Requirement("gpu") in where:
            text, hint = f"the sandbox on {name} hides the GPU", "--gpu shows it"
            if self.notes(call).is_due(task, f"{text}; {hint}"):
                await call.event({"kind": "note", "text": text, "hint": hint})

    async def _tell_approval(self, call: Call, key: Key, wait_s: float) -> None:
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
                        await self._tell_terms(call, task)
                        return

    async def _take_signals(self, call: Call, key: Key) -> None:
        async for word in call.signals:
            if word == "cancel":
                # The attempt may end by a move meanwhile, and the signal is for the task.
                with trio.CancelScope(deadline=trio.current_time() + 2 * CANCEL_WAIT_S, shield=True):
                    await self.tasks.cancel(key)

    async def _tell_states(self, call: Call, key: Key) -> None:
        has_reply = False
        has_run = False
        async with aclosing(self.tasks.watch(key)) as states:
            async for task in states:
                if task.has_moved:
                    return
                if not has_reply and task.state not in ("queued", "offered") and not task.final:
                    has_reply = True
                    await self._tell_terms(call, task)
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

    async def _tell_silence(self, call: Call, key: Key) -> None:
        """Send an event when the worker becomes unreachable, and when it is reachable again."""
        silent = False
        while True:
            await trio.sleep(SILENCE_LOOK_S)
            unheard_s = self.tasks.progress(key)["unheard_s"]
            assert unheard_s is None or isinstance(unheard_s, int)
            if (unheard_s or 0) >= SILENCE_S and not silent:
                silent = True
                await call.event({"kind": "silence", "unheard_s": unheard_s})
            elif silent and not unheard_s:
                silent = False
                await call.event({"kind": "silence", "unheard_s": 0})

    async def _tell_questions(self, call: Call, key: Key) -> None:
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

    async def _tell_progress(self, call: Call, key: Key) -> None:
        """Send the progress of a task every PROGRESS_S, for the status line on a terminal."""
        with self.tasks.spending(key) as spending:
            while True:
                await call.event({"kind": "progress", **self.tasks.progress(key), **spending()})
                await trio.sleep(PROGRESS_S)

    async def _tell_output(
        self, call: Call, key: Key, offset: int, *, wait: bool, pace: CallerPace | None = None
    ) -> None:
        """Send the output, and each answer to the task's requests at its place in the output."""
        answers = _Answers(call, self.tasks, key, offset)
        async with trio.open_nursery() as nursery, aclosing(self.tasks.follow(key, offset, wait=wait)) as pieces:
            if wait:
                nursery.start_soon(answers.run)
            async for piece in pieces:
                if isinstance(piece, Gap):
                    await call.event({"kind": "gap", "from": piece.start, "to": piece.end})
                    answers.at = piece.end
                else:
                    await self._tell_frame(call, key, piece, answers)
                if pace is not None:
                    pace.advance(answers.at)
            await answers.send()
            nursery.cancel_scope.cancel()

    async def _tell_frame(self, call: Call, key: Key, piece: Frame, answers: _Answers) -> None:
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

    async def logs(self, call: Call) -> replies.Task:
        """Send a task's output from an offset on; with ``follow`` until the task is finished.

        ``is_starter`` marks the ``run`` that started the task, after a restart of this node.
        """
        task = self._task(call)
        since = call.optional_integer("since", low=0, high=1 << 62) or 0
        await self._tell_task(call, task)
        if call.flag("follow"):
            return await self.follow(call, task.key, since, is_starter=call.flag("is_starter"))
        await self._tell_output(call, task.key, since, wait=False)
        await self._mark_seen(call, task)
        return self.tasks.json(task)

    async def wait(self, call: Call) -> replies.Task:
        """Wait until a task is finished. A part stands for its run, which ends as its row in lists does."""
        task = self._task(call)
        if run_of(task):
            task = await self._wait_for_run(task)
        await self._tell_task(call, task)
        # The command waits for these next.
        later = words_of(call, "later") if call.agent is None else []
        with self.given_up.awaiting(later):
            return await self.follow(call, task.key, 0, output=False, is_starter=False)

    async def _wait_for_run(self, part: Task) -> Task:
        if live := self.live_runs.find(part):
            await live.ended.wait()
        of_run = [task for task in self.tasks.listed(all_=True) if run_of(task) == run_of(part)]
        rows, summaries = fold_parts(of_run or [part], self.tasks.machine_name)
        parts = summaries[rows[0].key]["parts"]
        if rows[0].state == "done" and parts["done"] < parts["count"]:
            raise Refused(
                f"the run is incomplete: {parts['done']} of {parts['count']} parts are done", reason="incomplete"
            )
        return rows[0]

    def _task(self, call: Call) -> Task:
        return self.readable_task(call, call.text("task", bytes_max=128))

    def readable_task(self, call: Call, text: str) -> Task:
        """Find a task that the caller may read by the start of its id; raises Usage or Refused."""
        task = self.tasks.task(text, with_expired=call.operation == "apply.artifacts")
        if not may_read_task(call, self.tasks, task):
            call.check_read(None, "this task")
        return task

    async def task(self, call: Call) -> replies.Task:
        """Return one task; with ``ignored``, also the ignored files that it got, ``folded`` or ``all``. With
        ``outcome``, a person also gets the result of its whole conversation.
        """
        task = self._task(call)
        await self._mark_seen(call, task)
        shown, form = self.tasks.json(task), call.optional_text("ignored")
        if call.flag("outcome") and call.agent is None:
            shown["outcome"] = await self.tasks.waiting.outcome(task)
        if form and call.agent is None and task.spec.extra_files and task.spec.extra_files.is_whole:
            return shown | {"ignored_sent": await list_sent(self.tasks.context, task, is_folded=form != "all")}
        return shown

    async def list_tasks(self, call: Call) -> list[replies.Task]:
        """List the tasks, newest first; for an agent, those that it may read. Of the finished ones at most
        ``finished_max``. With ``fold``, the parts of ``run --parts`` are one row, which has the field ``parts``.
        """
        listed = self.tasks.listed(
            all_=call.flag("all"),
            with_kept=call.flag("all") or call.flag("with_kept"),
            with_left=call.flag("with_left"),
        )
        found = [task for task in listed if may_read_task(call, self.tasks, task)]
        summaries: dict[Key, replies.Task] = {}
        if call.flag("fold"):
            found, summaries = fold_parts(found, self.tasks.machine_name)
        finished_max = call.optional_integer("finished_max", low=0, high=1 << 31)
        # The many tasks of a job must not take the places of those that the person started.
        of_jobs = [task.key for task in found if task.final and task.spec.step]
        others = [task.key for task in found if task.final and not task.spec.step]
        kept = {*of_jobs[:finished_max], *others[:finished_max]}
        return [
            self.tasks.json(task) | summaries.get(task.key, {}) for task in found if not task.final or task.key in kept
        ]

    async def cancel(self, call: Call) -> replies.Task:
        """Cancel a task, or the run that it is a part of; returns its present state, which may not be final yet."""
        task = self._task(call)
        live = self.live_runs.find(task)
        if live is None:
            return self.tasks.json(await self.tasks.cancel(task.key))
        with trio.CancelScope(shield=True):  # A stopped run would else wait for parts that were never cancelled.
            await live.cancel()
        parts = [part for part in self.tasks.context.store.live(REQUESTED) if run_of(part) == run_of(task)]
        is_confirmed = all(map(self.tasks.tracker.has_confirmed_cancel, parts))
        return self.tasks.json(self._task(call)) | {"run_cancelled": True, "cancel_confirmed": is_confirmed}

    async def retry(self, call: Call) -> replies.Task:
        """Run a task again; returns the new attempt."""
        self._check_member()
        return self.tasks.json(await self.tasks.retry(self._task(call).key, _lent(call), call.agent))

    async def diff(self, call: Call) -> replies.Fields:
        """Return the files that a task changed, and a repository that has its commits."""
        return await show_change(self.tasks, call, self._task(call))

    async def apply(self, call: Call) -> replies.Fields:
        """Apply a task's changes to a work tree, undo them, or create a branch."""
        return await apply_change(self.tasks, call, self._task(call), self.gate)

    async def apply_artifacts(self, call: Call) -> object:
        """Write files of a task, also ignored ones, into a work tree."""
        return await apply_artifacts(self.tasks, call, self._task(call), self.gate)


class _Answers:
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


def request_of(call: Call, argv: list[str], member: Member, cluster: str, agent: AgentSpec | None = None) -> RunRequest:
    """Read the arguments of a call that starts a task on a machine; raises Usage."""
    return RunRequest(
        member.node,
        argv,
        cwd=folder_of_call(call),
        tree=call.flag("tree"),
        ref=call.optional_text("ref", bytes_max=1024) or "",
        setup=not call.flag("no_setup"),
        setup_yes=call.flag("yes"),
        timeout_s=_timeout_s(call),
        yes=call.flag("yes"),
        detach=call.flag("detach"),
        env=_lent(call),
        agent=agent,
        artifacts=tuple(words_of(call, "artifacts")),
        calling_agent=waiting_agent(call),
        cluster=cluster,
        auto_setup=call.flag("auto_setup"),
        asks_again=call.flag("ask_setup"),
        ignored=call.flag("ignored") if "ignored" in call.args else None,
        answers=answers_of(call),
        workspace=_workspace(call),
        history=checked_history(call.optional_text("history")),
        access=_access(call),
        with_paths=tuple(words_of(call, "with")),
        keep_dirty=call.flag("keep_dirty"),
        umask=call.optional_integer("umask", low=0, high=0o777) or USUAL_UMASK,
        shard=(1, 1) if call.flag("split") else None,
        compares=call.flag("compare"),
        without_folder=IN_TOP if agent else _without_folder(call),
        shell=_variables(call, "shell"),
        git_variables=_variables(call, "git_variables"),
    )


def _variables(call: Call, name: str) -> dict[str, str]:
    return dict(pair.partition("=")[::2] for pair in call.texts(name, count_max=16, bytes_max=ARGV_BYTES_MAX))


def _without_folder(call: Call) -> int:
    return IN_EMPTY if call.flag("empty_folder") else NOT_AT_ALL


def words_of(call: Call, name: str) -> list[str]:
    """Read a list that may be as long as a command."""
    return call.texts(name, count_max=ARGV_MAX, bytes_max=ARGV_BYTES_MAX)


def _where(call: Call) -> list[str]:
    return call.texts("where", count_max=REQUIREMENTS_MAX, bytes_max=256)


def _timeout_s(call: Call) -> int | None:
    timeout = call.optional_text("timeout", bytes_max=16)
    return None if timeout is None else parse_duration_s(timeout)


def tty_of(call: Call) -> TtySpec:
    """Return size and type of the caller's terminal; 80 by 24 if it states none."""
    cols, rows = (call.optional_integer(name, low=0, high=CELLS_MAX) for name in ("cols", "rows"))
    term = call.optional_text("term", bytes_max=64) or ""
    return TtySpec(cols or 80, rows or 24, term if term.isprintable() else "")


def _lent(call: Call) -> dict[str, bytes]:
    """Parse the variables to forward, each ``NAME=VALUE``; they are secret, so no error message contains a value."""
    pairs = [text.partition("=") for text in call.texts("env", count_max=VARIABLES_MAX, bytes_max=2 * VALUES_BYTES_MAX)]
    return {name: os.fsencode(value) for name, _, value in pairs}


def check_owners(call: Call, workers: list[Member], agent: AgentSpec | None = None) -> None:
    """Require a confirmation before files of a repository are sent to another person's machine.

    Raises:
        Refused: The directory is in a repository, or the request names files to send.
    """
    cwd, names_files = folder_of_call(call), bool(call.args.get("with"))
    sends_files = call.flag("tree") or (agent is not None and names_files)
    if not sends_files or cwd is None or call.flag("yes") or all(one.mine for one in workers):
        return
    if names_files or any((folder / ".git").exists() for folder in (cwd, *cwd.parents)):
        check_strangers(workers, answers_of(call), "to confirm, add --yes; to send no files, add --no-tree")


def busy(tasks: Tasks) -> Callable[[], int]:
    """Return a function that counts the unfinished tasks that this machine requested or runs, and its
    unfinished jobs.
    """
    return lambda: sum(not task.final for task in tasks.listed()) + tasks.context.store.count_jobs()


def _access(call: Call) -> Access:
    ports = checked_ports(call.texts("reach", count_max=ARGV_MAX))
    return Access(call.flag("as_me"), call.flag("isolated"), call.flag("gpu"), ports, auto=call.flag("auto"))


def _workspace(call: Call) -> str:
    return next((option for option in ("fresh", "warm") if call.flag(option)), "")
