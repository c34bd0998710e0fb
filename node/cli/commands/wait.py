"""``wait``: waits for the end of a task or a job, or until an agent session is idle or needs somebody."""

from __future__ import annotations

import argparse
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager

from mesh.base.errors import EXIT_OF_RUN_FAULT, NOT_FOUND, MeshError, NotRunning, Usage
from node.base import replies
from node.cli.client import NodeError, NodeGone, stream
from node.cli.commands.run.command import live_argument
from node.cli.commands.run.follow import RESTART_LOOK_S, RESTART_S, end, follow, note_arguments
from node.cli.console import Console, shown
from node.cli.names.resolve import misfit, prefer_own_shell, resolve
from node.cli.shared.tasks.several_ids import for_each_id
from node.cli.shared.tasks.task_id import add_task_id, task_id

TYPE_CHECKING = False
if TYPE_CHECKING:
    from node.cli.names.targets import Target

EXIT_OUT_OF_TIME = 124
_ENDED: replies.Session = {"status": "ended", "waiting_for": None}
_TROUBLE = frozenset({"stuck", "limited", "died", "api_error", "limit", "lost"})
"""Words of status, health and ``cut_short`` with which a session has not finished its turn."""


class _OutOfTime(BaseException):
    """The time limit is reached; no handler of errors may take it for one of its own."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``wait``."""
    add_task_id(parser)
    parser.add_argument(
        "more", metavar="NAME", nargs="*", default=[], help="further ones; the highest exit code counts"
    )
    parser.add_argument(
        "--timeout", metavar="10m", help="stop waiting after this time, with exit code 124; the work continues"
    )
    parser.set_defaults(act=_wait)


def _wait(arguments: argparse.Namespace, console: Console) -> int:
    names = [task_id(arguments, console), *arguments.more]
    current = names[0]

    def wait_for(named: str) -> int:
        nonlocal current
        current = named
        return _wait_for_any(named, targets[named], console, task_ids)

    try:
        with _time_limit(arguments.timeout):
            # A wrong name must not show only after hours of waiting for the others.
            targets = {named: _find(named, console) for named in names}
            task_ids = [target.id for target in targets.values()] if arguments.more else []
            return for_each_id(console, names, wait_for, EXIT_OF_RUN_FAULT)
    except _OutOfTime:
        message = f"stopped waiting after {arguments.timeout}; {shown(current)} keeps running"
    console.show(
        {"error": {"kind": "timeout", "message": message, "hint": ""}}, lambda *_: console.warn(f"hivemesh: {message}")
    )
    return EXIT_OUT_OF_TIME


@contextmanager
def _time_limit(duration: str | None) -> Iterator[None]:
    if duration is None:
        yield
        return
    import threading

    from mesh.base.quantities import parse_duration_s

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


def _find(named: str, console: Console) -> Target:
    target = resolve(console, named, tasks_first=True)
    if target is None:
        raise Usage(
            f"no task {named[:40]!r} on this machine, and no such session",
            reason=NOT_FOUND,
            hint="see hivemesh task list --all, hivemesh fleet --all, hivemesh job list",
        )
    # A script that opens a shell and then waits for it means that shell, even if it has ended in between.
    target = prefer_own_shell(console, named, target)
    if target.kind == "item":
        raise misfit(target, "waits for you", f"hivemesh show {target.short_name}")
    return target


def _wait_for_any(named: str, target: Target, console: Console, several: list[str]) -> int:
    """Wait for one thing; ``several`` has the ids of all, if the command names more than one."""
    if target.kind == "job":
        from node.cli.commands.job.follow import wait_job

        return wait_job(console, target.id)
    if _means_exit(target, named):
        try:
            args = {"task": target.id, "later": several} | live_argument(console) | note_arguments(console)
            with stream(console.home, replies.WAIT, args) as conversation:
                task = follow(conversation, console, task=target.id, show_output=False)
            if several and not console.as_json:
                console.line(shown(f"{task['task'][:12]} {task['state']} on {task['name']}"))
                console.flush()
            return end(task, console)
        except NodeError as error:
            # Only a terminal's own machine sees its exit code; the others see its row.
            if target.kind != "terminal" or error.kind != Usage.kind:
                raise
    row = target.row if target.session else _wait_for_terminal(target.id, console)
    session = target.session or row["session"]
    if session:
        row = _wait_for_session(session, console)
    return _report(row, console)


def _means_exit(target: Target, named: str) -> bool:
    """Return whether a name means the end of a task or of a terminal's program, and not the turn of its agent."""
    if target.kind == "task":
        return bool(target.facts) and not (target.session or "").startswith(named)
    return target.kind == "terminal" and (
        target.row["agent"] == "shell" or target.id.startswith(named.lower().replace("-", ""))
    )


def _wait_for_terminal(terminal: str, console: Console) -> replies.Session:
    """Wait until a terminal has ended or its agent has begun a session, and return its row."""
    last: replies.Session = {}
    args = {"watch": True, "all": True, "own": True, "without_git": True}
    with stream(console.home, replies.FLEET, args) as conversation:
        for event, _ in conversation.events():
            rows: list[replies.Session] = event.get("fleet", [])
            row = next((row for row in rows if row["terminal"] == terminal), None)
            if row is None or row["status"] == "ended" or row["session"]:
                return row or {"session": None, "health": [], "last_words": None, **last, **_ENDED}
            last = row
    raise NodeGone("the node stopped before the terminal ended")


def _wait_for_session(named: str, console: Console) -> replies.Session:
    """Wait for a session, also across a restart of this machine's node, which then needs a moment to list it again."""
    give_up_s = 0.0
    while True:
        try:
            return console.call(replies.SESSION_WAIT, {"session": named}, timeout_s=None, on_event=console.show_event)
        except NodeGone:
            give_up_s = time.monotonic() + RESTART_S
        except MeshError as error:
            if time.monotonic() > give_up_s or not (isinstance(error, NotRunning) or error.reason == NOT_FOUND):
                raise
        time.sleep(RESTART_LOOK_S)


def _report(row: replies.Session, console: Console) -> int:
    if console.as_json:
        console.json(row)
    else:
        console.line(shown(row["status"]))
        if row.get("cut_short"):
            console.note(f"  its turn was cut short ({shown(row['cut_short'])}); see hivemesh inbox")
        for text in (", ".join(row["health"]), row["waiting_for"] or row["last_words"]):
            if text:
                console.note(f"  {shown(text)}", quotes=True)
    return 0 if _TROUBLE.isdisjoint([row["status"], *row["health"], row.get("cut_short")]) else 1
