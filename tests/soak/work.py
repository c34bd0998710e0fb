"""The work of a soak. Each function does one piece on a machine with the help of another, and checks its outcome."""

from __future__ import annotations

import json
import random
import select
import shlex
import subprocess
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from node.base.home.paths import find_home
from node.base.system.late_keys import steady_ms
from node.cli.client import call
from node.hooks.command import hook_argv
from tests.soak.fleet import PATIENCE_S, Machine
from tests.support.fakes.transcripts import Claude, claude_usage, process_note, start_of

TURNS = 2
_COMMANDS = ("pytest -q tests/test_cart.py", "npm run build", "make lint", "cargo test --lib", "git status --short")


@dataclass(frozen=True, slots=True)
class Turn:
    """One piece of work.

    Attributes:
        here: The machine that it is about.
        there: Another one.
        count: Adds to a line of the report.
    """

    here: Machine
    there: Machine
    chance: random.Random
    count: Callable[[str], None]
    is_first_round: bool


def ask(machine: Machine, verb: str, data: bytes | None = None, /, **args: object) -> Any:
    """Call an operation over the control socket."""
    return call(find_home(str(machine.node.home), {}), verb, args, timeout_s=PATIENCE_S, data=data)


def wait_for(what: str, find: Callable[[], Any]) -> Any:
    """Wait for a condition, and look rarely, since looking is work for the nodes too."""
    end_s = time.monotonic() + PATIENCE_S
    while True:
        time.sleep(0.5)
        if found := find():
            return found
        assert time.monotonic() < end_s, f"not within {PATIENCE_S:.0f} s: {what}"


class _Agent:
    """A shell named ``claude`` that leaves the files of Claude Code and runs the real hook as its child."""

    def __init__(self, turn: Turn, process: subprocess.Popen[str]) -> None:
        self.turn, self.process, self.id = turn, process, str(uuid.uuid4())
        self.folder = turn.here.node.user / ".claude"
        self.transcript = Claude(self.id, str(turn.here.project))
        self.note = self.folder / "sessions" / f"{process.pid}.json"
        note = process_note(
            process.pid, self.id, start_of(process.pid), cwd=str(turn.here.project), startedAt=int(time.time() * 1000)
        )
        self.note.write_text(json.dumps(note))

    def write(self, add: Callable[[Claude], Any]) -> Any:
        """Append rows to the transcript."""
        self.transcript.at_ms = int(time.time() * 1000) - 2000
        found, path = add(self.transcript), self.transcript.path(self.folder)
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a") as file:
            file.write(self.transcript.text)
        self.transcript.lines.clear()
        return found

    def start_hook(self, event: str, **fields: object) -> None:
        assert self.process.stdin is not None
        fields |= {
            "session_id": self.id,
            "cwd": self.transcript.cwd,
            "hook_event_name": event,
            "transcript_path": str(self.transcript.path(self.folder)),
        }
        hook = shlex.join(hook_argv(find_home(str(self.turn.here.node.home), {}), "claude", event))
        self.process.stdin.write(f"{hook} <<'END'\n{json.dumps(fields)}\nEND\necho; echo exit $?\n")
        self.process.stdin.flush()
        self.turn.count("hooks")

    def hook_output(self) -> str:
        assert self.process.stdout is not None
        return "".join(iter(lambda: self.process.stdout.readline().removeprefix("exit 0\n"), ""))

    def hook(self, event: str, **fields: object) -> None:
        self.start_hook(event, **fields)
        self.hook_output()

    def prompt(self, tool: dict[str, object]) -> bool:
        """Ask for permission, and answer on the other machine; returns True for a yes."""
        there, word = self.turn.there, self.turn.chance.choice(("allow", "allow", "deny"))
        self.start_hook("PermissionRequest", **tool)

        def answerable() -> list[Any]:
            return [one for one in ask(there, "inbox") if one["session"] == self.id and one["can_answer"]]

        def is_over() -> bool:
            return bool(select.select([self.process.stdout], [], [], 0)[0])

        items = wait_for("the prompt is in the inbox", lambda: is_over() or answerable())
        if items is True:
            assert "behavior" not in self.hook_output(), "the hook answered by itself"
            self.turn.count("prompts whose hook gave up on a busy machine")
            return False
        ask(there, "inbox.answer", id=items[0]["id"], digest=items[0]["digest"], answer=word)
        assert f'"{word}"' in self.hook_output(), "the hook did not get the answer"
        self.turn.count("prompts answered on another machine")
        return word == "allow"

    def take_turn(self, *, asks: bool) -> None:
        chance, arguments = self.turn.chance, {"command": self.turn.chance.choice(_COMMANDS)}
        usage = claude_usage(chance.randrange(5000), chance.randrange(2000), 30_000)
        self.write(lambda rows: rows.prompt(f"please look at case {chance.random()}"))
        self.hook("UserPromptSubmit", prompt="please look at it")
        call_id = self.write(lambda rows: rows.call("Bash", arguments, usage=usage))
        tool = {"tool_name": "Bash", "tool_input": arguments, "tool_use_id": call_id}
        self.hook("PreToolUse", **tool)
        if not asks or self.prompt(tool):
            self.write(lambda rows: rows.result(call_id, "passed\n" * 100))
            self.hook("PostToolUse", **tool)
        else:
            self.write(lambda rows: rows.denied(call_id))
        self.write(lambda rows: (rows.reply(usage=usage), rows.ended()))
        self.hook("Stop")
        time.sleep(1)


