"""Whole nodes for tests: each a real process with a home of its own on loopback, spoken to by the real command line.

Nodes run in the foreground below the test and end by their pid. Whatever any command of a network says is
kept, and at its end no log and no stderr may hold a secret that was handed out meanwhile.
"""

from __future__ import annotations

import json
import os
import re
import select
import signal
import subprocess
import sys
import threading
import time
from base64 import b64encode, urlsafe_b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path
from typing import Any, NamedTuple

from mesh.base.errors import MeshError
from mesh.base.names import base32
from node.base.home.paths import find_home
from node.base.operations.caller import AGENT_MARKS, TASK_MARK
from node.cli.client import call
from tests.process import preloaded
from tests.process.settle import settle, try_to_settle
from tests.released.old_words import words_for
from tests.support.fakes.commands import PYTHONPATH
from tests.support.fakes.files import at_rest
from tests.support.fakes.ports import free_port
from tests.support.queue.time_out import TimedOut

ROOT = Path(__file__).parents[2]
PROGRAM = (sys.executable, "-m", "node.cli.entry")
START_S, END_S = 120.0, 60.0
NEAR_S = 60.0
"""Deadlines for what takes a moment: they are reached only where something is wrong, however busy the machine is."""
SETTLE_S = 1.0
"""Longest wait for the nodes before a command."""
RESTLESS_S = 10.0
"""Time for which commands do not wait for nodes that did not come to rest."""

FORKED_SCRIPTS = {
    str(Path(__file__).with_name(f"{name}.py"))
    for name in ("constants", "crashing", "job_faults", "move_faults", "points")
}
"""Scripts for ``through`` that need no new interpreter, since they also work after the node's modules are loaded."""

Process = subprocess.Popen[bytes] | preloaded.Forked
RELEASED_FAULT = re.compile(
    r"Traceback((?!Traceback).)*?/packages/node/claims/exclusive/runner\.py((?!Traceback).)*?Nursery is closed",
    re.DOTALL,
)
"""Version 0.2.0 fails if a message about an exclusive claim arrives while it stops. Only it has this file."""
LISTS: dict[tuple[str, ...], tuple[str, dict[str, object]]] = {
    ("fleet",): ("fleet", {"all": False, "warnings": True}),
    ("fleet", "--all"): ("fleet", {"all": True, "warnings": True}),
    ("lesson", "list"): ("hive.lessons", {}),
    ("inbox",): ("inbox", {"whole_bytes": 1 << 31}),
    ("machine", "list"): ("peers", {"load": True}),
    ("status",): ("status", {}),
    ("task", "list"): ("tasks", {"all": False}),
    ("task", "list", "--all"): ("tasks", {"all": True}),
}
"""Commands whose JSON is the result of one operation, like ``task show ID``. A wait asks the socket for them."""

_is_waiting: ContextVar[bool] = ContextVar("is_waiting", default=False)


class Ran(NamedTuple):
    """How a command ended and what it said."""

    code: int
    out: str
    err: str


def pause(begun_s: float, least_s: float = 0.03) -> None:
    """Sleep between two looks at a condition, longer as the wait goes on: each look costs processor time, which the
    awaited work lacks.
    """
    time.sleep(min(max(least_s, (time.monotonic() - begun_s) / 4), 0.4))


def until(what: str, true: Callable[[], Any], time_s: float = NEAR_S) -> Any:
    """Wait for a condition in other processes, with a deadline; gives what it returned."""
    begun_s = time.monotonic()
    token = _is_waiting.set(True)
    try:
        while not (found := true()):
            if time.monotonic() >= begun_s + time_s:
                raise TimedOut(f"not within {time_s:.0f} s: {what}")
            pause(begun_s)
    finally:
        _is_waiting.reset(token)
    return found


def operation_of(words: tuple[str, ...]) -> tuple[str, dict[str, object]] | None:
    """Return the operation and the arguments whose result a command prints as its JSON, if that is known."""
    if len(words) == 3 and words[:2] == ("task", "show") and re.fullmatch("[a-z2-7]{12,26}", words[2]):
        return "task", {"task": words[2]}
    return LISTS.get(words)


def _only_reads(words: tuple[str, ...]) -> bool:
    plain = tuple(word for word in words if word != "--json")
    return plain in LISTS or "list" in plain[1:2] or "show" in plain[1:3]


