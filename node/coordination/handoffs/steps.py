"""Steps of jobs that a session does: its work tree is recorded when it takes one, and when it acknowledges it."""

from __future__ import annotations

import os
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.errors import OurFault, Refused
from node.base.features import Node
from node.base.git.repository import Repository
from node.base.storage.checksummed import digest
from node.base.system.disk import make_folders, replace_file
from node.coordination.handoffs.attachment import attachment_untrusted
from node.coordination.handoffs.trees import STEPS, Trees
from node.coordination.mail.message import TTL_MS, Message
from node.coordination.mail.service import Mail
from node.coordination.roles.caller import folder_of
from node.coordination.roles.proven_caller import Party

CHANGES_MAX = 64
"""Changes that are kept for their jobs, each as long as mail lives; the oldest is deleted."""


def _change_file(node: Node, id_: str) -> Path:
    return Path(node.home.handoffs_dir, f"{digest(id_)}.patch")


async def read_change(node: Node, id_: str) -> bytes:
    """Return the change with which a session of this machine acknowledged a step; raises Refused if there is none."""
    try:
        return await trio.to_thread.run_sync(_change_file(node, id_).read_bytes)
    except OSError:
        raise Refused("the change of its session is not stored", reason="gone") from None


def _store_change(path: Path, patch: bytes) -> None:
    make_folders(path.parent)
    replace_file(path, patch, durable=True)
    for at, (changed_s, old) in enumerate(
        sorted(((one.stat().st_mtime, one) for one in path.parent.glob("*.patch")), reverse=True)
    ):
        if at >= CHANGES_MAX or changed_s < time.time() - TTL_MS / 1000:
            os.unlink(old)


@dataclass(frozen=True, slots=True)
class TakenSteps:
    """The steps that this machine's sessions do."""

    node: Node
    trees: Trees

    def connect(self, mail: Mail) -> None:
        """Begin to record."""
        mail.after_take.append(self._after_take)
        mail.before_ack.append(self._before_ack)

    async def _repository(self, reader: Party) -> Repository:
        if reader.kind != "session" or (found := await self.trees.repository(folder_of(self.node, reader, {}))) is None:
            raise Refused("only a session in a git repository can do the step of a job", reason="no_repository")
        if found.project != reader.project:
            raise Refused(f"this session's folder is no longer in {reader.project}", reason="no_repository")
        return found

    async def _after_take(self, reader: Party, message: Message, args: Mapping[str, object]) -> dict[str, object]:
        """Record the tree before the first attempt, so that the change of a later one has the whole work."""
        if not (work := _work_of(message)):
            return {}
        repository = await self._repository(reader)
        if not (await self.trees.kept(repository.top, STEPS, name := digest(f"{work} {repository.top}")))[0]:
            await self.trees.keep(repository.top, STEPS, name, (await self.trees.record(repository, yes=True)).commit)
        return {
            "notes": [
                "all that changes in your work tree until you acknowledge this message is the step's result",
                "files that may be private are left out unless git tracks them",
            ]
        }

    async def _before_ack(self, reader: Party, message: Message) -> None:
        if not (work := _work_of(message)) or message.state == "done":
            return
        repository = await self._repository(reader)
        before = (await self.trees.kept(repository.top, STEPS, digest(f"{work} {repository.top}")))[1]
        if message.state != "taken" or not before:
            raise Refused(
                "a step must be taken before the work on it begins",
                reason="not_taken",
                hint=f"hivemesh mail take {message.id[:12]}",
            )
        patch = await self.trees.patch(repository, before, (await self.trees.record(repository, yes=True)).commit)
        try:
            await trio.to_thread.run_sync(_store_change, _change_file(self.node, message.id), patch)
        except OSError as error:
            raise OurFault(f"the change cannot be stored: {error.strerror}", hint="check the disk") from None


def _work_of(message: Message) -> str:
    return attachment_untrusted(message.data).work if message.kind == "task" and message.sender.kind == "node" else ""
