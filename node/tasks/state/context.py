"""Task context: shared dependencies of the task code, such as database, locks, directories, signing key, clock and
change notifications.
"""

from __future__ import annotations

import logging
import os
from collections import defaultdict, deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, asynccontextmanager, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from itertools import takewhile
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

import trio

from mesh.base.clock import Now
from mesh.base.crypto import Entropy, SigningKey
from mesh.base.db import StorageFull
from mesh.base.names import MeshId, NodeId, TaskId
from mesh.base.ports import Channels, Directory, Records
from node.base.config.policy_rules import NO_CAPS, TaskCaps
from node.base.config.run_settings import RunSettings
from node.base.git.command import Git
from node.base.git.mirror import Mirror, Mirrors
from node.base.git.stored_files import StoredFiles
from node.base.messages.tasks import TaskSpec, packed_commit
from node.base.operations.caller import CallingAgent
from node.base.operations.checks import Check
from node.base.system.free_space import FreeBytes
from node.base.system.inhibit_sleep import SleepInhibitor
from node.base.system.open_at import open_folder
from node.inbox.sources.questions import NodeQuestions
from node.tasks.environment.user_shell import UserShell
from node.tasks.launcher.bwrap import Sandbox, sandbox_label
from node.tasks.launcher.probe import SandboxProbe
from node.tasks.state.agent_notes import AgentNotes
from node.tasks.state.cards import CardTable, Wish, cards_in_use, choose_cards, named_words, needs_card, wish_of
from node.tasks.state.clusters import ClusterTable
from node.tasks.state.env_values import EnvValues
from node.tasks.state.events import RequesterEvent, WorkerEvent
from node.tasks.state.lease import DAY_MS
from node.tasks.state.run_times import RunTimes
from node.tasks.state.space_signals import SpaceSignals
from node.tasks.state.start_conditions import NODE_STARTING, StartConditions, Wait, passes_hold, wait_for_hold
from node.tasks.state.state_machine import Transition, apply_requester_event, apply_worker_event
from node.tasks.state.store import TaskStore
from node.tasks.state.task import REQUESTED, WORKED, Key, Task, folder_name
from node.undo.store import copy_ids

MEMBERSHIP_KINDS = (1, 4)
"""Record kinds of certificates and expulsions, which change who is a member."""
FULL_DISK_PAUSE_S = 1.0
"""Pause before a task's new state is written again after the disk was full."""

_log = logging.getLogger(__name__)


class TaskSignals:
    """Change notifications of tasks: wakes every coroutine that waits for a change of one task, or also for
    its output.
    """

    def __init__(self) -> None:
        # An ended task never changes again, so its event must go with its last waiter.
        self._events = WeakValueDictionary[Key, trio.Event]()
        self._output_events = WeakValueDictionary[Key, trio.Event]()

    def next(self, key: Key) -> trio.Event:
        """Return the event that the next change sets. Read the task after this call and then wait, so that no change is
        missed.
        """
        return self._events.setdefault(key, trio.Event())

    def next_output(self, key: Key) -> trio.Event:
        """Return the event that the next change or the next output sets."""
        return self._output_events.setdefault(key, trio.Event())

    def wake(self, key: Key) -> None:
        """Wake all coroutines that wait for this task."""
        event = self._events.pop(key, None)
        if event is not None:
            event.set()
        self.wake_output(key)

    def wake_output(self, key: Key) -> None:
        """Wake the coroutines that wait for output of this task; the others would read the unchanged task again for
        each piece.
        """
        event = self._output_events.pop(key, None)
        if event is not None:
            event.set()


class TaskLocks:
    """Locks by task; each exists only while it is in use."""

    def __init__(self) -> None:
        self._locks: dict[Key, trio.Lock] = {}

    @asynccontextmanager
    async def hold(self, key: Key) -> AsyncIterator[None]:
        """Hold the lock of a task."""
        lock = self._locks.setdefault(key, trio.Lock())
        try:
            async with lock:
                yield
        finally:
            if not lock.locked() and not lock.statistics().tasks_waiting:
                self._locks.pop(key, None)


@dataclass(slots=True)
class TaskEnds:
    """The slot through which a task for ``any`` continues on another machine.

    Attributes:
        with_successor: Gets a requested attempt that is about to be stored as ended, and returns what is stored in one
            transaction instead: that attempt, and the next one if the task moves.
    """

    with_successor: Callable[[Task], Awaitable[tuple[Task, ...]]] | None = None


