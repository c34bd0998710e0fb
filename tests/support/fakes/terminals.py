"""A machine's terminals with their real store, rights and host, but without tmux and without programs."""

from __future__ import annotations

import os
import re
import shutil
import tty
from collections.abc import Awaitable
from contextlib import ExitStack, closing
from dataclasses import MISSING, fields, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from mesh.base.clock import read_clock
from mesh.base.db import Database
from mesh.base.errors import MeshError
from mesh.base.ports import Incoming
from node.base.config.run_settings import RunSettings
from node.base.git.command import Git
from node.base.messages.screen import ScreenState
from node.base.messages.tasks import KIND_TERMINAL, TaskSpec
from node.base.messages.terminals import TerminalSpec
from node.base.operations.caller import CallingAgent, ProcessKey
from node.base.peers.loopback import channel_pair
from node.migrations.refs import take_over_refs
from node.tasks.state.context import RefStores, TaskContext
from node.tasks.state.events import Started
from node.tasks.state.store import SCHEMA, TaskStore
from node.tasks.state.task import WORKED, Key, Task, TerminalState, with_state
from node.terminals import keystroke_guard
from node.terminals.attach import text
from node.terminals.host import drafts_and_background
from node.terminals.host.host import TerminalHost
from node.terminals.keystroke_guard import KeyGuard
from node.terminals.panes import Panes
from node.terminals.picture import server, view
from node.terminals.picture.capture import Capture
from node.terminals.rights import Access
from node.terminals.service import Terminals
from node.terminals.terminal import Terminal
from tests.support.fakes.channels import FakeNetwork
from tests.support.fakes.machines import FAST, NO_SANDBOX
from tests.support.fakes.records import FakeMesh, FakeNode

MESH = FakeMesh()
MINI, LAPTOP, BOX = (MESH.node(name, "ana") for name in ("mini", "laptop", "box"))
DESK = MESH.node("desk", "ben")
"""The terminals are on mini. It lets the laptop speak to its agents, but not the box; the desk is another person's."""
SESSION = "00000001-0000-7000-8000-000000000000"
AGENT = CallingAgent(ProcessKey(7, 7), project="shop")
NOW_MS = 10_000
RULE = "\u2500" * 20


async def cause_of(work: Awaitable[object]) -> str:
    """Return the cause of the error with which some work ends; empty if it succeeds."""
    try:
        await work
    except MeshError as error:
        return error.cause
    return ""


async def nothing(*_: object, **__: object) -> None:
    await trio.lowlevel.checkpoint()


def returning(value: object) -> Any:
    """Make an async function with a fixed result."""

    async def function(*_: object, **__: object) -> object:
        return value

    return function


def arriving(sender: FakeNode, request: bytes) -> tuple[Incoming, Any]:
    """Return the request of a machine, and that machine's end of the channel."""
    ours, theirs = channel_pair(sender.node)
    return Incoming(ours, 0, request), theirs


class Host(TerminalHost):
    """A host whose programs start and end at once; it notes the ids of their terminals."""

    launched: list[str]
    killed: list[str]

    async def _launch(self, task: Task, setup: object) -> None:
        self.launched.append(task.text_id)
        await self._advance(task, Started())

    async def kill(self, id_: str) -> None:
        task = self.terminals.task(id_)
        if not task.final:
            self.killed.append(id_)
            await self.terminals.context.store.put(with_state(task, "cancelled", NOW_MS))


