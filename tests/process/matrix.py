"""The crash matrix: journeys of tasks between two real nodes, and everything that can die at every point of them.

A *journey* is what people do: start something, allow it, cancel it. It is gone through once to observe its points
(``points.py``), and then once more for each point and each victim: when the point is reached, the victim dies by
SIGKILL, or every connection between the two nodes is reset. Whoever died is started again and the journey is driven to
its end. Then must hold: what was acknowledged is there, each attempt started once at most, and the state it ended in is
true.
"""

from __future__ import annotations

import dataclasses
import os
import select
import signal
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from mesh.base.errors import MeshError
from node.base.home.paths import find_home
from node.base.system.processes import stat_fields
from node.cli.client import call, stream
from tests.process.nodes import START_S, Network, Node, git, open_network, until
from tests.support.fakes.ports import free_port

VICTIMS = ("requester", "worker", "supervisor", "link")
FINAL = frozenset({"done", "failed", "cancelled", "timed_out", "refused", "lost"})
ROUND_S = 60.0
LAST_FSYNC = "after fsync of folder"


class Point(NamedTuple):
    """The so-manyth time that a process of a role says a label."""

    role: str
    label: str
    number: int


def _stop_listening(listener: socket.socket) -> None:
    """End the thread in ``accept`` too: restarted after a signal, that call would serve the descriptor's next owner."""
    with listener, suppress(OSError):
        listener.shutdown(socket.SHUT_RDWR)


class Watch:
    """Hears every point, writes them down, and has the victim killed at one of them while the process waits there."""

    def __init__(self, address: Path, kill: Callable[[str, int], bool]) -> None:
        self._kill = kill
        self._lock = threading.Lock()
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.bind(str(address))
        self._socket.listen(64)
        self.trace: list[Point] = []
        self.supervisor = 0
        self._counts: Counter[tuple[str, str]] = Counter()
        self._armed: tuple[Point, str] | None = None
        self.struck: bool | None = None
        threading.Thread(target=self._accept, daemon=True).start()

    def arm(self, point: Point | None, victim: str) -> None:
        """Begin a round: forget what was heard, and strike at this point."""
        with self._lock:
            self.trace, self._counts, self.supervisor, self.struck = [], Counter(), 0, None
            self._armed = (point, victim) if point is not None else None

    def close(self) -> None:
        _stop_listening(self._socket)

    def _accept(self) -> None:
        while True:
            try:
                connection, _ = self._socket.accept()
            except OSError:
                return
            threading.Thread(target=self._listen, args=(connection,), daemon=True).start()

    def _listen(self, connection: socket.socket) -> None:
        with connection, connection.makefile("rb") as lines, suppress(OSError, ValueError):
            for line in lines:
                role, _, label = line.decode().strip().partition(" ")
                if label.startswith("child "):
                    self.supervisor = int(label.split()[1])
                else:
                    self._note(role, label)
                connection.sendall(b".")

    def _note(self, role: str, label: str) -> None:
        with self._lock:
            self._counts[role, label] += 1
            point = Point(role, label, self._counts[role, label])
            self.trace.append(point)
            if self._armed is not None and self._armed[0] == point:
                victim = self._armed[1]
                self._armed = None
                self.struck = self._kill(victim, self.supervisor)