@dataclass(slots=True)
class RefStores:
    """What the users of :mod:`node.tasks.state.ref_store` share.

    Attributes:
        locks: One for each git folder.
        take_over: Moves the refs that a store's clone still has into it; returns False if they must stay.
    """

    locks: defaultdict[Path, trio.Lock] = field(default_factory=lambda: defaultdict(trio.Lock))
    take_over: Callable[[Any], Awaitable[bool]] | None = None


@dataclass(slots=True)
class AgentCallers:
    """The points at which an agent is tied to what it waits for.

    Attributes:
        attaching: Gets a new task, during the block that records it.
        stopped: Gets the key of the question at which the agent's command has stopped.
    """

    attaching: Callable[[Task, CallingAgent], AbstractContextManager[None]] = field(default=lambda *_: nullcontext())
    stopped: Callable[[str, CallingAgent], None] = field(default=lambda *_: None)


@dataclass(frozen=True, slots=True)
class TaskContext:
    """Dependencies of the task code, created once when the node starts.

    Attributes:
        read_settings: Returns the current task settings, which may change while the node runs.
        folder: Directory ``tasks`` with one directory per task.
        own_git: Runs git in the user's repositories, with the user's global configuration.
        isolated_git: Runs git on untrusted objects, without anybody's configuration.
        started_ms: Wall clock time at which the node started to serve tasks.
        me: This machine. After a key rotation the context is created anew.
        probe: Detects which sandbox this machine supports.
        sleep_inhibitor: Keeps this machine awake while a task runs.
        add_line: Inserts a line into this machine's policy, at an index from 0.
        mirrors: Repositories that cache received trees.
        shell: The shell of this machine's user, with its toolchains.
        explain_absence: Returns why there is no link to a machine, and the mend.
        data_link: The data folder's usual path if that is a symbolic link, which ``folder`` has resolved; else empty.
        note_recipient: Stores whether a machine that is not trusted may receive work.
        questions: Asks a person in the inbox.
        clusters: The clusters for which this machine is the gateway.
        cards: This machine's GPUs.
        env_values: Environment values of tasks that have not started.
        brakes: Reasons for which tasks wait.
        notes: Gives agents their project's notes.
        orphans: Names of directories from before the start that are still to be cleaned up.
        renamed: Directories that have the name of their workspace, by their own names.
        set_aside: The latest sentences for ``status`` about work that a clean-up has set aside, each with its time in
            ms and the id of its copy, if there is one.
        evicted: The same for the output of workspaces that were given up, of which ``status`` names only the last.
        discarding: Held while the output of a discarded workspace is set aside.
        space: Signals to the keeper of the disk budget.
        ignored_hashes: Hashes of ignored files by their states, so that an unchanged file is read once.
        platforms: System and processor of the machines that were asked for them.
        source_times: Cache of ``_list_sources``: by the last snapshot's indexes, its unsure files and the result.
        extra_commits: Cache of ``read_extra_commit``.
        without_room: Tasks whose output, result or state waits for room on this machine's disk.
        to_apply: Tasks that ``run --apply`` waits for, whose small artifacts need not be unpacked here first.
    """

    read_settings: Callable[[], RunSettings]
    times: RunTimes
    store: TaskStore
    channels: Channels
    directory: Directory
    records: Records
    signing_key: SigningKey
    mesh: MeshId
    folder: Path
    environment: dict[str, str]
    user: str
    clock: Callable[[], Now]
    entropy: Entropy
    free_bytes: FreeBytes
    own_git: Git
    isolated_git: Git
    started_ms: int
    me: NodeId
    probe: SandboxProbe
    sleep_inhibitor: SleepInhibitor
    add_line: Callable[[str, int], Awaitable[None]]
    mirrors: Mirrors
    shell: UserShell
    explain_absence: Callable[[NodeId], Check | None] = field(default=lambda _: None)
    note_recipient: Callable[[NodeId, bool], Awaitable[None]] | None = None
    data_link: str = ""
    questions: NodeQuestions | None = None
    callers: AgentCallers = field(default_factory=AgentCallers)
    clusters: ClusterTable = field(default_factory=ClusterTable)
    cards: CardTable = field(default_factory=CardTable)
    env_values: EnvValues = field(default_factory=EnvValues)
    brakes: StartConditions = field(default_factory=StartConditions)
    notes: AgentNotes = field(default_factory=AgentNotes)
    orphans: set[str] = field(default_factory=set)
    renamed: dict[str, Path] = field(default_factory=dict)
    set_aside: deque[tuple[int, str, str]] = field(default_factory=lambda: deque(maxlen=5))
    evicted: deque[tuple[int, str, str]] = field(default_factory=lambda: deque(maxlen=2))
    discarding: trio.Lock = field(default_factory=trio.Lock)
    stores: RefStores = field(default_factory=RefStores)
    space: SpaceSignals = field(default_factory=SpaceSignals)
    ignored_hashes: dict[tuple[int, ...], bytes] = field(default_factory=dict)
    platforms: dict[NodeId, str] = field(default_factory=dict)
    source_times: dict[object, tuple[set[str], dict[str, str]]] = field(default_factory=dict)
    extra_commits: dict[object, tuple[StoredFiles, bytes]] = field(default_factory=dict)
    without_room: set[Key] = field(default_factory=set)
    to_apply: set[bytes] = field(default_factory=set)
    signals: TaskSignals = field(default_factory=TaskSignals)
    locks: TaskLocks = field(default_factory=TaskLocks)
    ends: TaskEnds = field(default_factory=TaskEnds)

    @property
    def settings(self) -> RunSettings:
        """Current task settings."""
        return self.read_settings()

    @property
    def undo_dir(self) -> Path:
        """The store of set-aside work."""
        return self.folder.with_name("undo")

    @property
    def sandbox(self) -> str:
        """Sandbox of a task that starts now, as the label that users see and digests include."""
        return self.sandbox_of(NO_CAPS)

    @property
    def has_mounts(self) -> bool:
        """True if a task that starts now gets a sandbox that can show a folder at another path, which that of macOS
        cannot.
        """
        return self.sandbox != "none" and not self.probe.found.is_seatbelt

    def sandbox_of(self, caps: TaskCaps) -> str:
        """Return the sandbox label of a task with further limits from the policy."""
        settings = self.settings
        return sandbox_label(settings.sandbox, caps.network_of(settings.network), self.probe.found)

    def in_cluster(self, name: str) -> TaskContext:
        """Return the context for the tasks of a cluster, or this one for an empty name.

        It has the sandbox that the probe found in one of the cluster's jobs. Agents get no tools there, which need a
        socket of this machine. The values of ``tasks.check_env`` stay on this machine.
        """
        if not name:
            return self
        probe, cluster = SandboxProbe(self.probe.look), self.clusters.named.get(name)
        probe.found = cluster.sandbox if cluster else Sandbox(reason="there is no such cluster")
        return replace(self, probe=probe, read_settings=lambda: replace(self.settings, tools=False, check_env=()))

    def for_task(self, spec: TaskSpec) -> TaskContext:
        """Return the context in which a task runs: that of its cluster, and with ``--as-me`` one without a sandbox."""
        if not spec.access.as_me:
            return self.in_cluster(spec.cluster)
        probe = SandboxProbe(self.probe.look)
        probe.found = Sandbox(reason="the task has --as-me")
        return replace(self, probe=probe)

    def is_persons(self, task: Task) -> bool:
        """Check that this machine's owner has started a task, and neither an agent nor a job."""
        return self.is_mine(task.key.requester) and not task.agent_depth and task.spec.step is None

    def limit_s(self, task: Task) -> int:
        """Return the time for which this machine lets a task run."""
        most_s = self.settings.own_timeout_s if self.is_persons(task) else self.settings.timeout_s
        return task.caps.limit_s(task.spec.wanted_s, most_s)

    def needs_briefing(self, worker: NodeId) -> bool:
        """Tell whether a worker gets lessons and the fleet's use only with a task."""
        member = self.directory.member(worker)
        return member is not None and member.is_mere_worker

    def with_fleet_use(self, spec: TaskSpec, worker: NodeId) -> TaskSpec:
        """Add the sums that such a worker's limits need to an agent's task."""
        return (
            replace(spec, fleet_use=self.brakes.use_elsewhere(worker, spec.project))
            if spec.agent and self.needs_briefing(worker)
            else spec
        )

    def is_mine(self, node: NodeId) -> bool:
        """Return whether a machine belongs to the owner of this machine."""
        member = self.directory.member(node)
        return member is not None and member.mine

    def gets_carried_files(self, task: Task) -> bool:
        """Tell whether the files of ``tasks.carry`` are copied into a task's tree."""
        step = task.spec.step
        if step and (step.is_unproved or step.read_only):
            return False
        if task.spec.terminal and task.spec.access.isolated:  # A phone's relay may have started it.
            return False
        return bool(self.settings.carry) and self.is_mine(task.key.requester)

    def is_expelled(self, node: NodeId) -> bool:
        """Return whether a machine, or this one itself, was expelled from the mesh."""
        member = self.directory.member(node)
        return self.directory.me.state == "expelled" or (member is not None and member.state == "expelled")

    def now_ms(self) -> int:
        """Return the wall clock time in ms."""
        return self.clock().wall_ms

    def tell_set_aside(self, sentence: str, copy_id: str = "") -> None:
        """Name work that a clean-up has set aside, or could not, in the log and in ``status``."""
        _log.warning("%s", sentence)
        self.set_aside.append((self.now_ms(), sentence, copy_id))

    def warnings(self) -> list[str]:
        """Return what clean-ups have said in the last day, for ``status``, but not about copies that are gone."""
        since_ms = self.now_ms() - DAY_MS
        ids = {"", *copy_ids(str(self.undo_dir))} if self.set_aside or self.evicted else set()

        def current(told: deque[tuple[int, str, str]]) -> list[str]:
            return [sentence for at_ms, sentence, copy_id in told if at_ms > since_ms and copy_id in ids]

        lines = list(dict.fromkeys(current(self.set_aside)))
        if evicted := current(self.evicted):
            lines.append(evicted[-1] + (" (hivemesh undo lists the earlier ones)" if len(evicted) > 1 else ""))
        return lines

    def folder_of(self, key: Key) -> Path:
        """Return the path of a task's directory."""
        name = folder_name(key)
        elsewhere = self.clusters.placed.get(name) or self.renamed.get(name)
        return elsewhere if elsewhere and key.side == WORKED else self.folder / name

    def mirror_of(self, task: Task) -> Mirror | None:
        """Return the mirror that completes a task's tree; None without a tree, in a cluster, or if it is unknown."""
        if task.spec.tree is None or task.spec.cluster:
            return None
        if requester := self.directory.member(task.key.requester):
            return self.mirrors.mirror(requester.owner, task.spec)
        former = [Mirror(folder) for folder in self.mirrors_needed_by(task)] if task.terminal else []
        return next((mirror for mirror in former if mirror.has_tree(task.spec.tree)), None)

    def mirrors_needed_by(self, task: Task) -> list[Path]:
        """List the mirrors that may complete a task's tree. Its owner is unknown after this machine left that fleet."""
        if task.spec.tree is None or task.spec.cluster:
            return []
        if requester := self.directory.member(task.key.requester):
            return [self.mirrors.mirror(requester.owner, task.spec).folder]
        name = self.mirrors.mirror(self.directory.me.owner, task.spec).folder.name
        return list(self.mirrors.folder.glob(f"*/{name}"))

    def extra_mirror_of(self, task: Task) -> Mirror | None:
        """Return the mirror with a task's files of ``--with``; None without any, or if the requester is unknown."""
        extra = task.spec.extra_files
        if extra is None or not extra.commit:
            return None
        if task.key.side == REQUESTED:
            return self.mirrors.for_extra_files(self.directory.me.owner, b"", extra.source)
        requester = self.directory.member(task.key.requester)
        if requester is None:
            return None
        return self.mirrors.for_extra_files(requester.owner, requester.node, extra.source)

    def private_repository(self, source: bytes) -> Path:
        """Return the path of the repository through which a folder without git is sent."""
        return self.mirrors.for_plain_folder(self.directory.me.owner, source)

    def own_git_of(self, task: Task) -> Git:
        """Return the git for the work tree from which a task was sent, which may be a folder without git."""
        extra = task.spec.extra_files
        if extra is None or not extra.is_plain_folder:
            return self.own_git
        return self.own_git.for_folder(Path(os.fsdecode(task.origin)), self.private_repository(extra.source))

    def trees_in_use(self) -> dict[Path, set[str]]:
        """Return the commits that unfinished tasks and terminals need, by directory of their mirror."""
        used: dict[Path, set[str]] = {}
        for task in (*self.store.live(WORKED), *self.store.terminals(WORKED)):
            for folder in self.mirrors_needed_by(task):
                if commit := packed_commit(task.spec):
                    used.setdefault(folder, set()).add(commit)
        for task in (*self.store.live(WORKED), *self.store.live(REQUESTED)):
            if (extra := task.spec.extra_files) is None:
                continue
            if (mirror := self.extra_mirror_of(task)) is not None:
                used.setdefault(mirror.folder, set()).add(extra.commit)
            if extra.is_plain_folder and task.key.side == REQUESTED:
                used.setdefault(self.private_repository(extra.source), set())
        return used

    @contextmanager
    def opened(self, task: Task | None) -> Iterator[int]:
        """Open a task's directory for a block. Yields its descriptor, or -1 if it is missing or was replaced."""
        at = -1
        if task is not None:
            with suppress(OSError):
                at = open_folder(self.folder_of(task.key), task.inode)
        try:
            yield at
        finally:
            if at >= 0:
                os.close(at)

    def wait_of(self, task: Task) -> Wait | None:
        """Return the reason for which a task that this machine accepted must not start now, or None."""
        cards = self._cards_or_wait(task)
        return cards if isinstance(cards, Wait) else None

    def _cards_or_wait(self, task: Task) -> tuple[str, ...] | Wait:
        """Return the GPUs with which a task would start now, or the reason for which it must wait."""
        if (wait := self.brakes.ask([self._held, *self.brakes.at_start], task)) is not None:
            return wait
        if not needs_card(task):
            return ()
        if not self.cards.is_read:
            return NODE_STARTING
        names = [card.name for card in self.cards.allowed]
        if not names:
            return ()
        live = self.store.live(WORKED)
        older = takewhile(lambda other: other.key != task.key, live)
        waiting = (other for other in older if other.state == "accepted" and needs_card(other))
        earlier = (self._wish(other) for other in waiting if self._held(other) is None)
        return choose_cards(self._wish(task), earlier, cards_in_use(live), names, self.settings.per_gpu)

    def _wish(self, task: Task) -> Wish:
        return wish_of(self.named_cards(task), self.cards.allowed)

    def named_cards(self, task: Task) -> list[str] | None:
        """List the entries of ``CUDA_VISIBLE_DEVICES`` that a task sets itself, until its start; else None."""
        return named_words(task.spec.argv, self.env_values.get(task.key, task.spec.env) or {})

    async def read_cards(self) -> None:
        """Look at this machine's GPUs again, and have the waiting tasks judged by what is found."""
        await self.cards.read(self.shell, self.environment.get("PATH", ""))
        self.brakes.look_again()

    def wait_of_planned(self, spec: TaskSpec, requester: NodeId) -> Wait | None:
        """Return the reason for which a task would wait here if a machine sent it now, or None."""
        return self.wait_of(
            Task(Key(WORKED, requester, TaskId(bytes(16)), 1), self.me, spec, "accepted", self.now_ms())
        )

    def _held(self, task: Task) -> Wait | None:
        hold = self.store.hold_on(task.spec.project)
        return None if hold is None or passes_hold(task) else wait_for_hold(hold, mine=self.is_mine(task.key.requester))

    async def put_starting(self, task: Task) -> Wait | None:
        """Record a task as ``starting`` with its GPUs, unless it must wait; then the reason is returned. Every start
        but a person's restart of a terminal passes here.

        Raises:
            StorageFull, Damaged, OurFault: Nothing was written.
        """
        cards = self._cards_or_wait(task)
        if isinstance(cards, Wait):
            return cards
        hold = await self.store.put_starting(replace(task, cards=cards))
        return None if hold is None else wait_for_hold(hold, mine=self.is_mine(task.key.requester))

    async def advance_requested(self, key: Key, event: RequesterEvent) -> Transition:
        """Apply an event to a task that this machine requested; the new state is on disk when this returns.

        If cancelled: the event was applied completely or not at all.
        """
        return await self._advance(key, lambda task: apply_requester_event(task, event, self.now_ms()))

    async def advance_worked(self, key: Key, event: WorkerEvent) -> Transition:
        """Apply an event to a task that this machine runs; the new state is on disk when this returns.

        If cancelled: the event was applied completely or not at all.
        """
        return await self._advance(key, lambda task: apply_worker_event(task, event, self.now_ms()))

    async def _advance(self, key: Key, apply: Callable[[Task], Transition]) -> Transition:
        async with self.locks.hold(key):
            task = self.store.require(key)
            step = apply(task)
            if step.task != task:
                changed = await self._to_store(step.task)
                await self._put_when_possible(changed)
                step = replace(step, task=changed[0])
                self.signals.wake(key)
        return step

    async def _to_store(self, task: Task) -> tuple[Task, ...]:
        """Return a changed task as it is stored, and its next attempt if it moves to another machine."""
        if not task.final:
            return (task,)
        task = replace(task, tells_end=task.is_detached)
        if task.any_machine is None or self.ends.with_successor is None:
            return (task,)
        return await self.ends.with_successor(task)

    async def _put_when_possible(self, tasks: tuple[Task, ...]) -> None:
        """Write tasks, and wait while the disk is full: the event has happened and must be recorded."""
        while True:
            try:
                await self.store.put(*tasks)
            except StorageFull:
                self.note_room(tasks[0].key, is_full=True)
                await trio.sleep(FULL_DISK_PAUSE_S)
            else:
                self.note_room(tasks[0].key, is_full=False)
                return

    def note_room(self, key: Key, *, is_full: bool) -> None:
        """Record whether the last write for a task has met a full disk."""
        if is_full != (key in self.without_room):
            self.without_room.symmetric_difference_update({key})
            self.signals.wake(key)
