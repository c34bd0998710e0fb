"""Handler of ``machine key promote``: makes another machine an admin, and gives it the owner's key if it has the
same owner.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.db import Database
from mesh.base.errors import Refused
from mesh.base.names import base32, fingerprint_text
from mesh.base.ports import AddressedSealer, Channels, Member
from mesh.records.kinds import CERTIFICATE, EXPULSION, LEAVING
from mesh.replica import store
from mesh.replica.directory import is_ephemeral
from mesh.replica.keystore import KEYS, Identity, read_key
from mesh.replica.promotion import send_owner_key
from mesh.replica.replica import Replica
from node.base.operations.call import Call
from node.base.peers.machine_names import named_other, title
from node.base.peers.on_demand import is_reachable
from node.inbox.sources.questions import NodeQuestions, Question
from node.machines.offline_root import apply_records, sign_for

NOTICE_AFTER_S = 86_400
"""Time for which a second machine has been a member before the inbox says that it is no admin."""
_NOTICE = "only admin"
"""Key of that item, and of the entry in ``mesh.db`` that says when it is due: ``now``, ``later`` or ``never``."""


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
        member = named_other(call, self.replica)
        return self._plan(member) | {"is_second": any(other.node == member.node for other in self._candidates())}

    async def decline(self, call: Call) -> dict[str, None]:
        """Store that the person knows that this is the only admin."""
        await self._set_notice(b"never")
        return {}

    async def run_notice(self, questions: NodeQuestions) -> None:
        """Say once in the inbox that the fleet has only this admin; until cancelled."""
        if store.fact(self.database.reader, _NOTICE) is None:
            # Only a fleet of an older version has members at this point, and its pairings did not ask.
            await self._set_notice(b"now" if self.replica.members() else b"later")
        with self.replica.changes({CERTIFICATE, EXPULSION, LEAVING}) as changes:
            while (when := store.fact(self.database.reader, _NOTICE)) != b"never":
                certificates = self.replica.members_now.certificates
                before_s = self.replica.now_ms() // 1000 - NOTICE_AFTER_S
                due = [m for m in self._candidates() if when == b"now" or certificates[m.node].not_before_s < before_s]
                if due:
                    await questions.ask_person(self._notice(due))
                else:
                    questions.withdraw(_NOTICE)
                with trio.move_on_after(NOTICE_AFTER_S):
                    await changes.receive()
        questions.withdraw(_NOTICE)

    def _notice(self, candidates: list[Member]) -> Question:
        async def settle(option: str, words: str) -> str:
            await self._set_notice(b"never")
            return ""

        what = f"Only {self.replica.me.name} can add and remove machines"
        commands = [f"  hivemesh machine key promote {member.unique_name}" for member in candidates[:3]]
        hints = ("To let another machine add and remove machines too:", *commands)
        text = "\n".join(["If it is lost, the others must pair again.", *hints])
        return Question(_NOTICE, "problem", what, text, settle, ("ok",), published=False, hints=hints)

    async def _set_notice(self, when: bytes) -> None:
        await self.database.write(lambda connection: store.put_fact(connection, _NOTICE, when))
        self.replica.wake({LEAVING})

    def _candidates(self) -> list[Member]:
        """List the person's lasting members, if this machine is the only admin and has the root key."""
        others = [member for member in self.replica.members() if member.is_in]
        if any("admin" in member.roles for member in others) or not self._root_path.exists():
            return []
        certificates = self.replica.members_now.certificates
        own = (member for member in others if member.mine and "member" in member.roles)
        return [member for member in own if not is_ephemeral(certificates[member.node])]

    async def promote(self, call: Call) -> object:
        """Send the owner's key, then certify the machine as an admin; a repetition continues where an earlier one
        stopped.
        """
        member = named_other(call, self.replica)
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
                    "without it no admin can be made; if you exported its 24 words: "
                    f"hivemesh machine key root sign admin {member.unique_name} --out FILE; "
                    f"hivemesh machine key root apply FILE; then try again{self.replica.advise_without_admin()}"
                ),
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
