"""Placement of tasks that may run on any machine (`MACHINE any`): picks the one with the most room that may run them
and meets the requirements.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Hashable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import PeerFault, Refused, Unreachable, Usage
from mesh.base.names import NodeId, TaskId
from mesh.base.ports import Member
from mesh.base.printable import duration
from node.base.agents.catalog import TASK_AGENTS
from node.base.git.repository import find_repository
from node.base.messages.access import DEFAULT_ACCESS, Access
from node.base.messages.agents import AgentSpec
from node.base.messages.tasks import (
    KIND_AGENT,
    KIND_INPUT,
    KIND_RUN,
    ONLY_LOOK,
    AskCapacity,
    Capacity,
    TaskSpec,
    login_in,
    program_words,
)
from node.base.messages.workspace import WorkspaceSpec
from node.base.operations.caller import CallingAgent
from node.base.peers.on_demand import DIALLED_MAX, LINK_S, LOOK_S
from node.base.peers.rights import receives_command
from node.base.peers.versions import awaits_update, why_away
from node.tasks.requester.agent_limits import workspace_caller
from node.tasks.requester.capacity import answer_s, needs_link, request_capacity
from node.tasks.requester.files.recipients import excluded_machines, may_receive, origin_of
from node.tasks.requester.last_builds import read_last_builds
from node.tasks.requester.validate import checked_seconds
from node.tasks.requester.workspace import workspace_name
from node.tasks.state.cards import NO_FREE_CARD
from node.tasks.state.context import TaskContext
from node.tasks.state.task import REQUESTED, Key, Task

ASKED_MAX = 64
"""Number of machines that are asked for their capacity; further ones are not considered."""
DIALLED_AT_ONCE = 4
"""Machines without a link that are asked together, when none of those asked before can start the task."""
REQUIREMENTS_MAX = 8
"""Number of requirements that `--where` accepts."""
LACKS_S = 600.0
"""Time for which a machine that lacked a program is the last choice for it."""
SYSTEMS = ("linux", "macos")
LISTED_MAX = 12
"""Number of machines that a message lists with their reasons; further ones are only counted."""


@dataclass(frozen=True, slots=True)
class Requirement:
    """A property that the machine must have.

    Attributes:
        what: ``os``, ``gpu`` or ``agent``.
        value: Name of the system or agent; empty for ``gpu``.
    """

    what: str
    value: str = ""


@dataclass(frozen=True, slots=True)
class Candidate:
    """One of the user's machines, with its reported capacity.

    Attributes:
        name: Display name, with a suffix beside a namesake.
        capacity: Reported capacity, or None if the machine was not asked or did not answer.
        why_not: Reason why there is no capacity.
        is_silent: It is a worker that could not be reached, did not answer, or has no room at present.
        lacks_program: It has recently lacked the task's program.
        has_last_build: It has made the caller's last build.
    """

    node: NodeId
    name: str
    capacity: Capacity | None
    why_not: str = ""
    is_silent: bool = False
    lacks_program: bool = False
    has_last_build: bool = False

    @property
    def why_waits(self) -> str:
        """The reason why a task there would wait for more than a slot; empty if it would not."""
        if self.capacity is None:
            return ""
        return "asks a person first" if self.capacity.verdict == "ask" else self.capacity.braked


@dataclass(frozen=True, slots=True)
class Choice:
    """The machine that was picked.

    Attributes:
        why: One line with the reason.
        others: The other machines, each with its state or the reason why it does not fit.
        candidates: All machines; ``why_not`` is empty for those that fit.
    """

    node: NodeId
    why: str
    others: tuple[str, ...]
    candidates: tuple[Candidate, ...]


def read_requirements(texts: Sequence[str]) -> tuple[Requirement, ...]:
    """Parse the values of `--where`.

    Args:
        texts: ``os=linux``, ``gpu`` or ``agent=claude`` each, or several separated by commas.

    Raises:
        Usage: A requirement is unknown.
    """
    parts = [part.strip() for text in texts for part in text.split(",")]
    if len(parts) > REQUIREMENTS_MAX:
        raise Usage(f"--where takes at most {REQUIREMENTS_MAX} requirements")
    return tuple(_read_requirement(part) for part in parts)


def _read_requirement(text: str) -> Requirement:
    what, _, value = text.partition("=")
    if text == "gpu" or (what, value in SYSTEMS) == ("os", True) or (what, value in TASK_AGENTS) == ("agent", True):
        return Requirement(what, value)
    raise Usage(
        f"--where does not know {text[:40]!r}",
        hint=f"write os={'|'.join(SYSTEMS)}, gpu or agent={'|'.join(TASK_AGENTS)}",
    )


def choose(candidates: Sequence[Candidate], requirements: Sequence[Requirement]) -> Choice:
    """Pick a machine.

    A machine that lacked the program, or on which the task would wait for a hold, a quota or a GPU, is picked only if
    there is no other. Those that run it without asking a person come first, then those with a free slot, then the one
    with the last build. Among equals, free slots, processors, memory and quota count, and warm caches.

    Args:
        candidates: The user's other machines.
        requirements: Properties that the machine must have.

    Returns:
        The choice.

    Raises:
        Refused: No machine fits; the message gives the reason for each (reason ``no_machine``).
    """
    unfit = {candidate.node: why_unfit(candidate, requirements) for candidate in candidates}
    fitting = [candidate for candidate in candidates if not unfit[candidate.node]]
    if not fitting:
        reasons = _listed([f"{candidate.name} ({unfit[candidate.node]})" for candidate in candidates])
        message = (
            f"no machine fits: {'; '.join(reasons)}" if reasons else "there is no other machine of yours in this mesh"
        )
        hint = "see hivemesh machine list"
        if requirements and reasons:
            hint = f"drop a requirement of --where, or {hint}"
        raise Refused(message, reason="no_machine", hint=hint)
    picked, *rest = sorted(fitting, key=partial(_rank, usual=_usual(fitting)))
    others = [f"{one.name} ({_state(one)})" for one in rest]
    others += [f"{one.name} ({unfit[one.node]})" for one in candidates if unfit[one.node]]
    judged = tuple(replace(one, why_not=unfit[one.node]) for one in candidates)
    return Choice(picked.node, f"{picked.name}: {_state(picked)}", tuple(_listed(others)), judged)


def _starts_at_once(candidate: Candidate, requirements: Sequence[Requirement]) -> bool:
    told = candidate.capacity
    return (
        told is not None
        and not why_unfit(candidate, requirements)
        and not told.braked
        and not candidate.lacks_program
        and told.verdict == "allow"
        and has_free_slot(told)
    )


def has_free_slot(capacity: Capacity) -> bool:
    """Tell whether a further task would get a slot at once."""
    return capacity.busy + capacity.waiting < capacity.slots


def question_of(task: Task) -> AskCapacity:
    """Return the question whether a machine would run a stored task."""
    spec = task.spec
    agent = spec.agent.agent if spec.agent else ""
    question = AskCapacity(spec.kind, spec.repository, spec.timeout_s, spec.project, agent, task.agent_depth > 0)
    return replace(question, login=login_in(spec), access=spec.access, has_chosen_timeout=spec.has_chosen_timeout)


def _requirements_of(where: Sequence[str], agent: str, access: Access) -> tuple[Requirement, ...]:
    requirements = read_requirements([*where, f"agent={agent}"] if agent else where)
    if access.gpu and Requirement("gpu") not in requirements:
        requirements += (Requirement("gpu"),)
    return requirements


def _requirements_of_task(task: Task) -> tuple[Requirement, ...]:
    assert task.any_machine is not None, "only a task for any machine is placed again"
    return _requirements_of(task.any_machine.where, question_of(task).agent, task.spec.access)


def _has_platform(candidate: Candidate, task: Task) -> bool:
    if task.any_machine is None or not task.any_machine.platform:
        return True
    return candidate.capacity is not None and candidate.capacity.platform == task.any_machine.platform


def _listed(texts: list[str]) -> list[str]:
    more = len(texts) - LISTED_MAX
    return [*texts[:LISTED_MAX], f"and {more} more"] if more > 0 else texts


def _rank(candidate: Candidate, usual: tuple[float, float]) -> tuple[bool, bool, bool, bool, bool, float, str]:
    capacity = candidate.capacity
    assert capacity is not None, "only machines that answered are ranked"
    load = capacity.busy + capacity.waiting
    idle = capacity.idle_pct / 100 if capacity.processors else usual[0]
    free_mb = usual[1] if capacity.free_mb is None else capacity.free_mb
    quota_left = 0.5 if capacity.quota_pct is None else 1 - capacity.quota_pct / 100
    # Each share lies between 0 and 1. The first free processors and gigabytes count most.
    shares = 3 * (1 - load / capacity.slots) + 3 * idle / (idle + 4) + 2 * free_mb / (free_mb + 4_000) + 3 * quota_left
    score = shares + 0.5 * capacity.has_mirror + 0.75 * capacity.has_setup
    would_wait = bool(capacity.braked), capacity.verdict != "allow", load >= capacity.slots
    return candidate.lacks_program, *would_wait, not candidate.has_last_build, -score, candidate.name


def _usual(candidates: Sequence[Candidate]) -> tuple[float, float]:
    """Return the mean idle processors and free memory, which count for a machine that does not tell its own."""
    told = [one.capacity for one in candidates if one.capacity is not None]
    idle, free = (
        [one.idle_pct / 100 for one in told if one.processors],
        [one.free_mb for one in told if one.free_mb is not None],
    )
    return sum(idle) / max(1, len(idle)), sum(free) / max(1, len(free))


def why_unfit(candidate: Candidate, requirements: Sequence[Requirement]) -> str:
    """Return why a machine does not fit; empty if it does."""
    capacity = candidate.capacity
    if capacity is None:
        return candidate.why_not
    if capacity.verdict not in ("allow", "ask"):
        return capacity.detail or "runs no tasks for this machine"
    if capacity.slots < 1:
        return "no slots for tasks"
    lacking = [requirement for requirement in requirements if not _has(capacity, requirement)]
    return ", ".join(_missing(capacity, requirement) for requirement in lacking)


def _has(capacity: Capacity, requirement: Requirement) -> bool:
    if requirement.what == "gpu":
        return capacity.gpu
    return capacity.system == requirement.value if requirement.what == "os" else requirement.value in capacity.agents


def _missing(capacity: Capacity, requirement: Requirement) -> str:
    if requirement.what == "os":
        return f"runs {capacity.system or 'another system'}"
    return "no gpu" if requirement.what == "gpu" else f"no {requirement.value}"


def _state(candidate: Candidate) -> str:
    capacity = candidate.capacity
    assert capacity is not None, "only machines that answered have a state"
    if capacity.braked:
        return f"the task would wait: {capacity.braked}"
    facts = (
        "lacked the program" if candidate.lacks_program else "",
        "has your last build" if candidate.has_last_build else "",
        f"{min(capacity.busy, capacity.slots)} of {capacity.slots} slots taken",
        f"{capacity.waiting} waiting" if capacity.waiting else "",
        "asks a person first" if capacity.verdict == "ask" else "",
        f"{round(capacity.idle_pct / 100, 1):g} of {capacity.processors} processors idle"
        if capacity.processors
        else "",
        "" if capacity.free_mb is None else f"{round(capacity.free_mb / 1000, 1):g} GB of memory free",
        "" if capacity.quota_pct is None else f"{capacity.quota_pct}% of the quota used",
        "has the repository and its setup"
        if capacity.has_setup
        else "has the repository"
        if capacity.has_mirror
        else "",
    )
    return ", ".join(filter(None, facts))


class Placement:
    """Asks the user's machines for their capacity and picks one for a task that may run on any.

    Args:
        context: Shared dependencies of the task code.

    Attributes:
        chosen: The machine of each choice whose task is not recorded yet; it counts as a task there.
    """

    def __init__(self, context: TaskContext) -> None:
        self._context = context
        self.chosen: dict[Hashable, NodeId] = {}
        self._lacks_until_s: dict[tuple[NodeId, tuple[bytes, ...]], float] = {}

    def note_program(self, task: Task) -> None:
        """Remember a machine that lacks a task's program, until it starts that program or some time has passed."""
        now_s, place = trio.current_time(), (task.worker, program_words(task.spec.argv)[:1])
        if task.missing_program:
            self._lacks_until_s = {known: until_s for known, until_s in self._lacks_until_s.items() if until_s > now_s}
            self._lacks_until_s[place] = now_s + LACKS_S
        elif task.started_ms is not None:
            self._lacks_until_s.pop(place, None)

    def lacks_program(self, node: NodeId, argv: Sequence[bytes]) -> bool:
        """Tell whether a machine has recently lacked the program of a command."""
        return trio.current_time() < self._lacks_until_s.get((node, program_words(argv)[:1]), -math.inf)

    @contextmanager
    def choosing(self, name: Hashable) -> Iterator[None]:
        """Let a choice that a block enters in ``chosen`` count until the end of that block."""
        try:
            yield
        finally:
            self.chosen.pop(name, None)

    async def pick(
        self,
        cwd: Path | None,
        timeout_s: int | None,
        where: Sequence[str],
        agent: str = "",
        *,
        takes_input: bool = False,
        caller: CallingAgent | None = None,
        login: str = "",
        access: Access = DEFAULT_ACCESS,
        asks_all: bool = False,
        argv: Sequence[bytes] = (),
    ) -> Choice:
        """Ask the user's linked machines at the same time, then others until one can start the task at once, and pick
        one.

        Args:
            cwd: User's current directory. Its repository is sent along, since a policy may name it; None sends
                none.
            timeout_s: Time limit of the task, or None for this machine's default.
            where: Properties that the machine must have, as `--where` takes them.
            agent: Name of the agent; empty for a command.
            takes_input: The command's standard input is sent while it runs.
            caller: The agent that submits the task; None for a person.
            login: Name of a login that the machine must have, or empty.
            access: The access that it must give.
            asks_all: Go on asking when one machine can start the task.
            argv: The command, which is not sent.

        Returns:
            The choice.

        Raises:
            Usage: ``where`` or the time limit is invalid.
            Refused: No machine fits; the message gives the reason for each.
        """
        context = self._context
        wanted_s = checked_seconds(timeout_s, context.settings.timeout_s)
        requirements = _requirements_of(where, agent, access)
        kind = KIND_AGENT if agent else KIND_INPUT if takes_input else KIND_RUN
        repository = await find_repository(context.own_git, cwd) if cwd is not None else None
        known = (repository.repository_id, repository.project) if repository else (None, "")
        by_agent = caller is not None
        request = AskCapacity(kind, known[0], wanted_s, known[1], agent, by_agent, login=login, access=access)
        request = replace(request, has_chosen_timeout=timeout_s is not None)
        await self._wait_first_link()
        mine = [member for member in context.directory.members() if member.is_in_fleet]
        # They are not even asked, since the question names the project.
        excluded = excluded_machines(context, repository)
        skipped = [member for member in mine if member.node in excluded and "worker" in member.roles]
        mine = [member for member in mine if member not in skipped]
        found = await self._ask_in_rounds(mine, request, requirements, argv, asks_all=asks_all)
        found += [Candidate(member.node, member.unique_name, None, "not trusted") for member in skipped]
        if repository is not None and not agent:
            name = workspace_name(context, bytes(repository.top))
            workspace = WorkspaceSpec(name, caller=workspace_caller(context, caller))
            builder = read_last_builds(context, workspace).last_worker()
            found = [replace(candidate, has_last_build=candidate.node == builder) for candidate in found]
        if asks_all:
            asked, why = {one.node for one in found}, "too many machines to ask; name it in a list"
            found += [
                Candidate(one.node, one.unique_name, None, why, is_silent=True) for one in mine if one.node not in asked
            ]
        try:
            return choose(self.with_own_load(sorted(found, key=lambda one: one.name)), requirements)
        except Refused as refused:
            if skipped:
                refused.hint = f"to let {skipped[0].unique_name} receive work: {receives_command(skipped[0])}"
            if lent := await self._lent_machines():
                refused.message += f"; `any` never chooses those that are lent to you: {', '.join(_listed(lent))}"
                refused.hint = f"to use one: hivemesh run {lent[0]} -- CMD"
                if agent:
                    refused.hint = f'to use one: hivemesh delegate {lent[0]} "PROMPT"'
            raise

    async def _wait_first_link(self) -> None:
        """Wait for a live worker while the node has just started, since all seem away until its first link."""
        context = self._context
        left_s = LINK_S - abs(context.now_ms() - context.started_ms) / 1000
        with trio.move_on_after(max(0, left_s)):
            while True:
                own = [one for one in context.directory.members() if one.is_in_fleet and "worker" in one.roles]
                if not own or any(one.state == "live" for one in own):
                    return
                await trio.sleep(LOOK_S)

    async def _lent_machines(self) -> list[str]:
        """Name other people's machines that run tasks for this one. The question says nothing of the project."""
        others = [one for one in self._context.directory.members() if one.is_in and not one.mine]
        found = await self._ask_in_rounds(others, ONLY_LOOK, (), asks_all=True)
        return sorted(
            one.name for one in found if one.capacity and (one.capacity.verdict != "deny" or one.capacity.allows_others)
        )

    async def pick_again(self, task: Task, excluded: Collection[NodeId] = ()) -> NodeId | None:
        """Pick a machine for the next attempt at a task for ``any``; None if none fits."""
        members = [one for one in self.workers() if one.node not in excluded and self.may_take(one, task)]
        members = [member for member in members if await may_receive(self._context, member.node, origin_of(task))]
        requirements = _requirements_of_task(task)
        found = await self._ask_in_rounds(members, question_of(task), requirements, task.spec.argv)
        with suppress(Refused):
            return choose(self.with_own_load([one for one in found if _has_platform(one, task)]), requirements).node
        return None

    def workers(self) -> list[Member]:
        """List the user's workers that can be asked now."""
        own = [one for one in self._context.directory.members() if one.is_in_fleet]
        own = [one for one in own if not self._why_not_asked(one)]
        linked = [one for one in own if one.linked]
        return [*linked[:ASKED_MAX], *[one for one in own if needs_link(one)][:DIALLED_MAX]]

    def may_take(self, member: Member, task: Task) -> bool:
        """Tell whether one of the user's machines may get a stored task for ``any`` as it is."""
        context, terms = self._context, task.any_machine
        if member.node == task.worker:
            return True
        if terms is None:
            return False
        # A worker that reads no lessons gets them with the task, and they were chosen from the folder.
        if task.spec.agent and context.needs_briefing(member.node) != context.needs_briefing(task.worker):
            return False
        return terms.only is None or member.node in terms.only

    def would_start(self, candidate: Candidate, task: Task) -> bool:
        """Tell whether a stored task for ``any`` would start at once on a machine."""
        return _has_platform(candidate, task) and _starts_at_once(candidate, _requirements_of_task(task))

    def with_own_load(self, candidates: Sequence[Candidate]) -> list[Candidate]:
        """Add to the reported queues this machine's tasks and choices that their workers have not counted yet."""
        under_way = Counter(self.chosen.values())
        arrived: Counter[NodeId] = Counter()
        for task in self._context.store.live(REQUESTED):
            if task.spec.cluster or task.spec.terminal or task.state == "asking" or task.reason == NO_FREE_CARD:
                continue
            if task.state in ("queued", "offered"):
                under_way[task.worker] += 1
            else:
                arrived[task.worker] += 1
        counted = []
        for one in candidates:
            if (told := one.capacity) is None:
                counted.append(one)
                continue
            # A task may have arrived since the answer.
            load = max(told.busy + told.waiting, arrived[one.node]) + under_way[one.node]
            busy = max(told.busy, min(load, told.slots))
            counted.append(replace(one, capacity=replace(told, busy=busy, waiting=load - busy)))
        return counted

    async def _ask_in_rounds(
        self,
        members: Sequence[Member],
        request: AskCapacity,
        requirements: Sequence[Requirement],
        argv: Sequence[bytes] = (),
        *,
        asks_all: bool = False,
    ) -> list[Candidate]:
        members = sorted(members, key=lambda member: (not member.linked, member.name))
        far = [member for member in members if needs_link(member)]
        rounds = [[member for member in members if not needs_link(member)][:ASKED_MAX]]
        rounds += [far[at : at + DIALLED_AT_ONCE] for at in range(0, min(len(far), DIALLED_MAX), DIALLED_AT_ONCE)]
        found: list[Candidate] = []

        async def add(member: Member) -> None:
            candidate = await self.ask(member, request)
            found.append(replace(candidate, lacks_program=self.lacks_program(member.node, argv)))

        for of_round in rounds:
            async with trio.open_nursery() as nursery:
                for member in of_round:
                    nursery.start_soon(add, member)
            if not asks_all and far and any(_starts_at_once(one, requirements) for one in self.with_own_load(found)):
                break
        return found

    async def ask(self, member: Member, request: AskCapacity) -> Candidate:
        """Ask one machine for its capacity."""
        why_not = self._why_not_asked(member)
        is_silent = bool(why_not) and "worker" in member.roles
        capacity = None
        if not why_not:
            why_not = "did not answer in time"
            with trio.move_on_after(answer_s(member)):
                try:
                    capacity = await request_capacity(self._context, member.node, request)
                except (Unreachable, PeerFault) as fault:
                    why_not = fault.message
            is_silent = capacity is None
        if capacity is not None and capacity.refusal:
            why_not = capacity.detail.partition("; ")[0]
            return Candidate(member.node, member.unique_name, None, why_not, is_silent=True)
        if capacity is not None and not capacity.braked:
            capacity = replace(capacity, braked=self._why_not_offered(member, request))
        return Candidate(member.node, member.unique_name, capacity, why_not, is_silent)

    def _why_not_offered(self, member: Member, request: AskCapacity) -> str:
        """Return why this machine would keep the task back, as it does under a hold that the worker lacks."""
        context, agent = self._context, AgentSpec(request.agent, "-") if request.agent else None
        spec = TaskSpec(request.kind, (), request.project, request.repository, None, request.timeout_s, agent=agent)
        planned = Task(Key(REQUESTED, context.me, TaskId(bytes(16)), 1), member.node, spec, "queued", context.now_ms())
        wait = context.brakes.ask(context.brakes.at_offer, planned)
        return wait.detail if wait else ""

    def _why_not_asked(self, member: Member) -> str:
        if "worker" not in member.roles:
            return "not a worker"
        if member.state == "expired":
            return "its certificate has expired"
        if awaits_update(member):
            return why_away(member, "it", self._context.directory.me)
        if member.state not in ("live", "stale") and not member.linked:
            seen_ms = member.last_seen_ms
            if seen_ms is None:
                return "unreachable"
            return f"unreachable, last seen {duration((self._context.now_ms() - seen_ms) / 1000, 1)} ago"
        return ""
