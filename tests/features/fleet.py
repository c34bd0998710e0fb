"""Whole nodes in the test's own process, linked over loopback and called through their control sockets.

    with open_fleet(tmp_path, 2) as fleet:
        laptop, mini = fleet.nodes
        assert laptop.run("run", "mini", "--", "echo", "hello").out == "hello\\n"

Nodes and networks have the methods and final checks of those in ``tests/process/nodes.py``. Each node runs in a thread,
and most commands run in the test's thread; hooks, tasks and ``Node.begin`` are real processes. A test that kills a node
or looks at its process belongs in ``tests/process``.
"""

from __future__ import annotations

import json
import logging
import os
import signal
import subprocess
import threading
import traceback
from collections.abc import Callable, Iterator, Mapping, MutableMapping, Sequence
from concurrent.futures import Future
from contextlib import ExitStack, chdir, closing, contextmanager, suppress
from contextvars import ContextVar
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

import pytest
import trio

from node import app
from node.base.config.file import Value
from node.base.config.settings import load_settings, set_setting
from node.base.home.lock import choose_control_address, lock_home, make_home
from node.base.home.log import LogFile
from node.base.home.paths import Home
from node.base.operations import caller
from node.base.operations.server import open_control_socket, run_control
from node.base.storage.restore_swap import finish_restore
from node.cli.console import Console
from node.cli.parser import GlobalOptions
from node.web.feature import remove_api_files
from tests.process import coordination, preloaded
from tests.process.coordination import MACHINES, Fleet
from tests.process.nodes import START_S, Network, Node, Ran
from tests.process.terminals import open_terminal_network
from tests.support.fakes.commands import call_here
from tests.support.fakes.ports import free_port
from tests.support.startup.loop_syncs import watched

OWN_PROCESS = frozenset({"up", "diff", "mcp", "hook", "slash", "tui", "debug", "demo", "update"})
"""Commands that fork, replace or reconfigure their process, or use its descriptors."""

Facts = dict[str, Any]

open_node = watched(app.open_node)

_variables: ContextVar[dict[str, str] | None] = ContextVar("variables", default=None)
"""Environment of the node or command that runs in this context; trio passes it on to worker threads."""


async def _run_node(
    home: Home,
    overrides: Mapping[str, Value],
    guard: caller.CallerGuard,
    ending: trio.Event,
    on_ready: Callable[[Facts], None],
) -> None:
    """Serve as ``node.app.run_node`` does, but without signals, which only the main thread receives."""
    async with open_control_socket(choose_control_address(home, os.environ)) as control:
        try:
            while not ending.is_set():
                settings = load_settings(home, os.environ, overrides)
                async with open_node(home, settings, overrides, guard, ending) as node, trio.open_nursery() as serving:
                    on_ready(node.facts())
                    serving.start_soon(
                        run_control, trio.SocketListener(control.socket.dup()), node.handlers, node.admit
                    )
                    await node.over.wait()
                    serving.cancel_scope.cancel()
        finally:
            remove_api_files(home)


