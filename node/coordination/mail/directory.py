"""The machines to which mail goes, and the reasons why it waits.

Mail names a machine by the id of its first key, so that nothing is lost when the key is rotated.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from mesh.base.errors import Refused
from mesh.base.names import NodeId, base32
from mesh.base.ports import Member
from mesh.replica.replica import Replica
from node.base.messages.mail import PLACES_MAX
from node.base.peers.machine_names import machine_by_id
from node.base.peers.on_demand import is_reachable
from node.base.peers.purposes import PURPOSE_MAIL
from node.base.peers.rights import SPEAK, RightSettings, is_trusted, may
from node.base.peers.versions import awaits_update, why_away
from node.coordination.mail.message import ANSWER, RESTORED, Address, Message
from node.coordination.roles import address as roles_address
from node.coordination.roles.proven_caller import PERSON, SUPERVISOR, Party
from node.coordination.roles.service import Roles


@dataclass(frozen=True, slots=True)
class MailDirectory:
    """Finds the machines of addresses.

    Attributes:
        rights: Returns the settings that give rights.
    """

    replica: Replica
    roles: Roles
    rights: Callable[[], RightSettings] = RightSettings

    def machine_of(self, node: NodeId) -> str:
        """Return the name of a machine in mail."""
        certified = self.replica.members_now.certificates.get(node)
        return base32(certified.lineage if certified else node)

    def others(self) -> dict[str, Member]:
        """Return the owner's other machines; of two keys of one machine, the one that was heard last."""
        members = (one for one in self.replica.members() if one.is_in_fleet)
        found = {
            self.machine_of(one.node): one
            for one in sorted(members, key=lambda one: (one.linked, one.last_seen_ms or 0))
        }
        found.pop(self.machine_of(self.replica.me.node), None)
        return found

    def speaks(self, message: Message) -> bool:
        """Tell whether a message comes from this machine, or from one with the right to speak here."""
        return self.may_speak(message.home)

    def trusts(self, message: Message) -> bool:
        """Tell whether a message comes from a machine that may end the pauses of others here."""
        home = self.others().get(message.home)
        return self.speaks(message) or (home is not None and is_trusted(home.node, self.rights()))

    def may_speak(self, machine: str | None) -> bool:
        """Tell whether a machine is this one, or has the right to speak here."""
        me = self.replica.me
        return machine == self.machine_of(me.node) or bool(
            may(SPEAK, me, self.others().get(machine or ""), self.rights())
        )

    def is_user(self, party: Party) -> bool:
        """Tell whether a proven party is a person on a machine with the right to speak here."""
        return party.kind == "person" and self.may_speak(self._machine_named(party.node))

    def is_users_answer(self, message: Message) -> bool:
        """Tell whether a message is the user's own answer to a session, given and kept where they may speak."""
        return message.kind == ANSWER and self.speaks(message) and self.is_user(message.sender)

    def proven_reader(self, reader: Party | None, machine: str) -> Party | None:
        """Put a person that a machine names as a reader on that machine, unless it has the right to speak."""
        if reader is None or reader.kind != "person" or self.may_speak(machine):
            return reader
        member = self.others().get(machine)
        return replace(reader, node=base32(member.node), name=member.name) if member else None

    def with_proven_sender(self, message: Message) -> Message:
        """Name the machine that a message came from as its sender's, unless that has the right to speak; a message's
        own fields prove nothing.
        """
        home = self.others().get(message.home)
        # A reply names who replied.
        if (
            home is None
            or self.speaks(message)
            or (message.kind in (ANSWER, "result") and message.sender.kind != "node")
        ):
            return message
        is_its_key = self._machine_named(message.sender.node) == message.home
        return replace(
            message,
            sender=replace(
                message.sender, node=message.sender.node if is_its_key else base32(home.node), name=home.name
            ),
        )

    def refusal(self, member: Member) -> Refused | None:
        """Return the reason why this machine cannot exchange mail with another, or None."""
        lacking = next((one for one in (self.replica.me, member) if PURPOSE_MAIL.role not in one.roles), None)
        return (
            Refused(f"{lacking.name} lacks the role member, which mail between machines needs", reason="role")
            if lacking
            else None
        )

    def _machine_named(self, node: str) -> str | None:
        member = machine_by_id(node, (self.replica.me, *self.replica.members()))
        return self.machine_of(member.node) if member and member.mine else None

    def resolve(self, text: str, sender: Party) -> Address:
        """Find the address that a sender means; raises Usage or Refused."""
        found = self.roles.resolve(text, sender.project, sender.repository)
        node = (
            next((one.node for one in self.roles.sessions() if one.session == found.session), "")
            if found.session
            else ""
        )
        return Address(found.role, found.project, found.session, node, found.repository)

    def _holders(self, message: Message) -> list[roles_address.Holder]:
        to = message.to
        return self.roles.holders(
            roles_address.Address(to.role, to.project, to.session, to.repository), message.sender.project
        )

    def route(self, message: Message) -> tuple[tuple[str, ...], str]:
        """Return the places and the project of an unread message; while nobody holds its address, it stays
        where it is.
        """
        me = self.machine_of(self.replica.me.node)
        if message.to.role in (PERSON, SUPERVISOR):
            return (me,), message.project
        holder = next(iter(self._holders(message)), None)
        project = holder.project if holder else message.project
        if message.any:  # Only each machine itself knows its subscribers.
            return (me, *sorted(machine for machine, one in self.others().items() if not self.refusal(one)))[
                :PLACES_MAX
            ], project
        machine = (
            self._machine_named(holder.node)
            if holder
            else None
            if message.places
            else self._machine_named(message.to.node)
        )
        return (machine,) if machine else message.places, project

    def check_reachable(self, message: Message) -> None:
        """Raise ``Refused`` if the reader's machine has no mail."""
        if (
            not message.any
            and message.places
            and (member := self.others().get(message.places[0]))
            and (refusal := self.refusal(member))
        ):
            raise refusal

    def explain(self, message: Message) -> str:
        """Say why a message of this machine is ``waiting``."""
        if message.held:
            why = (
                "it waits for a person's yes"
                if message.held == "person"
                else "these two sessions have exchanged many messages without changing a file"
            )
            why = "it came back from a backup, and may have been read since" if message.held == RESTORED else why
            return f"{why}; see `hivemesh inbox`"
        holder = next(iter(self._holders(message)), None)
        if holder is None and (message.any or not message.places):
            if message.to.role in (self.replica.me.name, *(one.name for one in self.others().values())):
                return f"nobody is {message.to}, which is a machine's name; mail goes to a role or a session"
            return f"nobody is {message.to}" if message.to.role else "that session is not running"
        machine = self._machine_named(holder.node) if holder else message.places[0]
        if (member := self.others().get(machine or "")) is None:
            return "it is on its way" if holder else "the reader's machine has left the mesh"
        if refusal := self.refusal(member):
            return refusal.message
        if awaits_update(member):
            return f"it waits, because {why_away(member, member.label)}"
        return (
            f"it is on its way to {member.label}"
            if is_reachable(member)
            else f"{member.label} cannot be reached; it gets the message when it is back"
        )

    def is_near(self, message: Message) -> bool:
        """Tell whether a message is about to arrive on another machine."""
        holder = next(iter(self._holders(message)), None) if message.any else None
        places = (self._machine_named(holder.node),) if holder else () if message.any else message.places
        return any(is_reachable(member) for machine, member in self.others().items() if machine in places)
