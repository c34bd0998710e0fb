"""The clusters for which this machine is the gateway, and the folders of their tasks.

Jobs of a cluster must not see the node's home. So the folder of such a task lies in a folder that the cluster shares,
and a link in the home records where.
"""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path

import trio

from mesh.base.errors import OurFault, Usage
from mesh.base.names import name_key
from mesh.base.ports import Directory, Member
from node.base.storage.state_file import Json, StateFile
from node.base.system.disk import sync_path
from node.tasks.launcher.bwrap import Sandbox

TABLE = "clusters.json"
TIMED_OUT, OUT_OF_MEMORY, ENDED = "cluster_timeout", "cluster_memory", "cluster_ended"
"""Reasons of a step's task that its cluster has ended, and that is not simply repeated."""


@dataclass(frozen=True, slots=True)
class Cluster:
    """An engine that takes tasks under a name.

    Attributes:
        engine: ``slurm``.
        folder: Private folder that this machine and the cluster's jobs see at the same path.
        options: Further options of each job.
        sandbox: Result of the sandbox probe in one of its jobs.
        machine: Processor architecture in that job.
    """

    name: str
    engine: str
    folder: str
    partition: str = ""
    account: str = ""
    options: tuple[str, ...] = ()
    sandbox: Sandbox = Sandbox(reason="the sandbox was not tested in a job of the cluster")  # noqa: RUF009 - it is frozen
    machine: str = ""


def sandbox_fields(found: Sandbox) -> dict[str, object]:
    """Convert a probe's result to JSON values."""
    return asdict(found) | {"seccomp": found.seccomp.hex()}


def sandbox_from(fields: object) -> Sandbox:
    """Convert the result of :func:`sandbox_fields` back; raises KeyError, TypeError or ValueError."""
    if not isinstance(fields, dict):
        raise TypeError(fields)
    options, links = (
        tuple(map(str, fields["options"])),
        tuple((str(path), str(target)) for path, target in fields["links"]),
    )
    return Sandbox(
        str(fields["program"]),
        bytes.fromhex(fields["seccomp"]),
        options,
        links,
        str(fields["reason"]),
        str(fields["mend"]),
    )


def _is_private(folder: str) -> bool:
    """Check that a folder is still this user's alone; a shared disk may be purged, and another user may then make one
    of that name.
    """
    try:
        found = os.lstat(folder)
    except OSError:
        return False
    return stat.S_ISDIR(found.st_mode) and found.st_uid == os.getuid() and not found.st_mode & 0o077


def _decode(fields: Json) -> dict[str, Cluster]:
    return {
        row["name"]: Cluster(**row | {"options": tuple(row["options"]), "sandbox": sandbox_from(row["sandbox"])})
        for row in fields["clusters"]
    }


def _encode(named: dict[str, Cluster]) -> Json:
    return {"clusters": [asdict(one) | {"sandbox": sandbox_fields(one.sandbox)} for one in named.values()]}


class ClusterTable:
    """The stored clusters and links.

    Args:
        folder: Folder ``clusters`` of the home, which only a gateway has; None for no clusters.

    Attributes:
        named: The clusters by name.
        placed: Paths of their tasks' folders, by the folder's name.
    """

    def __init__(self, folder: Path | None = None) -> None:
        self._folder = folder or Path(os.devnull)
        self._file = StateFile[dict[str, Cluster]](
            str(self._folder / TABLE),
            {},
            _decode,
            _encode,
            failure="the list of clusters cannot be written",
            hint="check the disk",
        )
        self.named = self._file.state
        self.placed: dict[str, Path] = {}
        with suppress(OSError):
            self.placed = {entry.name: entry.readlink() for entry in self._folder.iterdir() if entry.is_symlink()}

    def gateway_of(self, name: str, directory: Directory) -> Member | None:
        """Find the own machine that is the gateway of a cluster; None if there is none, or if an own machine has that
        name.

        Raises:
            Usage: Several other machines have a cluster of that name.
        """
        mine = [member for member in directory.members() if member.is_in_fleet]
        found = [directory.me] if name in self.named else [member for member in mine if name in member.clusters]
        if not found or any(name_key(member.name) == name for member in (directory.me, *mine)):
            return None
        if len(found) > 1:
            raise Usage(
                f"{len(found)} machines have a cluster called {name}",
                hint="remove it on all but one; see hivemesh machine cluster list",
            )
        return found[0]

    async def store(self, name: str, cluster: Cluster | None) -> None:
        """Add, replace or with None remove a cluster, durably; raises OurFault."""
        await self._file.change(lambda named: {key: one for key, one in {**named, name: cluster}.items() if one})
        self.named = self._file.state

    async def place(self, name: str, cluster: Cluster) -> None:
        """Record durably that a task's folder lies in a cluster's; raises OurFault."""
        if not _is_private(cluster.folder):
            raise OurFault(
                f"the folder {cluster.folder} of {cluster.name} is missing or no longer private; "
                "on its gateway repeat hivemesh machine cluster add"
            )
        self.forget(name)
        try:
            self._folder.mkdir(mode=0o700, exist_ok=True)
            (self._folder / name).symlink_to(Path(cluster.folder, name))
            await trio.to_thread.run_sync(sync_path, self._folder)
        except OSError as error:
            raise OurFault(
                f"the place of the task's folder cannot be recorded: {error.strerror}", hint="check the disk"
            ) from error
        self.placed[name] = Path(cluster.folder, name)

    def forget(self, name: str) -> None:
        """Remove the link to a folder, if there is one."""
        if self.placed.pop(name, None) is not None:
            with suppress(OSError):
                (self._folder / name).unlink()