class Proxy:
    """Stands between two nodes on loopback; ``cut`` resets every connection through it."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._socket = socket.create_server(("127.0.0.1", 0))
        self.port = self._socket.getsockname()[1]
        self._open: set[socket.socket] = set()
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self) -> None:
        for one in list(self._open):
            with suppress(OSError):
                one.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
                one.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        _stop_listening(self._socket)
        self.cut()

    def _accept(self) -> None:
        while True:
            try:
                near, _ = self._socket.accept()
            except OSError:
                return
            try:
                far = socket.create_connection(("127.0.0.1", self._port))
            except OSError:
                near.close()
                continue
            threading.Thread(target=self._pass, args=(near, far), daemon=True).start()

    def _pass(self, near: socket.socket, far: socket.socket) -> None:
        self._open |= {near, far}
        other = {near: far, far: near}
        with near, far, suppress(OSError):
            while True:
                for one in select.select([near, far], [], [])[0]:
                    piece = one.recv(1 << 16)
                    if not piece:
                        self._open -= {near, far}
                        return
                    other[one].sendall(piece)
        self._open -= {near, far}


@dataclass
class Errand:
    """One thing that was asked for, and what is known of it.

    Attributes:
        task: Its id, once it was acknowledged.
        cancelled: Whether a cancel of it was acknowledged.
        allowed: What a person said, once that was acknowledged: True, False; else None.
        makes: A file it writes into its tree, and that is applied to the one here; or None.
        applied: How often that was tried.
    """

    mark: Path
    code: int
    task: str = ""
    cancelled: bool = False
    allowed: bool | None = None
    retried: bool = False
    makes: Path | None = None
    applied: int = 0

    @property
    def script(self) -> str:
        """Say that it begins, wait for its gate, and say that it ends; each beginning and each end leaves a line."""
        m = self.mark
        made = f"echo {m} > {self.makes.name}; " if self.makes else ""
        return (
            f"{made}echo x >> {m}.began; echo one; while ! [ -e {m}.gate ]; do sleep 0.02; done; echo x >> {m}.ended; "
            f"echo two; exit {self.code}"
        )

    def count(self, what: str) -> int:
        path = Path(f"{self.mark}.{what}")
        return len(path.read_text().split()) if path.exists() else 0

    def open_gate(self) -> None:
        Path(f"{self.mark}.gate").touch()


@contextmanager
def open_stage(folder: Path) -> Iterator[Stage]:
    """Make a stage; at its end both nodes are ended, and nothing broke inside one or leaked."""
    folder.mkdir()
    with open_network(folder) as network:
        stage = Stage(network)
        try:
            yield stage
        finally:
            stage.close()


@dataclass
class Row:
    """What became of one round: the states its attempts ended in, and how often a command began."""

    journey: str
    point: Point
    victim: str
    states: tuple[str, ...]
    began: int

    def __str__(self) -> str:
        ends = f"{', '.join(self.states)}; began {self.began}" if self.states else "not acknowledged, not there"
        return (
            f"{self.journey:10} | {self.victim:10} | {self.point.role}: "
            f"{self.point.label} #{self.point.number} | {ends}"
        )


@dataclass
class Stage:
    """Two nodes of one person behind proxies, watched."""

    network: Network
    requester: Node = field(init=False)
    worker: Node = field(init=False)
    folder: Path = field(init=False)
    before_restart: Callable[[], None] = lambda: None
    _rounds: int = 0
    _set: dict[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.folder = self.network.folder
        self.address = self.folder / "watch"
        self.watch = Watch(self.address, self._kill)
        self._ports = {name: free_port() for name in ("requester", "worker")}
        self._proxies = {name: Proxy(port) for name, port in self._ports.items()}
        self.requester, self.worker = self.network.node("requester"), self.network.node("worker")
        for node in (self.requester, self.worker):
            self.up(node)
        self.network.pair(self.requester, self.worker)
        self.tree = self._repository()

    def close(self) -> None:
        self.watch.close()
        for proxy in self._proxies.values():
            proxy.close()

    def _repository(self) -> Path:
        folder = self.requester.user / "shop"
        folder.mkdir()
        git(self.requester, folder, "init", "-q", "-b", "main")
        (folder / "a.txt").write_text("one\n")
        git(self.requester, folder, "add", "-A")
        git(self.requester, folder, "commit", "-q", "-m", "one")
        return folder

    def up(self, node: Node) -> None:
        """Start a node, watched, at its own port, known by that of its proxy."""
        port = self._ports[node.name]
        options = ("--advertise", f"127.0.0.1:{self._proxies[node.name].port}")
        node.up(
            *options,
            listen=f"127.0.0.1:{port}",
            through=(str(Path(__file__).with_name("points.py")), str(self.address), node.name),
        )

    def _kill(self, victim: str, supervisor: int) -> bool:
        """Kill a victim at once; whether there was one."""
        if victim == "link":
            for proxy in self._proxies.values():
                proxy.cut()
            return True
        if victim == "machine":
            return self._kill("worker", supervisor) | self._kill("supervisor", supervisor)
        if victim == "supervisor":
            return supervisor > 0 and _kill_pid(supervisor)
        process = getattr(self, victim).process
        assert process is not None
        return _kill_pid(process.pid)

    def mend(self) -> None:
        """Start again whichever node is down."""
        for node in (self.requester, self.worker):
            if node.process is not None and node.process.poll() is not None:
                assert node.process.stdout is not None
                node.process.stdout.close()
                self.before_restart()
                self.up(node)

    def ask(self, node: Node, verb: str, args: dict[str, Any]) -> Any:
        """Ask a node one thing as a command would; None where it went away, or could not, before it answered."""
        try:
            return call(find_home(str(node.home), {}), verb, args, timeout_s=START_S)
        except MeshError:
            return None

    def set(self, key: str, value: str) -> None:
        """Have a setting of the worker in force."""
        if self._set.get(key) != value:
            self.worker.ask("config", "set", key, value)
            self._set[key] = value

    def errand(self, code: int = 0) -> Errand:
        """Think of something to ask for, which is told apart from everything else by its mark."""
        self._rounds += 1
        return Errand(self.folder / f"mark-{self._rounds}", code)

    def start(self, errand: Errand, *, tree: bool = False, timeout: str | None = None) -> None:
        """Ask for it, detached; without an answer nothing is acknowledged, and it is not asked for again."""
        args: dict[str, Any] = {
            "node": "worker",
            "argv": ["sh", "-c", errand.script],
            "cwd": str(self.tree),
            "tree": tree,
            "detach": True,
            "yes": True,
        }
        found = self.ask(self.requester, "run", args | ({"timeout": timeout} if timeout else {}))
        if found is not None:
            errand.task = found["task"]

    def known(self, node: Node, errand: Errand) -> list[dict[str, Any]] | None:
        """Every attempt a node knows of an errand; None where it does not answer."""
        found = self.ask(node, "tasks", {"all": True})
        return None if found is None else [task for task in found if str(errand.mark) + ".began" in task["argv"][-1]]

    def output(self, task: str) -> bytes:
        """What the requester has of the output of a task's newest attempt."""
        with stream(
            find_home(str(self.requester.home), {}), "logs", {"task": task, "since": 0, "follow": False}
        ) as conversation:
            return b"".join(data for event, data in conversation.events() if event.get("kind") == "output")

    def settle(self, errands: list[Errand], drive: Callable[[Errand, dict[str, Any]], None]) -> None:
        """Drive until everything the requester knows is over and everything that fell stands again."""
        end_s = time.monotonic() + ROUND_S
        while True:
            self.mend()
            seen, before = (
                [self.known(self.requester, errand) for errand in errands],
                [dataclasses.replace(errand) for errand in errands],
            )
            for errand, tasks in zip(errands, seen, strict=True):
                for task in tasks or []:
                    drive(errand, task)
            over = all(tasks is not None and all(task["state"] in FINAL for task in tasks) for tasks in seen)
            if (
                over
                and before == errands
                and all(not errand.task or tasks for errand, tasks in zip(errands, seen, strict=True))
            ):
                return
            assert time.monotonic() < end_s, f"not over: {[[t['state'] for t in tasks or []] for tasks in seen]}"
            time.sleep(0.03)

    def check(self, errand: Errand, victim: str) -> list[str]:
        """Check that what became of an errand is true; gives the states its attempts ended in."""
        here, there = (
            until(f"{node.name} answers", lambda node=node: self._told(node, errand))[0]
            for node in (self.requester, self.worker)
        )
        assert not errand.task or [task for task in here if task["task"] == errand.task], (
            "an acknowledged task is not there any more"
        )
        assert not errand.retried or max(task["attempt"] for task in here) >= 2, (
            "an acknowledged attempt is not there any more"
        )
        began, ended = errand.count("began"), errand.count("ended")
        assert began <= max(1, len({task["attempt"] for task in [*here, *there]})), f"it began {began} times"
        states = {task["attempt"]: task["state"] for task in here}
        for task in there:
            assert task["state"] == states.get(task["attempt"], task["state"]), f"{task['state']} there, {states} here"
        for task in here:
            self._check_state(errand, task, victim, began - (len(here) - 1), ended)
            until("no process of it is left", lambda task=task: not _marked(task["task"]))
        if errand.cancelled:
            assert set(states.values()) <= {"cancelled", "lost", "done", "failed", "refused"}, states
        if errand.allowed is False:
            assert began == 0
        return [task["state"] for task in here]

    def _told(self, node: Node, errand: Errand) -> list[list[dict[str, Any]]]:
        """What a node knows, so that an empty list is told apart from no answer; one that died at the very end stands
        again.
        """
        self.mend()
        tasks = self.known(node, errand)
        return [] if tasks is None else [tasks]

    def _check_state(self, errand: Errand, task: dict[str, Any], victim: str, began: int, ended: int) -> None:
        """Check one attempt.

        Args:
            errand: What it is about.
            task: The attempt, at the requester.
            victim: Who died.
            began: How often the command began beyond once for each other attempt.
            ended: How often it came to its end.
        """
        state = task["state"]
        assert state in FINAL, task
        if state in ("done", "failed"):
            assert task["exit_code"] == errand.code, task
            assert (state == "done") == (errand.code == 0), task
            assert errand.count("began") >= 1, task
            assert ended >= 1, task
            out = b"one\ntwo\n" if errand.retried else until("its output", lambda: self.output(task["task"]))
            assert out == b"one\ntwo\n", out
            if errand.makes:
                assert (task["result"] or {}).get("commits") == 1, task
                assert errand.makes.read_text() == f"{errand.mark}\n"
                errand.makes.unlink()
        elif state == "lost":
            assert began <= 0 or victim == "supervisor", task
        elif state == "refused":
            assert began <= 0, task
        elif state == "timed_out":
            assert ended == 0, task
        assert task["transitions"][-1]["state"] == state, task


