"""The status of the real agents in a terminal, at every moment of a session, on their own machine and on
another one.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from mesh.base.clock import parse_rfc3339_ms
from node.base.home.paths import find_home
from node.cli.client import call
from tests.process.nodes import NEAR_S, Node, open_network, pause, repository, until
from tests.support.fakes.agents import Agents, Terminal, needs, open_agents
from tests.support.fakes.ports import free_port

pytestmark = needs("claude", "codex", "tmux")
Row = dict[str, Any]
TICK_MS = 20
"""Inaccuracy of a process's start time."""
_SAME = ("status", "since", "status_source", "waiting_for", "doing", "health", "subagents")


def ask(node: Node, verb: str, **arguments: object) -> Any:
    return call(find_home(str(node.home), {}), verb, arguments)


class Fleet:
    """Two machines of one person; the agents run on ``here``."""

    def __init__(self, here: Node, there: Node, agents: Agents) -> None:
        self.here, self.there, self.agents = here, there, agents
        self.address = f"127.0.0.1:{free_port()}"

    def set(self, key: str, value: str) -> None:
        self.here.run("config", "set", key, value)


class Session:
    """An agent in a terminal, in a project of its own; ``row`` is its row at the last moment that was checked."""

    def __init__(self, fleet: Fleet, agent: str, project: str, *options: str) -> None:
        self.fleet, self.project = fleet, project
        self.folder: Path = repository(fleet.here, project)
        self.terminal: Terminal = fleet.agents.terminal(agent, self.folder, *options)
        self.row: Row = {}
        self.earlier: set[str] = set()

    def rows(self, node: Node) -> list[Row]:
        return [
            row
            for row in ask(node, "fleet", all=True, project=self.project, without_git=True)
            if row["session"] not in self.earlier
        ]

    def shows(self, status: str, **fields: Any) -> Row:
        """Wait until both machines have one row with these fields, and agree on it."""
        wanted = {"status": status, "waiting_for": None, "health": [], **fields}
        begun_s = time.monotonic()
        while True:
            rows = [row for node in (self.fleet.here, self.fleet.there) for row in self.rows(node)]
            fitting = all(
                value(row[key]) if callable(value) else row[key] == value
                for row in rows
                for key, value in wanted.items()
            )
            if len(rows) == 2 and fitting and all(rows[0][key] == rows[1][key] for key in _SAME):
                self.row = rows[1]
                return self.row
            assert time.monotonic() < begun_s + NEAR_S, (
                f"not {wanted}: {rows}\n{self.terminal.alive() and self.terminal.screen().strip()}"
            )
            pause(begun_s, least_s=0.05)

    @contextmanager
    def becomes(self, status: str, **fields: Any) -> Iterator[None]:
        """Check that the block leads to a status, whose time is after the block's start and before it was seen."""
        begun_ms = time.time() * 1000
        yield
        self.shows(
            status,
            since=lambda since: begun_ms - TICK_MS <= (parse_rfc3339_ms(since) or 0) <= time.time() * 1000,
            **fields,
        )

    def stays(self, **fields: Any) -> None:
        """Check that status and time are still those of the last moment."""
        self.shows(self.row["status"], since=self.row["since"], **fields)

    def item(self, **fields: Any) -> Row:
        """Wait for the session's item in the other machine's inbox."""
        wanted = {"session": self.row["session"], **fields}.items()
        return dict(
            until(
                f"an item has {fields}",
                lambda: [one for one in ask(self.fleet.there, "inbox") if wanted <= one.items()],
            )[0]
        )

    def journal(self) -> list[tuple[str, str]]:
        rows = self.fleet.here.lines("self", "events", "--since", "1h")
        return [
            (row["event"], row["status"])
            for row in rows
            if row["event"].startswith("session.") and "status" in row and row["session"] == self.row["session"]
        ]


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_network(tmp_path_factory.mktemp("status")) as network:
        here, there = network.node("desk"), network.node("laptop")
        with open_agents(here) as agents:
            made = Fleet(here, there, agents)
            network.pair(here.up(listen=made.address), there.up())
            here.run("init", "--yes")
            agents.trust_hooks()
            made.set("sessions.answer_from", "laptop")
            config = here.user / ".codex/config.toml"
            config.write_text(
                config.read_text().replace("wire_api =", "request_max_retries = 0\nstream_max_retries = 1\nwire_api =")
            )
            agents.environ["CLAUDE_CODE_MAX_RETRIES"] = "1"
            yield made


def tree(*wanted: tuple[int, str]) -> Any:
    return lambda subagents: [(sub["depth"], sub["status"]) for sub in subagents] == list(wanted)


