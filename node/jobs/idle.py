"""Handlers of ``job idle``, and the clock that starts idle work as an ordinary job."""

from __future__ import annotations

import logging
from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec
import trio
from msgspec.structs import replace

from mesh.base.errors import MeshError, Refused, Usage
from node.base.agents.catalog import JOB_AGENTS
from node.base.features import Node
from node.base.messages.report import Attendance, ReportRequest
from node.base.operations.call import Call
from node.base.peers.asking import ask_all
from node.base.storage.state_file import StateFile
from node.base.system.power import PowerState
from node.base.wakeup import Wakeup
from node.jobs.branch.base import take_base
from node.jobs.branch.branch import JobBranch
from node.jobs.plan.checks import check_graph
from node.jobs.plan.document import DOCUMENT_BYTES_MAX, read_document_untrusted
from node.jobs.plan.errors import PlanError
from node.jobs.plan.grammar import parse_plan_untrusted
from node.jobs.plan.plan import Plan
from node.jobs.profile.idle import Facts, IdleState, parse_terms_untrusted, why_held, why_no_new_job
from node.jobs.service.jobs import Jobs
from node.jobs.service.start import StartRequest
from node.jobs.state.job import Settings
from node.jobs.work.choose_machine import SANDBOX
from node.limits.quota.feature import QUOTA
from node.limits.report import absence
from node.limits.report.feature import REPORT
from node.limits.report.remote import ask_machine
from node.tasks.feature import TASKS

LOOK_S = 30.0
"""Longest time between two looks at the user's presence while idle work is on."""
WORKING_LOOK_S = 2.0
"""The same while its job may start steps; a return on another machine is noticed so much later."""
ANSWER_S = 3.0
"""Time in which a machine must tell of the user's presence; else the user counts as absent from it."""
TAG = "idle"

_log = logging.getLogger(__name__)


def _plan(state: IdleState) -> Plan:
    plan = parse_plan_untrusted(state.text.encode(), Path(state.file).name)
    if plan.goal:
        raise Usage(
            f"{Path(state.file).name} has a goal, whose gate would wait for you; idle work is a task file",
            hint="remove the line goal",
        )
    if problems := check_graph(plan):
        raise PlanError(problems)
    return replace(plan, name=f"idle work: {plan.name or Path(state.file).name}")


