"""Which processes count as a session's commands, and so may be ended with it."""

from __future__ import annotations

import os
import signal
from dataclasses import replace
from types import SimpleNamespace

import pytest

from hive.redaction.redact import redact
from node.base.operations.caller import ProcessKey
from node.base.system.processes import start_time
from node.sessions.processes import commands, family
from node.sessions.processes.commands import TASK_MARK, Command, SessionCalls, find_commands, is_surely_own
from node.sessions.processes.family import ProcessFamily
from node.sessions.status.hook_state import HookCall
from tests.support.fakes.secrets import CANARY

AGENT = ProcessKey(1, 1)
CODEX = SessionCalls("codex", AGENT, {"own"}, [HookCall("c", "bash", "make test", 100)], 0)


class Table:
    """An agent with children, each given by its words and variables."""

    def __init__(self, *children: tuple[str, dict[str, str]], in_terminal: bool = False) -> None:
        self.processes = dict(enumerate([("agent", {}), *children], AGENT.pid))
        self.in_terminal = in_terminal

    def children(self, pid: int) -> list[int]:
        return list(self.processes)[1:] if pid == AGENT.pid else []

    def command(self, pid: int) -> tuple[list[str], str]:
        return self.processes[pid][0].split(), ""

    def variable(self, pid: int, name: str) -> str:
        return self.processes[pid][1].get(name, "")

    def facts(self, pid: int) -> object:
        return SimpleNamespace(started_ms=200, in_terminal=self.in_terminal)


@pytest.fixture
def listed_processes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make each process of the table as old as the agent, and the leader of a session, but for number 5."""
    monkeypatch.setattr(commands, "start_time", lambda _: 1)
    monkeypatch.setattr(commands, "session_leader", lambda pid: AGENT.pid if pid == 5 else pid)
    monkeypatch.setattr(commands, "ProcessFamily", lambda root: SimpleNamespace(find_members=lambda: [root]))


def texts(table: Table, session: SessionCalls) -> list[str]:
    return [command.text for command in find_commands(table, session)]


def test_servers_and_the_commands_of_other_sessions_are_none_of_a_sessions(listed_processes):
    own, other = ({"CODEX_THREAD_ID": thread} for thread in ("own", "other"))
    table = Table((f"psql --password {CANARY}", own), ("make test", other), ("language-server", {}), ("helper", own))
    [text] = texts(table, replace(CODEX, calls_of_others=()))
    assert (text.startswith("psql"), CANARY in text) == (True, False)
    assert texts(table, replace(CODEX, process=ProcessKey(AGENT.pid, 2))) == []
    assert texts(Table(("mcp-server", {})), replace(CODEX, agent="claude")) == []


def test_a_command_that_another_session_may_have_started_is_left_alone(listed_processes):
    table = Table(("make test", {}))
    assert texts(table, replace(CODEX, calls_of_others=())) == ["make test"]
    assert texts(table, replace(CODEX, calls_of_others=CODEX.calls)) == []
    assert texts(table, replace(CODEX, calls_of_others=(), calls=[replace(CODEX.calls[0], at_ms=9_000)])) == []


def test_a_detached_server_that_has_the_work_of_others_is_not_the_sessions(listed_processes):
    detached, plain = Command(ProcessKey(2, 1), "tmux", True), Table(("tmux", {}))
    assert is_surely_own(plain, CODEX, detached, ())
    assert not is_surely_own(plain, CODEX, detached, {2})
    assert not is_surely_own(plain, replace(CODEX, agent="gemini"), detached, ())
    assert not is_surely_own(Table(("tmux", {}), in_terminal=True), CODEX, detached, ())
    assert not is_surely_own(Table(("tmux", {TASK_MARK: "t"})), CODEX, detached, ())


def test_a_later_process_with_the_same_id_gets_no_signal(monkeypatch: pytest.MonkeyPatch):
    sent = []
    monkeypatch.setattr(family, "send_signal", lambda pid, number: sent.append(number))
    family._send(ProcessKey(os.getpid(), start_time(os.getpid()) + 1), signal.SIGKILL)
    family._send(ProcessKey(os.getpid(), start_time(os.getpid())), signal.SIGCONT)
    assert sent == [signal.SIGCONT]


def test_a_family_has_neither_the_node_nor_the_rest_of_a_session_that_it_does_not_lead(monkeypatch: pytest.MonkeyPatch):
    shell, root, child, sibling = (os.getpid() + step for step in range(1, 5))
    parents = {shell: 1, root: shell, child: root, sibling: shell, os.getpid(): root}
    monkeypatch.setattr(family, "parents", parents.copy)
    monkeypatch.setattr(family, "session_leader", lambda _: shell)
    monkeypatch.setattr(family, "state_and_start", lambda _: (b"S", 1))
    assert [one.pid for one in ProcessFamily(ProcessKey(root, 1)).find_members()] == [root, child]
    assert ProcessFamily(ProcessKey(root, 2)).find_members() == []


def test_a_command_with_a_secret_is_recognised_as_that_of_its_redacted_call(listed_processes):
    typed = f"psql --password {CANARY}"
    session = replace(CODEX, calls=[replace(CODEX.calls[0], subject=redact(typed))], calls_of_others=())
    assert texts(Table((f"nice {typed}", {})), session) == [redact(typed)]


def test_a_detached_command_is_listed_without_its_secret(listed_processes, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(commands, "parents", lambda: {AGENT.pid: 0, 2: 0})
    [found] = commands.find_detached(Table((f"psql --password {CANARY}", {"CODEX_THREAD_ID": "own"})), CODEX)
    assert (found.text.startswith("psql"), CANARY in found.text) == (True, False)
