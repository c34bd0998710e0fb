"""A fleet for the tests of jobs: one to three nodes with sandboxes, a repository, and agents that follow a script.

    with open_job_fleet(tmp_path, nodes=2) as fleet:  # real=True: Claude Code and Codex, with the same scripts
        fleet.on(WRITER, "## Your step: auth").play("WRITE a.txt wrong", "WRITE a.txt right")  # first turn, later ones
        fleet.on(REVIEWER, "step auth:").play(verdict("changes", "no test"), verdict("approve"))
        fleet.on(PLANNER).play(letter("plan.toml", PLAN))
        job = fleet.run(TASK_FILE)                          # or fleet.home.run("job", ..., cwd=fleet.shop)
        assert [one.effort for one in fleet.prompts(WRITER)] == ["", "high"]

A rule holds for a turn if each of its texts is in some prompt of that conversation; the newest such rule wins. Without
one, the lines of the prompt itself are played, and a reviewer or verifier approves. One step a line:

    DO command            the shell runs it, behind the task's gate; its output goes to ``Prompt.results``
    WRITE path text       writes a line into a file of the tree; ``\\n`` in the text is a line break
    LETTER name text      the same in the task's home
    COMMIT message        commits everything
    HOLD name             waits for ``fleet.release(name)``; ``fleet.holding`` has the names reached
    SAY text              the last words (else ``done``)
    COST 0.60             the turn's cost as Claude Code states it (else 0.01); only the light agent
    CONTEXT 85            percent of the context that is used; only the light agent
    QUOTA 91              percent of the 5-hour quota; at 100 the turn fails; only the light agent
    FAIL text             the agent ends with an error; only the light agent

Tasks run in sandboxes, so they cannot write outside: count runs by ``fleet.tasks()``, or let a command ask the stand-in
with ``fleet.first_time(name)``. With ``sandbox=False`` they can, but then each job's planner and reviewers need an
approval.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import sys
import threading
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from io import BytesIO
from pathlib import Path
from typing import Any

import pytest

from mesh.base.db import Database
from node.base.home.paths import find_home
from node.cli.client import call
from node.tasks.launcher.executor_handle import has_executor
from node.tasks.launcher.kill import kill_processes
from node.tasks.state.store import SCHEMA, TaskStore
from node.tasks.state.task import WORKED, folder_name
from tests.effort import soak_only
from tests.process.nodes import Network, Node, git, open_network, repository, until
from tests.support.fakes import scripted_agent
from tests.support.fakes.agents import PLACES, needs
from tests.support.fakes.models import Models, _Talk, _text

WRITER, REVIEWER, VERIFIER, PLANNER = (
    "You carry out one step",
    "You review one step",
    "You verify the result",
    "You plan a job",
)
NAMES = ("laptop", "mini", "tower")
KINDS = ["light", *soak_only(pytest.param("real", marks=needs("claude", "codex")))]
"""Parameters of a test or fixture whose subject is the job, so only ``--soak`` repeats it with real agents; see
:func:`of_kind`.
"""
_STEP = re.compile(r"^(DO|WRITE|LETTER|COMMIT|HOLD|SAY|COST|CONTEXT|QUOTA|FAIL|TOOL|MCP) (.*)$", re.M)
_MARK = "\n\n$HOME is "


def letter(name: str, content: object) -> str:
    """Write the step that leaves a letter: a text, or a value as JSON."""
    text = content if isinstance(content, str) else json.dumps(content)
    return f"LETTER {name} " + text.replace("\\", "\\\\").replace("\n", "\\n")


def verdict(word: str, *findings: str, about: str = "code") -> str:
    """Write the step that leaves a verdict, with important findings."""
    return letter(
        "verdict.json",
        {"verdict": word, "findings": [{"weight": "important", "about": about, "text": text} for text in findings]},
    )


def done(summary: str = "done", **fields: str) -> str:
    """Write the step that leaves a writer's letter."""
    return letter("done.json", {"summary": summary, **fields})


