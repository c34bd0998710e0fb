"""The process of a cluster's job: an executor that talks to its gateway through files, since locks and FIFOs do not
reach across machines.

The gateway writes ``cancel``. This process writes ``exposed`` if it can see the node's home, ``signalled`` if the
engine ends the job, and ``probed``.
"""

from __future__ import annotations

import os
import signal
from contextlib import suppress

from node.base.system.open_at import open_fifo, open_file, open_folder, open_inner
from node.tasks.cluster.spool import SpooledInput
from node.tasks.executor.main import Executor, become_subreaper
from node.tasks.executor.output_log import segment_name, segment_starts
from node.tasks.executor.received_job import Received

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from node.tasks.executor.job import JobSpec
    from node.tasks.executor.process_tree import ProcessTree

CANCEL, EXPOSED, SIGNALLED, PROBED = "cancel", "exposed", "signalled", "probed"
TICK_S = 0.5
"""Interval at which a job looks for a cancel and for input, and writes its output through to the file server."""
ALLOCATION = (
    "SLURM_",
    "SLURMD_NODENAME",
    "CUDA_VISIBLE_DEVICES",
    "ROCR_VISIBLE_DEVICES",
    "ZE_AFFINITY_MASK",
    "GPU_DEVICE_ORDINAL",
)
"""Beginnings of the variables that tell a command, and its ``srun``, what it was given."""
OF_ARRAY = "SLURM_ARRAY_"
"""Beginning of those that it does not get, since it is in an array only by chance."""


def touch(at: int, name: str) -> None:
    """Make an empty file in an open folder, if that is possible."""
    with suppress(OSError):
        os.close(open_file(at, name, os.O_WRONLY | os.O_CREAT))


class BatchExecutor(Executor):
    """An executor that also ends its task at the file ``cancel`` and at the engine's signal, and still collects the
    changes then.
    """

    def __init__(self, folder: int, job: JobSpec, *, takes_input: bool) -> None:
        self._spooled = SpooledInput(folder) if takes_input else None
        super().__init__(folder, job, os.open(os.devnull, os.O_WRONLY))
        self._input = self._spooled
        self._orders = open_fifo(folder, "orders", os.O_WRONLY)
        self._pid = os.getpid()
        self._is_ending = False
        self._status: int | None = None
        self._flushed = 0
        signal.signal(signal.SIGTERM, self._on_term)
        signal.signal(signal.SIGALRM, self._on_tick)
        signal.setitimer(signal.ITIMER_REAL, TICK_S)

    def _on_term(self, number: int, frame: object) -> None:
        if os.getpid() != self._pid:  # An egress proxy, which is a fork.
            os._exit(1)
        if self._status != 0:
            touch(self._folder, SIGNALLED)
        self._end()

    def _on_tick(self, number: int, frame: object) -> None:
        with suppress(OSError):
            if self._spooled is not None:
                self._spooled.wake()
            if CANCEL in os.listdir(self._folder):
                self._end()
            if self._flushed != self._log.end:
                self._flushed = self._log.end
                self._write_through()
        signal.setitimer(signal.ITIMER_REAL, TICK_S)

    def _write_through(self) -> None:
        log = open_inner(self._folder, "log")
        try:
            for start in segment_starts(log)[-1:]:
                fd = open_file(log, segment_name(start))
                try:
                    os.fsync(fd)
                finally:
                    os.close(fd)
        finally:
            os.close(log)

    def _end(self) -> None:
        if not self._is_ending and self._status is None:
            os.write(self._orders, b"c")
        self._is_ending = True

    def _collect(self, tree: ProcessTree) -> bool:
        self._status = -1 if tree.status is None else tree.status
        if self._is_ending:
            # The engine's signal may have ended the command before the order was read, which would then stop the
            # collection.
            tree.outcome = "cancelled"
        return super()._collect(tree)


def _add_allocation(job: Any) -> None:
    given = {
        name: value
        for name, value in os.environ.items()
        if name.startswith(ALLOCATION) and not name.startswith(OF_ARRAY) and name not in job.env
    }
    job.env |= given
    if job.sandbox is not None:
        job.sandbox.arguments += tuple(os.fsencode(word) for pair in given.items() for word in ("--setenv", *pair))


def main(folder: str, order: dict[str, Any]) -> None:
    """Run a task or the probe, unless this machine shows the gateway's home.

    Args:
        folder: The task's folder.
        order: ``hidden``, the paths that must not exist; and ``job``, a packed job, with the flag ``input``, or
            ``probe``, a command.
    """
    at = open_folder(folder)
    if any(map(os.path.lexists, order["hidden"])):
        touch(at, EXPOSED)
    elif "probe" in order:
        os.execv(order["probe"][0], order["probe"])
    else:
        job: Any = Received(order["job"])
        _add_allocation(job)
        os.umask(0o022)
        become_subreaper()
        BatchExecutor(at, job, takes_input=order["input"]).run()
        signal.setitimer(signal.ITIMER_REAL, 0)
