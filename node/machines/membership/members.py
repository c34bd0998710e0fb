"""Handlers of ``machine key renew``, ``machine remove`` and ``machine leave``, and the automatic renewal of
certificates.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Iterator
from dataclasses import dataclass

import trio

from hive.unit import SHORT_CHARS
from mesh.base.clock import read_clock, rfc3339
from mesh.base.codec import encode
from mesh.base.db import Database
from mesh.base.errors import MeshError, Refused
from mesh.base.names import NodeId, base32, fingerprint_text
from mesh.base.ports import Member
from mesh.link.ticks import next_tick
from mesh.records.certificates import KEEP_MAX, Certified, Expulsion, mesh_id, renewal
from mesh.records.kinds import CERTIFICATE, EXPULSION, Role, rule_of
from mesh.replica import store
from mesh.replica.directory import is_over
from mesh.replica.join_credentials import founding
from mesh.replica.promotion import members_to_certify
from mesh.replica.replica import Replica
from node.base import replies
from node.base.features import Node
from node.base.operations.call import AfterReply, Call
from node.base.peers.machine_names import find_machine, named_other, title
from node.learning.lessons.departed import DepartedLessons
from node.machines.membership.change_mesh import MeshMove
from node.machines.mesh import MESH
from node.tasks.feature import TASKS
from node.tasks.handlers import busy

FRESH_MS = 24 * 3_600_000
"""A machine that was let in more recently than this is by default expelled too, because an intruder may have invited
it.
"""

EPOCH_WAIT_S = 2.0
"""Wait for the new group key that can follow an expulsion, before this machine creates one itself."""
RENEW_LOOK_S = 5.0
"""Seconds between two checks by an admin machine for certificates to renew."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Issued:
    """Certificate that a machine to be expelled has issued for another machine."""

    certified: Certified
    seen_ms: int