def approved_in_the_terminal(session: Session) -> None:
    """A Yes fires no hook before the tool has ended."""
    terminal, command = session.terminal, "sh wait.sh"
    (session.folder / "wait.sh").write_text("until [ -e go ]; do sleep 0.05; done\n")
    with session.becomes("working", status_source="hook", doing=None):
        terminal.prompt(f"HOLD {session.project}", f"ESCALATE {command}", "SAY one")
    with session.becomes("needs_you", status_source="hook", waiting_for=f"permission: Bash {command}"):
        session.fleet.agents.models.release(session.project)
    if terminal.agent == "codex":
        terminal.wait_dialog()
        assert session.item(can_answer=True, until=None)["command"] == command
    with session.becomes("working", doing=f"Bash {command}"):
        terminal.answer()
    with session.becomes("your_turn", status_source="hook", last_words="one", doing=None):
        (session.folder / "go").touch()


def denied_in_the_terminal(session: Session) -> None:
    with session.becomes("needs_you", status_source="hook", waiting_for="permission: Bash touch no"):
        session.terminal.prompt("ESCALATE touch no")
    with session.becomes("your_turn", status_source="agent" if session.terminal.agent == "claude" else "hook"):
        session.terminal.answer("Escape")
    assert not (session.folder / "no").exists()


def answered_from_the_other_machine(session: Session) -> None:
    with session.becomes("needs_you", status_source="hook", waiting_for="permission: Bash touch never"):
        session.terminal.prompt("ESCALATE touch never", "ESCALATE touch yes", f"HOLD {session.project}-2", "SAY two")
    with session.becomes("needs_you", status_source="hook", waiting_for="permission: Bash touch yes"):
        session.fleet.there.run("deny", session.item(command="touch never")["id"])
    with session.becomes("working", status_source="hook", doing=None):
        session.fleet.there.run("allow", session.item(command="touch yes")["id"])
    with session.becomes("your_turn", status_source="hook", last_words="two"):
        session.fleet.agents.models.release(f"{session.project}-2")
    assert ((session.folder / "never").exists(), (session.folder / "yes").exists()) == (False, True)


def asks_a_question(session: Session) -> None:
    with session.becomes(
        "needs_you",
        status_source="hook",
        waiting_for=lambda text: str(text).startswith("question: ") and "Which?" in text,
    ):
        session.terminal.prompt("ASK Which? / This / That")


def subagents_outlast_the_turn(session: Session) -> None:
    with session.becomes(
        "working", status_source="hook", last_words="three", subagents=tree((1, "ended"), (2, "working"))
    ):
        session.terminal.prompt(f"AGENT AGENT HOLD {session.project}-3", "SAY three")
    with session.becomes("your_turn", subagents=tree((1, "ended"), (2, "ended"))):
        session.fleet.agents.models.release(f"{session.project}-3")


def compacts(session: Session) -> None:
    """Only its two hooks show ``/compact`` as work, after which the session's turn has a new time."""
    with session.becomes("your_turn", status_source="hook"):
        session.terminal.prompt("/compact")
        session.terminal.wait("Compacted" if session.terminal.agent == "claude" else "Context compacted")


def the_api_is_down(session: Session) -> None:
    models = session.fleet.agents.models
    with session.becomes("your_turn", health=["api_error"], last_words=lambda text: "503" in str(text)):
        models.error = 503
        session.terminal.prompt("SAY four")
    models.error = 0


def test_every_moment_of_claude_code(fleet: Fleet):
    session = Session(fleet, "claude", "shop")
    session.shows("your_turn", status_source="hook")
    approved_in_the_terminal(session)
    session.stays(cost_usd=bool)  # Rules on the cost need a price for the default model.
    words = ("your_turn", "working", "needs_you", "working", "your_turn")
    assert session.journal() == [("session.started", "your_turn"), *(("session.status", word) for word in words)]
    for moments in (
        denied_in_the_terminal,
        answered_from_the_other_machine,
        compacts,
        subagents_outlast_the_turn,
        the_api_is_down,
        asks_a_question,
    ):
        moments(session)
    with session.becomes("ended", status_source="process", health=["died"]):
        session.terminal.kill()
    with session.becomes("your_turn", status_source="hook"):
        session.terminal = fleet.agents.terminal("claude", session.folder, "--resume", session.row["session"])
    with session.becomes("ended", status_source="hook"):
        session.terminal.close()
    assert [event for event, _ in session.journal()[-4:]] == [
        "session.ended",
        "session.started",
        "session.status",
        "session.ended",
    ]


def test_every_moment_of_codex(fleet: Fleet):
    fleet.set("sessions.codex_wait_s", "1")
    session = Session(fleet, "codex", "infra")
    approved_in_the_terminal(session)
    denied_in_the_terminal(session)
    fleet.set("sessions.codex_wait_s", "600")
    for moments in (answered_from_the_other_machine, compacts, subagents_outlast_the_turn, the_api_is_down):
        moments(session)
    with session.becomes("ended", status_source="process", health=["api_error"]):
        session.terminal.close()
    other = Session(fleet, "codex", "docs", "--no-daemon", "-m", "gpt-5-codex")
    asks_a_question(other)
    with other.becomes("ended", status_source="process", health=["died"]):
        other.terminal.kill()
    session.stays(health=["api_error"])