class Node:
    """One machine: a home, a user's home folder beside it, and its node while it runs."""

    def __init__(self, network: Network, name: str) -> None:
        self.network = network
        self.name = name
        self.home = network.folder / name
        self.user = network.folder / f"{name}-user"
        self.user.mkdir()
        self.process: Process | None = None
        self.may_fork = True
        """False where a test needs new interpreters for the node and for ``run``: for their entries in ``/proc``, or
        their memory.
        """
        self.may_probe = False
        """True once the node is ready, unless a script runs it: that may count what the node does, or crash it."""
        self._is_scripted = False
        self.facts: dict[str, Any] = {}
        self.settings = '[tasks]\nsandbox = "off"\n'
        """Of its file at the first start: what these tests run speaks to them through files outside; ``test_sandbox``
        has others.
        """
        self.program: tuple[str, ...] = PROGRAM
        """The ``hivemesh`` of this machine; another version's where that is tested."""
        self.prefix: list[str] = []
        """What goes before every command of this machine: entering a namespace, for example."""
        self.namespace = ""
        """The network namespace of the node and its commands. Unlike with a prefix, they can still be forked."""
        self.environ = {
            key: value for key, value in os.environ.items() if not key.startswith(("HIVEMESH_", "GIT_", "XDG_"))
        }
        self.environ |= {
            "HOME": str(self.user),
            "PYTHONPATH": PYTHONPATH,
            "HIVEMESH_MODEL_PORTS": "",
            "GIT_AUTHOR_NAME": "Ana",
            "GIT_AUTHOR_EMAIL": "ana@example.invalid",
            "GIT_COMMITTER_NAME": "Ana",
            "GIT_COMMITTER_EMAIL": "ana@example.invalid",
            "GIT_CONFIG_GLOBAL": os.devnull,
        }

    def words(self, *words: str) -> list[str]:
        """The command line of a command on this home."""
        known = words if self.program == PROGRAM else words_for(self.program[0], words)
        return [*self._enter(), *self.prefix, *self.program, "--home", str(self.home), *known]

    def _enter(self) -> list[str]:
        return ["ip", "netns", "exec", self.namespace] if self.namespace else []

    def _line(self, *words: str) -> list[str]:
        """The command line inside the namespace."""
        return self.words(*words)[len(self._enter()) :]

    def _can_fork(self, words: list[str]) -> bool:
        return preloaded.is_on and self.may_fork and tuple(words[:3]) == PROGRAM

    def prepare_start(self) -> None:
        """Make the home with its settings before the first start."""
        assert self.process is None or self.process.poll() is not None, "it runs already"
        if not self.home.exists():
            self.home.mkdir(mode=0o700)
            (self.home / "config.toml").write_text(f'name = "{self.name}"\n{self.settings}')

    def up(
        self,
        *options: str,
        listen: str = "",
        wait: bool = True,
        discovery: bool = False,
        crash: tuple[str, str, int] | None = None,
        through: tuple[str, ...] = (),
    ) -> Node:
        """Start the node; returns once it says that it is ready.

        ``crash`` names a call at which its process is killed: place, before or after, and which call of it. ``through``
        is a script that becomes the node, with its own words.
        """
        self.prepare_start()
        self.may_probe = False
        if self.prefix:
            options = (*options, "--name", self.name)
        quiet = [] if discovery else ["--no-discovery"]
        words = self._line(
            "up", "--json", "--listen", listen or f"127.0.0.1:{free_port()}", *quiet, "--api", "off", *options
        )
        if crash is not None:
            through = (str(Path(__file__).with_name("crashing.py")), *map(str, crash))
        self._is_scripted = bool(through)
        is_forked = self._can_fork(words) and (not through or through[0] in FORKED_SCRIPTS)
        with (self.network.folder / f"{self.name}.stderr").open("ab") as said:
            if is_forked:
                self.process = preloaded.Forked(
                    [*through[1:], *words[3:]], self.environ, self.user, said, self.namespace, *through[:1]
                )
            else:
                if through:
                    words[1:3] = through
                self.process = subprocess.Popen(
                    [*self._enter(), *words],
                    env=self.environ,
                    cwd=self.user,
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    stderr=said,
                )
        if wait:
            self.facts = self.first_line()
            assert "fingerprint" in self.facts, self.facts
        return self

    def first_line(self) -> dict[str, Any]:
        """Wait for what a start says of itself; empty where it ended without a word."""
        assert self.process is not None
        assert self.process.stdout is not None
        ready, _, _ = select.select([self.process.stdout], [], [], START_S)
        assert ready, f"{self.name} said nothing"
        line = self.process.stdout.readline()
        self.may_probe = not self._is_scripted
        return json.loads(line) if line else {}

    def end(self, number: int | None = signal.SIGTERM) -> int:
        """Signal the node's process (None: let it end by itself) and wait for its end; gives its exit code."""
        assert self.process is not None
        if self.process.poll() is None and number is not None:
            self.process.send_signal(number)
        try:
            code = self.process.wait(END_S)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            raise
        finally:
            if self.process.stdout is not None:
                self.process.stdout.close()
        return code

    def kill(self) -> None:
        """End the node as a power cut would, as far as its process is concerned."""
        self.end(signal.SIGKILL)

    def run(
        self,
        *words: str,
        code: int | None = 0,
        stdin: str = "",
        cwd: Path | None = None,
        timeout_s: float = 60,
        **environ: str,
    ) -> Ran:
        """Run a command; its exit code must be ``code`` unless that is None.

        It is forked, unless ``environ`` has a variable that counts at the start of an interpreter or is read from
        ``/proc``.
        """
        if self._can_fork(line := self._line(*words)) and not preloaded.start_variables(environ):
            self.network.before_command(words)
            command = preloaded.Forked(line[3:], self.environ | environ, cwd or self.user, namespace=self.namespace)
            self.network.begun.append(command)
        else:
            command = self.begin(*words, cwd=cwd, **environ)
        return self.finish(command, words, code=code, stdin=stdin, timeout_s=timeout_s)

    def begin(self, *words: str, cwd: Path | None = None, **environ: str) -> subprocess.Popen[bytes]:
        """Begin a command that goes on, always in a new interpreter and as a child of the test."""
        self.network.before_command(words)
        pipe = subprocess.PIPE
        command = subprocess.Popen(
            self.words(*words), env=self.environ | environ, cwd=cwd or self.user, stdin=pipe, stdout=pipe, stderr=pipe
        )
        self.network.begun.append(command)
        return command

    def finish(
        self,
        command: Process,
        words: tuple[str, ...] = (),
        *,
        code: int | None = 0,
        stdin: str = "",
        timeout_s: float = 60,
    ) -> Ran:
        """Wait for the end of a command that was begun."""
        try:
            out, err = command.communicate(stdin.encode(), timeout=timeout_s)
        except subprocess.TimeoutExpired:
            command.kill()
            out, err = command.communicate()
            raise TimedOut(f"{self.name}: {' '.join(words)} goes on: {out[-500:]!r} {err[-500:]!r}") from None
        return self.checked(Ran(command.returncode, out.decode(), err.decode()), words, code)

    def checked(self, ran: Ran, words: tuple[str, ...], code: int | None) -> Ran:
        """Check how a command ended, and keep its errors for the search for secrets."""
        self.network.said.append(ran.err)
        assert "Traceback" not in ran.err, ran.err
        assert code is None or ran.code == code, (
            f"{self.name}: {' '.join(words)}: exit {ran.code}\n{ran.out[-1500:]}\n{ran.err[-1500:]}"
        )
        return ran

    def invite(self, *options: str) -> dict[str, Any]:
        """Create an invite with ``--trust``, unless that is refused: by a released version, or for no own member."""
        ran = self.run("--json", "invite", "--trust", *options, code=None)
        if ran.code == 2:
            return dict(self.ask("invite", *options))
        invite: dict[str, Any] = json.loads(self.checked(ran, options, 0).out)
        self.network.secrets.add(invite["link"])
        return invite

    def let_receive(self, other: Node) -> None:
        """Let a member that got no yes receive this machine's work. A release or a mere worker needs no answer."""
        ran = self.run("--json", "machine", "trust", other.id, "--receives", "yes", code=None)
        assert ran.code in (0, 2) or json.loads(ran.out)["error"]["reason"] == "role", ran.out

    def ask(self, *words: str, code: int = 0, cwd: Path | None = None, stdin: str = "", **environ: str) -> Any:
        """Run a command with ``--json`` and read its one document; secrets in it are remembered.

        Within :func:`until`, a plain list comes from the node's socket, since a process for each look is too dear.
        """
        operation = operation_of(words)
        if operation and _is_waiting.get() and not (code or cwd or environ) and self._calls_as_the_test():
            # After an error the command runs, which reports it in its own way.
            with suppress(MeshError):
                return call(find_home(str(self.home), {}), *operation)
        ran = self.run("--json", *words, code=code, cwd=cwd, stdin=stdin, **environ)
        assert ran.out.count("\n") == 1, ran.out[-1500:]
        found = json.loads(ran.out)
        if isinstance(found, dict):
            self.network.secrets.update(value for key in ("link", "token") if isinstance(value := found.get(key), str))
        return found

    def is_ordinary(self) -> bool:
        """Whether the node is down, or is this version as it is, with no test of what it loads or counts."""
        if self.process is None or self.process.poll() is not None:
            return True
        is_unchanged = self.program == PROGRAM and self.environ.get("PYTHONPATH") == PYTHONPATH
        return is_unchanged and self.may_probe and self.may_fork

    def _calls_as_the_test(self) -> bool:
        """Whether the node gives this machine's commands the same rights as the test's own process."""
        marks = (*AGENT_MARKS, TASK_MARK)
        return not self.prefix and all(self.environ.get(mark) == os.environ.get(mark) for mark in marks)

    def fault(self, *words: str, code: int, cwd: Path | None = None, **environ: str) -> dict[str, Any]:
        """Run a command that must fail so, and read its error."""
        error = self.ask(*words, code=code, cwd=cwd, **environ)["error"]
        assert error["message"]
        assert "\n" not in error["message"]
        return dict(error)

    def lines(self, *words: str, code: int = 0, cwd: Path | None = None) -> list[dict[str, Any]]:
        """Run a command with ``--json`` that streams, and read its lines."""
        return [json.loads(line) for line in self.run("--json", *words, code=code, cwd=cwd).out.splitlines()]

    @property
    def id(self) -> str:
        """This machine's id in its present mesh."""
        return str(self.ask("machine", "key", "show")["node"])

    def peers(self) -> list[dict[str, Any]]:
        """What ``peers`` says, asked over the socket itself: for looking again and again, a process each time is too
        much.
        """
        if self.prefix:
            return list(self.ask("machine", "list"))
        with suppress(MeshError):
            found = call(find_home(str(self.home), {}), "peers", timeout_s=10)
            assert isinstance(found, list)
            return found
        return []

    def peer(self, other: Node | str) -> dict[str, Any]:
        """What this machine says of another one; empty where it does not know it."""
        name = other if isinstance(other, str) else other.name
        return next((peer for peer in self.peers() if peer["name"] == name), {})

    def sees(self, *others: Node) -> bool:
        """Whether this machine is linked to all of these."""
        linked = {peer["name"] for peer in self.peers() if peer["state"] == "live" and peer["link"] == "direct"}
        return {other.name for other in others} <= linked

    def bytes_at_rest(self) -> bytes:
        """Every byte of every file of the home."""
        return at_rest(self.home)