@dataclass(frozen=True, slots=True)
class MemberHandlers:
    """Handlers of membership.

    Attributes:
        lessons: The saved lessons of the other machines.
    """

    node: Node
    replica: Replica
    database: Database
    lessons: DepartedLessons
    change_mesh: MeshMove

    # Expelling -------------------------------------------------------------------------------------------------

    async def remove_plan(self, call: Call) -> object:
        """Return what an expulsion would do; changes nothing."""
        member = self._victim(call)
        await self._save_lessons()
        issued = self._issued(member, call)
        return self._plan(member, issued, self._kept(member, issued, call))

    async def remove(self, call: Call) -> replies.Fields:
        """Expel a machine for good, with every key it had."""
        member = self._victim(call)
        issued = self._issued(member, call)
        kept = self._kept(member, issued, call)
        await self._save_lessons()
        plan = self._plan(member, issued, kept)
        lineage = self._certified(member).lineage
        body = Expulsion(lineage, tuple(one.certified.fingerprint for one in kept))
        await self.node.keyring.publish_with_new_keys(
            [(EXPULSION, lineage, encode(body))], gate=True, fleet=member.mine
        )
        # Not checked before: an admin that another admin expelled can still expel that one.
        if (
            self.replica.me.state == "expelled"
            and (after := self.replica.member(member.node)) is not None
            and after.is_in
        ):
            raise Refused(
                f"this machine was expelled, so it cannot expel {title(member)}",
                reason="expelled",
                hint="run `machine remove` on an admin machine",
            )
        log.warning("%s was expelled from the mesh", title(member))
        return plan

    async def _save_lessons(self) -> None:
        try:
            await self.lessons.save()
        except MeshError as fault:  # A stolen machine must be removed all the same.
            log.error("the lessons of other machines were not saved: %s", fault.message)

    # Leaving ---------------------------------------------------------------------------------------------------

    async def leave(self, call: Call) -> object:
        """Leave the mesh: this machine gets a new key and a mesh of its own, and the other members never accept the old
        key again.
        """
        me = self.replica.me
        others = [m for m in self.replica.members() if m.is_in]
        doubts = (
            [f"{count} tasks or jobs are unfinished (hivemesh task list)"]
            if (count := busy(self.node.get(TASKS))())
            else []
        )
        if "admin" in me.roles and others and not self._has_successor(others):
            is_last = not any("admin" in member.roles for member in others)
            doubts.append(
                "without another admin machine, nobody can invite or expel machines any more"
                if is_last
                else "its root key goes with it, so that no further admin can be made"
            )
        if doubts and not call.flag("yes"):
            raise Refused(
                f"{me.name} did not leave the mesh: {'; '.join(doubts)}",
                reason="needs_yes",
                hint="to leave anyway: hivemesh machine leave --yes",
            )
        goods = founding(name=me.name, owner_name=me.owner_name, entropy=os.urandom, now=read_clock())
        is_duplicate = me.node in self.node.overlay.duplicates.known()
        # Without an admin every machine leaves, and then no other has the lessons of the lost ones.
        is_dissolved = me.is_in and not any("admin" in other.roles and other.state == "live" for other in others)
        await self.lessons.give_up({other.node for other in others if is_dissolved and other.state != "live"})
        told = await self.change_mesh.move(goods)
        left = {"left": base32(self.node.identity.mesh), "told": told, "mesh": base32(mesh_id(goods.genesis))}
        return AfterReply(left | {"duplicate": is_duplicate}, self.node.get(MESH).reopen.set)

    def _has_successor(self, others: list[Member]) -> bool:
        """Tell whether the fleet loses neither its last admin nor its root key with this machine."""
        return (
            any("admin" in member.roles for member in others)
            and not (self.node.home.identity_dir / "root.key").exists()
        )

    # Renewing --------------------------------------------------------------------------------------------------

    async def run_renewals(self) -> None:
        """Renew the certificates of machines this admin is linked to when they are due, until cancelled."""
        looked_at = None
        while True:
            for certified in self._due() if self.replica.may(Role.ADMIN) else ():
                try:
                    await self._renew(certified)
                except MeshError as fault:
                    log.error("a certificate was not renewed: %s", fault.message)
            if self.replica.members_now is not looked_at:
                looked_at = self.replica.members_now
                await self._keep_certificates()
            await trio.sleep_until(next_tick(RENEW_LOOK_S))

    async def _keep_certificates(self) -> None:
        """Publish old certificates of members again, so that a full quota pushes out only those that have ended."""
        quota = rule_of(CERTIFICATE).quota
        if len(self.replica.members_now.certificates) <= quota // 2:
            return
        current = self._current_certificates()
        own = store.records_of(self.database.reader, CERTIFICATE, read_clock().wall_ms, self.replica.me.node)
        # With more members than that, each would push the next one into the older part.
        if sum(record.body in current for record, _ in own) > quota // 2:
            return
        for record, _ in own[3 * quota // 4 :]:
            if record.body in current:
                try:
                    await self.replica.publish(CERTIFICATE, record.key, record.body)
                except MeshError as fault:
                    log.error("a certificate was not published again: %s", fault.message)

    def _due(self) -> list[Certified]:
        """List the certificates to issue again now: of linked machines, and after a promotion of all members of that
        time.
        """
        now_s = self.replica.now_ms() // 1000
        due = [self.replica.members_now.renewable(node, now_s) for node in self.node.overlay.links]
        return [
            *members_to_certify(self.database, self.replica),
            *(certified for certified in due if certified is not None),
        ]

    async def renew(self, call: Call) -> replies.Renewal:
        """Renew a machine's certificate, even if it expired long ago."""
        require_admin(self.replica, "renew a certificate")
        member = named_other(call, self.replica)
        certified = self._certified(member)
        if not self.replica.members_now.may_renew(certified):
            raise Refused(
                f"an admin machine cannot renew the certificate of {title(member)}",
                reason="root",
                hint="only the root key certifies admin machines: hivemesh machine key root sign",
            )
        await self._renew(certified)
        end_s = self._certified(member).not_after_s
        return {
            "node": base32(member.node),
            "name": member.name,
            "expires_at": rfc3339(None if end_s is None else end_s * 1000),
        }

    async def _renew(self, certified: Certified) -> None:
        now_s = self.replica.now_ms() // 1000
        wire = renewal(
            certified.wire, self.node.identity.node, self.node.identity.mesh, serial=os.urandom(8), now_s=now_s
        )
        await self.replica.publish(CERTIFICATE, certified.node, wire)
        log.info("the certificate of %s was renewed", certified.name)

    async def run_fleet_epochs(self) -> None:
        """Create a new group key after another person's admin machine expelled a machine of this owner, until
        cancelled.

        The machine with the owner key does this. If the owner's own admin machine expels, the expulsion includes a new
        key.
        """
        if not self.replica.may(Role.MEMBER):
            return
        changes = self.replica.changes({EXPULSION})
        while True:
            epochs = self.replica.members_now.fleet_epochs(self.replica.me.owner)
            if (
                self.node.identity.owner is not None
                and self.replica.me.state != "expelled"
                and self._mine_expelled() > len(epochs)
            ):
                try:
                    await self.node.keyring.publish_with_new_keys([], gate=False, fleet=True)
                except MeshError as fault:
                    log.error("a new group key could not be created: %s", fault.message)
            await changes.receive()
            await trio.sleep(EPOCH_WAIT_S)

    def _mine_expelled(self) -> int:
        """Count the expelled machines of this owner."""
        return sum(member.mine and member.state == "expelled" for member in self.replica.members())

    def _victim(self, call: Call) -> Member:
        require_admin(self.replica, "expel", "`machine remove`")
        member = named_other(call, self.replica)
        if self._certified(member).lineage == self._certified(self.replica.me).lineage:
            raise Refused("this is an earlier key of this machine", reason="self")
        return member

    def _certified(self, member: Member) -> Certified:
        return self.replica.members_now.certificates[member.node]

    def _issued(self, member: Member, call: Call) -> list[Issued]:
        """List the valid certificates that a machine has issued with any of its keys, as far as this machine knows
        them. Those are left out whose machines have another, from an admin that is not ``going`` too.
        """
        members, now_ms = self.replica.members_now, read_clock().wall_ms
        lineage = self._certified(member).lineage
        named = call.texts("going", count_max=1024, bytes_max=65_536)
        going = {lineage, *(one.lineage for one in members.certificates.values() if base32(one.node) in named)}
        current = self._current_certificates()
        found: list[Issued] = []
        for record, seen_ms in store.records_of(self.database.reader, CERTIFICATE, now_ms):
            author, certified = members.certificates.get(record.author), current.get(record.body)
            if (
                author is not None
                and author.lineage == lineage
                and certified is not None
                and certified.lineage != lineage
                and not members.stays_without(certified.node, going, now_ms // 1000)
            ):
                found.append(Issued(certified, seen_ms))
        return found

    def _current_certificates(self) -> dict[bytes, Certified]:
        """Return the certificates of the memberships that have not ended, by their bytes."""
        members, now_s = self.replica.members_now, read_clock().wall_s
        # A replaced key counts as having left, but the records that it signed still need its certificate.
        left = members.left - members.retired.keys()
        return {
            certified.wire: certified
            for certified in members.certificates.values()
            if not (members.is_out(certified) or is_over(certified, now_s) or certified.node in left)
        }

    def _kept(self, member: Member, issued: list[Issued], call: Call) -> list[Issued]:
        """Choose which of the machines that the expelled one let in remain members."""
        words = call.texts("keep", count_max=KEEP_MAX, bytes_max=8192)
        if words == ["none"]:
            return []
        if words:
            chosen = {find_machine(word, self.replica.members()).node for word in words}
            kept = [one for one in issued if one.certified.node in chosen]
            if len(kept) < len(chosen):
                raise Refused(
                    f"a machine in --keep was not let in by {title(member)}",
                    reason="keep",
                    hint="leave it out: it stays a member anyway",
                )
        else:
            fresh_ms = read_clock().wall_ms - FRESH_MS
            kept = [one for one in issued if one.seen_ms <= fresh_ms]
        if len(kept) > KEEP_MAX:
            raise Refused(
                f"{title(member)} let in {len(kept)} machines, but at most {KEEP_MAX} of them can stay",
                reason="limit",
                hint="name those to keep with --keep, and invite the others again",
            )
        return kept

    def _plan(self, member: Member, issued: list[Issued], kept: list[Issued]) -> dict[str, object]:
        keeping = {one.certified.node for one in kept}
        lineage = self._certified(member).lineage
        keys = [c for c in self.replica.members_now.certificates.values() if c.lineage == lineage]
        let_in = {one.certified.node for one in issued}
        leaving = {certified.node for certified in keys} | (let_in - keeping)
        return {
            "node": base32(member.node),
            "name": member.name,
            "fingerprint": fingerprint_text(member.public_key),
            "owner": member.owner_name,
            "mine": member.mine,
            "keys": [fingerprint_text(certified.public_key) for certified in keys],
            "issued": [self._issued_json(one, keeping) for one in issued],
            "tasks": [
                base32(task.key.task)
                for task in self.node.get(TASKS).listed()
                if not task.final and member.node in (task.key.requester, task.worker)
            ],
            "lessons": [base32(saved.unit.topic.key)[:SHORT_CHARS] for saved in self.lessons.only_from(leaving)],
            "checklist": [*self._revocation(member), *_checklist(member, bool(let_in - keeping))],
        }

    def _revocation(self, member: Member) -> Iterator[str]:
        """Yield the step that revokes the invite with which a machine joined, if that is still open here."""
        for invite in self.node.get(MESH).issuer.open():
            if invite.body.invite == self._certified(member).invite:
                id_ = base32(invite.body.invite)[:12]
                yield f"a removed machine can join again with its invite; revoke that: hivemesh invite revoke {id_}"

    def _issued_json(self, issued: Issued, keeping: set[NodeId]) -> dict[str, object]:
        certified = issued.certified
        member = self.replica.member(certified.node)
        assert member is not None
        return {
            "node": base32(certified.node),
            "name": certified.name,
            "label": member.unique_name,
            "joined": rfc3339(certified.not_before_s * 1000),
            "first_seen": rfc3339(issued.seen_ms),
            "linked": member.linked or member.state == "live",
            "kept": certified.node in keeping,
        }


def require_admin(replica: Replica, act: str, command: str = "the command") -> None:
    """Refuse an act on a machine that is no admin, and say where to run its command."""
    if not replica.may(Role.ADMIN):
        hint = f"run {command} on {replica.describe_admins()}{replica.advise_without_admin()}"
        raise Refused(f"only an admin machine can {act}", reason="role", hint=hint)


def _checklist(member: Member, others: bool) -> list[str]:
    """List what the user should do after an expulsion; ``others``: machines that it had let in were expelled too."""
    again = "invite the other expelled machines again if they are yours: hivemesh invite"
    final = [
        f"{member.unique_name} is an admin machine and can expel this one too; only the root key prevents that, "
        "and you must type its 24 words: "
        f"hivemesh machine key root sign expel {member.unique_name} --out FILE; hivemesh machine key root apply FILE",
        "if a machine still holds the root key, get the words first, there: hivemesh machine key root export",
        "to make a replacement an admin, run where the root key is: hivemesh machine key promote MACHINE",
        "if the root key is lost, no further admin can be made; so back this one up: hivemesh self backup FILE",
    ]
    return [
        *(final if "admin" in member.roles else []),
        *([again] if others else []),
        f"replace every API key, token and password that was on {member.unique_name}: its disk keeps them",
        f"no other machine answers the outsiders whose grants are on {member.unique_name}; create new grants: "
        "hivemesh share add --outsider PROJECT",
        f"all tasks between {member.unique_name} and your machines have ended; check them: hivemesh task list",
        f"machines that are offline now keep accepting {member.unique_name} until they connect to another member",
    ]
