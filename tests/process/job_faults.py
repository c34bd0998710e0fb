"""Runs ``hivemesh`` with a fault at the commits of jobs or tasks:
``job_faults.py LOG jobs|tasks before|after|cut NUMBER WORD...``.

``before`` and ``after`` kill the process at that commit; ``cut`` breaks all its links after every NUMBERth. Each fault
is a line of LOG.
"""

from __future__ import annotations

import os
import signal
import socket
import sys
from contextlib import suppress
from itertools import count
from typing import Any

from node.cli.entry import main
from node.jobs.service.store import Change, JobStore
from node.tasks.state.store import TaskStore


def _described(written: Any) -> str:
    if not isinstance(written, Change):
        return f"task {written.state}"
    ended, begun = (
        " ".join(id_.partition("/")[2] for id_ in ids)
        for ids in (written.removed, [action.id for action in written.added])
    )
    return (
        f"{'end of ' + ended if ended else 'a task has started' if written.task else written.summary.get('state')}"
        f"{' -> ' + begun if begun else ''}"
    )


def _cut_links() -> int:
    cut = 0
    for name in os.listdir("/proc/self/fd"):
        with suppress(OSError):
            if os.readlink(f"/proc/self/fd/{name}").startswith("socket:"):
                with socket.socket(fileno=os.dup(int(name))) as one:
                    if one.family == socket.AF_INET and one.getpeername():
                        one.shutdown(socket.SHUT_RDWR)
                        cut += 1
    return cut


def _add_fault(log: str, holder: Any, names: tuple[str, ...], moment: str, number: int) -> None:
    calls = count(1)

    def strike(written: Any) -> None:
        if moment != "cut" or _cut_links():
            with open(log, "a") as file:
                file.write(f"{moment}\t{_described(written)}\n")
        if moment != "cut":
            os.kill(os.getpid(), signal.SIGKILL)

    def with_fault(real: Any) -> Any:
        async def put(self: Any, *written: Any) -> Any:
            is_due = bool(written) and next(calls) % number == 0
            if is_due and moment == "before":
                strike(written[0])
            found = await real(self, *written)
            if is_due:
                strike(written[0])
            return found

        return put

    for name in names:
        setattr(holder, name, with_fault(getattr(holder, name)))


if __name__ == "__main__":
    _add_fault(
        sys.argv[1],
        *{"jobs": (JobStore, ("put",)), "tasks": (TaskStore, ("put", "put_starting"))}[sys.argv[2]],
        sys.argv[3],
        int(sys.argv[4]),
    )
    sys.argv[1:5] = []
    sys.exit(main())