class IdleWork:
    """The idle work of this machine: one task file."""

    def __init__(self, node: Node, jobs: Jobs) -> None:
        self._node, self._jobs, self._attendance = node, jobs, node.get(REPORT).attendance
        self._power = PowerState()
        self._changed = Wakeup()
        self._changing = trio.Lock()
        self._heard_ms: int | None = None
        self._held = ""
        path = node.home.idle_file
        self._file = StateFile(
            path,
            IdleState(),
            lambda fields: msgspec.convert(fields, IdleState),
            msgspec.to_builtins,
            failure=f"{path} cannot be written",
            hint="check the disk",
        )

    def hold(self, tag: str) -> str:
        """Say why a job may start no new step, if it is idle work."""
        return why_held(self._file.state, self._facts()) if tag == TAG else ""

    def _facts(self) -> Facts:
        now_ms, quota = self._node.replica.now_ms(), self._node.get(QUOTA)
        signs = [span.last_ms for span in self._attendance.known.spans]
        used = [quota.tasks_pct(agent) or 0 for agent in JOB_AGENTS] if quota else [0]
        return Facts(
            now_ms,
            max([*signs, now_ms if self._heard_ms is None else self._heard_ms]),
            self._power.on_battery(),
            max(used),
        )

    async def run(self) -> None:
        """Start, hold and free the job, until cancelled."""
        while True:
            try:
                await self._look()
            except MeshError as error:
                _log.warning("idle work did not start: %s", error.message)
            is_working = not self._held and self._job_state() in ("running", "held", "waiting")
            await self._changed.wait(
                min(WORKING_LOOK_S if is_working else LOOK_S, max(1, self._file.state.terms.after_s / 4))
                if self._file.state.is_on
                else float("inf")
            )

    async def _look(self) -> None:
        node = self._node
        if self._file.state.is_on:
            others = [one for one in node.replica.members() if one.is_in_fleet]
            answers = await ask_all(others, partial(ask_machine, node.channels, ReportRequest(None)), wait_s=ANSWER_S)
            heard = absence.joined(
                (one for _, answer in answers.got for one in answer if isinstance(one, Attendance)),
                node.replica.now_ms(),
            )
            self._heard_ms = max([self._heard_ms or 0, *(span.last_ms for span in heard.spans)])
        if (held := self.hold(TAG)) != self._held:
            self._held = held
            self._jobs.wake()
        async with self._changing:
            if not why_no_new_job(self._file.state, self._facts(), self._job_state()):
                await self._start(TAG)

    def _job_state(self) -> str:
        with suppress(MeshError):
            return (
                str(self._jobs.json(self._file.state.job, details=False)["state"])
                if self._file.state.job and self._jobs.find(self._file.state.job)
                else ""
            )
        return "held"

    async def _start(self, tag: str) -> None:
        """Start the job; the attempt is stored first, so that a crash cannot spend the budget twice in one absence."""
        state, terms = self._file.state, self._file.state.terms
        await self._file.save(replace(state, begun_ms=self._node.replica.now_ms(), trouble=""))
        try:
            plan = _plan(state)
            budget_usd, now = min(terms.usd, plan.budget_usd or terms.usd), self._node.live.current
            settings = Settings(
                where=(SANDBOX,), handoff_pct=now.jobs_handoff_pct, handoff_tokens=now.jobs_handoff_tokens
            )
            job = await self._jobs.start(
                StartRequest(
                    Path(state.cwd), plan, parallel=terms.slots, budget_usd=budget_usd, settings=settings, tag=tag
                )
            )
        except MeshError as error:
            await self._file.save(replace(self._file.state, trouble=error.message_and_hint))
            self._node.journal.record(
                "job.stopped",
                job=None,
                project=None,
                what=f"idle work: {Path(state.file).name}",
                reason=self._file.state.trouble,
            )
            raise
        await self._file.save(replace(self._file.state, job=str(job["job"])))

    async def show(self, call: Call) -> object:
        """Show the idle work."""
        state, facts = self._file.state, self._facts()
        if state.file and call.agent is not None:
            raise Refused("the idle work is not shown to agents", reason="agent_caller")
        return {
            "on": state.is_on,
            "file": state.file or None,
            "repository": state.cwd or None,
            **msgspec.structs.asdict(state.terms),
            "job": state.job or None,
            "job_state": self._job_state() or None,
            "why": why_no_new_job(state, facts, self._job_state()) or "it starts now",
            "trouble": state.trouble or None,
        }

    async def set(self, call: Call) -> object:
        """Switch idle work ``on`` or off; with ``file`` and ``cwd``, take the data as its task file."""
        async with self._changing:
            state = (
                await self._read(call)
                if "file" in call.args
                else self._required()
                if call.flag("on")
                else self._file.state
            )
            if state.file:
                await self._file.save(replace(state, is_on=call.flag("on"), since_ms=self._node.replica.now_ms()))
        self._jobs.wake()
        self._changed.set()
        return await self.show(call)

    async def run_now(self, call: Call) -> object:
        """Start the job now; the person's presence does not hold it."""
        async with self._changing:
            self._required()
            if self._job_state() in ("planning", "waiting", "running", "held"):
                raise Refused(
                    "the last job of the idle work has not ended",
                    reason="busy",
                    hint=f"hivemesh job show {self._file.state.job[:12]}",
                )
            await self._start("")
        return await self.show(call)

    def _required(self) -> IdleState:
        if not self._file.state.file:
            raise Refused(
                "no idle work is set on this machine",
                reason="no_idle_work",
                hint="in its repository: hivemesh job idle FILE",
            )
        return self._file.state

    async def _read(self, call: Call) -> IdleState:
        """Check a new file now, so that nothing is left to ask when nobody is there."""
        data, context, cwd = bytearray(), self._node.get(TASKS).context, Path(call.text("cwd", bytes_max=4_096))
        while len(data) <= DOCUMENT_BYTES_MAX and (piece := await call.data()):
            data += piece
        file = call.text("file", bytes_max=4_096)
        if not (cwd.is_absolute() and str(cwd).isprintable() and file.isprintable()):
            raise Usage("the paths of the file and of the current directory must be printable text")
        text, terms = (
            read_document_untrusted(bytes(data), Path(file).name).text,
            parse_terms_untrusted(bytes(data), Path(file).name),
        )
        _plan(state := IdleState(file, str(cwd), text, terms, job=self._file.state.job))
        base = (await take_base(context, "idle-check", cwd, setup_yes=call.flag("yes"))).base
        await JobBranch(context, "idle-check", base).remove()
        return state
