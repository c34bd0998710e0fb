"""A worker's store, folders, queue and server without the rest of a node. Functions stand for its commands."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import trio

from mesh.base.clock import Now, read_clock
from mesh.base.db import Database
from mesh.base.names import TaskId, base32
from mesh.base.ports import Incoming
from node.base.git.bare import make_bare, write_object
from node.base.git.command import Git
from node.base.git.mirror import Mirrors
from node.base.messages.agents import AgentSpec
from node.base.messages.tasks import KIND_AGENT, KIND_RUN, STATES, TASK_MESSAGES, Hop, TaskSpec
from node.base.system.inhibit_sleep import SleepInhibitor
from node.base.system.open_at import open_folder
from node.tasks.agent.prompts import AgentPrompts
from node.tasks.environment.user_shell import UserShell
from node.tasks.executor.job import JobSpec
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.launcher.executor_handle import ExecutorHandle, prepare_folder
from node.tasks.launcher.probe import SandboxProbe
from node.tasks.state.context import TaskContext
from node.tasks.state.start_conditions import StartConditions
from node.tasks.state.store import SCHEMA, TaskStore
from node.tasks.state.task import WORKED, Key, Task
from node.tasks.worker.queue import TaskQueue
from node.tasks.worker.server import TaskServer
from node.undo.store import list_copies
from tests.support.fakes.limits import without_limits
from tests.support.fakes.machines import FAST, MESH, Fleet, Machine
from tests.support.fakes.trees import write

DEADLINE_S = 10
BWRAP = Sandbox("/usr/bin/bwrap", b"a filter")
SEATBELT = Sandbox("/usr/bin/sandbox-exec")
"""Neither is ever started."""
UNCHANGED = b"hivemesh-result 1\n\n"
EXIT = {"outcome": "exited", "status": 0, "collected": 1} | dict.fromkeys(
    ("errno", "output_bytes", "lost_bytes", "cut_bytes", "leftovers", "unkillable"), 0
)


class Script:
    """A channel whose other end sends some messages and closes. A function among them runs when its turn comes."""

    def __init__(self, sender: Machine, *messages: Any, registry: Any = TASK_MESSAGES) -> None:
        self.peer = sender.node
        self.heard: list[Any] = []
        self._waiting = list(messages)
        self._registry = registry

    def opened(self, purpose: int = 0) -> Incoming:
        """Take the first message as the request."""
        return Incoming(self, purpose, self._registry.encode(self._waiting.pop(0)))

    async def send(self, data: bytes) -> None:
        await trio.lowlevel.checkpoint()
        self.heard.append(self._registry.decode_untrusted(data, bytes_max=1 << 20))

    async def receive(self) -> bytes | None:
        await trio.lowlevel.checkpoint()
        while self._waiting and callable(self._waiting[0]):
            await self._waiting.pop(0)()
        return self._registry.encode(self._waiting.pop(0)) if self._waiting else None


def _nothing(*kind: object, **fields: object) -> None:
    """Stand for the journal."""


def write_commit(repo: Path, files: Mapping[str, str]) -> str:
    """Make a bare repository with one commit, without starting git."""
    make_bare(repo, sha256=False)
    person = "Ana <ana@example.invalid> 1 +0000"
    text = f"tree {_write_tree(repo, files)}\nauthor {person}\ncommitter {person}\n\none\n"
    return write_object(repo, "commit", text.encode(), sha256=False)


def _write_tree(repo: Path, files: Mapping[str, str]) -> str:
    entries, folders = {}, defaultdict(dict)
    for path, text in files.items():
        name, _, rest = path.partition("/")
        if rest:
            folders[name][rest] = text
        else:
            entries[name] = f"100644 {name}", write_object(repo, "blob", text.encode(), sha256=False)
    for name, inner in folders.items():
        entries[f"{name}/"] = f"40000 {name}", _write_tree(repo, inner)
    content = b"".join(head.encode() + b"\0" + bytes.fromhex(id_) for _, (head, id_) in sorted(entries.items()))
    return write_object(repo, "tree", content, sha256=False)


def files_in(folder: Path) -> dict[str, str]:
    """Return the texts of the regular files below a folder."""
    files = [path for path in folder.rglob("*") if path.is_file() and not path.is_symlink()]
    return {str(path.relative_to(folder)): path.read_text(errors="replace") for path in files}


def wait_past(file: Path) -> None:
    """Let the disk's clock pass the time of a file, so that all later writes are newer."""
    probe = file.with_name("clock")
    probe.touch()
    while probe.stat().st_mtime_ns <= file.stat().st_mtime_ns:
        probe.touch()
    probe.unlink()


