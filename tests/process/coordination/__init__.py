"""Machines of one person with sessions that call commands and tools: light ones, and the real agents.

A light session is a process with the agent's name that has its status file and transcript and calls the real hook
program.
"""

from __future__ import annotations

import itertools
import json
import os
import signal
import subprocess
import sys
import threading
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from node.base.home.paths import Home, control_address, find_home
from node.base.operations.protocol import VERSION
from node.cli.client import call
from node.hooks.command import hook_argv
from tests.process.nodes import NEAR_S, Network, Node, Ran, until
from tests.process.settle import settle
from tests.process.terminals import open_terminal_network
from tests.support.fakes import light_agent
from tests.support.fakes.agents import Agents, open_agents
from tests.support.fakes.transcripts import Claude, Codex, process_note, start_of

MACHINES = ("laptop", "mini", "tower")


def home_of(node: Node) -> Home:
    """Return a machine's home."""
    return find_home(str(node.home), {})


def operate(node: Node, verb: str, /, **args: object) -> Any:
    """Call an operation as the machine's person, without a process; raises its error."""
    return call(home_of(node), verb, args, timeout_s=NEAR_S)


class AgentProcess:
    """A running ``tests/support/fakes/light_agent.py``."""

    def __init__(self, node: Node, agent: str, folder: Path, *words: str) -> None:
        program = node.network.folder / "light" / agent
        if not program.exists():
            program.parent.mkdir(exist_ok=True)
            program.symlink_to(os.path.realpath(sys.executable))
        pipe, argv = subprocess.PIPE, [str(program), "-I", "-S", light_agent.__file__, *words]
        self.child = subprocess.Popen(
            argv, env=node.environ, cwd=folder, stdin=pipe, stdout=pipe, text=True, start_new_session=True
        )
        self._results: dict[int, Future[Any]] = {}
        self._numbers = itertools.count()
        self._writing = threading.Lock()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def order(self, do: str, *args: object) -> Future[Any]:
        """Have it do something; returns at once."""
        with self._writing:
            number = next(self._numbers)
            result = self._results[number] = Future()
            print(json.dumps({"number": number, "do": do, "args": args}), file=self.child.stdin, flush=True)
        return result

    def _read(self) -> None:
        for reply in map(json.loads, self.child.stdout):
            result = self._results.pop(reply["number"])
            if "fault" in reply:
                result.set_exception(OSError(reply["fault"]))
            else:
                result.set_result(reply["result"])

    def kill(self) -> None:
        """Kill it and its commands."""
        if self.child.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(self.child.pid, signal.SIGKILL)
            self.child.wait()
            self._reader.join()
            self.child.stdout.close()
            with suppress(OSError):
                self.child.stdin.close()


