"""Handlers of ``machine key rotate`` and ``machine key approve``: replace this machine's key, and approve another
machine's new key.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.clock import rfc3339, version_ms
from mesh.base.crypto import SigningKey
from mesh.base.errors import Refused, Unreachable
from mesh.base.names import base32, fingerprint_text, node_id
from mesh.base.ports import Member
from mesh.overlay.overlay import Overlay
from mesh.records.certificates import Certified
from mesh.records.kinds import CERTIFICATE, Role
from mesh.records.members import PendingRotation
from mesh.replica.keystore import KEYS, has_next_key, read_key
from mesh.replica.replica import Replica
from mesh.replica.rotate_key import KeyRotation, only_one, too_soon
from node.base import replies
from node.base.operations.call import AfterReply, Call
from node.base.peers.machine_names import named_other, title
from node.machines.membership.members import require_admin

WAIT_S = 600
"""Default time to wait for the approval of a new key on an admin machine."""
WAIT_S_MAX = 3600
"""Longest `--timeout`; more is a usage error."""
ACKNOWLEDGE_S = 20.0
"""Longest wait until another machine acknowledges a new key that the root key approved; then the old key stays valid.
"""
TELL_S = 3.0
"""Longest wait until the linked machines know that the old key has ended; others refuse it as soon as they know."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class KeyRotationHandlers:
    """Handlers of key rotation.

    Attributes:
        busy: Counts the unfinished tasks that this machine requested or runs.
        reopen: Restarts the parts of the node within the process, with the new key.
    """

    data_dir: Path
    replica: Replica
    overlay: Overlay
    rotating: KeyRotation
    busy: Callable[[], int]
    reopen: Callable[[], None]

    # The machine that gets a new key ---------------------------------------------------------------------------

    async def rotate_plan(self, call: Call) -> replies.KeyPlan:
        """Check that this machine can replace its key now; returns who has to approve the new one, and
        changes nothing.
        """
        me = self._may_rotate()
        return {
            "node": base32(me.node),
            "name": me.name,
            "fingerprint": fingerprint_text(me.public_key),
            "waiting": has_next_key(self.data_dir),
            "let_in_by": self._let_in_by(me),
        }

    def _may_rotate(self) -> Member:
        """Return this machine's own entry, if its key can be replaced now.

        Raises:
            Refused: The machine is expelled, in dispute or has unfinished tasks, or its key is less than a day old.
        """
        me, members = self.replica.me, self.replica.members_now
        if me.state == "expelled" or me.node in members.left:
            raise Refused(
                "this machine was expelled or has left the mesh, so its key cannot be replaced",
                reason="expelled",
                hint="join again: hivemesh join INVITE",
            )
        if me.node in members.frozen:
            raise Refused(
                "two certificates of this machine contradict each other, so its key cannot be replaced",
                reason="contested",
                hint="on an admin machine, expel it and invite it again",
            )
        if busy := self.busy():
            raise Refused(
                f"unfinished tasks or jobs depend on the present key: {busy}",
                reason="busy",
                hint="wait for them or cancel them: hivemesh task list; hivemesh job list",
            )
        when_ms = self.rotating.possible_ms(me.node)
        if when_ms is not None:
            raise too_soon(me.name, when_ms)
        self.rotating.kept()
        return me

    def _let_in_by(self, me: Member) -> str:
        """Return who has to approve the new key: ``here`` (this machine has the root key), ``root`` (its 24 words) or
        ``admin``.
        """
        if "admin" not in me.roles:
            return "admin"
        return "here" if self._root() is not None else "root"

    def _root(self) -> SigningKey | None:
        path = self.data_dir / KEYS / "root.key"
        return read_key(path) if path.exists() else None

    async def rotate(self, call: Call) -> object:
        """Replace this machine's key; name, roles and grants stay, and no machine has to join again.

        If the caller disconnects before the new key is in use, the old one stays valid, and the next call continues.
        """
        wait_s = call.optional_integer("timeout_s", low=1, high=WAIT_S_MAX) or WAIT_S
        me = self._may_rotate()
        new = await self.rotating.ask()
        fingerprint = fingerprint_text(new.public)
        certified = self.rotating.certificate_of(new)
        if certified is None:
            by = self._let_in_by(me)
            if by == "here":
                await self.rotating.let_in(self._own_asked(new), self._root())
            else:
                await self._report_asked(call, fingerprint, me.name, by)
            certified = await self._wait_let_in(new, wait_s, by)
        issuer = self._name_of_issuer(certified)
        by_root = certified.issuer == self.replica.members_now.root
        await self._report_let_in(call, issuer, asks=by_root)
        acknowledged = await self._acknowledged(new) if by_root else issuer
        if self.busy():
            raise Refused(
                "a task started meanwhile, so the old key stays valid",
                reason="busy",
                hint="wait for its end, and run again: hivemesh machine key rotate",
            )
        with trio.CancelScope(shield=True):
            # Once this is stored, only the new key is valid, so the node must restart its parts even if the caller has
            # disconnected.
            await self.rotating.take_over(new)
            log.warning("this machine has a new key: %s", fingerprint)
            with trio.move_on_after(TELL_S):
                while self.overlay.links:  # noqa: ASYNC110 - each machine closes its link once it knows
                    await trio.sleep(0.02)
        result = {
            "node": base32(node_id(new.public)),
            "name": me.name,
            "old_fingerprint": fingerprint_text(me.public_key),
            "fingerprint": fingerprint,
            "let_in_by": issuer,
            "acknowledged_by": acknowledged,
        }
        return AfterReply(result, self.reopen)

    async def _report_asked(self, call: Call, fingerprint: str, name: str, by: str) -> None:
        await call.event({"kind": "asked", "fingerprint": fingerprint, "name": name, "let_in_by": by})

    async def _report_let_in(self, call: Call, issuer: str, *, asks: bool) -> None:
        await call.event({"kind": "let_in", "by": issuer, "asks": asks})

    def _own_asked(self, new: SigningKey) -> PendingRotation:
        me = self.replica.me
        return only_one([a for a in self.rotating.asking(me.node) if a.new == node_id(new.public)], me.name, "")

    def _name_of_issuer(self, certified: Certified) -> str:
        members = self.replica.members_now
        return (
            "root"
            if certified.issuer == members.root
            else next((c.name for n, c in members.certificates.items() if n == certified.issuer), "admin")
        )

    async def _wait_let_in(self, new: SigningKey, wait_s: int, by: str) -> Certified:
        with self.replica.changes({CERTIFICATE}) as changes, trio.move_on_after(wait_s):
            while (certified := self.rotating.certificate_of(new)) is None:
                await changes.receive()
            return certified
        name, again = self.replica.me.name, "then run again here: hivemesh machine key rotate"
        text = f"the new key was not approved within {wait_s} s; the old key stays valid"
        if by == "root":
            hint = (
                f"approve it with the root key: hivemesh machine key root sign rotation {name} --out FILE; "
                f"hivemesh machine key root apply FILE; {again}"
            )
            raise Refused(text, reason="not_let_in", hint=hint)
        admins = [m for m in self.replica.members() if "admin" in m.roles and m.is_in]
        if not any(m.node in self.overlay.links or m.state == "live" for m in admins):
            raise Unreachable(
                f"{text}: no admin machine is reachable",
                hint=f"start one, and approve the key there: hivemesh machine key approve {name}; {again}",
            )
        raise Refused(
            text,
            reason="not_let_in",
            hint=f"approve it on {title(admins[0])}, there: hivemesh machine key approve {name}; {again}",
        )

    async def _acknowledged(self, new: SigningKey) -> str | None:
        """Wait until another machine has stored the new key; returns its name, or None if there is no other machine.

        Raises:
            Unreachable: No machine acknowledged the key within ACKNOWLEDGE_S.
        """
        if not any(m.is_in for m in self.replica.members()):
            return None
        with trio.move_on_after(ACKNOWLEDGE_S):
            while True:
                for node in list(self.overlay.links):
                    if await self.rotating.acknowledged_by(new, self.overlay, node):
                        member = self.replica.member(node)
                        return base32(node) if member is None else member.name
                await trio.sleep(0.5)
        raise Unreachable(
            f"no other machine has acknowledged the new key within {ACKNOWLEDGE_S:.0f} s; the old key stays valid",
            hint=(
                "start another machine (hivemesh machine list), or expel those that are gone for good; then run again: "
                "hivemesh machine key rotate"
            ),
        )

    # The admin machine that approves a new key -----------------------------------------------------------------

    async def approve_plan(self, call: Call) -> object:
        """Return the new key that ``approve`` would approve; changes nothing."""
        asked = self._asked(call)
        return self._shown(asked, self.rotating.may_let_in(asked))

    def _asked(self, call: Call) -> PendingRotation:
        require_admin(self.replica, "approve a new key")
        member = named_other(call, self.replica)
        return only_one(self.rotating.asking(member.node), member.name, call.optional_text("key", bytes_max=64) or "")

    def _shown(self, asked: PendingRotation, old: Certified) -> dict[str, object]:
        member = self.replica.member(asked.old)
        return {
            "node": base32(asked.new),
            "name": old.name if member is None else member.name,
            "owner": old.owner_name,
            "old_fingerprint": fingerprint_text(old.public_key),
            "fingerprint": fingerprint_text(asked.said.new_key),
            "asked_at": rfc3339(version_ms(asked.record.version)),
        }

    async def approve(self, call: Call) -> object:
        """Approve the new key of another machine."""
        asked = self._asked(call)
        old = self.rotating.may_let_in(asked)
        shown = self._shown(asked, old)
        certified = await self.rotating.let_in(asked, self._root() if old.roles & Role.ADMIN else None)
        end_s = certified.not_after_s
        log.warning("approved a new key of %s", old.name)
        return {**shown, "expires_at": rfc3339(None if end_s is None else end_s * 1000)}

    # Warnings --------------------------------------------------------------------------------------------------

    def warnings(self) -> list[str]:
        """Return a line for each new key that is not in use yet, and for each key in dispute."""
        me, members = self.replica.me, self.replica.members_now
        found: list[str] = []
        if me.node in members.retired:
            found.append(
                "this machine's key is no longer valid, because a copy of this machine replaced it; "
                "join again with a new invite"
            )
        elif members.let_in(me.node):
            found.append("this machine's new key is approved but not in use; to use it: hivemesh machine key rotate")
        elif has_next_key(self.data_dir):
            found.append(
                "this machine's new key is not approved yet; to continue the rotation: hivemesh machine key rotate"
            )
        if "admin" in me.roles:
            found += [self._waits(member) for member in self.replica.members() if self.rotating.asking(member.node)]
        found += [
            f"two new keys were approved for {self._name(node)}, so neither is valid; "
            "expel that machine and invite it again"
            for node in sorted(members.contested)
        ]
        return found

    def _waits(self, member: Member) -> str:
        keys = ", ".join(fingerprint_text(asked.said.new_key) for asked in self.rotating.asking(member.node))
        return (
            f"{title(member)} requests to replace its key with {keys}; if the machine shows the same key: "
            f"hivemesh machine key approve {member.unique_name}"
        )

    def _name(self, node: bytes) -> str:
        member = next((m for m in self.replica.members() if m.node == node), None)
        return base32(node) if member is None else title(member)
