"""``wait``: waits for the end of a task or a job, or until an agent session is idle or needs somebody."""

from __future__ import annotations

import argparse
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from mesh.base.errors import MeshError, NotRunning, Usage
from node.cli.client import NodeError, NodeGone, call, stream
from node.cli.console import Console, shown
from node.cli.tasks.follow import RESTART_LOOK_S, RESTART_S, end, follow
from node.cli.tasks.run import live_argument
from node.cli.tasks.task_id import task_id

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

EXIT_OUT_OF_TIME = 124
_TROUBLE = frozenset({"stuck", "limited", "died", "api_error"})
"""Words of status and health with which a session has not finished its turn."""


class _OutOfTime(BaseException):
    """The time limit is reached; no handler of errors may take it for one of its own."""


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``wait``."""
    parser.add_argument("id", metavar="ID", nargs="?", help="id of a task, a session or a job, or its start; default on a terminal: the newest task")
    parser.add_argument("--timeout", metavar="10m", help="stop waiting after this time, with exit code 124; the work goes on")
    parser.set_defaults(act=_wait)


def _wait(arguments: argparse.Namespace, console: Console) -> int:
    named = task_id(arguments, console)
    try:
        with _time_limit(arguments.timeout):
            return _wait_for_any(named, console, arguments.for_job)
    except _OutOfTime:
        message = f"stopped waiting after {arguments.timeout}; {shown(named)} goes on"
    if console.as_json:
        console.json({"error": {"kind": "timeout", "message": message, "hint": ""}})
    else:
        console.warn(f"hivemesh: {message}")
    return EXIT_OUT_OF_TIME


@contextmanager
def _time_limit(duration: str | None) -> Iterator[None]:
    if duration is None:
        yield
        return
    import threading

    from mesh.base.clock import parse_duration_s

    def ring(number: int, frame: object) -> None:
        raise _OutOfTime

    # The process's one alarm belongs to the handling of Ctrl-C in `follow`.
    seconds = min(parse_duration_s(duration), threading.TIMEOUT_MAX)
    timer = threading.Timer(seconds, signal.pthread_kill, (threading.get_ident(), signal.SIGUSR1))
    signal.signal(signal.SIGUSR1, ring)
    timer.start()
    try:
        yield
    finally:
        signal.signal(signal.SIGUSR1, signal.SIG_IGN)
        timer.cancel()


def _wait_for_any(named: str, console: Console, for_job: Callable[[str, Console], int | None]) -> int:
    try:
        with stream(console.home, "wait", {"task": named} | live_argument(console)) as conversation:
            return end(follow(conversation, console, task=named, show_output=False), console)
    except NodeError as error:
        if not _is_missing(error, "task"):
            raise
    try:
        return _report(_wait_for_session(named, console), console)
    except NodeError as error:
        if not (_is_missing(error, "session") or error.reason == "version"):
            raise
    if (code := for_job(named, console)) is not None:
        return code
    raise Usage(f"no task {named[:40]!r} on this machine, and no such session", hint="see hivemesh tasks --all, hivemesh fleet --all, hivemesh jobs")


def _is_missing(error: MeshError, what: str) -> bool:
    return error.kind == Usage.kind and error.message.startswith(f"no {what} ")


def _wait_for_session(named: str, console: Console) -> Any:
    """Wait for a session, also across a restart of this machine's node, which then needs a moment to list it again."""
    give_up_s = 0.0
    while True:
        try:
            return call(console.home, "session.wait", {"session": named}, timeout_s=None, on_event=console.show_event)
        except NodeGone:
            give_up_s = time.monotonic() + RESTART_S
        except MeshError as error:
            if time.monotonic() > give_up_s or not (isinstance(error, NotRunning) or _is_missing(error, "session")):
                raise
        time.sleep(RESTART_LOOK_S)


def _report(row: dict[str, Any], console: Console) -> int:
    if console.as_json:
        console.json(row)
    else:
        console.line(shown(row["status"]))
        for text in (", ".join(row["health"]), row["waiting_for"] or row["last_words"]):
            if text:
                console.note(f"  {shown(text)}", quotes=True)
    return 0 if _TROUBLE.isdisjoint([row["status"], *row["health"]]) else 1
