"""The probe of a new cluster: one job that shows whether the folder is shared, the node's home hidden, and a sandbox
possible.
"""

from __future__ import annotations

import dataclasses
import json
import os
import stat
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import Refused, Unreachable, Usage
from mesh.base.printable import one_line
from node.base.config.sandbox_paths import is_below
from node.base.system.disk import replace_file
from node.base.system.files import opened_folder
from node.base.system.open_at import read_file
from node.base.system.remove import remove_folder
from node.tasks.cluster.batch import EXPOSED, PROBED
from node.tasks.cluster.follower import ASK_S_MAX, ASK_S_MIN, FAREWELL_S, SPARE_S, cut_text, trouble_of
from node.tasks.cluster.gateway import Gateway, hidden_paths, queued_id
from node.tasks.cluster.ticket import PYTHON, find_ticket, names_in, write_ticket
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.launcher.probe import probe_sandbox
from node.tasks.state.clusters import Cluster, sandbox_fields, sandbox_from
from node.tasks.state.context import TaskContext

PROBED_BYTES_MAX = 64 << 10
"""Bytes read of the probe's result; a longer one is invalid."""


def make_private(top: str, name: str, home: Path) -> Path:
    """Make a cluster's folder in a shared one, and return its path without links. Jobs run code from it, so no other
    user may be able to change or replace it.

    Raises:
        Usage: It cannot be made, or is not private.
    """
    folder, hint = Path(os.path.realpath(top), name), "name another one with --folder"
    if is_below(str(folder), os.path.realpath(home)):
        raise Usage("the folder lies in the node's home, which jobs must not see", hint=hint)
    try:
        for above in reversed((folder, *folder.parents)):
            if not above.exists():
                above.mkdir(mode=0o700)
            found = above.lstat()
            is_open = (
                found.st_mode & 0o077 if above == folder else found.st_mode & 0o022 and not found.st_mode & stat.S_ISVTX
            )
            if is_open or found.st_uid not in (0, os.getuid()):
                raise Usage(
                    f"other users can change {above}, and so what the jobs run", hint=f"take that right away, or {hint}"
                )
    except OSError as error:
        raise Usage(f"{folder} cannot be made: {error.strerror}", hint=hint) from None
    return folder


def report(folder: str) -> None:
    """Test the sandbox and write the result; this runs in the job."""
    machine = os.uname().machine
    found = trio.run(probe_sandbox, os.environ, Path(folder), machine)
    probed = {"sandbox": sandbox_fields(found), "machine": machine}
    replace_file(Path(folder, PROBED), json.dumps(probed).encode(), durable=False)


def read_probed_untrusted(data: bytes) -> tuple[Sandbox, str]:
    """Parse the result of :func:`report`; raises Refused."""
    try:
        fields = json.loads(data)
        return sandbox_from(fields["sandbox"]), one_line(str(fields["machine"]), 16)
    except (KeyError, TypeError, ValueError, RecursionError):
        raise Refused("the test job left an invalid result", reason="cluster") from None


async def probe_cluster(context: TaskContext, cluster: Cluster, tell: Callable[[str], Awaitable[None]]) -> Cluster:
    """Run the probe, however long its job waits in the queue, and return the cluster with the result.

    Raises:
        Refused: The job was not taken, did not work, or saw the node's home (reason ``home_visible``).
        Unreachable: The engine did not answer the submission.
        OSError: The folder cannot be written.

    If cancelled: the job is cancelled.
    """
    folder, gateway = Path(cluster.folder, f"probe-{context.entropy(4).hex()}"), Gateway(context, cluster)
    code = f"import sys; sys.path[:] = {sys.path!r}; from {__name__} import report; report({str(folder)!r})"
    await context.clusters.place(folder.name, cluster)  # So the next start deletes it, if this node is killed.
    await trio.Path(folder).mkdir(mode=0o700)
    with opened_folder(folder) as at:
        try:
            await trio.to_thread.run_sync(
                write_ticket, at, {"hidden": hidden_paths(context), "probe": [PYTHON, "-I", "-S", "-c", code]}
            )
            await _submit(gateway, folder, at, context.settings.timeout_s, tell)
            sandbox, machine = await _wait(gateway, folder, at, tell)
            return dataclasses.replace(cluster, sandbox=sandbox, machine=machine)
        finally:
            with trio.move_on_after(FAREWELL_S, shield=True):
                ticket = None if read_file(at, PROBED, 1) or not queued_id(at) else find_ticket(names_in(at))
                await remove_folder(folder)
                context.clusters.forget(folder.name)
                with suppress(Refused, Unreachable):
                    if ticket and (job := await gateway.job(ticket.key, trio.current_time())) and job.phase != "ended":
                        await gateway.engine.cancel(job.id)


async def _submit(
    gateway: Gateway, folder: Path, at: int, timeout_s: int, tell: Callable[[str], Awaitable[None]]
) -> None:
    """Queue the probe with the time that a task with the default timeout will ask for."""
    try:
        time_s = min(timeout_s + SPARE_S, await gateway.engine.time_limit_s() or timeout_s + SPARE_S)
        if time_s < timeout_s:
            await tell(f"for its tasks {cut_text(time_s, timeout_s)}")
        await gateway.submit(folder, at, time_s)
    except Refused as fault:
        raise Refused(
            fault.message,
            reason="cluster",
            hint=fault.hint or "check --partition, --account and --option; sinfo lists the partitions",
        ) from None
    except Unreachable as fault:
        raise Unreachable(
            fault.message, hint="try again when Slurm takes jobs; scontrol ping shows whether it runs"
        ) from None


async def _wait(gateway: Gateway, folder: Path, at: int, tell: Callable[[str], Awaitable[None]]) -> tuple[Sandbox, str]:
    ticket, began_s, told = find_ticket(names_in(at)) or find_ticket(names_in(at)), trio.current_time(), ""
    while True:
        await trio.sleep(min(ASK_S_MAX, max(ASK_S_MIN / 2, (trio.current_time() - began_s) / 4)))
        try:
            job, names = await gateway.job(ticket.key, trio.current_time()) if ticket else None, names_in(at)
        except Unreachable as fault:
            if told != (told := f"waiting for Slurm ({fault.message}); Ctrl-C stops"):
                await tell(told)
            continue
        if EXPOSED in names:
            hint = "keep the node's home on a disk of this machine alone (--home); see hivemesh help slurm"
            raise Refused(
                "the cluster's jobs can see this node's home, and with it your keys", reason="home_visible", hint=hint
            )
        if PROBED in names:
            return read_probed_untrusted(read_file(at, PROBED, PROBED_BYTES_MAX))
        if job is None or job.phase == "ended":
            hint = (
                f"its machines must see {folder.parent}, {PYTHON} and HiveMesh's installation at the same paths; "
                "--folder names another folder"
            )
            raise Refused(
                f"the test job ended without a result{f' ({job.state})' if job else ''}{trouble_of(at)}",
                reason="cluster",
                hint=hint,
            )
        if job.phase == "waiting" and job.patience_s == 0:
            raise Refused(
                f"Slurm would never start a task ({job.reason.partition(':')[0]})",
                reason="cluster",
                hint='check --partition and --option; to ask for less time, add --option "--time=MINUTES"',
            )
        if job.phase == "waiting" and told != (
            told := f"test job {job.id} is in the queue{job.reason and f' ({job.reason})'}; Ctrl-C cancels it"
        ):
            await tell(told)
