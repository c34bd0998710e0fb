"""Placement of a job's actions: keeps what the machines told, counts the slots, and gives each free one to the action
that has waited longest.

An action waits here and not in a worker's queue, so that it gets whichever slot becomes free first. In a large mesh the
linked machines are asked first, and a few more whenever an action finds no slot on those asked so far.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Container, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial

import trio

from mesh.base.errors import MeshError
from mesh.base.names import NodeId, base32
from mesh.base.ports import Member
from node.base.messages.tasks import AskCapacity, Capacity
from node.base.peers.on_demand import DIALLED_MAX, whom_to_ask
from node.base.supervisor import Supervisor, contained
from node.jobs.state.actions import Placement
from node.jobs.work.choose_machine import NoSlot, Offer, Option, Slot, find_slot
from node.tasks.requester.capacity import answer_s, needs_link, request_capacity
from node.tasks.requester.placement import ASKED_MAX, DIALLED_AT_ONCE, Requirement
from node.tasks.service import Tasks

FRESH_S = 2.0
"""Age from which a machine is asked again."""
PATIENCE_S = 0.1
"""Time for which an action waits for fresh answers before the known ones count."""
FIRST_S = 1.0
"""Time for which it waits for a machine that has not answered before."""
FORGOTTEN_S = 60.0
"""Age at which an answer is dropped."""
AWAY_S = 600.0
"""Time for which an action that fits no machine waits for one that is away; for a machine that it names, it waits
without end.
"""
CONVERSATION_S = 60.0
"""Time for which a conversation waits for its machine; then a fresh one elsewhere is the better choice."""
ASK_AGAIN_S = 3600.0
"""Time after an unanswered request for a job's approval before that machine is asked again, unless no other fits."""


@dataclass(slots=True, eq=False)
class Demand:
    """An action that needs a slot.

    Attributes:
        question: What the machines are asked, without the agent.
        only: The machine with its conversation, or None.
        excluded: Reasons by the machines that have refused it.
        leaves_quota: It continues a conversation and has a fallback, so it gives up when the quota is used up.
        is_spare: It has a task that waits for approval, and takes only a slot that nothing else wants.
    """

    question: AskCapacity
    options: tuple[Option, ...]
    placement: Placement
    requirements: tuple[Requirement, ...] = ()
    only: NodeId | None = None
    excluded: dict[NodeId, str] = field(default_factory=dict)
    leaves_quota: bool = False
    is_spare: bool = False
    tell: Callable[[str], None] = lambda why: None

    @property
    def job(self) -> str:
        """Id of its job."""
        return self.question.step.job if self.question.step else ""

    @property
    def is_begun(self) -> bool:
        """True if it continues begun work."""
        return self.question.step is not None and self.question.step.is_begun


@dataclass(slots=True, eq=False)
class _Waiter:
    demand: Demand
    away_since_s: float = math.inf
    found: Slot | NoSlot | None = None
    done: trio.Event = field(default_factory=trio.Event)

    def gives_up(self, found: NoSlot, now_s: float) -> bool:
        demand = self.demand
        self.away_since_s = min(self.away_since_s, now_s) if found.kind == "away" else math.inf
        patience_s = CONVERSATION_S if demand.only is not None else AWAY_S if demand.placement.on == "any" else math.inf
        return not demand.is_spare and (
            found.kind == "never"
            or now_s - self.away_since_s >= patience_s
            or (found.kind == "quota" and demand.leaves_quota)
        )


@dataclass(slots=True)
class _Answer:
    capacity: Capacity | None = None
    why_not: str = "has not answered yet"
    at_s: float = -math.inf
    is_asked: bool = False
    awaited_s: float = 0


