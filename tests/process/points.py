"""Be ``hivemesh``, or a supervisor it starts, and tell of every point at which it may be killed:
``points.py SOCKET ROLE WORD...``.

A point is a moment just before or just after something becomes durable or begins: a commit of the ledger, an fsync, a
rename, a process that is spawned, a message that leaves. The process says its name and waits until whoever listens lets
it go on, so what is killed meanwhile is killed exactly there. Nothing of this is in the product.
"""

from __future__ import annotations

import os
import re
import socket
import sys
import threading
from collections.abc import Callable
from functools import partial, wraps
from typing import Any

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
_SUPERVISOR = (
    "import sys; sys.path.append({root!r}); from tests.process.points import watch_supervisor; "
    "watch_supervisor({address!r}); {code}"
)
_QUIET = ("BEGIN", "SAVEPOINT", "RELEASE", "ROLLBACK", "COMMIT", "SELECT", "PRAGMA")


class Line:
    """The line to whoever listens; where nobody does any more, everything goes on as if there were none."""

    def __init__(self, address: str, role: str) -> None:
        self._address = address
        self._role = role
        self._turn = threading.Lock()
        self._socket: socket.socket | None = None

    def reach(self, label: str) -> None:
        """Say that a point is reached, and wait for the word to go on."""
        with self._turn:
            try:
                if self._socket is None:
                    # Not earlier: a supervisor closes what it did not open.
                    self._socket = socket.socket(socket.AF_UNIX)
                    self._socket.connect(self._address)
                self._socket.sendall(f"{self._role} {label}\n".encode())
                self._socket.recv(1)
            except OSError:
                return

    def around(self, label: str, act: Callable[[], Any]) -> Any:
        """Do something between two points."""
        self.reach(f"before {label}")
        found = act()
        self.reach(f"after {label}")
        return found


def _place(fd: int) -> str:
    """What a descriptor is of a task's folder, without names that differ from run to run; empty where it is
    elsewhere.
    """
    _, inside, path = os.readlink(f"/proc/self/fd/{fd}").partition("/tasks/")
    parts = re.sub(r"\.[0-9a-f]{12}\.tmp$", ".new", path).split("/")[1:]
    return "" if not inside else "folder" if not parts else parts[0] + " segment" * (len(parts) > 1)


def _watch_files(line: Line) -> None:
    fsync = os.fsync

    def act(fd: int) -> None:
        place = _place(fd)
        if place:
            line.around(f"fsync of {place}", lambda: fsync(fd))
        else:
            fsync(fd)

    os.fsync = act  # type: ignore[assignment]


def watch_supervisor(address: str) -> None:
    """Tell of what a supervisor does: its command's spawn, each fsync, the rename that makes its exit known."""
    line = Line(address, "supervisor")
    spawn, rename = os.posix_spawn, os.rename
    _watch_files(line)
    tried: list[int] = []

    def act(*words: Any, **named: Any) -> int:
        # It is tried for one folder of PATH after the other.
        if not tried:
            line.reach("before spawn of the command")
            tried.append(0)
        pid = spawn(*words, **named)
        line.reach("after spawn of the command")
        return pid

    os.posix_spawn = act  # type: ignore[assignment]
    os.rename = lambda *words, **named: line.around("rename to exit", lambda: rename(*words, **named))  # type: ignore[assignment]


def _watch_spawns(line: Line, address: str) -> None:
    spawn = os.posix_spawn

    def act(path: Any, argv: Any, env: Any, **named: Any) -> int:
        words = list(argv)
        places = [place for place, word in enumerate(words) if "from node.tasks.executor." in str(word)]
        if not places:
            return spawn(path, argv, env, **named)
        code = words[places[0]]
        words[places[0]] = _SUPERVISOR.format(root=ROOT, address=address, code=code)
        if "executor.fork_server" in code:
            return spawn(path, words, env, **named)
        return begin(lambda: spawn(path, words, env, **named))

    def begin(start: Callable[[], int]) -> int:
        line.reach("before spawn of the supervisor")
        pid = start()
        line.reach(f"child {pid}")
        line.reach("after spawn of the supervisor")
        return pid

    from node.tasks.launcher.fork_server import ForkServer

    fork = ForkServer.fork

    def act_forked(self: ForkServer, task: str, files: Any) -> int:
        if self._socket is None or not self._is_ready():
            return 0
        return begin(lambda: fork(self, task, files))

    ForkServer.fork = act_forked  # type: ignore[method-assign]
    os.posix_spawn = act  # type: ignore[assignment]