class Network:
    """Some machines, what was said, and the secrets that were handed out."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.nodes: list[Node] = []
        self.said: list[str] = []
        self.begun: list[Process] = []
        self.secrets: set[str] = set()
        self._has_acted = False
        self._is_racing = False
        self._restless_until_s = 0.0

    def before_command(self, words: tuple[str, ...]) -> None:
        """Let the nodes catch up with the earlier commands, if they can."""
        if self._has_acted and self._may_settle():
            self._has_acted = False
            if not try_to_settle(self.nodes, SETTLE_S):
                self._restless_until_s = time.monotonic() + RESTLESS_S
        if not _only_reads(words):
            self._has_acted = True

    def _may_settle(self) -> bool:
        if "PYTEST_CURRENT_TEST" not in os.environ:  # A benchmark would measure the wait.
            return False
        if self._is_racing or _is_waiting.get() or time.monotonic() < self._restless_until_s:
            return False
        # Commands that overlap are a race on purpose.
        if threading.current_thread() is not threading.main_thread():
            return False
        if any(command.returncode is None for command in self.begun):
            return False
        return all(node.is_ordinary() for node in self.nodes)

    @contextmanager
    def racing(self) -> Iterator[None]:
        """Start the commands of a block at once, although the nodes may not have caught up."""
        self._is_racing = True
        try:
            yield
        finally:
            self._is_racing = False

    def node(self, name: str) -> Node:
        """Make a machine, not running yet."""
        self.nodes.append(Node(self, name))
        return self.nodes[-1]

    def pair(self, issuer: Node, joiner: Node, *options: str) -> dict[str, Any]:
        """Let one machine into the other's mesh, and wait until both see the link."""
        joined: dict[str, Any] = joiner.ask("join", issuer.invite(*options)["link"])
        until(f"{issuer.name} and {joiner.name} are linked", lambda: issuer.sees(joiner) and joiner.sees(issuer))
        return joined

    def mesh(self, *names: str, options: tuple[str, ...] = ("--runs", "mine")) -> list[Node]:
        """Make machines of one person that all see each other."""
        nodes = [self.node(name) for name in names]
        for node in nodes:
            node.up(*options, wait=False)
        for node in nodes:
            node.facts = node.first_line()
        for joiner in nodes[1:]:
            joiner.ask("join", nodes[0].invite()["link"])
        for node in nodes:
            until(f"{node.name} sees the others", lambda node=node: node.sees(*(o for o in nodes if o is not node)))
        settle(nodes)
        self._has_acted = False
        return nodes

    def close(self) -> None:
        """End every command and every node that still runs."""
        for command in self.begun:
            if command.poll() is None:
                command.kill()
            command.wait()
            for pipe in (command.stdin, command.stdout, command.stderr):
                if pipe is not None:
                    with suppress(OSError):
                        pipe.close()
        for node in self.nodes:
            if node.process is not None and node.process.poll() is None:
                node.process.send_signal(signal.SIGTERM)
        for node in self.nodes:
            if node.process is not None:
                node.end(signal.SIGKILL if node.process.poll() is None and not _ends(node.process) else signal.SIGTERM)

    def leaks(self) -> list[str]:
        """Name each log, and each stderr, that holds a secret: a key, an invite, a token."""
        needles = {secret.encode() for secret in self.secrets if len(secret) >= 16}
        for key in self.folder.glob("*/identity/*.key"):
            seed = key.read_bytes()
            needles |= {
                seed,
                seed.hex().encode(),
                b64encode(seed)[:40],
                urlsafe_b64encode(seed)[:40],
                base32(seed).encode(),
            }
        found = []
        for path in [*self.folder.glob("*/log/*"), *self.folder.glob("*.stderr")]:
            found += [str(path) for needle in needles if needle in path.read_bytes()]
        said = "\n".join(self.said).encode()
        found += [f"stderr of a command: {needle[:8]!r}..." for needle in needles if needle in said]
        return found

    def tracebacks(self) -> list[str]:
        """What broke inside the nodes, as their logs say."""
        texts = [
            path.read_text(errors="replace") for path in [*self.folder.glob("*/log/*"), *self.folder.glob("*.stderr")]
        ]
        return [
            line
            for text in texts
            for line in RELEASED_FAULT.sub("", text).splitlines()
            if "Traceback" in line or re.search(r'"level": ?"critical"', line)
        ]


def _ends(process: Process) -> bool:
    try:
        process.wait(15)
    except subprocess.TimeoutExpired:
        return False
    return True


@contextmanager
def open_network(folder: Path, kind: Callable[[Path], Network] = Network) -> Iterator[Network]:
    """Make a network; at its end every node is ended, nothing broke inside one, and nothing secret was
    logged or said.
    """
    network = kind(folder)
    try:
        yield network
    finally:
        network.close()
    assert not (leaks := network.leaks()), leaks
    assert not (tracebacks := network.tracebacks()), tracebacks


def repository(node: Node, name: str = "shop") -> Path:
    """Make a git repository of two commits in a machine's user folder."""
    folder = node.user / name
    folder.mkdir()
    git(node, folder, "init", "-q", "-b", "main")
    (folder / "a.txt").write_text("one\n")
    git(node, folder, "add", "-A")
    git(node, folder, "commit", "-q", "-m", "one", "-m", name)  # Equal first commits would make one repository of two.
    return folder


def git(node: Node, folder: Path, *words: str) -> str:
    """Run git as a machine's user."""
    done = subprocess.run(
        ["git", *words], cwd=folder, env=node.environ, capture_output=True, text=True, timeout=30, check=True
    )
    return done.stdout
