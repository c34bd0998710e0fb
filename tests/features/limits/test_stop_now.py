"""``stop --now`` from another machine, and a message that ends a stop. Light agents run real commands."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import Future
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import trio

from mesh.base.errors import MeshError
from node.base.operations.caller import ProcessKey
from node.base.system.processes import parents, start_time
from node.cli import console as console_module
from node.cli.commands.say import command as say_command
from node.cli.shared.sessions.fleet_table import on_screen, status_of
from node.limits.hold.stop import stop_all
from node.sessions.processes import family
from node.sessions.processes.family import ProcessFamily
from tests.features.cli import test_names
from tests.features.cli.test_names import AGENT, is_paused, row_of
from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet, Session, operate
from tests.process.leftovers import SharedFleet
from tests.process.nodes import NEAR_S, Node, repository, until
from tests.support.fakes.windows import open_window


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    """Laptop may control the sessions of mini, and not the other way round."""
    with open_fleet(tmp_path_factory.mktemp("now")) as opened:
        opened.nodes[1].run("config", "add", "sessions.answer_from", "laptop")
        yield opened


@pytest.fixture(autouse=True)
def shared_fleet(fleet: Fleet) -> SharedFleet:
    return SharedFleet(fleet.nodes, fleet.end_sessions)


@pytest.fixture
def folder(fleet: Fleet, request: pytest.FixtureRequest) -> Iterator[Path]:
    """A repository with ``loop.sh NAME``, which writes its process id to NAME and runs until the test ends."""
    shop = repository(fleet.nodes[1], request.node.name[-20:].strip("_"))
    (shop / "loop.sh").write_text('echo $$ > "$1.new"; mv "$1.new" "$1"; while [ -e loop.sh ]; do sleep 0.1; done\n')
    yield shop
    (shop / "loop.sh").unlink()


def end(seen_at: Node, session: Session) -> None:
    """End a session after its turn. Else the inbox says that it died, some seconds later."""
    session.stop()
    test_names.end(seen_at, session)


def is_alive(folder: Path, name: str) -> bool:
    try:
        stat = Path("/proc", (folder / name).read_text().strip(), "stat").read_text()
    except OSError:
        return False
    return stat.rpartition(") ")[2][0] != "Z"


def start(session: Session, name: str, line: str = "", **environ: str) -> Future[list[Any]]:
    """Start a child of the agent in a session of its own, as agents start commands and hooks."""
    child = session.begin(["setsid", "sh", "-c", line or f"sh loop.sh {name}; true"], **environ)
    until(f"{name} runs", lambda: is_alive(session.folder, name))
    return child


def call(session: Session, name: str, command: str = "") -> Future[list[Any]]:
    """Make a call of the shell that does not end."""
    command = command or f"sh loop.sh {name}"
    session.hook("PreToolUse", tool_name="Bash", tool_input={"command": command}, tool_use_id=name)
    return start(session, name, f"{command} && pwd -P >/dev/null")


def wait_doing(fleet: Fleet, session: Session, name: str) -> None:
    def is_listed() -> bool:
        rows = (row for node in fleet.nodes for row in operate(node, "fleet") if row["session"] == session.id)
        return [name in (row["doing"] or "") for row in rows] == [True, True]

    until("both machines list the call", is_listed)


def test_all_commands_end_with_all_that_they_started_and_no_hook(fleet: Fleet, folder: Path) -> None:
    laptop, mini = fleet.nodes
    session = fleet.session(mini, folder)
    call(session, "server")
    session.hook("PostToolUse", tool_name="Bash", tool_input={"command": "sh loop.sh server"}, tool_use_id="server")
    command = "(sh loop.sh orphan &); trap '' TERM; sh loop.sh deaf"
    running = call(session, "deaf", command)
    start(session, "hook")
    until("the orphan runs", lambda: is_alive(folder, "orphan"))
    wait_doing(fleet, session, "deaf")

    [paused] = laptop.ask("stop", session.id)
    assert (paused["ended"], paused["running"]) == ([], [command])
    assert is_alive(folder, "deaf")
    until("it is stopping", lambda: row_of(laptop, session).get("stopping"))
    assert status_of(row_of(laptop, session)) == "stopping"
    assert laptop.fault("stop", "--now", session.id, code=5, **AGENT)["reason"] == "agent_caller"

    [stopped] = laptop.ask("stop", "--now", session.id)
    assert [name for name in ("server", "orphan", "deaf", "hook") if is_alive(folder, name)] == ["hook"]
    assert (stopped["ended"], stopped["running"], stopped["background"]) == (["sh loop.sh server", command], [], [])
    assert running.result(NEAR_S)[0] != 0
    assert is_paused(session)
    until("it stands still", lambda: not row_of(laptop, session).get("stopping"))
    end(laptop, session)


def test_codex_keeps_the_commands_of_other_sessions(fleet: Fleet, folder: Path) -> None:
    laptop, mini = fleet.nodes
    [session] = fleet.codex(mini, folder)
    start(session, "earlier")
    session.hook("Stop")
    session.prompt()
    call(session, "own")
    start(session, "foreign", "sh loop.sh foreign own && pwd -P >/dev/null", CODEX_THREAD_ID="another")
    start(session, "mcp", CODEX_THREAD_ID="")
    session.begin(["sh", "loop.sh", "attached"])  # As Copilot CLI starts an MCP server: with the session's id.
    until("it runs", lambda: is_alive(folder, "attached"))
    session.hook("PreToolUse", tool_name="Bash", tool_input={"command": "sh loop.sh hidden"}, tool_use_id="hidden")
    start(session, "hidden", CODEX_THREAD_ID="")  # As on macOS, which can hide the variables of a shell.
    wait_doing(fleet, session, "hidden")
    until("the new turn is read", lambda: operate(mini, "session.show", session=session.id)["turns"] == 2)
    said = laptop.run("stop", "--all", "--now").out
    names = ("earlier", "own", "foreign", "mcp", "attached", "hidden")
    assert [name for name in names if not is_alive(folder, name)] == ["earlier", "own", "hidden"]
    assert "on mini: ended: sh loop.sh own\n" in said
    assert "on mini: ended: sh loop.sh earlier\n" in said
    operate(laptop, "fleet.release", sessions=True)
    end(laptop, session)


def test_the_commands_of_all_turns_of_a_goal_are_running_and_not_those_before_it(fleet: Fleet, folder: Path) -> None:
    laptop, mini = fleet.nodes
    [session] = fleet.codex(mini, folder)
    transcript: Any = session.transcript
    start(session, "server")
    session.stop()
    set_s = int(time.time()) + 2  # Codex states whole seconds.
    until("the goal is later than the server", lambda: time.time() > set_s)
    for name in ("first", "second"):
        transcript.event("thread_goal_updated", goal={"status": "active", "createdAt": set_s})
        transcript.event("task_started", turn_attribution={"turn_trigger": "goal"})
        start(session, name)
        session.stop()
    until("the turns are read", lambda: operate(mini, "session.show", session=session.id)["turns"] == 4)
    [stopped] = laptop.ask("stop", session.id)
    assert stopped["running"] == ["sh loop.sh first", "sh loop.sh second"]
    assert stopped["background"] == ["sh loop.sh server"]
    assert f"released session {session.id[:13]};" in laptop.run("session", "resume", session.id).out
    end(laptop, session)


def test_a_daemon_ends_and_no_process_of_others(fleet: Fleet, folder: Path) -> None:
    laptop, mini = fleet.nodes
    session = fleet.session(mini, folder)
    marks = {"CLAUDE_CODE_SESSION_ID": session.id, "AI_AGENT": "claude-code_agent"}
    start(session, "daemon", "setsid sh loop.sh daemon >/dev/null 2>&1 &", **marks).result(NEAR_S)
    others = marks | {"CLAUDE_CODE_SESSION_ID": "another"}
    start(session, "foreign", "setsid sh loop.sh foreign >/dev/null 2>&1 &", **others).result(NEAR_S)
    # As a tmux server that the session has started, and in which the person has a window.
    server = f'{sys.executable} -c \'import pty; pty.spawn(["sh", "loop.sh", "window"])\''
    start(session, "window", f"setsid {server} </dev/null >/dev/null 2>&1 &", **marks).result(NEAR_S)

    [stopped] = laptop.ask("stop", "--now", session.id)
    assert [name for name in ("daemon", "foreign", "window") if is_alive(folder, name)] == ["foreign", "window"]
    assert stopped["ended"] == ["sh loop.sh daemon"]
    assert len(stopped["background"]) == 1
    end(laptop, session)


def test_a_task_and_a_prompt_end_and_no_task_of_the_person(fleet: Fleet, folder: Path) -> None:
    laptop, mini = fleet.nodes
    session = fleet.session(mini, folder)
    words = ("run", "laptop", "--detach", "--no-tree", "--", "sleep", "600")
    own = json.loads(session.run("--json", *words).out)["task"]
    persons = mini.ask(*words)["task"]
    prompt = session.begin_hook("PermissionRequest", tool_name="Bash", tool_input={"command": "make deploy"})
    until("it asks", lambda: [item for item in operate(mini, "inbox") if item["session"] == session.id])

    [stopped] = laptop.ask("stop", "--now", session.id)
    assert stopped["ended"][0] == "the prompt for make deploy"
    assert '"deny"' in str(prompt.result(NEAR_S))
    until("its task has ended", lambda: operate(mini, "task", task=own)["state"] == "cancelled")
    assert operate(mini, "task", task=persons)["ended_at"] is None
    mini.run("task", "cancel", persons)
    until("the other has ended", lambda: operate(mini, "task", task=persons)["ended_at"])
    operate(laptop, "fleet.release", sessions=True)
    end(laptop, session)


def test_a_command_is_named_although_its_session_exits_with_it(fleet: Fleet, folder: Path) -> None:
    laptop, mini = fleet.nodes
    session = fleet.session(mini, folder)
    call(session, "script")
    wait_doing(fleet, session, "script")

    async def ask(operation: str, args: Mapping[str, object]) -> object:
        reply = operate(laptop, operation, **args)
        if operation == "hold.on":
            end(laptop, session)
        return reply

    outcome = trio.run(lambda: stop_all(ask, now=True))
    assert not is_alive(folder, "script")
    assert outcome.lines() == [
        "0 sessions paused, and no task starts on any of your machines",
        f"session {session.id[:13]} on mini: ended: sh loop.sh script",
        f"session {session.id[:13]} on mini has ended",
    ]
    operate(laptop, "fleet.release", sessions=True)


def test_without_the_right_it_pauses_and_says_so(fleet: Fleet, folder: Path) -> None:
    laptop, mini = fleet.nodes
    session = fleet.session(laptop, folder)
    call(session, "build")
    wait_doing(fleet, session, "build")
    said = mini.run("stop", "--now", session.id)
    assert "still running: Bash sh loop.sh build" in said.out
    assert "machine trust mini" in said.err
    assert is_alive(folder, "build")

    with open_window(laptop.words("stop", session.id), laptop.environ) as window:
        window.wait("background commands?")
        assert is_alive(folder, "build")
        window.press("\n")
        assert window.end() == 0
        assert b"ended: sh loop.sh build" in window.shown
    assert not is_alive(folder, "build")
    assert is_paused(session)
    end(mini, session)


def test_a_scripts_words_are_a_note_unless_it_asks_for_a_prompt(
    fleet: Fleet, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    laptop, mini = fleet.nodes
    session = fleet.session(mini, folder)
    until("laptop lists it", lambda: session.id in str(operate(laptop, "fleet")))
    call = Mock(wraps=console_module.call)
    monkeypatch.setattr(console_module, "call", call)
    monkeypatch.setattr(say_command, "is_typed", lambda: False)
    for options, is_prompt in (((), False), (("--as-prompt",), True)):
        notes = laptop.run("say", session.id, "hello", *options).err
        assert (call.call_args.args[2]["typed"], "add --as-prompt" in notes) == (is_prompt, not is_prompt)
    end(mini, session)


def test_only_a_typed_message_ends_the_stop_and_the_fleets_hold_stays(fleet: Fleet, folder: Path) -> None:
    laptop, mini = fleet.nodes
    session = fleet.session(mini, folder)
    laptop.run("stop", "--all")
    assert is_paused(session)
    assert "paused" in laptop.ask("say", session.id, "from a script")["reason"]
    assert is_paused(session)

    until("laptop lists the pause", lambda: "paused" in row_of(laptop, session)["health"])
    with open_window(laptop.words("say", session.id, "do it differently"), laptop.environ) as window:
        window.wait("Resume it with this message?")
        window.press("\n")
        assert window.end() == 0
    assert not is_paused(session)
    assert "do it differently" in json.dumps(session.hook("Stop"))
    assert operate(laptop, "fleet.holds", brief=True)["held"], "the fleet's hold stays"
    operate(laptop, "fleet.release", sessions=True)


def test_a_message_that_ends_the_stop_ends_no_other_pause(fleet: Fleet, folder: Path) -> None:
    laptop, mini = fleet.nodes
    session = fleet.session(mini, folder)
    laptop.run("mail", "send", session.id, "--kind", "pause")
    until("mail has paused it", lambda: is_paused(session))
    laptop.run("stop", session.id)
    names = {key: row_of(laptop, session)[key] for key in ("node", "agent", "session")}
    assert operate(laptop, "say.session", **names, text="go", resume=True)["resumed"]
    assert is_paused(session)
    operate(laptop, "fleet.release", sessions=True)
    end(laptop, session)


def test_a_child_that_a_command_starts_as_it_ends_is_ended_too(tmp_path: Path) -> None:
    line = "trap 'sleep 0.05; sleep 20 & echo $! > late; exit' TERM; echo ready; sleep 20 & wait"
    with subprocess.Popen(["sh", "-c", line], cwd=tmp_path, stdout=subprocess.PIPE, start_new_session=True) as shell:
        assert shell.stdout is not None
        shell.stdout.readline()
        assert trio.run(ProcessFamily(ProcessKey(shell.pid, start_time(shell.pid))).end)
    assert (tmp_path / "late").exists()
    assert not is_alive(tmp_path, "late")


def test_a_child_that_starts_during_the_last_look_is_ended_too(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    line = "trap 'touch trapped; read go; sleep 20 & echo $! > late; exit' TERM; echo ready; sleep 20 & wait"
    pipe = subprocess.PIPE
    with subprocess.Popen(["sh", "-c", line], cwd=tmp_path, stdin=pipe, stdout=pipe, start_new_session=True) as shell:
        assert shell.stdin is not None
        assert shell.stdout is not None
        shell.stdout.readline()

        def fork_after_the_listing() -> dict[int, int]:
            listed = parents()
            if (tmp_path / "trapped").exists() and not shell.stdin.closed:
                shell.stdin.close()
                os.waitid(os.P_PID, shell.pid, os.WEXITED | os.WNOWAIT)
            return listed

        monkeypatch.setattr(family, "parents", fork_after_the_listing)
        monkeypatch.setattr(family, "TERM_S", 5)
        assert trio.run(ProcessFamily(ProcessKey(shell.pid, start_time(shell.pid))).end)
    assert (tmp_path / "late").exists()
    assert not is_alive(tmp_path, "late")


def test_a_server_of_an_ended_turn_is_ended_by_name_and_with_the_right(fleet: Fleet, folder: Path) -> None:
    laptop, mini = fleet.nodes
    [session] = fleet.codex(laptop, folder)
    # An idle session ends after three seconds unless its server still has the transcript open for writing.
    session.process.order("keep_open", str(session.path), os.O_WRONLY).result(NEAR_S)
    start(session, "server")
    start(session, "database")
    start(session, "foreign", CODEX_THREAD_ID="another")
    session.stop()
    until("its turn has ended", lambda: row_of(laptop, session).get("background"))
    assert "working" in laptop.run("fleet", "--state", "working").out
    assert status_of(on_screen(row_of(laptop, session))) == "your_turn"

    listed = until(
        "the turn's end is read", lambda: operate(mini, "session.background", session=session.id)["commands"]
    )
    pids = {entry["command"]: entry["pid"] for entry in listed}
    assert set(pids) == {"sh loop.sh server", "sh loop.sh database"}
    with pytest.raises(MeshError, match=r"machine trust"):
        operate(mini, "session.background", session=session.id, pid=pids["sh loop.sh database"])
    foreign = os.getsid(int((folder / "foreign").read_text()))
    assert operate(laptop, "session.background", session=session.id, pid=foreign)["ended"] == []
    operate(laptop, "session.background", session=session.id, pid=pids["sh loop.sh server"])
    assert [name for name in ("server", "database", "foreign") if not is_alive(folder, name)] == ["server"]
    assert not is_paused(session)
    end(laptop, session)


def test_a_session_on_a_machine_that_is_away_is_not_counted_as_paused(fleet: Fleet, folder: Path) -> None:
    laptop, mini = fleet.nodes
    away = fleet.session(mini, folder)
    mini.end()
    try:
        said = laptop.run("stop", away.id, code=4).out
        assert said.startswith(f"session {away.id[:13]} on mini is not paused yet; it pauses when mini is back\n")
        said = laptop.run("stop", "--all", "--now", code=4).out
        assert said.startswith("0 sessions paused; 1 on mini will pause when mini is back; no task starts on the")
    finally:
        mini.up("--runs", "mine", listen=mini.facts["listen"][0])
    until("it pauses when its machine is back", lambda: is_paused(away))
    operate(laptop, "fleet.release", sessions=True)
