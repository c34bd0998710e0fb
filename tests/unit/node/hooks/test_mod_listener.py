"""The listener of Claude Code's mod, whose lines become the user's prompts."""

from __future__ import annotations

import json
import os
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from node.base.home.paths import control_address, find_home
from node.base.operations.caller import Process, ProcessKey
from node.hooks import mod_listener
from node.hooks.protocol import MOD_FAILED, MOD_OFF, hooks_address

OF_PERSON = [Process(ProcessKey(20, 1), marked=False)]
OF_AGENT = [Process(ProcessKey(21, 1), marked=True), Process(ProcessKey(10, 1), marked=False, agent=True)]
UNKNOWN: list[Process] = []


def listen(
    folder: Path, monkeypatch: pytest.MonkeyPatch, servers: list[tuple[list[Process], Any]], failed: str = ""
) -> list[bytes]:
    """Run the listener against servers, each with its parent processes and its reply; returns what each was sent."""

    def serve() -> list[bytes]:
        reports = []
        for _, reply in servers:
            with server.accept()[0] as connection, connection.makefile("rb") as lines:
                reports.append(lines.readline())
                with suppress(OSError):
                    connection.sendall(json.dumps(reply).encode() + b"\n")
        return reports

    chains = iter(chain for chain, _ in servers)
    monkeypatch.setattr(mod_listener, "read_chain", lambda pid: next(chains))
    monkeypatch.setattr(mod_listener, "RECONNECT_S", 0)
    home = find_home(str(folder), {})
    address = hooks_address(control_address(home))
    os.makedirs(os.path.dirname(address), 0o700, exist_ok=True)
    with socket.socket(socket.AF_UNIX) as server, ThreadPoolExecutor(1) as pool:
        server.bind(address)
        server.listen()
        server.settimeout(30)
        served = pool.submit(serve)
        try:
            mod_listener.run_listener(home, "claude", failed=failed, done="", output="")
        finally:
            os.unlink(address)
        return served.result()


def test_only_a_node_that_a_person_started_is_heard_until_it_turns_the_mod_off(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    servers = [
        (OF_AGENT, {"tool_input": {"text": "Of a tool call."}}),
        (UNKNOWN, {"tool_input": {"text": "Of an ended process."}}),
        (OF_PERSON, {"tool_input": {"text": "Yes"}}),
        (OF_PERSON, {"verdict": MOD_OFF}),
    ]
    reports = listen(tmp_path, monkeypatch, servers)
    assert [json.loads(line) for line in capsys.readouterr().out.splitlines()] == [{"text": "Yes"}]
    assert [bool(report) for report in reports] == [False, False, True, True]


def test_a_failed_message_is_reported_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    [report] = map(json.loads, listen(tmp_path, monkeypatch, [(OF_PERSON, {})], failed="m1"))
    assert (report["call_id"], report["reason"]) == ("m1", MOD_FAILED)
