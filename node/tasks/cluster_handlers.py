"""Operations of ``machine cluster add|list|remove``, and the job that probes a new cluster."""

from __future__ import annotations

import dataclasses
import json
import os
import re
import stat
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import OurFault, Refused, Unreachable, Usage
from mesh.base.names import base32, name_key
from mesh.base.printable import one_line
from mesh.records.presence import CLUSTERS_MAX
from node.base import replies
from node.base.config.sandbox_paths import is_below
from node.base.features import Node
from node.base.operations.call import Call
from node.base.supervisor import Supervisor
from node.base.system.disk import replace_file
from node.base.system.files import opened_folder
from node.base.system.open_at import read_file
from node.base.system.remove import remove_folder
from node.tasks.cluster.batch import EXPOSED, PROBED
from node.tasks.cluster.follower import ASK_S_MAX, ASK_S_MIN, FAREWELL_S, SPARE_S, cut_text, trouble_of
from node.tasks.cluster.gateway import Gateway, hidden_paths, queued_id
from node.tasks.cluster.slurm import OPTIONS_MAX, checked_options
from node.tasks.cluster.ticket import PYTHON, find_ticket, names_in, write_ticket
from node.tasks.feature import TASKS
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.launcher.probe import probe_sandbox
from node.tasks.state.clusters import Cluster, sandbox_fields, sandbox_from
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED

PROBED_BYTES_MAX = 64 << 10
"""Bytes read of the probe's result; a longer one is invalid."""

DEFAULT_FOLDER = ".hivemesh-cluster"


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


class ClusterHandlers:
    """Handlers of the operations."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._replica, self._context, self._overlay = node.replica, node.get(TASKS).context, node.overlay

    def _announce(self) -> None:
        self._overlay.announce_clusters(tuple(self._context.clusters.named))

    async def add(self, call: Call) -> object:
        """Test a cluster with one job and add it, or replace the one of that name."""
        context, name = self._context, call.text("name", bytes_max=256)
        self._check_name(name)
        partition, account = (call.optional_text(key, bytes_max=128) or "" for key in ("partition", "account"))
        if not (partition + account).isprintable():
            raise Usage("a partition or account has no control characters")
        options = checked_options(call.texts("options", count_max=OPTIONS_MAX, bytes_max=4096))
        top = call.optional_text("folder") or os.path.join(context.environment.get("HOME", "/"), DEFAULT_FOLDER)
        if not (os.path.isabs(top) and top.isprintable()):
            raise Usage("the folder must be an absolute path without control characters")
        folder = await trio.to_thread.run_sync(
            make_private, top, base32(context.me)[:8], context.folder.parent, abandon_on_cancel=True
        )
        try:
            cluster = await probe_cluster(
                context, Cluster(name, "slurm", str(folder), partition, account, options), call.note
            )
        except OSError as error:
            raise OurFault(
                f"{folder} cannot be used: {error.strerror}", hint="name another folder with --folder"
            ) from None
        self._check_name(name)
        await context.clusters.store(name, cluster)
        self._announce()
        return self._own_row(cluster)

    def _check_name(self, name: str) -> None:
        if not re.fullmatch(r"[a-z][a-z0-9-]{0,31}", name) or name == "any":
            raise Usage(
                f"{name[:40]!r} cannot name a cluster",
                hint="use up to 32 small letters, digits and dashes, and not `any`",
            )
        for member in (self._replica.me, *self._replica.members()):
            if member.is_in and name_key(member.name) == name:
                raise Usage(f"a machine is called {name}", hint="give the cluster another name")
            if member.is_in_fleet and member.node != self._context.me and name in member.clusters:
                raise Usage(f"{member.label} has a cluster called {name}", hint="give this one another name")
        if name not in self._context.clusters.named and len(self._context.clusters.named) >= CLUSTERS_MAX:
            raise Refused(
                f"a machine is the gateway of at most {CLUSTERS_MAX} clusters",
                reason="limit",
                hint="hivemesh machine cluster remove NAME",
            )
        self._check_idle(name)

    async def remove(self, call: Call) -> replies.RemovedCluster:
        """Remove a cluster without unfinished tasks; the folders of its ended ones expire as usual."""
        await trio.lowlevel.checkpoint()
        name, table = call.text("name", bytes_max=256), self._context.clusters
        if name not in table.named:
            gateway = table.gateway_of(name, self._replica)
            raise Usage(
                f"this machine is not the gateway of a cluster {name[:40]!r}",
                hint=f"remove it on {gateway.name}" if gateway else "see hivemesh machine cluster list",
            )
        self._check_idle(name)
        folder = table.named[name].folder
        await table.store(name, None)
        self._announce()
        return {"removed": name, "folder": folder}

    async def list(self, call: Call) -> object:
        """List the clusters of all own machines; only a gateway knows the details of its own."""
        await trio.lowlevel.checkpoint()
        unknown = dict.fromkeys(
            ("engine", "partition", "account", "options", "folder", "sandbox", "sandbox_reason", "tasks")
        )
        gateways = [member for member in self._replica.members() if member.is_in_fleet]
        others = [
            {"name": name, "gateway": member.name, "state": member.state, **unknown}
            for member in gateways
            for name in member.clusters
        ]
        return [*map(self._own_row, self._context.clusters.named.values()), *others]

    def _check_idle(self, name: str) -> None:
        if tasks := self._count(name):
            raise Refused(
                f"{name} has unfinished tasks: {tasks}",
                reason="busy",
                hint="wait for them or cancel them: hivemesh task list",
            )

    def _count(self, name: str) -> int:
        return sum(task.spec.cluster == name for task in self._context.store.live(WORKED))

    def _own_row(self, cluster: Cluster) -> dict[str, object]:
        sandbox = self._context.in_cluster(cluster.name).sandbox
        return {
            "name": cluster.name,
            "gateway": self._replica.me.name,
            "state": "live",
            "engine": cluster.engine,
            "partition": cluster.partition or None,
            "account": cluster.account or None,
            "options": cluster.options,
            "folder": cluster.folder,
            "sandbox": sandbox,
            "sandbox_reason": (cluster.sandbox.reason or "the setting tasks.sandbox is off")
            if sandbox == "none"
            else None,
            "tasks": self._count(cluster.name),
        }