def _watch_ledger(line: Line) -> None:
    """Tell of every transaction of ``tasks.db``, named by the tasks it writes and by what else it changes."""
    from mesh.base.db import Database
    from node.tasks.state import store as store

    writing: list[str] = []
    run, put = Database._run_transaction, store.put_task

    @wraps(put)
    def put_task(connection: Any, task: Any) -> list[str]:
        writing.append(
            f"{task.key.side} {task.state}{' (cancel)' * task.cancel_asked}"
            f"{f' attempt {task.key.attempt}' * (task.key.attempt > 1)}"
        )
        return put(connection, task)

    def seen(cursor: Any, sql: str, bindings: Any) -> bool:
        words = sql.split()
        if words[0] not in _QUIET:
            name = words[1 if words[0] == "UPDATE" else 2].partition("(")[0]
            if name not in ("task", "hop") or words[0] != "INSERT":
                writing.append(f"{words[0].lower()} {name}")
        return True

    @wraps(run)
    def transaction(self: Database, batch: Any) -> None:
        if self.path.name != "tasks.db":
            run(self, batch)
            return
        writing.clear()
        name = ""

        def committing() -> bool:
            nonlocal name
            name = "commit of " + ", ".join(dict.fromkeys(writing))
            if writing:
                line.reach(f"before {name}")
            return False

        self._writer.exec_trace = seen
        self._writer.set_commit_hook(committing)
        run(self, batch)
        self._writer.set_commit_hook(None)
        if writing:
            line.reach(f"after {name}")

    store.put_task = put_task
    Database._run_transaction = transaction  # type: ignore[method-assign]


def _watch_messages(line: Line) -> None:
    """Tell of each message about runs that is about to leave, output apart: how many pieces it comes in is chance."""
    from mesh.base.codec import Registry
    from node.base.messages.tasks import TASK_MESSAGES, Output

    encode = Registry.encode

    @wraps(encode)
    def say(self: Registry, message: Any) -> bytes:
        if self is TASK_MESSAGES and not isinstance(message, Output):
            line.reach(f"before message {type(message).__name__}")
        return encode(self, message)

    Registry.encode = say  # type: ignore[method-assign]


def _watch_workspaces(line: Line) -> None:
    """Tell of each step of taking and putting back a workspace: every rename, and every change of its files."""
    from pathlib import Path

    from node.tasks.worker.workspace import files, lifecycle, tree

    rename, check_out = Path.rename, tree.check_out

    def renamed(self: Path, target: Path) -> Any:
        caller = sys._getframe(1).f_code
        if os.path.dirname(caller.co_filename) != os.path.dirname(files.__file__):
            return rename(self, target)
        return line.around(f"workspace rename in {caller.co_name}", partial(rename, self, target))

    async def checked_out(*words: Any) -> None:
        await check_out(*words)
        line.reach("after workspace check_out")

    def watched(act: Callable[..., Any], *words: Any) -> Any:
        return line.around(f"workspace {act.__name__}", partial(act, *words))

    Path.rename, tree.check_out = renamed, checked_out  # type: ignore[method-assign,assignment]
    for act in (files.delete_altered, files.delete_or_list, files.move_folders, lifecycle._save_state):
        setattr(sys.modules[act.__module__], act.__name__, partial(watched, act))


def _watch_work_trees(line: Line) -> None:
    """Tell of each file that ``apply`` has written, while it still has its temporary name."""
    from node.tasks.apply import work_tree

    write = work_tree._write

    def act(*words: Any) -> int:
        size_bytes = write(*words)
        line.reach("after write into the work tree")
        return size_bytes

    work_tree._write = act  # type: ignore[assignment]


def _allow_haste() -> None:
    """Lift what keeps machines from linking again every second: here they must."""
    from mesh.overlay import dial_policy as topology
    from mesh.overlay import overlay

    overlay.ACCEPTED_MAX = 1_000_000
    named = topology.BackoffSchedule.__init__.__kwdefaults__
    named["backoff_s_min"], named["backoff_s_max"] = 0.05, 0.2


def main() -> int:
    """Run the command line with every point watched."""
    address, role = sys.argv[1:3]
    sys.argv[1:3] = []
    from node.cli.entry import main as run

    line = Line(address, role)
    _watch_files(line)
    _watch_spawns(line, address)
    _watch_ledger(line)
    _watch_messages(line)
    _watch_workspaces(line)
    _watch_work_trees(line)
    _allow_haste()
    return run()


if __name__ == "__main__":
    sys.exit(main())
