"""The jobs of all own machines: finds the home of a job, passes operations on to it, and serves those of other
machines.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Any, cast
from weakref import WeakValueDictionary

import msgspec
import trio

from mesh.base.errors import NOT_FOUND, MeshError, PeerFault, Refused, Unreachable, Usage
from mesh.base.ids import find_by_id
from mesh.base.names import base32
from mesh.base.ports import Channel, Member
from node.base import replies
from node.base.features import Node
from node.base.messages.jobs import GIVE
from node.base.operations.call import Call
from node.base.operations.server import OperationHandler
from node.base.peers.approvals import WORDS_DROPPED, approval_refusal, job_effect, push_effect
from node.base.peers.asking import ask_all
from node.base.peers.machine_names import machine_by_id
from node.base.peers.purposes import PURPOSE_JOBS
from node.base.peers.remote_calls import (
    REACH_S,
    NoJobs,
    OnEvent,
    call_machine,
    cancel_at_end,
    send_document,
    serve_call,
)
from node.base.peers.rights import SPEAK, may, naming_command
from node.base.projects.identity import valid_marks
from node.inbox.check_answer import possible_answerers
from node.inbox.sources.who_may_answer import decision_refusal
from node.jobs.branch.base import Base, updated_base
from node.jobs.branch.branch import JobBranch, discarded_copy
from node.jobs.rights import may_give_commands
from node.jobs.service.job_transfer import FETCH, UPDATE, Handover
from node.jobs.service.jobs import Jobs
from node.jobs.service.store import Json, Origin
from node.jobs.state.events import STOPPING, Order
from node.jobs.state.job import Job
from node.jobs.state.update import Update
from node.tasks.state.set_aside import copy_json

ANSWER_S = 3.0
"""Time in which other machines must list their jobs, besides the time for a link; the rest is named as unreachable."""
UNIQUE_CHARS = 8
"""Length of the start of an id from which the search ends at the first machine that has it."""
HOMES_MAX = 1_000
"""Jobs of other machines whose home is remembered."""
FIND, ACCEPTED, APPLIED = "job.find", "job.accepted", "job.applied"
READING = frozenset({"job.list", "job.show", "job.follow", "job.diff", "job.pr.list", FIND, FETCH})
"""Operations that need only the right to read."""
STEERING = frozenset(
    {
        "job.order",
        "job.cancel",
        "job.discard",
        "job.pr.open",
        "job.pr.watch",
        "job.pr.comment",
        GIVE,
        ACCEPTED,
        APPLIED,
        UPDATE,
    }
)
"""Operations that need the right to answer."""
WRITING = frozenset({"job.accept", "job.apply"})
"""Operations that change the user's work tree, and so also need the right to speak to sessions."""
_PUSHING = ("job.pr.open", "job.pr.watch", "job.pr.comment")
"""Operations that write to the forge with the user's credentials."""

_log = logging.getLogger(__name__)


class Listed(msgspec.Struct):
    """The fields of another machine's job on which this one relies."""

    job: str
    project: str | None = None
    state: str = ""
    created: str | None = None


def job_prefix(call: Call) -> str:
    """Return the start of an id that a call names."""
    return call.text("job", bytes_max=128).lower().replace("-", "").strip()