class Placer:
    """The slots of the owner's machines, as this machine's jobs use them.

    Args:
        tasks: The tasks of this machine.
        nursery: Runs the questions to the machines.
        alone: Returns the reason why no new work may start, or an empty text.
    """

    def __init__(self, tasks: Tasks, nursery: Supervisor, alone: Callable[[], str]) -> None:
        self._tasks, self._context, self._nursery, self._alone = tasks, tasks.context, nursery, alone
        self._answers: dict[tuple[NodeId, AskCapacity], _Answer] = {}
        self._taken = Counter[NodeId]()
        self._foreign: dict[NodeId, int] = {}
        self._waiters: list[_Waiter] = []
        self._dialled: set[NodeId] = set()
        self._dispatched_s = -math.inf
        self._asking = Counter[tuple[str, NodeId]]()
        self._unanswered_s: dict[tuple[str, NodeId], float] = {}

    async def take(self, demand: Demand) -> Slot | NoSlot:
        """Wait for a slot, which is the caller's until :meth:`release`; or return why there will be none."""
        waiter = _Waiter(demand)
        if not self._waiters:
            self._dialled.clear()
        self._waiters.append(waiter)
        try:
            self._dispatch()
            while waiter.found is None:
                pause_s = PATIENCE_S if any(answer.is_asked for answer in self._answers.values()) else FRESH_S / 2
                with trio.move_on_after(pause_s):
                    await waiter.done.wait()
                if trio.current_time() - self._dispatched_s >= pause_s:
                    self._dispatch()
        except BaseException:
            self._waiters.remove(waiter)
            if isinstance(waiter.found, Slot):
                self.release(demand, waiter.found)
            raise
        self._waiters.remove(waiter)
        return waiter.found

    def release(self, demand: Demand, slot: Slot) -> None:
        """Give a slot back."""
        self._count(demand, slot.node, -1, asks=slot.capacity.verdict == "ask")

    @contextmanager
    def occupy(self, demand: Demand, node: NodeId, *, asks: bool) -> Iterator[None]:
        """Count the slot of a task from before the node's start during a block."""
        self._count(demand, node, 1, asks=asks)
        try:
            yield
        finally:
            self._count(demand, node, -1, asks=asks)

    def _count(self, demand: Demand, node: NodeId, change: int, *, asks: bool) -> None:
        self._taken[node] += 0 if demand.question.cluster else change
        if asks:
            self._asking[demand.job, node] += change
            self._asking += Counter()
        if change < 0:
            self._dispatch()

    def forget(self, node: NodeId) -> None:
        """Drop the answers of a machine that has changed its mind."""
        self._answers = {key: answer for key, answer in self._answers.items() if key[0] != node}

    def note_unanswered(self, demand: Demand, node: NodeId) -> None:
        """Remember that a request for a job's approval was withdrawn."""
        now_s = trio.current_time()
        self._unanswered_s = {key: at_s for key, at_s in self._unanswered_s.items() if now_s - at_s < ASK_AGAIN_S} | {
            (demand.job, node): now_s
        }

    def note_denied(self, demand: Demand, node: NodeId, why: str) -> None:
        """Keep a job from a machine on which a person has denied it: the actions that wait now are refused there, and
        later ones ask only if no other fits.
        """
        self._unanswered_s[demand.job, node] = math.inf
        for waiter in self._waiters:
            if waiter.demand.job == demand.job:
                waiter.demand.excluded[node] = why

    async def survey(
        self, question: AskCapacity, excluded: Container[NodeId] = (), *, widely: bool = False
    ) -> list[tuple[Member, Capacity]]:
        """Return the present answers of the linked machines, and of a few more at a time while none takes the tasks, or
        if asked ``widely``.
        """
        me, *others = [member for member in self._members() if member.node not in excluded]
        others = [member for member in others if member.linked or needs_link(member)]
        if question.cluster:
            others = [member for member in others if member.linked or question.cluster in member.clusters]
        far, members = (
            [member for member in whom_to_ask(others)[0] if not member.linked],
            [me, *(member for member in others if member.linked)],
        )
        answers: dict[NodeId, _Answer] = {}
        while len(answers) < len(members):
            async with trio.open_nursery() as nursery:
                for member in members[len(answers) :]:
                    nursery.start_soon(self._ask, member, question, answers.setdefault(member.node, _Answer()))
            if widely:
                members, far = members + far, []
            elif not any(one.capacity and one.capacity.platform for one in answers.values()):
                members, far = members + far[:DIALLED_AT_ONCE], far[DIALLED_AT_ONCE:]
        return [(member, capacity) for member in members if (capacity := answers[member.node].capacity) is not None]

    def _members(self) -> list[Member]:
        directory = self._context.directory
        others = (member for member in directory.members() if member.is_in_fleet)
        return [
            directory.me,
            *sorted(
                others, key=lambda member: (not member.linked, member.node not in self._dialled, not needs_link(member))
            ),
        ]

    def _is_asked(self, demand: Demand, member: Member) -> bool:
        """Return whether a machine is asked for an action; one that the action names is connected to at once."""
        is_wanted = demand.only is not None or demand.placement.on != "any" or member.node in self._dialled
        return member.linked or member.node == self._context.me or (is_wanted and needs_link(member))

    def _dial_more(self, demand: Demand, named: list[Member]) -> bool:
        """Take further machines among those that are asked; returns whether one of them, or of the earlier ones, has
        yet to answer.
        """
        if any(
            one.is_asked and one.at_s == -math.inf for (node, _), one in self._answers.items() if node in self._dialled
        ):
            return True
        far = [
            one.node
            for one in named
            if needs_link(one) and not self._is_asked(demand, one) and one.node not in demand.excluded
        ]
        more = far[: min(DIALLED_AT_ONCE, DIALLED_MAX - len(self._dialled))]
        self._dialled.update(more)
        for member in (one for one in named if one.node in more):
            self._answer(demand, member, demand.options[0])
        return bool(more)

    def _named(self, demand: Demand, members: list[Member]) -> list[Member]:
        on = demand.placement.on
        if demand.only is not None:
            return [member for member in members if member.node == demand.only]
        if on == "any":
            return members[: 1 + ASKED_MAX]
        if demand.question.cluster:
            return [
                member
                for member in members
                if on in (self._context.clusters.named if member.node == self._context.me else member.clusters)
            ][:1]
        name = on.lower().partition("~")[0]
        return [member for member in members if member.name.lower() == name] or [
            one for one in members if len(on) >= 4 and base32(one.node).startswith(name)
        ]

    def _answer(self, demand: Demand, member: Member, option: Option) -> _Answer:
        """Return what a machine last told, and ask it again if that is old."""
        question, now_s = replace(demand.question, agent=option.choice.agent), trio.current_time()
        answer = self._answers.get((member.node, question))
        if answer is None or (not answer.is_asked and now_s - answer.at_s >= FORGOTTEN_S):
            self._answers = {
                key: one for key, one in self._answers.items() if one.is_asked or now_s - one.at_s < FORGOTTEN_S
            }
            answer = self._answers[member.node, question] = _Answer()
        if not answer.is_asked and now_s - answer.at_s >= FRESH_S:
            answer.is_asked, answer.awaited_s = True, now_s + (FIRST_S if answer.at_s == -math.inf else PATIENCE_S)
            self._nursery.start_soon(self._ask, member, question, answer)
        return answer

    async def _ask(self, member: Member, question: AskCapacity, answer: _Answer) -> None:
        context, node, taken = self._context, member.node, self._taken[member.node]
        capacity, why_not = None, "did not answer in time"
        with trio.move_on_after(answer_s(member)), contained("jobs"), suppress(OSError):
            try:
                capacity = (
                    self._tasks.capacity.own(context.directory.me, question)
                    if node == context.me
                    else await request_capacity(context, node, question)
                )
            except MeshError as fault:
                why_not = fault.message
        answer.capacity, answer.why_not, answer.at_s, answer.is_asked = (
            capacity,
            "" if capacity else why_not,
            trio.current_time(),
            False,
        )
        if capacity is not None and capacity.slots and not question.cluster:
            self._foreign[node] = max(0, capacity.busy + capacity.waiting - max(taken, self._taken[node]))
        self._dispatch()

    def _dispatch(self) -> None:
        """Judge the waiting actions: begun work first, then the oldest."""
        self._dispatched_s = now_s = trio.current_time()
        waiters = [waiter for waiter in self._waiters if waiter.found is None]
        members, alone = (self._members(), self._alone()) if waiters else ([], "")
        is_behind = False
        for waiter in sorted(waiters, key=lambda one: (one.demand.is_spare, not one.demand.is_begun)):
            demand, named = waiter.demand, self._named(waiter.demand, members)
            answers = [
                self._answer(demand, member, option)
                for member in named
                if self._is_asked(demand, member) and member.node not in demand.excluded
                for option in demand.options
            ]
            if any(one.is_asked and now_s < one.awaited_s for one in answers) or (is_behind and demand.is_spare):
                is_behind = True
                continue
            found = find_slot(
                demand.options, partial(self._offers, demand, named), demand.placement, demand.requirements
            )
            if alone and not demand.is_begun:
                found = NoSlot("wait", alone)
            elif isinstance(found, NoSlot) and not demand.is_spare and self._dial_more(demand, named):
                found = NoSlot("wait", found.why)
            if isinstance(found, Slot):
                self._count(demand, found.node, 1, asks=found.capacity.verdict == "ask")
            elif not waiter.gives_up(found, now_s):
                demand.tell(found.why)
                continue
            waiter.found = found
            waiter.done.set()

    def _offers(self, demand: Demand, members: list[Member], option: Option) -> list[Offer]:
        offers = []
        for member in members:
            node, of_job = member.node, (demand.job, member.node)
            if why := demand.excluded.get(node) or ("" if "worker" in member.roles else "not a worker"):
                offers.append(Offer(node, member.name, None, why))
            elif needs_link(member) and not self._is_asked(demand, member):
                offers.append(Offer(node, member.name, None, "not asked, as it has no link to this machine"))
            elif not self._is_asked(demand, member):
                offers.append(
                    Offer(
                        node,
                        member.name,
                        None,
                        "unreachable",
                        is_away=member.state != "gone" or demand.placement.on != "any",
                    )
                )
            else:
                answer, load = (
                    self._answer(demand, member, option),
                    0 if demand.question.cluster else self._taken[node] + self._foreign.get(node, 0),
                )
                may_ask = trio.current_time() - self._unanswered_s.get(of_job, -math.inf) >= ASK_AGAIN_S
                offers.append(
                    Offer(
                        node,
                        member.name,
                        answer.capacity,
                        answer.why_not,
                        answer.capacity is None,
                        load,
                        may_ask,
                        demand.is_spare or of_job in self._asking,
                    )
                )
        return offers
