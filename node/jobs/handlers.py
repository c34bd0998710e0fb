"""Handlers of the commands that start, list, show, follow and steer jobs."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import accumulate
from pathlib import Path
from typing import TypeVar, get_args, get_type_hints

import msgspec
import trio

from mesh.base.errors import Refused, Usage
from mesh.base.names import base32
from mesh.base.ports import Member
from mesh.base.throttle import throttle
from node.base import replies
from node.base.agents.catalog import JOB_AGENTS
from node.base.agents.transcript import encodable
from node.base.features import Node
from node.base.messages.prompt import PROMPT_BYTES_MAX
from node.base.operations.call import Call
from node.base.operations.caller import RUN_IT_YOURSELF
from node.base.operations.questions import answers_of
from node.base.operations.server import OperationHandler
from node.base.peers.machine_names import find_machine
from node.base.peers.remote_calls import DOCUMENT_BYTES_MAX
from node.jobs.branch.branch import JobBranch, discarded_copy
from node.jobs.delivery.handlers import PullRequests
from node.jobs.fleet_jobs import FleetJobs, identity_in
from node.jobs.lead import versions
from node.jobs.lead.lead import predecessor_of
from node.jobs.plan.checks import check_graph
from node.jobs.plan.errors import PlanError
from node.jobs.plan.plan import Plan
from node.jobs.plan.profile import Choice
from node.jobs.service.start import PARALLEL_MAX, StartRequest
from node.jobs.service.store import Json
from node.jobs.state.events import Order
from node.jobs.state.job import Settings
from node.jobs.state.lead import Predecessor
from node.tasks.feature import TASKS
from node.tasks.requester.agent_limits import caller_id
from node.tasks.requester.files.recipients import require_recipient
from node.tasks.requester.placement import read_requirements
from node.tasks.state.set_aside import copy_json

PLAN_BYTES_MAX = 4 << 20
"""Size of a plan that is sent as data; a larger one is a usage error."""
FOLLOW_S = 0.1
"""Least time between two events of a followed job."""
REFRESH_S = 5.0
"""Longest time between two looks at a followed job, whose time left changes by itself."""
_ORDERS = frozenset(get_args(get_type_hints(Order)["verb"])) - {"accept", "discard", "cancel", "update", "applied"}
_Value = TypeVar("_Value")


@dataclass(frozen=True, slots=True)
class JobHandlers:
    """The handlers; those of one job run on its home."""

    node: Node
    fleet: FleetJobs
    pull_requests: PullRequests

    def local_handlers(self) -> dict[str, OperationHandler]:
        """Return the handlers that act on the jobs of this machine."""
        return {
            "job.list": self._list_here,
            "job.show": self.show,
            "job.follow": self.follow,
            "job.order": self.order,
            "job.cancel": self.cancel,
            "job.discard": self.discard,
        }

    async def start(self, call: Call) -> replies.Job:
        """Start a job, here or on the machine ``on``."""
        await self.take_data(call)
        cwd, plan, text = Path(call.text("cwd", bytes_max=4096)), _plan(call), _words(call, "text").strip()
        if not cwd.is_absolute() or "\0" in str(cwd):
            raise Usage("cwd must be an absolute path")
        if plan is None and not text:
            raise Usage(
                "a job needs a goal or a plan", hint='hivemesh job start "TEXT", or hivemesh job start --file FILE'
            )
        if plan is not None and (problems := check_graph(plan)):
            raise PlanError(problems)
        on = call.optional_text("on", bytes_max=128) or ""
        gateway = self.node.get(TASKS).context.clusters.gateway_of(on, self.node.replica)
        settings = msgspec.structs.replace(
            self._settings(call), after=self._predecessor(call), cluster=on if gateway else ""
        )
        parallel, name = call.optional_integer("parallel", low=1, high=PARALLEL_MAX), Path(_words(call, "file")).name
        request = StartRequest(
            cwd,
            plan,
            name,
            text,
            parallel,
            _budget_usd(call),
            settings,
            agent=call.agent,
            answers=answers_of(call),
            ref=call.optional_text("ref") or "",
        )
        home = self._machine(base32(gateway.node) if gateway else on)
        if home is not None:
            await require_recipient(self.node.get(TASKS).context, home.node, cwd, request.answers)
        if await self.pull_requests.is_wanted(call, request, is_given_away=home is not None):
            return await self.pull_requests.load().start(request, may_ask=call.flag("asks_remote"))
        return await (self.fleet.here.start(request) if home is None else self.fleet.handover.give(request, home))

    async def take_data(self, call: Call) -> None:
        """Put a plan that comes as data into the arguments."""
        if call.args.get("plan") != "data":
            return
        data = bytearray()
        while piece := await call.data():
            data += piece
            if len(data) > PLAN_BYTES_MAX:
                raise Usage(f"the plan is larger than {PLAN_BYTES_MAX >> 20} MiB")
        try:
            call.args = {**call.args, "plan": msgspec.json.decode(data)}
        except (ValueError, RecursionError, msgspec.MsgspecError):
            raise Usage("the plan is not valid JSON") from None

    def _settings(self, call: Call) -> Settings:
        now, where = self.node.live.current, call.texts("where", count_max=32)
        read_requirements(where)
        stated = {
            "writers": now.jobs_parallel,
            "has_own_writers": "jobs.parallel" in now.stated,
            "handoff_pct": now.jobs_handoff_pct,
            "handoff_tokens": now.jobs_handoff_tokens,
            "where": where,
            "design": call.optional_text("design", bytes_max=8) or now.jobs_design,
            "docs_dir": now.jobs_docs_dir,
            "lead": _lead(call),
            "yes": call.flag("yes"),
            "is_auto": call.flag("auto"),
            "by_agent": call.agent is not None,
            "plan_only": call.flag("plan_only"),
        }
        return _converted(stated, Settings, "an option")

    def _predecessor(self, call: Call) -> Predecessor:
        """Return the lead that a job takes over, or refuse it if the other job's work is not in the work tree yet."""
        if not (after := call.optional_text("after", bytes_max=128)):
            return Predecessor()
        args, call.args = call.args, {"job": after}
        try:
            before = self.fleet.here.json(self.fleet.id_here(call), details=False)
        finally:
            call.args = args
        if before["state"] != "accepted" and not before.get("given_to"):
            short = before["job"][:12]
            hint = (
                f'accept it first, or add to it: hivemesh job revise more {short} "TEXT"'
                if before["planned"]
                else f"accept it first: hivemesh job accept {short}"
            )
            raise Refused(
                f"job {short} is {before['state']}, so its work is not in this tree", reason="not_accepted", hint=hint
            )
        with self.fleet.here.using(before["job"]) as run:
            return predecessor_of(run.job)

    def _machine(self, text: str) -> Member | None:
        replica = self.node.replica
        member = find_machine(text, [replica.me, *replica.members()]) if text else replica.me
        if not member.mine:
            raise Refused(
                f"{member.label} is another person's machine, and only your own take a whole job", reason="other_person"
            )
        return None if member.node == replica.me.node else member

    async def list_jobs(self, call: Call) -> replies.JobList:
        """List the jobs of all own machines, or with ``here`` those of this one."""
        state = call.optional_text("state", bytes_max=32)
        others, unreachable = (
            ([], []) if call.flag("here") else await self.fleet.ask_all("job.list", {"all": call.flag("all")})
        )
        rows = {row["job"]: row for row in (*self.fleet.here.listed(all_=call.flag("all")), *others)}
        kept = (
            row
            for row in rows.values()
            if call.may_read_entry(row.get("project"), repository=identity_in(row))
            and state in (None, row.get("state"))
        )
        return {
            "jobs": sorted(kept, key=lambda row: row.get("created") or "", reverse=True),
            "unreachable": unreachable,
        }

    async def _list_here(self, call: Call) -> object:
        """List as many of the newest jobs as one document holds."""
        rows = [row for row in self.fleet.here.listed(all_=call.flag("all")) if not row.get("given_to")]
        sizes = accumulate(len(msgspec.json.encode(row)) + 1 for row in rows)
        return {"jobs": [row for row, size in zip(rows, sizes, strict=True) if size < DOCUMENT_BYTES_MAX - 64]}

    async def show(self, call: Call) -> replies.Job | Json:
        """Show a job, or one of its documents."""
        id_, name = self.fleet.id_here(call), call.optional_text("document", bytes_max=16)
        if name is None:
            return await self._whole(id_)
        with self.fleet.here.using(id_) as run:
            return {
                "job": id_,
                "document": name,
                **versions.read(run.job, name, call.optional_integer("version", low=1, high=1 << 30)),
            }

    async def _whole(self, id_: str) -> replies.Job:
        here = self.fleet.here
        origin = here.origin_of(id_)
        is_moved = origin is not None and await JobBranch(here.ports.context, id_, origin.base).moved()
        row = here.json(id_)
        # An update may have taken the branch in while git was asked.
        return row | {"base": row["base"] | {"moved": is_moved and here.origin_of(id_) == origin}}

    async def follow(self, call: Call) -> replies.Job:
        """Send a job at each change, until it has ended or, without ``through``, nothing goes on without a person."""
        here, id_, through, sent = self.fleet.here, self.fleet.id_here(call), call.flag("through"), None
        here.followers[id_] += 1
        try:
            while True:
                changed, row = here.changed(), here.json(id_)
                is_over = here.is_at_rest(row, through=through)
                if row != sent:
                    await call.event({"kind": "job", "job": (sent := row)})
                if is_over:
                    return row
                with trio.move_on_after(REFRESH_S):
                    await changed.wait()
                # Each event has the whole job, so a large one is sent less often.
                await throttle(FOLLOW_S * max(1, len(row["steps"]) / 10))
        finally:
            here.followers[id_] -= 1
            if not here.followers[id_]:
                del here.followers[id_]

    async def order(self, call: Call) -> replies.Job:
        """Give a job an order."""
        verb = call.text("verb", bytes_max=16)
        if verb not in _ORDERS:
            raise Usage(f"verb must be one of {', '.join(sorted(_ORDERS))}")
        stated = {
            "verb": verb,
            "step": _words(call, "step"),
            "text": _words(call, "text"),
            "digest": _words(call, "digest"),
            "red_start": _words(call, "red_start"),
            "lead": _lead(call),
        }
        order = msgspec.structs.replace(_converted(stated, Order, "the order"), plan=_plan(call))
        return await self.fleet.here.order(self.fleet.id_here(call), order)

    async def cancel(self, call: Call) -> replies.Job:
        """Cancel a job or a step; an agent only those of a job that it started."""
        here, id_ = self.fleet.here, self.fleet.id_here(call)
        if call.agent is not None and (
            (origin := here.origin_of(id_)) is None
            or origin.caller != base32(caller_id(here.ports.context, call.agent))
        ):
            raise Refused("an agent can cancel only a job that it started", reason="agent_caller", hint=RUN_IT_YOURSELF)
        return await here.order(id_, Order(verb="cancel", step=_words(call, "step"), text=_words(call, "text")))

    async def discard(self, call: Call) -> replies.Job:
        """End a job and set its work aside."""
        here, id_ = self.fleet.here, self.fleet.id_here(call)
        found = await here.order(id_, Order(verb="discard", text=_words(call, "text")))
        return found | {"set_aside": copy_json(await discarded_copy(here.ports.context.undo_dir, id_))}