class FleetJobs:
    """Routes operations by the home of their job.

    Attributes:
        here: The jobs of this machine.
        local_handlers: Handlers that act on these, which other machines may call too.
    """

    def __init__(self, node: Node, here: Jobs, handover: Handover) -> None:
        self.here, self.handover = here, handover
        self.local_handlers: dict[str, OperationHandler] = {}
        self._node = node
        self._homes: dict[str, tuple[str, str | None, str]] = {}
        self._checks = WeakValueDictionary[str, trio.Lock]()

    def id_here(self, call: Call) -> str:
        """Return the id of the job of this machine that a call names, if its caller may read it."""
        id_ = self.here.find(prefix := job_prefix(call))
        if id_ is None:
            raise Usage(f"no job {prefix[:40]!r}", reason=NOT_FOUND, hint="see hivemesh job list --all")
        row = self.here.ports.store.summary(id_)
        call.check_read_entry(row.get("project"), "this job", identity_in(row))
        return id_

    def _member(self, node: str) -> Member:
        member = machine_by_id(node, self._node.replica.members())
        if member is None or not member.is_in_fleet:
            raise Unreachable(
                "the machine of this job is no longer in the mesh, or has a new key", hint="see hivemesh machine list"
            )
        return member

    async def ask_all(self, operation: str, args: Mapping[str, object]) -> tuple[list[replies.Job], list[str]]:
        """Return the jobs with which the other own machines reply, and the names of those that do not."""

        async def ask_one(member: Member) -> list[replies.Job]:
            try:
                found = (await call_machine(self._node.channels, member, PURPOSE_JOBS, operation, args)).get("jobs")
                listed, rows = msgspec.convert(found, list[Listed]), msgspec.convert(found, list[Any])
            except NoJobs:
                return []
            except msgspec.MsgspecError:
                raise PeerFault("its list of jobs is invalid") from None
            node = base32(member.node)
            new = [(one.job, (node, one.project, identity_in(row))) for one, row in zip(listed, rows, strict=True)]
            homes = [*self._homes.items(), *new]
            self._homes = dict(homes[-HOMES_MAX:])
            return [row | {"node": base32(member.node), "name": member.name} for row in rows]

        answers = await ask_all(
            (one for one in self._node.replica.members() if one.is_in_fleet),
            ask_one,
            wait_s=REACH_S if operation == FIND else ANSWER_S,
            is_enough=lambda rows: operation == FIND and bool(rows) and len(str(args["job"])) >= UNIQUE_CHARS,
        )
        return [row for _, rows in answers.got for row in rows], sorted(one.member.name for one in answers.missing)

    async def home_of(self, call: Call) -> tuple[str, Member | None]:
        """Return the id of the job that a call names, and its home if that is another machine."""
        prefix = job_prefix(call)
        if self.here.find(prefix) or not prefix:
            id_ = self.id_here(call)
            origin = self.here.origin_of(id_)
            return id_, self._member(origin.given_to) if origin and origin.given_to else None
        unheard = [] if prefix in self._homes else (await self.ask_all(FIND, {"job": prefix}))[1]
        found = find_by_id("jobs", prefix, self._homes)
        if not found and unheard:
            raise Unreachable(
                f"no machine that answered has the job {prefix[:40]!r}; unreachable: {', '.join(unheard)}",
                reason=NOT_FOUND,
                hint="try again when it is awake; see hivemesh machine list",
            )
        if not found:
            raise Usage(f"no job {prefix[:40]!r}", reason=NOT_FOUND, hint="see hivemesh job list --all")
        node, project, identity = self._homes[found[0]]
        call.check_read_entry(project, "this job", identity)
        return found[0], self._member(node)

    async def route(self, call: Call) -> object:
        """Run an operation on the home of its job; the repository of a job that was given away is here."""
        id_, home = await self.home_of(call)
        origin = self.here.origin_of(id_) if self.here.find(id_) else None
        if home is None or (origin is not None and call.operation in WRITING):
            return await self.local_handlers[call.operation](call)
        if call.agent is not None and call.operation not in READING:
            raise Refused("an agent can cancel only a job that it started", reason="agent_caller")
        if origin is not None and call.operation == "job.discard":
            with suppress(MeshError):  # So that its work is set aside in the user's own repository.
                await self.local(id_)
        found = await self._call(home, call.operation, {**call.args, "job": id_}, call.event)
        if call.operation != "job.discard":
            return found
        if origin is not None:
            await JobBranch(self.here.ports.context, id_, origin.base).discard()
            if copy := await discarded_copy(self.here.ports.context.undo_dir, id_):
                return found | {"set_aside": copy_json(copy)}
        return found | {
            "set_aside": there | {"name": home.name} if isinstance(there := found.get("set_aside"), dict) else None
        }

    async def _call(
        self, home: Member, operation: str, args: Mapping[str, object], on_event: OnEvent | None = None
    ) -> Json:
        if not home.linked and home.state != "live":
            raise Unreachable(
                f"{home.name}, the machine of this job, is away; the job's tasks keep running, and nothing new starts",
                hint="see hivemesh machine list",
            )
        asks = operation in WRITING
        return await call_machine(self._node.channels, home, PURPOSE_JOBS, operation, args, on_event, asks=asks)

    # For accept and apply --------------------------------------------------------------------------------------

    async def local(self, id_: str) -> tuple[Job, Base]:
        """Return a job of a repository here with its base; the branch of one that was given away is fetched first."""
        with self.here.using(id_) as run:
            job, origin = run.job, run.origin
        if origin.given_to:
            job = await self.handover.fetch(id_, origin, self._member(origin.given_to))
        return job, updated_base(origin.base, job)

    def checking(self, id_: str) -> trio.Lock:
        """Return the lock by which two ``accept`` of one job share the task of its check."""
        return self._checks.setdefault(id_, trio.Lock())

    def is_trusted(self, id_: str) -> bool:
        """Tell whether a job's state is this machine's own, or from one that may give it commands."""
        with self.here.using(id_) as run:
            return not run.origin.given_to or may_give_commands(self._node, self._member(run.origin.given_to))

    async def update(self, id_: str, base: Base, update: Update) -> replies.Job:
        """Have a job of a repository here take in its base branch, wherever it runs; returns the job."""
        with self.here.using(id_) as run:
            origin = run.origin
        if origin.stack is not None:
            raise Refused(
                "this job's pull requests follow the branch on the forge",
                reason="state",
                hint=f"push your branch, then see hivemesh job pr list {id_[:12]}",
            )
        if origin.given_to:
            return await self.handover.send_update(id_, base, update, self._member(origin.given_to))
        return await self.here.order(id_, Order(verb="update", update=update))

    async def note_applied(self, id_: str, line: str) -> None:
        """Tell a job that its work is in a work tree, so that it no longer waits for a person."""
        with self.here.using(id_) as run:
            given_to = run.origin.given_to
        try:
            if given_to:
                with trio.move_on_after(REACH_S):
                    await self._call(self._member(given_to), APPLIED, {"job": id_, "line": line})
            else:
                await self.here.order(id_, Order(verb="applied", text=line))
        except MeshError as error:  # The files are written, and the job only stays in the list.
            _log.info("job %s does not know that it was applied: %s", id_, error.message)

    def check_repository(self, id_: str) -> None:
        """Refuse to deliver a job whose repository is on another machine."""
        if (origin := self.here.origin_of(id_)) and origin.given_by:
            name = self._member(origin.given_by).name
            raise Refused(
                f"the repository of this job is on {name}",
                reason="elsewhere",
                hint=f"type there: hivemesh job accept {id_[:12]}",
            )

    async def order(self, id_: str, order: Order) -> replies.Job:
        """Give an order to a job of a repository here, wherever it runs."""
        with self.here.using(id_) as run:
            origin, tip = run.origin, run.job.line
        if not origin.given_to:
            return await self.here.order(id_, order)
        assert order.verb == "accept", "other orders are routed"
        return cast("replies.Job", await self._call(self._member(origin.given_to), ACCEPTED, {"job": id_, "line": tip}))

    # Serving ---------------------------------------------------------------------------------------------------

    async def serve(self, operation: str, channel: Channel) -> None:
        """Run an operation of another machine, until it ends or its caller leaves."""
        await serve_call(channel, operation, partial(self._run, operation, channel))

    async def _run(self, operation: str, channel: Channel, args: Json) -> Json | None:
        sender = self._admitted(operation, channel)
        call = Call(operation, args, on_event=lambda event: send_document(channel, {"event": event}))
        if operation == "job.order" and args.get("plan") is not None and not may_give_commands(self._node, sender):
            raise Refused(
                f"a plan can run commands on {self._node.replica.me.name}, so give it there",
                reason="answer_from",
                hint=f"to allow it from {sender.label}, type there: {naming_command(sender)}",
            )
        if operation == GIVE:
            return {"result": await self.handover.take(channel, sender, args)}
        if operation == FIND:
            rows = map(self.here.ports.store.summary, self.here.ports.store.find(job_prefix(call)))
            return {
                "result": {
                    "jobs": [
                        {"job": row["job"], "project": row.get("project")} for row in rows if not row.get("given_to")
                    ]
                }
            }
        origin = None if operation == "job.list" else self.here.origin_of(self.id_here(call))
        if origin is not None and origin.given_to:
            raise Usage("this job runs on another machine")
        drops_words = operation in STEERING and self._check_steering(call, sender, origin)
        if drops_words:
            call.args = {**args, "text": ""}
        if operation == FETCH:
            await self.handover.send_branch(channel, sender, self.id_here(call))
            return None
        if operation == UPDATE:
            return {"result": await self.handover.take_update(channel, sender, self.id_here(call), args)}
        if operation == APPLIED:
            order = Order(verb="applied", text=call.text("line", bytes_max=64))
            return {"result": await self.here.order(self.id_here(call), order)}
        if operation == ACCEPTED:
            return {"result": await self._accepted(self.id_here(call), origin, sender, call.text("line"))}
        result: Json | None = None
        async with trio.open_nursery() as nursery:
            if operation == "job.follow":
                nursery.start_soon(cancel_at_end, channel, nursery.cancel_scope)
            result = {"result": await self.local_handlers[operation](call)}
            nursery.cancel_scope.cancel()
        if drops_words and result is not None:
            result["result"] |= {"notes": [WORDS_DROPPED]}
        return result

    def _admitted(self, operation: str, channel: Channel) -> Member:
        me, sender, live = self._node.replica.me, self._node.replica.member(channel.peer), self._node.live
        if sender is None or operation not in READING | STEERING | WRITING:
            raise Usage(f"{me.name} does not know this operation")
        if operation not in READING and (refusal := decision_refusal(me, sender, live.task_answerers())):
            raise refusal
        if operation in WRITING:
            self._check_speaks(sender, "changes files")
        return sender

    def _check_steering(self, call: Call, sender: Member, origin: Origin | None) -> bool:
        """Refuse an operation whose effect the sender could not cause here; returns whether its words must be left out.

        An operation needs the right to start the job's agents, unless it is listed here as needing less.
        """
        operation = call.operation
        me, rights = self._node.replica.me, self._node.live.rights()
        others = list(possible_answerers(me, self._node.replica.members(), me.node, rights.answerers))
        refusal_of = partial(approval_refusal, me, sender, rights, answerers=others)
        refusal = refusal_of(job_effect(me, rights))
        is_giver = False
        if origin is not None and origin.given_by == base32(sender.node):
            is_giver = True
            if self.handover.may_start_agents(sender, origin.base):
                refusal = None
        drops_words = False
        if _only_stops(call):
            drops_words = refusal is not None and bool(call.args.get("text"))
            refusal = None
            if not is_giver:
                refusal = refusal_of(None)
        elif operation in _PUSHING:
            refusal = refusal_of(push_effect(me, rights))
        elif is_giver and operation in (ACCEPTED, APPLIED, UPDATE):  # An update is checked as a new job is.
            refusal = None
        if refusal is not None:
            raise refusal
        if operation == "job.discard" and not is_giver:
            self._check_speaks(sender, "drops the job's work")
        return drops_words

    def _check_speaks(self, sender: Member, effect: str) -> None:
        me = self._node.replica.me
        if not (answer := may(SPEAK, me, sender, self._node.live.rights())):
            raise Refused(
                f"this {effect} on {me.name}, so type it there",
                reason=answer.reason,
                hint=f"to allow it from {sender.label}, type there: {naming_command(sender)}",
            )

    async def _accepted(self, id_: str, origin: Origin | None, sender: Member, tip: str) -> replies.Job:
        with self.here.using(id_) as run:
            if origin is None or origin.given_by != base32(sender.node):
                raise Refused("only the machine that gave a job can accept it", reason="not_given")
            if run.job.line != tip:
                raise Refused("the job has changed meanwhile; accept it again when it has finished", reason="changed")
            return await self.here.order(id_, Order(verb="accept"))


def _only_stops(call: Call) -> bool:
    if call.operation == "job.order":
        return call.args.get("verb") in STOPPING
    if call.operation == "job.pr.watch":
        return call.flag("off")
    return call.operation in ("job.cancel", "job.discard")


def identity_in(row: replies.Job) -> str:
    """Return the identity of a listed job's repository; empty if an older version wrote the row."""
    return valid_marks(str(row.get("identity") or ""))