@dataclass
class Prompt:
    """One turn that an agent began; ``texts`` are all prompts of its conversation, this one last."""

    agent: str
    model: str
    effort: str
    conversation: str
    texts: list[str]
    steps: list[tuple[str, str]] = field(default_factory=list)
    results: list[str] = field(default_factory=list)

    @property
    def text(self) -> str:
        return self.texts[-1]

    @property
    def is_continued(self) -> bool:
        return len(self.texts) > 1

    def has(self, needles: Sequence[str]) -> bool:
        return all(any(needle in text for text in self.texts) for needle in needles)


@dataclass
class Rule:
    needles: tuple[str, ...]
    scripts: list[str] = field(default_factory=list)

    def play(self, *scripts: str) -> None:
        """Give the script of each turn; the last one repeats."""
        self.scripts = list(scripts)


def _translated(word: str, text: str) -> tuple[str, str]:
    name, _, content = text.partition(" ")
    if word == "WRITE":
        return (
            "DO",
            f"mkdir -p {shlex.quote(os.path.dirname(name) or '.')} && printf '%b\\n' {shlex.quote(content)} > "
            f"{shlex.quote(name)}",
        )
    if word == "LETTER":
        return "DO", f"printf '%b\\n' {shlex.quote(content)} > \"$HOME/{name}\""
    if word == "COMMIT":
        return (
            "DO",
            "git add -A && git -c user.name=Agent -c user.email=agent@example.invalid commit -q -m "
            f"{shlex.quote(text)}",
        )
    return word, text


class JobModels(Models):
    """The stand-in, which also chooses the script of each turn and logs it."""

    def __init__(self) -> None:
        super().__init__()
        self.RequestHandlerClass = _JobTalk
        self.rules: list[Rule] = []
        self.turns: list[Prompt] = []
        self.counts = Counter[str]()
        self.lock = threading.Lock()

    def turn(self, new: Prompt, *, is_new: bool = False) -> Prompt:
        """Find a turn, or begin it."""
        with self.lock:
            known = [one for one in self.turns if (one.conversation, one.texts) == (new.conversation, new.texts)]
            if known and not is_new:
                return known[-1]
            rule = next((rule for rule in reversed(self.rules) if rule.scripts and new.has(rule.needles)), None)
            script = verdict("approve") if new.has([REVIEWER]) or new.has([VERIFIER]) else ""
            if rule is not None:
                script = rule.scripts.pop(0) if len(rule.scripts) > 1 else rule.scripts[0]
            elif _STEP.search(new.text) and not new.has([REVIEWER]):
                script = new.text
            new.steps = [_translated(*step) for step in _STEP.findall(script)]
            self.turns.append(new)
            return new


class _JobTalk(_Talk):
    server: JobModels

    def do_GET(self) -> None:
        if not self.path.startswith("/count/"):
            super().do_GET()
            return
        with self.server.lock:
            self.server.counts[name := self.path.removeprefix("/count/")] += 1
            count = self.server.counts[name]
        self._answer(count)

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers.get("content-length") or 0)) or b"{}")
        if "scripted" in body:
            self._answer_light(body)
            return
        self._script_real(body)
        data, stream = json.dumps(body).encode(), self.rfile
        self.headers.replace_header("content-length", str(len(data)))
        self.rfile = BytesIO(data)
        try:
            super().do_POST()
        finally:
            self.rfile = stream

    def _answer_light(self, body: dict[str, Any]) -> None:
        new = Prompt(
            body.get("agent", ""), body["model"], body.get("effort", ""), body["conversation"], body["prompts"]
        )
        turn = self.server.turn(new, is_new=body["scripted"] == "steps")
        if body["scripted"] == "hold":
            self.server.hold(body["text"])
        elif body["scripted"] == "result":
            turn.results.append(body["text"])
        self._answer({"steps": turn.steps, "model": body["model"], "usage": {"input_tokens": 1, "output_tokens": 1}})

    def _script_real(self, body: dict[str, Any]) -> None:
        """Put the steps of its turn in the place of a real agent's newest prompt."""
        is_claude = "messages" in body
        items = body.get("messages") or body.get("input") or []
        prompts = [
            (at, text)
            for at, item in enumerate(items)
            if item.get("role") == "user" and _MARK in (text := _text(item.get("content")))
        ]
        if not prompts or not (body.get("tools") or any(item.get("tools") for item in items)):
            return
        conversation = str(self.headers.get("x-claude-code-session-id") or body.get("prompt_cache_key"))
        effort = (body.get("output_config" if is_claude else "reasoning") or {}).get("effort", "")
        turn = self.server.turn(
            Prompt(
                "claude" if is_claude else "codex", body["model"], effort, conversation, [text for _, text in prompts]
            )
        )
        later = items[prompts[-1][0] :]
        parts = [
            part
            for item in later
            for part in (item, *(item["content"] if isinstance(item.get("content"), list) else ()))
        ]
        turn.results = [
            _text(part.get("output") or part.get("content"))
            for part in parts
            if part.get("type", "").endswith(("tool_result", "_output"))
        ]
        later[0]["content"] = "\n".join(f"{word} {text}" for word, text in (*turn.steps, ("SAY", "done")))


