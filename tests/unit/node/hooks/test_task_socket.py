"""The clients of a task's door, against a socket that answers as told."""

from __future__ import annotations

import json
import socket
import threading
from pathlib import Path

import pytest

from node.base.operations.protocol import TASK_SOCKET
from node.hooks.client import Parents
from node.hooks.mcp.task_server import TaskServer
from node.hooks.mcp.tools import TOOLS
from node.hooks.task_socket import fetch_mail


def fetch(folder: Path, event: str, *answers: bytes) -> str:
    def serve() -> None:
        for answer in answers:
            with listener.accept()[0] as connection:
                assert json.loads(connection.recv(4096))["args"] == {"event": event}
                connection.sendall(answer)

    (folder / "run").mkdir()
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(TASK_SOCKET)
        listener.listen()
        (thread := threading.Thread(target=serve)).start()
        text = fetch_mail(str(folder), event, Parents())
        thread.join()
    return text


@pytest.fixture(autouse=True)
def _inside(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("node.hooks.task_socket.CALL_S", 600.0)
    monkeypatch.setattr("node.hooks.task_socket.RECONNECT_S", 0.0)


@pytest.mark.parametrize(
    ("answer", "text"),
    [(b'{"result":"mail"}\n', "mail"), (b'{"error":{}}\n', ""), (b'{"result":7}\n', ""), (b"garbage\n", ""), (b"", "")],
)
def test_a_call_goes_on_without_mail_whatever_the_node_answers(tmp_path: Path, answer: bytes, text: str):
    assert fetch(tmp_path, "PreToolUse", answer) == text


def test_the_end_of_a_turn_outlasts_a_restart_of_the_node(tmp_path: Path):
    assert fetch(tmp_path, "Stop", b"", b'{"result":"mail"}\n') == "mail"


def test_the_server_works_in_the_gates_folder(tmp_path: Path):
    (tmp_path / "gate").mkdir()
    TaskServer(str(tmp_path / "gate"))
    assert Path.cwd() == (tmp_path / "gate").resolve()


def test_the_door_can_select_a_tools_arguments_a_second_time():
    for tool in TOOLS.values():
        sent = tool.operation_arguments(dict.fromkeys((*tool.arguments, "yes"), "x"))
        assert tool.operation_arguments(sent) == sent
