"""Handler of ``mesh promote``: makes another machine an admin, and gives it the owner's key if it has the
same owner.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from mesh.base.db import Database
from mesh.base.errors import Refused
from mesh.base.names import base32, fingerprint_text
from mesh.base.ports import AddressedSealer, Channels, Member
from mesh.replica import store
from mesh.replica.keystore import KEYS, Identity, read_key
from mesh.replica.promotion import send_owner_key
from mesh.replica.replica import Replica
from node.base.messages.tasks import RIGHTS_REVISION
from node.base.operations.call import Call
from node.base.peers.machine_names import find_other, title
from node.base.peers.on_demand import is_reachable
from node.machines.offline_root import apply_records, sign_for


@dataclass(frozen=True, slots=True)
class PromoteHandlers:
    """Handlers of promotion."""

    data_dir: Path
    database: Database
    identity: Identity
    replica: Replica
    channels: Channels
    sealer: AddressedSealer

    async def plan(self, call: Call) -> object:
        """Return what a promotion would do; nothing is changed."""
        return self._plan(self._member(call))

    async def promote(self, call: Call) -> object:
        """Send the owner's key, then certify the machine as an admin; a repetition continues where an earlier one
        stopped.
        """
        member = self._member(call)
        if call.text("fingerprint", bytes_max=256) != fingerprint_text(member.public_key):
            raise Refused(
                f"the key of {title(member)} is not the one that was compared",
                reason="changed",
                hint="run the command again",
            )
        plan = self._plan(member)
        if plan["already"]:
            return plan
        if plan["owner_key"]:
            assert self.identity.owner is not None
            if not is_reachable(member):
                raise Refused(
                    f"{title(member)} is not reachable now",
                    reason="not_linked",
                    hint="start hivemesh there, and try again",
                )
            await send_owner_key(self.identity.owner, member, self.sealer, self.channels)
        if "admin" not in member.roles:
            record = sign_for(
                "admin", base32(member.node), read_key(self._root_path), self.identity, self.database, self.replica
            )
            await apply_records(self.replica, [record])
        await self.database.write(lambda connection: store.put_fact(connection, _fact(member), b""))
        return {**plan, "roles": sorted({*member.roles, "admin", "member"})}

    @property
    def _root_path(self) -> Path:
        return self.data_dir / KEYS / "root.key"

    def _member(self, call: Call) -> Member:
        return find_other(call.text("node", bytes_max=256), self.replica.me, self.replica.members())

    def _plan(self, member: Member) -> dict[str, object]:
        """Describe the promotion of a machine.

        Raises:
            Refused: The machine is out, in dispute or about to replace its key, or the root key is not here.
        """
        members = self.replica.members_now
        if not member.is_in or member.node in members.frozen:
            raise Refused(
                f"{title(member)} is not a member in good standing",
                reason="not_a_member",
                hint="hivemesh machine key list",
            )
        if members.asking(member.node):
            raise Refused(
                f"{title(member)} is replacing its key",
                reason="rotating",
                hint=f"approve or reject the new key first: hivemesh machine key approve {member.unique_name}",
            )
        if "admin" not in member.roles and not self._root_path.exists():
            raise Refused(
                "the root key is not on this machine",
                reason="no_root_key",
                hint=(
                    f"use its 24 words: hivemesh machine key root sign admin {member.unique_name} --out FILE; "
                    "hivemesh machine key root apply FILE; then try again"
                ),
            )
        if member.mine and not member.is_reader and member.revision is not None and member.revision < RIGHTS_REVISION:
            raise Refused(
                f"{title(member)} runs a version that cannot get the group key later",
                reason="version",
                hint=f"hivemesh machine update {member.unique_name}",
            )
        owner_key = member.mine and self.identity.owner is not None
        already = "admin" in member.roles and (
            not owner_key or store.fact(self.database.reader, _fact(member)) is not None
        )
        return {
            "node": base32(member.node),
            "name": member.name,
            "fingerprint": fingerprint_text(member.public_key),
            "owner": member.owner_name,
            "mine": member.mine,
            "owner_key": owner_key and not already,
            "roles": sorted(member.roles),
            "already": already,
        }


def _fact(member: Member) -> str:
    """Name the entry in ``mesh.db`` that exists once this machine has promoted another one, which then has the owner's
    key.
    """
    return f"promoted {base32(member.node)}"