def _kill_pid(pid: int) -> bool:
    try:
        os.kill(pid, signal.SIGKILL)
    except ProcessLookupError:
        return False
    while stat_fields(pid)[:1] not in ([], [b"Z"]):
        time.sleep(0.001)
    return True


def _marked(task: str) -> list[int]:
    found = []
    for entry in Path("/proc").glob("[0-9]*/environ"):
        with suppress(OSError):
            if f"HIVEMESH_TASK={task}".encode() in entry.read_bytes().split(b"\0"):
                found.append(int(entry.parent.name))
    return found


# The journeys. Each begins what it is about and gives the errands with what drives one on, given its task at the
# requester.

Drive = Callable[[Errand, dict[str, Any]], None]
Journey = Callable[[Stage], tuple[list[Errand], Drive]]


def _let_end(errand: Errand, task: dict[str, Any]) -> None:
    if errand.count("began"):
        errand.open_gate()


def with_tree(stage: Stage) -> tuple[list[Errand], Drive]:
    """A tree travels, the command runs and fails with its own code."""
    errand = stage.errand(7)
    stage.start(errand, tree=True)
    return [errand], _let_end


def cancelled(stage: Stage) -> tuple[list[Errand], Drive]:
    """It runs, and is cancelled; nobody ever opens its gate."""
    errand = stage.errand()
    stage.start(errand)

    def drive(errand: Errand, task: dict[str, Any]) -> None:
        if task["state"] == "running" and not errand.cancelled:
            errand.cancelled = stage.ask(stage.requester, "cancel", {"task": task["task"]}) is not None

    return [errand], drive