class NodeThread:
    """A running node, with the part of ``subprocess.Popen`` that ``Node`` and ``Network`` use.

    Attributes:
        ready: The fields that ``up`` prints, or the error of the start.
    """

    stdout = None

    def __init__(self, node: LocalNode, home: Home, overrides: Mapping[str, Value]) -> None:
        self.ready: Future[Facts] = Future()
        self._node, self._home, self._overrides = node, home, dict(overrides)
        self._code = 1
        self._stop: Callable[[], None] = lambda: None
        self._thread = threading.Thread(target=self._run, name=node.name, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        _variables.set(dict(self._node.environ))
        home = self._home
        try:
            warnings = make_home(home)
            with lock_home(home):
                finish_restore(home)
                fresh = not home.identity_dir.exists()
                if fresh and "name" in self._overrides:
                    set_setting(home, "name", str(self._overrides.pop("name")))
                settings = load_settings(home, os.environ, self._overrides)
                # Commands in other processes see an agent that runs the suite; as the home's maker it is excused.
                guard = caller.open_guard(home, _agents_behind_suite, fresh=fresh)
                with _open_log(home.log_file, settings.log_level, settings.log_bytes_max):
                    trio.run(self._serve, guard, [*warnings, *settings.warnings])
            self._code = 0
        except BaseException as error:
            if self.ready.done():  # The network's final check finds it there.
                with (self._node.network.folder / f"{self._node.name}.stderr").open("a") as said:
                    traceback.print_exception(error, file=said)
            else:
                self.ready.set_exception(error)

    async def _serve(self, guard: caller.CallerGuard, warnings: list[str]) -> None:
        def on_ready(facts: Facts) -> None:
            if not self.ready.done():
                self.ready.set_result(facts | {"warnings": [*warnings, *facts.get("warnings", ())]})

        ending = trio.Event()
        self._stop = partial(trio.lowlevel.current_trio_token().run_sync_soon, ending.set)
        await _run_node(self._home, self._overrides, guard, ending, on_ready)

    def poll(self) -> int | None:
        return None if self._thread.is_alive() else self._code

    def wait(self, timeout: float | None = None) -> int:
        self._thread.join(timeout)
        if self._thread.is_alive():
            raise subprocess.TimeoutExpired(self._node.name, timeout or 0)
        return self._code

    def send_signal(self, number: int) -> None:
        if number != signal.SIGTERM:
            self.kill()
        with suppress(trio.RunFinishedError):
            self._stop()

    def kill(self) -> NoReturn:
        raise AssertionError(f"{self._node.name} is a thread: it can be stopped, but not killed or signalled")


class LocalNode(Node):
    """A machine whose node and commands run in this process."""

    def __init__(self, network: Network, name: str) -> None:
        super().__init__(network, name)
        for mark in (*caller.AGENT_MARKS, caller.TASK_MARK):
            self.environ.pop(mark, None)

    def up(self, *options: str, listen: str = "", wait: bool = True) -> Node:
        """Start the node by the real ``up``; it is ready on return, with or without ``wait``."""

        def start(console: Console, overrides: Mapping[str, Value], on_ready: Callable[[Facts], None]) -> None:
            self.process = NodeThread(self, console.home, overrides)
            on_ready(self.process.ready.result(START_S))

        self.prepare_start()
        usual = ("--listen", listen or f"127.0.0.1:{free_port()}", "--no-discovery", "--api", "off")
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("node.cli.commands.up.run_in_foreground", start)
            self.facts = json.loads(self._call(("up", "--json", *usual, *options), "", self.user, START_S, {}).out)
        assert "fingerprint" in self.facts, self.facts
        self.may_probe = True
        return self

    def first_line(self) -> Facts:
        """Return what the last start printed."""
        return self.facts

    def run(
        self,
        *words: str,
        code: int | None = 0,
        stdin: str = "",
        cwd: Path | None = None,
        timeout_s: float = 60,
        **environ: str,
    ) -> Ran:
        """Run a command in this process if it can; its exit code must be ``code`` unless that is None."""
        if self._needs_process(words, environ):
            return super().run(*words, code=code, stdin=stdin, cwd=cwd, timeout_s=timeout_s, **environ)
        self.network.before_command(words)
        return self.checked(self._call(words, stdin, cwd or self.user, timeout_s, environ), words, code)

    def _needs_process(self, words: Sequence[str], environ: Mapping[str, str]) -> bool:
        command = next(iter(GlobalOptions(words).head), "")
        return (
            command in OWN_PROCESS
            # It would fork a daemon.
            or (command == "join" and (self.process is None or self.process.poll() is not None))
            # The node reads an agent's variables from /proc.
            or bool(preloaded.start_variables(environ))
            # Streams, working folder and signal handlers exist once in a process.
            or threading.current_thread() is not threading.main_thread()
        )

    def _call(self, words: tuple[str, ...], stdin: str, cwd: Path, timeout_s: float, environ: Mapping[str, str]) -> Ran:
        token = _variables.set(self.environ | environ)
        try:
            with chdir(cwd), _restore_signals(), _fail_after(timeout_s, f"{self.name}: {' '.join(words)} goes on"):
                # The home is named by the option, as for a process, since hints repeat it.
                return Ran(*call_here("", "--home", str(self.home), *words, stdin=stdin))
        finally:
            _variables.reset(token)


class LocalNetwork(Network):
    """Machines whose nodes run in this process."""

    def node(self, name: str) -> Node:
        """Make a machine, not running yet."""
        self.nodes.append(LocalNode(self, name))
        return self.nodes[-1]


@contextmanager
def open_network(folder: Path) -> Iterator[Network]:
    """Make an empty network; at its end all nodes and tasks are ended, nothing broke, and no secret leaked."""
    with _share_process(), open_terminal_network(folder, LocalNetwork) as network:
        yield network


@contextmanager
def open_fleet(
    folder: Path,
    machines: int | Sequence[str] = 2,
    *,
    options: tuple[str, ...] = ("--runs", "mine"),
    settings: str = "",
) -> Iterator[Fleet]:
    """Start machines of one person that see each other, with the final checks of :func:`open_network`.

    Args:
        folder: For their homes.
        machines: Their names, or how many of ``laptop``, ``mini`` and ``tower``.
        options: Of ``up``.
        settings: Put before the usual settings of each.
    """
    names = MACHINES[:machines] if isinstance(machines, int) else machines
    with (
        _share_process(),
        coordination.open_fleet(folder, *names, options=options, settings=settings, kind=LocalNetwork) as fleet,
    ):
        yield fleet


_agents_behind_suite = caller.agents_behind_me()


@contextmanager
def _share_process() -> Iterator[None]:
    """Let several nodes and their callers live in this process, each as if it had its own."""
    root = logging.getLogger()
    with ExitStack() as stack:
        stack.callback(root.setLevel, root.level)
        # A node narrows the umask for a moment to bind a socket, which would hit the folders of other threads.
        stack.callback(os.umask, os.umask(0o077))
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr(os, "umask", lambda _: 0o077)
        patch.setattr(os, "environ", _ContextEnviron(os.environ))
        # Each node would search the whole process for garbage, and count the work of all others as its own.
        patch.setattr("node.machines.upkeep.feature.run_releases", lambda databases: trio.sleep_forever())  # noqa: ASYNC105
        for name in ("_read_linux", "_read_darwin"):
            patch.setattr(caller, name, partial(_read_as_person, getattr(caller, name)))
        yield


def _read_as_person(read: Callable[..., Any], pid: int, *proc: str) -> Any:
    """Show the caller check this process without parents and variables, since an agent may have started the suite."""
    found = read(pid, *proc)
    return (found[0], 0, found[2], []) if found and pid == os.getpid() else found


class _ContextEnviron(MutableMapping[str, str]):
    """Stand-in for ``os.environ`` that gives each node and command its own variables, and the test the real ones."""

    def __init__(self, real: MutableMapping[str, str]) -> None:
        self._real = real

    def _current(self) -> MutableMapping[str, str]:
        own = _variables.get()
        return self._real if own is None else own

    def __getitem__(self, name: str) -> str:
        return self._current()[name]

    def __setitem__(self, name: str, value: str) -> None:
        self._current()[name] = value

    def __delitem__(self, name: str) -> None:
        del self._current()[name]

    def __iter__(self) -> Iterator[str]:
        return iter(list(self._current()))

    def __len__(self) -> int:
        return len(self._current())

    def __or__(self, more: Mapping[str, str]) -> dict[str, str]:
        return {**self, **more}

    def copy(self) -> dict[str, str]:
        return dict(self)

    def clear(self) -> None:
        self._current().clear()


@contextmanager
def _open_log(path: Path, level: str, bytes_max: int) -> Iterator[None]:
    """Write the records of this context's node to its log, and those of unknown origin, so that none goes unchecked."""
    own, root = _variables.get(), logging.getLogger()
    with closing(LogFile(path, bytes_max)) as log:
        log.setLevel(level.upper())
        log.addFilter(lambda _: _variables.get() is own or _variables.get() is None)
        root.setLevel(min(root.level, log.level))
        root.addHandler(log)
        try:
            yield
        finally:
            root.removeHandler(log)


@contextmanager
def _restore_signals() -> Iterator[None]:
    """Put back the handlers that a command changes and leaves to the end of its process."""
    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGURG, signal.SIGUSR1, signal.SIGUSR2)
    before = {number: signal.getsignal(number) for number in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            if signal.getsignal(number) is not handler:
                signal.signal(number, handler)


@contextmanager
def _fail_after(time_s: float, message: str) -> Iterator[None]:
    """Fail the test if the main thread is still in the block after some time; commands use SIGALRM themselves."""
    signal.signal(signal.SIGUSR2, lambda *_: pytest.fail(message))
    timer = threading.Timer(time_s, signal.pthread_kill, (threading.get_ident(), signal.SIGUSR2))
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
        timer.join()