class Session:
    """A light session; it begins in a turn.

    Attributes:
        transcript: Its lines; :meth:`save` writes those that were added.
    """

    def __init__(self, node: Node, folder: Path, agent: str, process: AgentProcess, session: str = "") -> None:
        self.node, self.folder, self.agent, self.process = node, folder, agent, process
        self.pid = process.child.pid
        self._begin(session, "resume" if session else "startup")

    def _begin(self, session: str, source: str) -> None:
        kind = Claude if self.agent == "claude" else Codex
        self.transcript: Any = kind(session or str(uuid.uuid4()), str(self.folder), at_ms=int(time.time() * 1000))
        self.id: str = self.transcript.session
        self.path: Path = self.transcript.path(self.node.user / f".{self.agent}")
        self.path.parent.mkdir(parents=True, exist_ok=True)
        self.save()
        if self.agent == "claude":
            note = self.node.user / ".claude/sessions" / f"{self.pid}.json"
            note.parent.mkdir(exist_ok=True)
            note.write_text(
                json.dumps(
                    process_note(
                        self.pid, self.id, start_of(self.pid), cwd=str(self.folder), startedAt=int(time.time() * 1000)
                    )
                )
            )
        else:
            self.process.order("keep_open", str(self.path)).result(NEAR_S)
        self.started = self.hook("SessionStart", source=source)
        self.prompt()

    def save(self) -> None:
        """Append the new lines of the transcript to its file, with the present time."""
        rows = [json.loads(line) for line in self.transcript.lines]
        now = time.time()
        stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(now)) + f".{int(now % 1 * 1000):03d}Z"
        with self.path.open("a") as file:
            file.writelines(
                json.dumps(row | ({"timestamp": stamp} if "timestamp" in row else {}), separators=(",", ":")) + "\n"
                for row in rows
            )
        self.transcript.lines.clear()

    def begin(self, argv: list[str], *, stdin: str = "", cwd: Path | None = None, **environ: str) -> Future[list[Any]]:
        """Start any program as a command of the agent; its result is exit code, output and errors."""
        marks = (
            {"CLAUDECODE": "1", "CLAUDE_CODE_ENTRYPOINT": "cli"}
            if self.agent == "claude"
            else {"CODEX_THREAD_ID": self.id}
        )
        return self.process.order("run", argv, stdin, marks | environ, str(cwd or self.folder))

    def begin_hook(self, event: str, **fields: object) -> Future[list[Any]]:
        """Start the hook program for an event, such as ``Idle``, which waits."""
        given = {
            "session_id": self.id,
            "cwd": str(self.folder),
            "transcript_path": str(self.path),
            "hook_event_name": event,
            **fields,
        }
        return self.begin(hook_argv(home_of(self.node), self.agent, event), stdin=json.dumps(given))

    def hook(self, event: str, **fields: object) -> dict[str, Any]:
        """Run the hook program for an event, and return its reply."""
        code, out, err = self.begin_hook(event, **fields).result(NEAR_S)
        assert code == 0, err
        return dict(json.loads(out)) if out.strip() else {}

    def prompt(self, text: str = "go on") -> dict[str, Any]:
        """Begin a turn with a person's prompt."""
        (self.transcript.prompt if self.agent == "claude" else self.transcript.start)(text)
        self.save()
        return self.hook("UserPromptSubmit", prompt=text)

    def stop(self) -> dict[str, Any]:
        """End the turn."""
        self.transcript.reply()
        self.transcript.ended()
        self.save()
        return self.hook("Stop")

    def clear(self) -> None:
        """Begin a new conversation in the same process, as ``/clear`` does."""
        self.hook("SessionEnd", reason="clear")
        self._begin("", "clear")

    def kill(self) -> None:
        """End the process without a word."""
        self.process.kill()

    def run(self, *words: str, code: int | None = 0, stdin: str = "", cwd: Path | None = None, **environ: str) -> Ran:
        """Run a command of ``hivemesh`` from the agent's shell; its exit code must be ``code`` unless that is None."""
        ran = Ran(*self.begin(self.node.words(*words), stdin=stdin, cwd=cwd, **environ).result(NEAR_S))
        self.node.network.said.append(ran.err)
        assert "Traceback" not in ran.err, ran.err
        assert code is None or ran.code == code, f"{' '.join(words)}: {ran}"
        return ran

    def ask(self, *words: str, code: int = 0, **more: Any) -> Any:
        """Run a command with ``--json`` and read its one document."""
        return json.loads(self.run("--json", *words, code=code, **more).out)

    def fault(self, *words: str, code: int, **more: Any) -> dict[str, Any]:
        """Run a command that must fail so, and read its error."""
        return dict(self.ask(*words, code=code, **more)["error"])

    def begin_call(self, verb: str, /, **args: object) -> Future[dict[str, Any]]:
        """Send an operation to the control socket from the agent's process; its result is the last line of
        the answer.
        """
        args = {"codex_thread": self.id} | args if self.agent == "codex" else args
        return self.process.order(
            "call", control_address(home_of(self.node)), {"v": VERSION, "verb": verb, "args": args}
        )

    def call(self, verb: str, /, **args: object) -> Any:
        """Call an operation, which is much faster than a command, and return its result."""
        answer = self.begin_call(verb, **args).result(NEAR_S)
        assert "error" not in answer, answer
        return answer["result"]

    def refused(self, verb: str, /, **args: object) -> dict[str, Any]:
        """Call an operation that must fail, and return its error."""
        return dict(self.begin_call(verb, **args).result(NEAR_S)["error"])

    def tool(self, name: str, /, **args: object) -> Any:
        """Call a tool of a real ``hivemesh mcp``; returns its JSON, or ``{"error": text}``."""
        meta = {"_meta": {"threadId": self.id}} if self.agent == "codex" else {}
        hello = {
            "protocolVersion": "2025-06-18",
            "capabilities": {},
            "clientInfo": {"name": self.agent, "version": "1"},
        }
        lines = (
            {"id": 0, "method": "initialize", "params": hello},
            {"method": "notifications/initialized"},
            {"id": "call", "method": "tools/call", "params": {"name": name, "arguments": args, **meta}},
        )
        stdin = "\n".join(json.dumps({"jsonrpc": "2.0", **line}) for line in lines)
        _, out, err = self.process.order(
            "run", self.node.words("mcp"), stdin, {}, str(self.folder), '"id":"call"'
        ).result(2 * NEAR_S)
        assert out, err
        result = json.loads(out)["result"]
        text = result["content"][0]["text"]
        return {"error": text} if result.get("isError") else json.loads(text)