def _words(call: Call, name: str) -> str:
    text = call.optional_text(name, bytes_max=PROMPT_BYTES_MAX) or ""
    if encodable(text) != text:
        raise Usage(f"{name} is not valid UTF-8")
    return text


def _lead(call: Call) -> Choice:
    agent, _, model = _words(call, "lead").partition(":")
    if agent not in ("", *JOB_AGENTS):
        raise Usage(f"there is no agent {agent[:40]!r} to lead the job; write {' or '.join(JOB_AGENTS)}")
    return Choice(agent, "" if model == "default" else model)


def _converted(value: object, kind: type[_Value], name: str) -> _Value:
    try:
        return msgspec.json.decode(msgspec.json.encode(value), type=kind)
    except (ValueError, RecursionError, msgspec.MsgspecError) as error:
        raise Usage(f"{name} is not valid: {str(error)[:200]}") from None


def _plan(call: Call) -> Plan | None:
    return None if call.args.get("plan") is None else _converted(call.args["plan"], Plan, "the plan")


def _budget_usd(call: Call) -> float | None:
    found = call.args.get("budget_usd")
    if found is None:
        return None
    if isinstance(found, bool) or not isinstance(found, int | float) or not 0 < found <= 1_000_000:
        raise Usage("budget_usd must be a number above 0")
    return float(found)