class Site:
    """One machine. All its terminals show the same ``screen``."""

    def __init__(self, me: FakeNode, home: Path, stack: ExitStack, network: FakeNetwork | None = None) -> None:
        for name in ("tasks", "gate"):
            (home / name).mkdir(parents=True)
        self.me, self.home, self.free_bytes = me, home, 1 << 40
        self.access = Access("ask", (LAPTOP.node,))
        self.settings = RunSettings(gate_dir=str(home / "gate"), agent_folders={"claude": (home / ".claude",)})
        self.screen: Any = None
        self.outside: list[Terminal] = []
        self.context = self._make_context(stack, network or FakeNetwork())
        machines = {node.name: node.member(me) for node in MESH.nodes}
        self.terminals = Terminals(self.context, lambda: self.access, machines.__getitem__, lambda node: node)
        self.panes = Panes(self.terminals, lambda: self.outside, self._pane, self._pane)
        self.journal: Any = SimpleNamespace(record=lambda *_, **__: None)
        self.host = self._make_host()

    def _make_context(self, stack: ExitStack, network: FakeNetwork) -> TaskContext:
        database = stack.enter_context(closing(Database(self.home / "tasks.db", SCHEMA, durable=False)))
        environ = {"PATH": os.environ["PATH"], "HOME": str(self.home)}
        needed = (one.name for one in fields(TaskContext) if one.default is one.default_factory is MISSING)
        return replace(
            TaskContext(**dict.fromkeys(needed)),
            read_settings=lambda: self.settings,
            times=FAST,
            store=TaskStore(database),
            channels=network.join(self.me.node),
            directory=self.me.directory,
            records=self.me.records,
            signing_key=SimpleNamespace(seed=bytes(32)),
            folder=self.home / "tasks",
            environment=environ,
            clock=read_clock,
            entropy=os.urandom,
            free_bytes=lambda _: self.free_bytes,
            own_git=Git(environ, time_limit_s=120, trusted_home=True),
            isolated_git=Git(environ, time_limit_s=120, trusted_home=False),
            me=self.me.node,
            probe=SimpleNamespace(found=NO_SANDBOX),
            mirrors=SimpleNamespace(folder=self.home / "repos"),
            shell=SimpleNamespace(home=str(self.home)),
            stores=RefStores(take_over=take_over_refs),
        )

    def _make_host(self) -> Host:
        async def clean_up(key: Key) -> None:
            shutil.rmtree(self.context.folder_of(key), ignore_errors=True)

        host = Host(
            terminals=self.terminals,
            queue=SimpleNamespace(runner=SimpleNamespace(clean_up=clean_up), wait_of=lambda _: None),
            server=SimpleNamespace(check=str, remove=nothing, pane=self._pane),
            jobs=SimpleNamespace(
                check_agent=lambda spec, sandboxed: None,
                session_to_write=lambda task: task.terminal.session,
                next_prompts={},
            ),
            places=SimpleNamespace(find=returning(self.home)),
            worktrees=None,
            journal=self.journal,
            scrollback=int,
            is_running=returning(False),
            nursery=None,
        )
        host.launched, host.killed = [], []
        return host

    async def _pane(self, _: object) -> Any:
        return self.screen

    async def add(
        self,
        agent: str = "shell",
        opener: FakeNode = BOX,
        state: str = "running",
        *,
        spec: dict[str, Any] | None = None,
        task: dict[str, Any] | None = None,
        **facts: Any,
    ) -> str:
        """Store a terminal and return its id; ``spec``, ``task`` and ``facts`` change its parts."""
        wanted = TaskSpec(KIND_TERMINAL, (agent.encode(),), "shop", None, None, 60, terminal=TerminalSpec(agent))
        key = Key(WORKED, opener.node, os.urandom(16), 1)
        shown = TerminalState(**{"name": f"t{len(self.terminals.local())}", "project": "shop", **facts})
        stored = Task(key, self.me.node, replace(wanted, **spec or {}), "accepted", NOW_MS, terminal=shown)
        stored = replace(with_state(stored, state, NOW_MS), **task or {})
        await self.context.store.put(stored)
        return stored.text_id


class Screen:
    """The pane of an agent that shows an input box, or a ``dialog`` instead.

    Attributes:
        typed: All bytes that were written to it.
        sent: The texts that Enter has taken from the box.
        on_typed: Called after each write.
    """

    id, own = "%1", False

    def __init__(self, stack: ExitStack, patch: pytest.MonkeyPatch) -> None:
        master, slave = os.openpty()
        for fd in (master, slave):
            stack.callback(os.close, fd)
        tty.setraw(slave)
        self.tty, self.guard = os.ttyname(slave), KeyGuard()
        self.tmux = SimpleNamespace(run=self._run)
        self.box, self.dialog, self.typed, self.sent = "", "", b"", []
        self.on_typed = lambda: None
        self._buffer = b""
        for module in (drafts_and_background, server, view):
            patch.setattr(module, "capture_once", self._capture)
        for module in (keystroke_guard, text):
            patch.setattr(module, "steady_ms", lambda: NOW_MS)

    async def _capture(self, pane: object, history: int) -> Capture:
        if self.dialog:
            lines = [RULE, f" {self.dialog}", " \u276f 1. Yes", "   2. No", "", " Enter to confirm"]
        else:
            lines = ["", RULE, f"\u276f {self.box}", RULE, ""]
        state = ScreenState(80, len(lines), 0, 2, 0, not self.dialog, False, "", "x10", False, None, False)
        return Capture(state, False, [line.encode() for line in lines])

    async def _run(self, *words: str, stdin: bytes = b"") -> bytes:
        self._buffer = stdin
        return b""

    async def write(self, commands: str) -> str:
        if "send-keys" in commands:
            keys = bytes.fromhex(commands.partition("-H")[2].replace(f"-t {self.id}", ""))
        else:
            keys = bytes(int(code, 8) for code in re.findall(r"\\(\d{3})", commands)) or self._buffer
        self.typed += keys
        if self.dialog:
            self.dialog = "" if keys in (b"\r", b"\x1b") else self.dialog
        elif keys == b"\r":
            self.sent.append(self.box.strip())
            self.box = ""
        else:
            self.box += keys.decode()
        self.on_typed()
        return ""