def timed_out(stage: Stage) -> tuple[list[Errand], Drive]:
    """Its time is up."""
    errand = stage.errand()
    stage.start(errand, timeout="1s")
    return [errand], lambda errand, task: None


def _answer(stage: Stage, errand: Errand, task: dict[str, Any], word: str) -> None:
    if task["state"] != "asking" or errand.allowed is not None:
        return
    waiting = [
        item for item in stage.ask(stage.worker, "inbox", {"watch": False}) or [] if item["task"] == task["task"]
    ]
    if waiting and stage.ask(stage.worker, "inbox.answer", {"id": waiting[0]["id"], "answer": word}) is not None:
        errand.allowed = word == "allow"


def _asked(word: str) -> Journey:
    def journey(stage: Stage) -> tuple[list[Errand], Drive]:
        stage.set("runs", "ask")
        errand = stage.errand()
        stage.start(errand)

        def drive(errand: Errand, task: dict[str, Any]) -> None:
            _answer(stage, errand, task, word)
            _let_end(errand, task)

        return [errand], drive

    journey.__doc__ = f"A person of the worker is asked, and says {word}."
    return journey


def queued(stage: Stage) -> tuple[list[Errand], Drive]:
    """Two, where there is room for one: the second waits for the first to end."""
    stage.set("tasks.slots", "1")
    first, second = stage.errand(3), stage.errand(4)
    stage.start(first)
    stage.start(second)

    def drive(errand: Errand, task: dict[str, Any]) -> None:
        if (
            errand is second
            or not second.task
            or (stage.known(stage.worker, second) or [{"state": ""}])[0]["state"] != "offered"
        ):
            _let_end(errand, task)

    return [first, second], drive