class Worker:
    """The machine ``mini``, which works for its owner's ``laptop`` and ``tablet``, and knows a ``stranger``'s.

    Attributes:
        started: The jobs for which an executor was started.
        command: Runs in a task's folder in place of its command, and may return fields of the exit file.
        ahead_ms: Added to its wall clock.
    """

    def __init__(self, top: Path) -> None:
        self.top = top = top.resolve()
        fleet = Fleet(top)
        self.mini, self.laptop, self.tablet = map(fleet.machine, ("mini", "laptop", "tablet"))
        self.stranger = fleet.machine("stranger", "somebody")
        self.started: list[JobSpec] = []
        self.command: Callable[[Path], Any] = lambda folder: None
        self.ahead_ms = 0
        mini, channels = self.mini, fleet.network.join(self.mini.node)
        for folder in (mini.folder / "tasks", mini.folder / "repos" / base32(mini.owner), top / "ana"):
            folder.mkdir(parents=True)
        environment = {"PATH": os.environ["PATH"], "HOME": str(top / "ana")}
        self.database = Database(mini.folder / "tasks.db", SCHEMA, durable=False)
        self.context = TaskContext(
            read_settings=lambda: mini.settings,
            times=FAST,
            store=TaskStore(self.database),
            channels=channels,
            directory=mini.directory,
            records=mini.records,
            signing_key=mini.key,
            mesh=MESH,
            folder=mini.folder / "tasks",
            environment=environment,
            user="ana",
            clock=self._clock,
            entropy=os.urandom,
            free_bytes=lambda _: mini.free_bytes,
            own_git=Git(environment, time_limit_s=60, trusted_home=True),
            isolated_git=Git(environment, time_limit_s=60, trusted_home=False),
            started_ms=read_clock().wall_ms - 1_000,
            me=mini.node,
            probe=SandboxProbe(mini.look),
            sleep_inhibitor=SleepInhibitor([], environment),
            add_line=mini.add_line,
            mirrors=Mirrors(mini.folder / "repos"),
            shell=UserShell(environment),
            brakes=without_limits(StartConditions()),
        )
        journal: Any = SimpleNamespace(record=_nothing, latest=_nothing, flush=trio.lowlevel.checkpoint)
        inbox = mini.make_inbox(channels, journal, self._clock)
        self.prompts = AgentPrompts(self.context, journal, inbox)
        self.queue = TaskQueue(self.context, inbox, self.prompts)
        self.server = TaskServer(self.context, self.queue, self._delete)

    def _clock(self) -> Now:
        now = read_clock()
        return replace(now, wall_ms=now.wall_ms + self.ahead_ms)

    async def _delete(self, task: Task) -> None:
        await self.context.store.forget([task.key])

    def set(self, **settings: Any) -> None:
        self.mini.settings = replace(self.mini.settings, **settings)

    def use_sandbox(self, sandbox: Sandbox = BWRAP) -> None:
        self.context.probe.found = sandbox

    def install_agent(self, name: str = "claude", **variables: str) -> None:
        """Put a program of an agent's name on the PATH, which does nothing."""
        write(self.top, {f"bin/{name}": "#!/bin/sh\n"})
        (self.top / "bin" / name).chmod(0o755)
        self.context.environment.update(PATH=f"{self.top}/bin:/usr/bin:/bin", **variables)

    def member(self, machine: Machine) -> Any:
        return self.context.directory.member(machine.node)

    def task(
        self, sender: Machine | None = None, state: str = "starting", files: Mapping[str, str] = {}, **spec: Any
    ) -> Task:
        """Describe a task, and make its folder with the received ``files``. It is not recorded."""
        key, now_ms = Key(WORKED, (sender or self.laptop).node, TaskId(os.urandom(16)), 1), self.context.now_ms()
        folder = self.context.folder_of(key)
        prepare_folder(folder)
        tree = write_commit(folder / "repo", files) if files else None
        whole = replace(TaskSpec(KIND_RUN, (b"true",), "shop", None, tree, 60), **spec)
        if isinstance(whole.agent, AgentSpec):
            whole = replace(whole, kind=KIND_AGENT, argv=())
        hops = (Hop(STATES.index(state), now_ms),)
        return Task(key, self.mini.node, whole, state, now_ms, inode=folder.stat().st_ino, hops=hops)

    async def record(self, task: Task, **changes: Any) -> Task:
        await self.context.store.put(task := replace(task, **changes))
        return task

    def folder(self, task: Task) -> Path:
        return self.context.folder_of(task.key)

    def now(self, task: Task) -> Task:
        return self.context.store.require(task.key)

    def saved(self) -> dict[str, str]:
        """Return the files of all copies that ``undo`` can put back."""
        copies = list_copies(str(self.context.undo_dir))
        return {name: text for copy in copies for name, text in files_in(Path(copy.folder, "files")).items()}

    async def launch(self, folder: Path, job: JobSpec, *_: object) -> ExecutorHandle:
        """Stand for the start of an executor, which has ended when this returns."""
        await trio.lowlevel.checkpoint()
        self.started.append(job)
        write(folder, {"lock": "", "birth": "0 0 0 0\n"})
        wait_past(folder / "lock")
        started_ms = self.context.now_ms()
        changes = self.command(folder)
        fields = EXIT | (changes if isinstance(changes, dict) else {})
        fields |= {"started_ms": started_ms, "ended_ms": self.context.now_ms() + 1}
        if fields["collected"] and job.after is not None and not (folder / "result").exists():
            (folder / "result").write_bytes(UNCHANGED)
        if fields["outcome"]:
            (folder / "exit").write_text("".join(f"{name} {value}\n" for name, value in fields.items()))
        news, writing = os.pipe()
        os.close(writing)
        return ExecutorHandle(open_folder(folder), news)

    async def run(self, task: Task, command: Callable[[Path], Any] = lambda folder: None) -> Task:
        """Take a task that has a slot to its end, which is returned."""
        self.command = command
        await self.record(task)
        with trio.fail_after(DEADLINE_S), patch("node.tasks.worker.runner.launch", self.launch):
            await self.queue.runner.run(task.key)
        return self.now(task)

    @asynccontextmanager
    async def running(self, *more: Callable[[], Awaitable[None]]) -> AsyncIterator[None]:
        """Run the queue, as a node does from its start, and further services."""
        with trio.fail_after(DEADLINE_S), patch("node.tasks.worker.runner.launch", self.launch):
            async with trio.open_nursery() as nursery:
                for service in (self.queue.run, *more):
                    nursery.start_soon(service)
                yield
                nursery.cancel_scope.cancel()

    async def ended(self, key: Key) -> Task:
        while True:
            changed = self.context.signals.next(key)
            if (task := self.context.store.require(key)).final:
                return task
            await changed.wait()


@contextmanager
def open_worker(top: Path) -> Iterator[Worker]:
    worker = Worker(top)
    try:
        yield worker
    finally:
        worker.database.close()
