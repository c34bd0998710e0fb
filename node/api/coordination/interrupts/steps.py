"""Steps of jobs as mail: the job's side, and that of the session, whose work tree is recorded when it takes and when it acknowledges."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import trio

from mesh.base.errors import MeshError, OurFault, Refused
from mesh.base.names import base32
from node.api.coordination.interrupts.handoffs import folder_of
from node.api.coordination.parts import CoordinationParts
from node.gate.storage import digest
from node.mail.handoffs.attachment import Attachment, attachment_untrusted
from node.mail.handoffs.exchange import fetch
from node.mail.handoffs.trees import PATCH_BYTES_MAX, STEPS, Trees
from node.mail.message import NOTICE, TTL_MS, Address, Draft, Message, address_of
from node.mail.service import Mail
from node.mail.state import id_from
from node.messages.handoffs import Fetch
from node.roles.address import parse_role_untrusted
from node.roles.party import Party
from node.roles.service import Roles
from node.sessions.transcripts.workspace import read_identified_place
from node.tasks.git.repository import Repository
from node.update.attempt import write_durably

CHANGES_MAX = 64
"""Changes that are kept for their jobs, each as long as mail lives; the oldest is deleted."""


def _change_file(parts: CoordinationParts, id_: str) -> Path:
    return Path(parts.operate.node.home.handoffs_dir, f"{digest(id_)}.patch")


async def read_change(parts: CoordinationParts, id_: str) -> bytes:
    """Return the change with which a session of this machine acknowledged a step; raises Refused if there is none."""
    try:
        return await trio.to_thread.run_sync(_change_file(parts, id_).read_bytes)
    except OSError:
        raise Refused("the change of its session is not stored", reason="gone") from None


def _store_change(path: Path, patch: bytes) -> None:
    write_durably(path, patch)
    for at, (changed_s, old) in enumerate(sorted(((one.stat().st_mtime, one) for one in path.parent.glob("*.patch")), reverse=True)):
        if at >= CHANGES_MAX or changed_s < time.time() - TTL_MS / 1000:
            os.unlink(old)


@dataclass(frozen=True, slots=True)
class TakenSteps:
    """The steps that this machine's sessions do."""

    parts: CoordinationParts
    trees: Trees

    def connect(self, mail: Mail) -> None:
        """Begin to record."""
        mail.after_take.append(self._after_take)
        mail.before_ack.append(self._before_ack)

    async def _repository(self, reader: Party) -> Repository:
        if reader.kind != "session" or (found := await self.trees.repository(folder_of(self.parts, reader, {}))) is None:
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
            await self.trees.keep(repository.top, STEPS, name, await self.trees.record(repository, yes=True))
        return {"notes": ["all that changes in your work tree until you acknowledge this message is the step's result", "files that look like secrets are left out unless git tracks them"]}

    async def _before_ack(self, reader: Party, message: Message) -> None:
        if not (work := _work_of(message)) or message.state == "done":
            return
        repository = await self._repository(reader)
        before = (await self.trees.kept(repository.top, STEPS, digest(f"{work} {repository.top}")))[1]
        if message.state != "taken" or not before:
            raise Refused("a step must be taken before the work on it begins", reason="not_taken", hint=f"hivemesh mail take {message.id[:12]}")
        patch = await self.trees.patch(repository, before, await self.trees.record(repository, yes=True))
        try:
            await trio.to_thread.run_sync(_store_change, _change_file(self.parts, message.id), patch)
        except OSError as error:
            raise OurFault(f"the change cannot be stored: {error.strerror}", hint="check the disk") from None


def _work_of(message: Message) -> str:
    return attachment_untrusted(message.data).work if message.kind == "task" and message.sender.kind == "node" else ""


@dataclass(frozen=True, slots=True)
class StepMail:
    """The mail of this machine's jobs; see :class:`node.jobs.work.ports.RoleMail`."""

    parts: CoordinationParts
    roles: Roles

    async def offer(self, action: str, to: str, text: str, work: str, *, top: Path, only_here: bool) -> Message | None:
        """Send an action's message once; None if no session holds the role."""
        place = await trio.to_thread.run_sync(read_identified_place, str(top))
        address, id_ = replace(parse_role_untrusted(to), repository=place.repository), id_from("step", action)
        holder = next(iter(self.roles.holders(address)), None)
        is_held = holder is not None and not holder.stale and holder.task != holder.session and (not only_here or holder.node == self.roles.node_party().node)
        if not is_held and not os.access(Path(self.parts.operate.node.home.data_dir, "mail.db"), os.F_OK):
            return None
        mail = await self.parts.mail.load()
        if (sent := mail.get(id_)) is not None or not is_held:
            return sent
        return await mail.send(mail.me, Draft(Address(address.role, address.project, repository=address.repository), text, "task", "turn", data=Attachment(work=digest(work)).encoded(), id=id_))

    async def wait(self, id_: str, until: Callable[[Message], bool]) -> Message:
        """Wait for a state of a message."""
        return await (await self.parts.mail.load()).wait(id_, until)

    async def withdraw(self, id_: str, reason: str) -> Message:
        """End a message that is not taken."""
        return await (await self.parts.mail.load()).withdraw(id_, reason)

    async def give_up(self, message: Message, reason: str) -> None:
        """Tell the session that took a step that its work is no longer awaited."""
        mail, text = await self.parts.mail.load(), f"Stop the work on the step of message {message.id[:12]}: {reason}. Your changes stay in your work tree."
        with suppress(MeshError):
            if message.reader is not None and self.is_alive(message):
                await mail.send(mail.me, Draft(address_of(message.reader), text, NOTICE, ttl_ms=3_600_000, id=id_from("given up", message.id)))

    def is_alive(self, message: Message) -> bool:
        """Return whether the session that took a step is listed as running, perhaps under a new id."""
        reader = message.reader
        if reader is None or reader.kind != "session":
            return False
        by_role = self.roles.holders(parse_role_untrusted(str(message.to)))
        return any(one.node == reader.node for one in by_role) or any(row["session"] == reader.session and row["status"] != "ended" for row in self.parts.operate.fleet.rows())

    async def change(self, message: Message) -> bytes:
        """Return the patch that a step was acknowledged with."""
        node = self.parts.operate.node
        member = next((one for one in node.replica.members() if message.reader and base32(one.node) == message.reader.node), None)
        return await (read_change(self.parts, message.id) if member is None else fetch(node.channels, member, Fetch("change", message.id), PATCH_BYTES_MAX))


async def assemble(parts: CoordinationParts) -> StepMail:
    """Start the job's side."""
    return StepMail(parts, await parts.roles.load())