def retried(stage: Stage) -> tuple[list[Errand], Drive]:
    """It fails, and is tried again once; the second attempt fails too."""
    errand = stage.errand(9)
    stage.start(errand, tree=True)

    def drive(errand: Errand, task: dict[str, Any]) -> None:
        _let_end(errand, task)
        if task["state"] == "failed" and task["attempt"] == 1 and not errand.retried:
            errand.retried = stage.ask(stage.requester, "task.retry", {"task": task["task"]}) is not None

    return [errand], drive


def returned(stage: Stage) -> tuple[list[Errand], Drive]:
    """It changes its tree, the change comes back, and is applied."""
    errand = stage.errand(5)
    errand.makes = stage.tree / errand.mark.name
    stage.start(errand, tree=True)

    def drive(errand: Errand, task: dict[str, Any]) -> None:
        _let_end(errand, task)
        assert errand.makes is not None
        if task["state"] == "failed" and not errand.makes.exists():
            errand.applied += 1
            stage.ask(stage.requester, "apply", {"task": task["task"], "yes": True})

    return [errand], drive


JOURNEYS: dict[str, Journey] = {
    "tree": with_tree,
    "returned": returned,
    "cancelled": cancelled,
    "timed out": timed_out,
    "allowed": _asked("allow"),
    "denied": _asked("deny"),
    "queued": queued,
    "retried": retried,
}
"""Every journey of the matrix; one more is one more function and its line here, and its points follow by themselves."""


def observe(stage: Stage, name: str) -> list[tuple[Point, str]]:
    """Go through a journey undisturbed and give the points it has, in the order they came, each with everything to kill
    there.

    A message is a point for the link only: the processes are killed at the commits before and after it. What comes
    after an fsync is before the next one, or before a commit. A supervisor can be killed from its spawn to the last
    thing it does.
    """
    stage.watch.arm(None, "")
    _play(stage, name, "")
    found: list[tuple[Point, str]] = []
    lives = False
    for point in dict.fromkeys(stage.watch.trace):
        lives = lives or point.label == "after spawn of the supervisor"
        if point.label.startswith("after fsync") and point.label != LAST_FSYNC:
            continue
        for victim in ("link",) if "message" in point.label else VICTIMS:
            if lives or victim != "supervisor":
                found.append((point, victim))
        lives = lives and point.label != LAST_FSYNC
    return found


def strike(stage: Stage, name: str, point: Point, victim: str) -> Row | None:
    """Go through a journey while something dies at a point.

    Returns:
        What became of it; None where the point did not come this time, or there was nothing to kill yet.
    """
    stage.watch.arm(point, victim)
    errands, states = _play(stage, name, victim)
    if not stage.watch.struck:
        return None
    return Row(name, point, victim, tuple(states), sum(errand.count("began") for errand in errands))


def _play(stage: Stage, name: str, victim: str) -> tuple[list[Errand], list[str]]:
    stage.mend()
    until("both are linked", lambda: stage.requester.sees(stage.worker) and stage.worker.sees(stage.requester))
    stage.set("runs", "mine")
    stage.set("tasks.slots", "2")
    errands, drive = JOURNEYS[name](stage)
    try:
        stage.settle(errands, drive)
        # What died at the very last point may know more when it stands again.
        stage.settle(errands, drive)
        return errands, [state for errand in errands for state in stage.check(errand, victim)]
    finally:
        for errand in errands:
            errand.open_gate()
