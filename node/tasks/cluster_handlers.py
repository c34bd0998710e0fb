"""Operations of ``cluster add|list|remove``."""

from __future__ import annotations

import os
import re

import trio

from mesh.base.errors import OurFault, Refused, Usage
from mesh.base.names import base32, name_key
from mesh.records.presence import CLUSTERS_MAX
from node.base.features import Node
from node.base.operations.call import Call
from node.base.supervisor import Supervisor
from node.tasks.cluster.probe import make_private, probe_cluster
from node.tasks.cluster.slurm import OPTIONS_MAX, checked_options
from node.tasks.feature import TASKS
from node.tasks.state.clusters import Cluster
from node.tasks.state.task import WORKED

DEFAULT_FOLDER = ".hivemesh-cluster"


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

    async def remove(self, call: Call) -> object:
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