@dataclass
class Fleet:
    """Machines of one person; jobs start on ``home``, in the repository ``shop``, which has one commit with
    ``a.txt``.
    """

    network: Network
    nodes: list[Node]
    models: JobModels
    shop: Path

    @property
    def home(self) -> Node:
        return self.nodes[0]

    @property
    def holding(self) -> set[str]:
        return self.models.holding

    def release(self, name: str) -> None:
        self.models.release(name)

    def on(self, *needles: str) -> Rule:
        """Add a rule for the conversations that contain all these texts."""
        self.models.rules.append(Rule(needles))
        return self.models.rules[-1]

    def prompts(self, *needles: str) -> list[Prompt]:
        """List the turns, oldest first, of the conversations that contain all these texts."""
        return [turn for turn in list(self.models.turns) if turn.has(needles)]

    def forget(self) -> None:
        """Forget the rules and turns of earlier tests."""
        self.models.rules.clear()
        self.models.turns.clear()

    def first_time(self, name: str) -> str:
        """Write a shell command that succeeds only the first time it runs, on any machine; ``models.counts`` counts its
        runs.
        """
        return f'test "$(curl -s http://{self.models.address}/count/{name})" = 1'

    def repository(self, name: str, files: dict[str, str] | None = None) -> Path:
        """Make another repository at home, and commit some files; those that start with ``#!`` can be run."""
        top = repository(self.home, name)
        for path, text in (files or {}).items():
            (top / path).parent.mkdir(parents=True, exist_ok=True)
            (top / path).write_text(text)
            (top / path).chmod(0o755 if text.startswith("#!") else 0o644)
        git(self.home, top, "add", "-A")
        git(self.home, top, "commit", "-q", "--allow-empty", "-m", name)
        return top

    def start(self, plan: str, *options: str, cwd: Path | None = None) -> str:
        """Start a task file, which is kept outside the repository; returns the job's id."""
        path = self.home.user / f"plan-{os.urandom(4).hex()}.{'json' if plan.lstrip().startswith('{') else 'toml'}"
        path.write_text(plan)
        return str(
            self.home.ask("job", "start", "--file", str(path), "--detach", *options, cwd=cwd or self.shop)["job"]
        )

    def show(self, job: str) -> dict[str, Any]:
        return dict(self.call("job.show", job=job))

    def wait(self, job: str, *states: str, time_s: float = 180) -> dict[str, Any]:
        """Wait for one of some states of a job; by default until it has ended or has an item in the inbox."""

        def look() -> dict[str, Any] | None:
            shown = self.show(job)
            is_over = shown["state"] in ("ready", "accepted", "discarded", "failed", "cancelled")
            assert not states or not is_over or shown["state"] in states, json.dumps(shown, indent=1)
            return shown if (shown["state"] in states if states else is_over or shown["inbox"]) else None

        return dict(until(f"job {job} is {' or '.join(states) or 'at rest'}", look, time_s))

    def run(self, plan: str, *options: str, cwd: Path | None = None) -> dict[str, Any]:
        """Start a task file and wait as :meth:`wait` does."""
        return self.wait(self.start(plan, *options, cwd=cwd))

    def tasks(self, job: str) -> list[dict[str, Any]]:
        """List the tasks of a job, oldest first."""
        return [task for task in reversed(self.home.ask("task", "list")) if task["job"] == job]

    def call(self, operation: str, node: Node | None = None, **arguments: object) -> Any:
        """Ask a node over its socket, without a process."""
        return call(find_home(str((node or self.home).home), {}), operation, arguments, timeout_s=60)


