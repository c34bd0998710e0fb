"""Tests of finding the terminal that opened a session of Codex."""

import sqlite3
from contextlib import closing

from node.sessions.processes.process_scan import LOGGED_MS, AgentProcess, Openers, ProcessLook
from node.sessions.processes.terminals import AgentTerminal, assign
from node.sessions.status.session_list import Candidate
from node.sessions.status.status_rules import Life

SESSION, CREATED_MS = "01a2b0c1-776c-73b0-a1a3-b64ba19354da", 0x01A2B0C1776C
TERMINALS = [AgentTerminal("codex", pid, "/a", Life("alive")) for pid in (11, 12)]
LOOK = ProcessLook(
    [AgentProcess("codex", "", 5, Life("alive"), f"/rollout-{SESSION}.jsonl", served=True)], terminals=TERMINALS
)


def log(folder, pid, late_ms):
    at_ms = CREATED_MS + late_ms
    with closing(sqlite3.connect(folder / "logs_2.sqlite")) as database, database:
        database.execute("CREATE TABLE IF NOT EXISTS logs(ts, ts_nanos, target, feedback_log_body, process_uuid)")
        row = (
            at_ms // 1000,
            at_ms % 1000 * 10**6,
            "rmcp::transport::streamable_http_server::session::local",
            "create new session",
            f"pid:{pid}:0",
        )
        database.execute("INSERT INTO logs VALUES(?, ?, ?, ?, ?)", row)


def test_the_terminal_is_waited_for_then_read_and_never_chosen_among_two(tmp_path):
    openers = Openers({"codex": [tmp_path]})
    log(tmp_path, 12, -50)
    assert openers.read(LOOK, CREATED_MS + 100) == {SESSION: None}
    assert Openers({"codex": [tmp_path]}).read(LOOK, CREATED_MS + LOGGED_MS) == {SESSION: 0}
    log(tmp_path, 11, 40)
    log(tmp_path, 12, 2_000)
    assert openers.read(LOOK, CREATED_MS + 2_500) == {SESSION: 11}
    log(tmp_path, 12, 90)
    assert Openers({"codex": [tmp_path]}).read(LOOK, CREATED_MS + 2_500) == {SESSION: 0}
    assert openers.read(ProcessLook(LOOK.found, terminals=TERMINALS[:1]), CREATED_MS) == {SESSION: 11}
    assert openers.read(ProcessLook(LOOK.found), CREATED_MS) == {}


def test_clear_in_one_of_two_terminals_replaces_the_session_of_that_terminal():
    sessions = [
        Candidate(("codex", name), "/a", at_ms, opener=pid)
        for name, at_ms, pid in (("x", 1, 11), ("y", 2, 12), ("new", 3, 11))
    ]
    found = assign(assign({}, sessions[:2], TERMINALS), sessions, TERMINALS)
    assert {key[1]: one.pid for key, one in found.items()} == {"x": None, "y": 12, "new": 11}
