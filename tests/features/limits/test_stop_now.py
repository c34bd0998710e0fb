"""``stop --now`` from another machine, and a message that ends a stop. Light agents run real commands."""

from __future__ import annotations

import json
from collections.abc import Iterator
from concurrent.futures import Future
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.windows import open_window
from tests.features.cli.test_names import AGENT, end, is_paused, row_of
from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet, Session, operate
from tests.process.nodes import NEAR_S, repository, until


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    """Laptop may control the sessions of mini, and not the other way round."""
    with open_fleet(tmp_path_factory.mktemp("now")) as opened:
        opened.nodes[1].run("config", "add", "sessions.answer_from", "laptop")
        yield opened


@pytest.fixture
def folder(fleet: Fleet, request: pytest.FixtureRequest) -> Iterator[Path]:
    """A repository with ``loop.sh NAME``, which writes its process id to NAME and runs until the test ends."""
    shop = repository(fleet.nodes[1], request.node.name[-20:].strip("_"))
    (shop / "loop.sh").write_text('echo $$ > "$1.new"; mv "$1.new" "$1"; while [ -e loop.sh ]; do sleep 0.1; done\n')
    yield shop
    (shop / "loop.sh").unlink()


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


def test_only_the_running_command_ends_with_all_that_it_started(fleet: Fleet, folder: Path) -> None:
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
    with open_window(laptop.words("fleet"), laptop.environ) as window:
        window.end()
        assert b"stopping" in window.shown
        assert b"working" not in window.shown
    assert laptop.fault("stop", "--now", session.id, code=5, **AGENT)["reason"] == "agent_caller"

    [stopped] = laptop.ask("stop", "--now", session.id)
    assert [name for name in ("server", "orphan", "deaf", "hook") if is_alive(folder, name)] == ["server", "hook"]
    assert (stopped["ended"], stopped["running"], stopped["background"]) == ([command], [], ["sh loop.sh server"])
    assert running.result(NEAR_S)[0] != 0
    assert is_paused(session)
    until("it stands still", lambda: not row_of(laptop, session).get("stopping"))
    end(laptop, session)


def test_codex_keeps_the_commands_of_other_sessions_and_of_earlier_turns(fleet: Fleet, folder: Path) -> None:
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
    assert [name for name in names if not is_alive(folder, name)] == ["own", "hidden"]
    assert "on mini: ended: sh loop.sh own\n" in said
    assert "on mini: left in the background: sh loop.sh earlier\n" in said
    operate(laptop, "hold.off", sessions=True)
    end(laptop, session)


def test_without_the_right_it_pauses_and_says_so(fleet: Fleet, folder: Path) -> None:
    laptop, mini = fleet.nodes
    session = fleet.session(laptop, folder)
    call(session, "build")
    wait_doing(fleet, session, "build")
    said = mini.run("stop", "--now", session.id)
    assert "still running: Bash sh loop.sh build" in said.out
    assert "config add sessions.answer_from mini" in said.err
    assert is_alive(folder, "build")

    with open_window(laptop.words("stop", session.id), laptop.environ) as window:
        window.wait("End what still runs now?")
        assert is_alive(folder, "build")
        window.press("\n")
        assert window.end() == 0
        assert b"ended: sh loop.sh build" in window.shown
    assert not is_alive(folder, "build")
    assert is_paused(session)
    end(mini, session)


def test_a_typed_message_ends_the_stop_and_no_other_pause(fleet: Fleet, folder: Path) -> None:
    laptop, mini = fleet.nodes
    session = fleet.session(mini, folder)
    laptop.run("stop", "--all")
    assert is_paused(session)
    assert "paused" in laptop.ask("say", session.id, "from a script")["reason"]
    assert is_paused(session)

    with open_window(laptop.words("say", session.id, "do it differently"), laptop.environ) as window:
        window.wait("Resume it with this message?")
        window.press("\n")
        assert window.end() == 0
    assert not is_paused(session)
    assert "do it differently" in json.dumps(session.hook("Stop"))
    assert operate(laptop, "hold.status", brief=True)["held"], "the fleet's hold stays"

    laptop.run("mail", "send", session.id, "--kind", "pause")
    until("mail has paused it", lambda: is_paused(session))
    laptop.run("stop", session.id)
    names = {key: row_of(laptop, session)[key] for key in ("node", "agent", "session")}
    assert operate(laptop, "session.say", **names, text="go", resume=True)["resumed"]
    assert is_paused(session)
    operate(laptop, "hold.off", sessions=True)
    end(laptop, session)