def with_agents(
    environ: dict[str, str], folder: Path, models: Models, agents: Sequence[str], *, real: bool
) -> dict[str, str]:
    """Return a machine's environment with some agents and keys for the stand-in; light ones are installed
    in a folder.
    """
    folder.mkdir(parents=True)
    if not real:
        (folder / "python3").symlink_to(os.path.realpath(sys.executable))
        for agent in agents:
            shutil.copy(scripted_agent.__file__, folder / agent)
            (folder / agent).chmod(0o755)
    environ = {
        key: value
        for key, value in environ.items()
        if not key.startswith(("ANTHROPIC_", "OPENAI_", "CLAUDE", "CODEX_"))
    }
    environ["PATH"] = PLACES if real else f"{folder}:{os.environ['PATH']}"
    if "claude" in agents:
        environ |= {"ANTHROPIC_BASE_URL": f"http://{models.address}", "ANTHROPIC_API_KEY": "key-of-the-fleet-1"}
    if "codex" in agents:
        environ |= {"OPENAI_BASE_URL": f"http://{models.address}/v1", "OPENAI_API_KEY": "key-of-the-fleet-2"}
    return environ


@contextmanager
def job_models() -> Iterator[JobModels]:
    """Serve the stand-in during a block."""
    models = JobModels()
    thread = threading.Thread(target=models.serve_forever, args=(0.02,))
    thread.start()
    try:
        yield models
    finally:
        models.shutdown()
        thread.join()
        models.server_close()


@contextmanager
def open_job_fleet(
    folder: Path,
    nodes: int = 1,
    *,
    agents: Sequence[str] = ("claude", "codex"),
    real: bool = False,
    sandbox: bool = True,
    slots: int = 2,
    runs: str = "mine",
    settings: str = "",
    api: bool = False,
) -> Iterator[Fleet]:
    """Start a fleet; ``settings`` are further lines of each ``config.toml``, with dotted keys. With ``api`` its home
    serves the page.
    """
    with job_models() as models, open_network(folder) as network:
        machines = [network.node(name) for name in NAMES[:nodes]]
        try:
            for node in machines:
                tasks = (
                    f'tasks.slots = {slots}\ntasks.network_allow = ["{models.address}"]\n'
                    + 'tasks.sandbox = "off"\n' * (not sandbox)
                )
                node.settings = f'runs = "{runs}"\n{tasks}{settings}\n'
                node.environ = with_agents(node.environ, node.user / "bin", models, agents, real=real)
                node.up(*("--api", "127.0.0.1:0") * (api and node is machines[0]), wait=False)
            for node in machines:
                node.facts = node.first_line()
            for node in machines[1:]:
                network.pair(machines[0], node)
            # A home that restarts gets a new port, so it must have heard the others' addresses by then.
            until("the home knows all addresses", lambda: all(peer["addresses"] for peer in machines[0].peers()))
            yield Fleet(network, machines, models, repository(machines[0]))
        finally:
            network.close()
            for node in machines:
                kill_tasks(node.home)


def of_kind(kind: str, nodes: int) -> dict[str, Any]:
    """Return the arguments of :func:`open_job_fleet` for light agents on some nodes, or for the real ones on three."""
    return {"nodes": len(NAMES), "real": True} if kind == "real" else {"nodes": nodes}


def kill_tasks(home: Path) -> None:
    """Kill what the tasks of a stopped machine still run, since executors outlive a node."""
    live = [folder for folder in (home / "tasks").glob("*") if has_executor(folder)]
    if live:
        with closing(Database(home / "tasks.db", SCHEMA)) as database:
            for task in TaskStore(database).live(WORKED):
                if (folder := home / "tasks" / folder_name(task.key)) in live:
                    kill_processes(folder, task.text_id)
