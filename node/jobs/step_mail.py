"""Steps of jobs that go by mail to the session with a role."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import trio

from mesh.base.errors import MeshError
from node.base.features import Node
from node.base.messages.handoffs import Fetch
from node.base.peers.machine_names import machine_by_id
from node.base.storage.checksummed import digest
from node.base.supervisor import Supervisor
from node.coordination.handoffs.attachment import Attachment
from node.coordination.handoffs.remote import fetch
from node.coordination.handoffs.steps import read_change
from node.coordination.handoffs.trees import PATCH_BYTES_MAX
from node.coordination.mail.feature import MAIL
from node.coordination.mail.message import NOTICE, Address, Draft, Message, address_of
from node.coordination.mail.state import id_from
from node.coordination.roles.address import parse_role_untrusted
from node.coordination.roles.feature import ROLES
from node.coordination.roles.service import Roles
from node.sessions.feature import FLEET
from node.sessions.transcripts.workspace import read_identified_place


@dataclass(frozen=True, slots=True)
class StepMail:
    """The mail of this machine's jobs; see :class:`node.jobs.work.ports.RoleMail`."""

    node: Node
    roles: Roles

    async def offer(self, action: str, to: str, text: str, work: str, *, top: Path, only_here: bool) -> Message | None:
        """Send an action's message once; None if no session holds the role."""
        place = await trio.to_thread.run_sync(read_identified_place, str(top))
        address, id_ = replace(parse_role_untrusted(to), repository=place.repository), id_from("step", action)
        holder = next(iter(self.roles.holders(address)), None)
        is_held = (
            holder is not None
            and not holder.stale
            and holder.task != holder.session
            and (not only_here or holder.node == self.roles.node_party().node)
        )
        if not is_held and not os.access(Path(self.node.home.data_dir, "mail.db"), os.F_OK):
            return None
        mail = await self.node.load(MAIL)
        if (sent := mail.get(id_)) is not None or not is_held:
            return sent
        return await mail.send(
            mail.me,
            Draft(
                Address(address.role, address.project, repository=address.repository),
                text,
                "task",
                "turn",
                data=Attachment(work=digest(work)).encoded(),
                id=id_,
            ),
        )

    async def wait(self, id_: str, until: Callable[[Message], bool]) -> Message:
        """Wait for a state of a message."""
        return await (await self.node.load(MAIL)).wait(id_, until)

    async def withdraw(self, id_: str, reason: str) -> Message:
        """End a message that is not taken."""
        return await (await self.node.load(MAIL)).withdraw(id_, reason)

    async def give_up(self, message: Message, reason: str) -> None:
        """Tell the session that took a step that its work is no longer awaited."""
        mail, text = (
            await self.node.load(MAIL),
            f"Stop the work on the step of message {message.id[:12]}: {reason}. Your changes stay in your work tree.",
        )
        with suppress(MeshError):
            if message.reader is not None and self.is_alive(message):
                await mail.send(
                    mail.me,
                    Draft(
                        address_of(message.reader), text, NOTICE, ttl_ms=3_600_000, id=id_from("given up", message.id)
                    ),
                )

    def is_alive(self, message: Message) -> bool:
        """Return whether the session that took a step is listed as running, perhaps under a new id."""
        reader = message.reader
        if reader is None or reader.kind != "session":
            return False
        by_role = self.roles.holders(parse_role_untrusted(str(message.to)))
        return any(one.node == reader.node for one in by_role) or any(
            row["session"] == reader.session and row["status"] != "ended" for row in self.node.get(FLEET).rows()
        )

    async def change(self, message: Message) -> bytes:
        """Return the patch that a step was acknowledged with."""
        node = self.node
        member = machine_by_id(message.reader.node, node.replica.members()) if message.reader else None
        return await (
            read_change(self.node, message.id)
            if member is None
            else fetch(node.channels, member, Fetch("change", message.id), PATCH_BYTES_MAX)
        )


def open_step_mail(node: Node, nursery: Supervisor) -> StepMail:
    """Create the job's side."""
    return StepMail(node, node.get(ROLES))
