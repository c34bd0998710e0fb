"""Work trees as commits under a ref of their repository's store; index, branches and files stay as they are."""

from __future__ import annotations

import os
import tempfile
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import MeshError, OurFault, Refused
from node.base.git.repository import Repository, find_repository
from node.base.git.snapshot import Snapshot, take_snapshot
from node.tasks.requester.files.denied_paths import find_denied
from node.tasks.requester.files.file_consent import FileConsent, list_fleet
from node.tasks.requester.files.find_private import is_private_file
from node.tasks.requester.files.tree_consent import agreed_snapshot
from node.tasks.requester.received_objects import copy_missing
from node.tasks.state.context import TaskContext
from node.tasks.state.ref_store import open_store

HANDOFFS, STEPS = "refs/hivemesh/handoff/", "refs/hivemesh/step/"
PATCH_BYTES_MAX = 16 << 20
"""Size of the change that a session makes for a job's step; a larger one is refused."""
REFS_MAX = 100
"""Refs of each of the two kinds in a repository; the oldest are deleted."""
_DIFF = ("diff-tree", "-r", "--no-renames", "--no-ext-diff", "--no-textconv", "--no-color")


@dataclass(frozen=True, slots=True)
class Trees:
    """Git on the work trees of this machine; its methods raise ``Refused`` and ``OurFault``."""

    context: TaskContext

    async def repository(self, folder: str) -> Repository | None:
        """Find the repository around a folder."""
        return (
            await find_repository(self.context.own_git, Path(folder))
            if os.path.isabs(folder) and "\0" not in folder and os.access(folder, os.X_OK)
            else None
        )

    async def record(self, repository: Repository, *, yes: bool, for_agent: bool = False) -> Snapshot:
        """Store the work tree as a commit, with the untracked files that are not ignored; without ``yes`` not if they
        are private, and ``for_agent`` without those that an agent may not read.
        """
        context = self.context
        try:
            with tempfile.TemporaryDirectory(prefix="tree-", dir=context.folder) as scratch:
                sent = Path(scratch, "sent")
                denied = partial(find_denied, context, repository, [str(repository.top)]) if for_agent else None
                consent = FileConsent(context, repository, list_fleet(context, repository), yes=yes, find_denied=denied)
                take = partial(take_snapshot, context.own_git, repository, sent)
                snapshot = await agreed_snapshot(consent, sent, take)
                commit = snapshot.commit
                if commit != repository.head:
                    await copy_missing(
                        context.isolated_git, context.own_git, sent, repository.top, [commit, "--not", f"{commit}^@"]
                    )
        except OSError as error:
            raise OurFault(f"the work tree cannot be stored: {error.strerror}", hint="check the disk") from None
        return snapshot

    async def keep(self, top: Path, prefix: str, name: str, commit: str) -> None:
        """Keep a commit from ``git gc``. The ref's name begins with the time, by which the oldest are found."""
        store = await open_store(self.context, top)
        old = list(await store.read(prefix))[: 1 - REFS_MAX]
        orders = [f"update {prefix}{self.context.now_ms() // 1000}-{name} {commit}", *(f"delete {ref}" for ref in old)]
        await store.change(orders)

    async def kept(self, top: Path, prefix: str, name: str) -> tuple[str, str]:
        """Return the ref and the commit that are kept under a name, and make the commit readable in the repository;
        both are empty if there is none.
        """
        store = await open_store(self.context, top)
        for ref, commit in (await store.read(prefix)).items():
            if ref.endswith(f"-{name}"):
                await store.lend([commit])
                return ref, commit
        return "", ""

    async def changed(self, repository: Repository, commit: str) -> list[str]:
        """List the files in which a commit differs from HEAD."""
        sides = [repository.head, commit] if repository.head else ["--root", "--no-commit-id", commit]
        with suppress(MeshError):
            names = await self.context.own_git.run([*_DIFF, "-z", "--name-only", *sides, "--"], cwd=repository.top)
            return [name for name in names.decode("utf-8", "replace").split("\0") if name]
        return []

    async def patch(self, repository: Repository, old: str, new: str) -> bytes:
        """Return the change between two commits for ``git apply --3way``, without the untracked private files."""
        git, top = self.context.own_git, repository.top
        names = os.fsdecode(await git.run([*_DIFF, "-z", "--name-only", old, new, "--"], cwd=top)).split("\0")
        is_private = partial(is_private_file, top)
        if secret := await trio.to_thread.run_sync(set, filter(is_private, names)):
            secret -= set(
                os.fsdecode(
                    await git.run(["ls-files", "-z", *(["--with-tree=HEAD"] if repository.head else [])], cwd=top)
                ).split("\0")
            )
        try:
            return await git.run(
                [
                    *_DIFF,
                    "-p",
                    "--binary",
                    "--full-index",
                    old,
                    new,
                    "--",
                    *(f":(exclude,literal){name}" for name in secret),
                ],
                cwd=top,
                stdout_bytes_max=PATCH_BYTES_MAX,
            )
        except Refused as refused:
            if refused.reason != "limit":
                raise
            raise Refused(
                f"the change for this step is larger than {PATCH_BYTES_MAX >> 20} MiB",
                reason="limit",
                hint="remove or ignore the large files",
            ) from None
