"""Client of a task's sockets, by which its hook fetches mail and has a job's reports checked. They speak the protocol
of the control socket.
"""

from __future__ import annotations

import _socket
import os
import time

from node.base.operations.protocol import STEP_SOCKET, TASK_SOCKET, VERSION
from node.base.system.fast_json import dumps
from node.hooks.protocol import STOP
from node.hooks.report import parse_object_untrusted

TYPE_CHECKING = False
if TYPE_CHECKING:
    from node.hooks.client import Parents

MAIL_MARK = "mail"
"""File beside the rules that exists while the task has mail or expects some."""
FETCH_MAIL = "mail.fetch"
CHECK_REPORTS = "step.check_reports"
CHECK_S = 30.0
"""Time that a job's agent waits for the check of its reports; then it stops."""
CALL_S = 5.0
"""Time that a tool call waits for the node; then it runs without the mail."""
ANSWER_S = 600.0
"""Time that a task waits at the end of its turn for an answer or a result that it expects; then it ends."""
RECONNECT_S = 0.5


def fetch_mail(folder: str, event: str, parents: Parents) -> str:
    """Return the task's new mail as text for its model; empty if there is none. At the end of a turn it outlasts a
    restart of the node.
    """
    until = time.monotonic() + (ANSWER_S + CALL_S if event == STOP else CALL_S)
    while (text := _ask(folder, TASK_SOCKET, FETCH_MAIL, event, parents, until)) is None:
        if event != STOP or time.monotonic() >= until or not parents.wait(RECONNECT_S):
            return ""
    return text


def fetch_objections(folder: str, parents: Parents) -> str:
    """Return the objections to the reports of a job's agent; empty without any, for another task, or if the node is
    down.
    """
    return _ask(folder, STEP_SOCKET, CHECK_REPORTS, STOP, parents, time.monotonic() + CHECK_S) or ""


def _ask(folder: str, address: str, verb: str, event: str, parents: Parents, until: float) -> str | None:
    connection, received = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM), b""
    try:
        os.chdir(folder)  # Its whole path may be too long for a socket.
        connection.settimeout(CALL_S)
        connection.connect(address)
        connection.sendall(dumps({"v": VERSION, "verb": verb, "args": {"event": event}}).encode() + b"\n")
        connection.setblocking(False)
        while not received.endswith(b"\n"):
            if not parents.wait(until - time.monotonic(), connection.fileno()) or not (
                piece := connection.recv(1 << 16)
            ):
                return None
            received += piece
    except OSError:
        return None
    finally:
        connection.close()
    text = (parse_object_untrusted(received) or {}).get("result")
    return text if isinstance(text, str) else ""