def session(turn: Turn) -> None:
    """A session with a prompt; one in five dies without a word."""
    user, pipe = turn.here.node.user, subprocess.PIPE
    environ = {"HOME": str(user), "CLAUDE_CODE_ENTRYPOINT": "cli"}
    with subprocess.Popen(
        [user / "claude"], cwd=turn.here.project, env=environ, stdin=pipe, stdout=pipe, text=True
    ) as process:
        try:
            agent = _Agent(turn, process)
            agent.hook("SessionStart", source="startup")
            for number in range(TURNS):
                agent.take_turn(asks=not number)
            wait_for(
                "the other machine lists the session",
                lambda: any(row["session"] == agent.id for row in ask(turn.there, "fleet", all=True)),
            )
            ask(turn.there, "session.show", session=agent.id)
            if turn.chance.random() < 0.8:
                agent.hook("SessionEnd", reason="exit")
                agent.note.unlink()
        finally:
            process.kill()
    turn.count("sessions")


def task(turn: Turn) -> None:
    """A command on the other machine, with a changed tree and a result; one in five is cancelled."""
    (turn.here.project / "a.txt").write_text(f"{turn.chance.random()}\n")
    # A task that is cancelled during a cut never runs, and its machine would start the fork server after the warm-up.
    cancel = not turn.is_first_round and turn.chance.random() < 0.2
    argv = ["sh", "-c", "seq 5000; date > out.txt; sleep " + ("600" if cancel else "2")]
    begun = ask(
        turn.here, "run", node=turn.there.node.name, argv=argv, cwd=str(turn.here.project), tree=True, detach=True
    )
    if cancel:
        time.sleep(3)
        ask(turn.here, "cancel", task=begun["task"])
    ask(turn.here, "wait", task=begun["task"])
    ended = ask(turn.here, "task", task=begun["task"])
    assert ended["state"] == ("cancelled" if cancel else "done"), ended
    ask(turn.here, "logs", task=begun["task"])
    turn.count(f"tasks {ended['state']}")


def terminal(turn: Turn) -> None:
    """A shell on the other machine: opened, typed into, looked at, ended and removed."""
    id_ = ask(turn.here, "terminal.new", node=turn.there.node.name, agent="shell")["terminal"]
    try:
        ask(turn.here, "terminal.type", b"echo $((6 * 7))-ok", terminal=id_, enter=True, started_ms=steady_ms())
        wait_for(
            "the shell answers",
            lambda: "42-ok" in str(ask(turn.here, "terminal.screen", terminal=id_, history=0)["lines"]),
        )
    finally:
        ask(turn.there, "terminal.kill", terminal=id_)
        ask(turn.there, "terminal.remove", terminal=id_, force=True)
    turn.count("terminals")


def look(turn: Turn) -> None:
    """The commands that only read; that of insights opens the databases once more, and SQLite keeps those descriptors
    to use them again.
    """
    for verb in ("status", "peers", "fleet", "tasks", "inbox", "spend", "fleet.report", "rule.suggest"):
        ask(turn.here, verb)
        turn.count("reading commands")


def cut(turn: Turn) -> None:
    """Cut the links that two machines have accepted, at once or by silence, for 12 s. That leaves the two
    only a relay.
    """
    state = turn.chance.choice(("reset", "silent"))
    try:
        turn.here.proxy.state = turn.there.proxy.state = state
        time.sleep(12)
    finally:
        turn.here.proxy.state = turn.there.proxy.state = "open"
    turn.count(f"cuts ({state})")