class Fleet:
    """Running machines of one person that see each other.

    Attributes:
        agents: The real agents of each machine, by its name.
    """

    def __init__(self, network: Network, stack: ExitStack) -> None:
        self.network = network
        self.nodes: list[Node] = []
        self.agents: dict[str, Agents] = {}
        self._stack = stack
        self._sessions: list[Session] = []

    def session(self, node: Node, folder: Path, *, role: str = "", resume: str = "") -> Session:
        """Start a light Claude Code, and wait until all running machines know it."""
        session = Session(node, folder, "claude", self._process(node, "claude", folder), resume)
        self._sessions.append(session)
        if role:
            session.call("mail.role.bind", role=role)
        self.wait_known(session, role)
        return session

    def codex(self, node: Node, *folders: Path) -> list[Session]:
        """Start light sessions of Codex in one server, as an editor does."""
        process = self._process(node, "codex", node.user, "app-server")
        sessions = [Session(node, folder, "codex", process) for folder in folders]
        self._sessions += sessions
        for session in sessions:
            self.wait_known(session)
        return sessions

    def end_sessions(self) -> None:
        """End the light sessions that still run, each after its turn, so that the inbox gets no item about it."""
        running = [session for session in self._sessions if session.process.child.returncode is None]
        self._sessions = []
        for session in running:
            session.stop()
            session.hook("SessionEnd", reason="other")
        for session in running:  # Those of Codex share a process.
            session.kill()

    def settle(self) -> None:
        """Wait until all running nodes have caught up."""
        settle(self.nodes)

    def wait_known(self, session: Session, role: str = "") -> None:
        """Wait until all running machines list a session as running on its machine, with a role if one is given."""

        def is_known(node: Node) -> bool:
            rows = (
                row
                for row in operate(node, "fleet", own=True, without_git=True)
                if (row["session"], row["name"]) == (session.id, session.node.name)
            )
            return any(
                row["status"] not in ("ended", "unknown") and (not role or row.get("role") == role.partition("@")[0])
                for row in rows
            )

        for node in self.nodes:
            if node.process is not None and node.process.poll() is None:
                until(f"{node.name} knows the session", lambda node=node: is_known(node))

    def _process(self, node: Node, agent: str, folder: Path, *words: str) -> AgentProcess:
        process = AgentProcess(node, agent, folder, *words)
        self._stack.callback(process.kill)
        return process


def machines(usual: int) -> tuple[str, ...]:
    """Name the machines of a test that holds on two and on three; ``HIVEMESH_TEST_NODES`` chooses the size."""
    return MACHINES[: int(os.environ.get("HIVEMESH_TEST_NODES") or usual)]


@contextmanager
def open_fleet(
    folder: Path,
    *names: str,
    real: bool = False,
    options: tuple[str, ...] = ("--runs", "mine"),
    settings: str = "",
    kind: type[Network] = Network,
) -> Iterator[Fleet]:
    """Start machines of one person.

    Args:
        folder: For their homes.
        names: Of the machines.
        real: Each gets the real agents, with the plugins of ``init`` and trusted hooks.
        options: Of ``up``.
        settings: Put before the usual settings of each.
        kind: Of the network.
    """
    with open_terminal_network(folder, kind) as network, ExitStack() as stack:
        fleet = Fleet(network, stack)
        for name in names:
            node = network.node(name)
            node.settings = settings + node.settings
            node.environ = {
                key: value for key, value in node.environ.items() if key not in ("CLAUDE_CONFIG_DIR", "CODEX_HOME")
            }
            for made in (".claude/projects", ".codex/sessions"):
                (node.user / made).mkdir(parents=True)
            if real:
                fleet.agents[name] = stack.enter_context(open_agents(node))
            fleet.nodes.append(node.up(*options, wait=False))
        first = fleet.nodes[0]
        for node in fleet.nodes:
            node.facts = node.first_line()
        for node in fleet.nodes[1:]:
            node.ask("join", first.ask("invite", "--trust")["link"])
        for node in fleet.nodes:
            until(
                f"{node.name} sees the others",
                lambda node=node: node.sees(*(other for other in fleet.nodes if other is not node)),
            )
            if real:
                node.run("init", "--yes")
                fleet.agents[node.name].trust_hooks()
        fleet.settle()
        yield fleet
