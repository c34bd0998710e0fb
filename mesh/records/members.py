"""The members of the mesh, computed from signed records.

A certificate states which machine this is and who owns it, never what the machine may run elsewhere. The longest chain
is root -> admin -> machine, and is checked in one place (:meth:`Members.check_untrusted`).

An owner's signature is valid in two cases:

- The root key, or an admin machine of the same owner, has certified the machine's current key or an earlier one.
- The machine is its owner's only machine.

A machine without a valid owner's signature stays in the mesh, with an owner id that no other machine can have. If two
certificates disagree about a machine's owner, the machine keeps its links and belongs to nobody.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from dataclasses import dataclass, replace

from mesh.base.codec import Malformed
from mesh.base.errors import Refused
from mesh.base.names import MeshId, NodeId, OwnerId, node_id
from mesh.records.certificates import (
    LIFE_S,
    RENEW_GRACE_S,
    Certified,
    Genesis,
    certified_by,
    nobody,
    open_untrusted,
    read_epoch,
    read_expulsion,
)
from mesh.records.kinds import CERTIFICATE, EPOCH, EXPULSION, FLEET_EPOCH, LEAVING, ROTATION, SUCCESSION, Role
from mesh.records.record import Author, Record
from mesh.records.rotation import SuccessionBody, asked_by, ended_by

CHAIN_MAX = 2
"""The longest certificate chain that a peer may send; a longer one is malformed and refused."""
CLOCK_SKEW_S = 26 * 3_600
"""Time before its start at which a certificate is already accepted, so that a new machine whose
clock is a day slow can connect."""


class Expelled(Refused):
    """The machine was expelled from this mesh.

    Args:
        proof: The expulsion as a record, so that the expelled machine can check who expelled it.
    """

    def __init__(self, message: str, *, proof: bytes) -> None:
        super().__init__(message, reason="expelled", hint="a person of this mesh can let it in again with a new invite")
        self.proof = proof


class Replaced(Refused):
    """The key that a machine presented is refused, because that machine has replaced it by a new one.

    Args:
        proof: The rotation as a record, so that a clone with the old key can check that the key is no longer valid.
    """

    def __init__(self, message: str, *, proof: bytes) -> None:
        super().__init__(
            message, reason="replaced", hint="the machine has a newer key; a copy of it needs a new invite"
        )
        self.proof = proof


@dataclass(frozen=True, slots=True)
class PendingRotation:
    """A request to replace a machine's current key by a new one.

    Attributes:
        record: The request, signed by the old key.
    """

    old: NodeId
    new: NodeId
    said: SuccessionBody
    record: Record


class Members:
    """The members of the mesh as computed from control records. Immutable: new records make a new instance.

    Args:
        genesis: The founding statement, decoded.
        mesh: The mesh's id.
        records: Admitted control records, in any order.
    """

    def __init__(self, genesis: Genesis, mesh: MeshId, records: Iterable[Record] = ()) -> None:
        self.genesis = genesis
        self.mesh = mesh
        self.root = node_id(genesis.root_key)
        held = sorted((r for r in records if r.body), key=lambda r: r.order)
        certificates = [r for r in held if r.kind == CERTIFICATE]
        self.expelled_lineages: set[bytes] = set()
        self.expulsions: dict[bytes, Record] = {}
        self._keep: dict[bytes, set[bytes]] = {}
        self.certificates: dict[NodeId, Certified] = {}
        self._issued_for: dict[NodeId, list[Certified]] = {}
        self.frozen: set[NodeId] = set()
        self.left = {NodeId(r.author) for r in held if r.kind == LEAVING}
        self.retired: dict[NodeId, Record] = {}
        """Keys that were rotated out, each with its rotation record; they count as having left."""
        self.contested: set[NodeId] = set()
        self._until: dict[NodeId, int] = {}
        self._followers: dict[NodeId, set[NodeId]] = {}
        self._asked: list[PendingRotation] = []
        self._kept_of_retired: dict[NodeId, set[bytes]] = {}
        self.owners: frozenset[OwnerId] = frozenset()
        """All owners whose key signed for a machine, including machines that were expelled or have left."""
        self._confirmed: set[tuple[NodeId, OwnerId]] = set()
        """Machines whose owner is confirmed, because the root or an admin machine of that owner issued a certificate.
        """
        # Order matters: the root's certificates make the admins; then expulsions and rotations; then what the remaining
        # admins issued.
        for record in certificates:
            if record.author == self.root:
                self._take_certificate(record)
        self._take_expulsions([r for r in held if r.kind == EXPULSION])
        self._take_rotations(r for r in held if r.kind in (SUCCESSION, ROTATION))
        for record in certificates:
            if record.author != self.root:
                self._take_certificate(record)
        self._settle_rotations()
        self._settle_owners()
        epochs = ((record, read_epoch(record.body)) for record in held if record.kind in (EPOCH, FLEET_EPOCH))
        self._epochs = [(record, commitment) for record, commitment in epochs if commitment is not None]
        self._authors: dict[NodeId, Author] = {}

    def _take_certificate(self, record: Record) -> None:
        """Add one certificate.

        If two certificates disagree about a machine's owner, the machine is frozen and reported. Only the issuer's own
        record of a certificate counts, so that nobody can replay an older one under a newer version.
        """
        try:
            certified = self._chain_checked(record.body)
        except (Malformed, Refused):
            return
        if certified.issuer != record.author:
            return
        self._issued_for.setdefault(certified.node, []).append(certified)
        if certified.owner_proven and self._is_issued_for_owner(certified) and not self._is_orphaned(certified):
            self._confirmed.add((certified.node, certified.owner))
        other = self.certificates.get(certified.node)
        if other is None or (self._is_orphaned(other) and not self._is_orphaned(certified)):
            self.certificates[certified.node] = certified
            return
        if self._is_orphaned(certified) or other.issuer == self.root != certified.issuer:
            return  # An expelled admin changes nothing, and no admin overrides the root.
        if other.owner != certified.owner:
            self.frozen.add(certified.node)
            if (other.owner_proven, other.fingerprint) > (certified.owner_proven, certified.fingerprint):
                return
        self.certificates[certified.node] = certified

    def _take_expulsions(self, records: list[Record]) -> None:
        """Apply the root's expulsions, and those by admins that the root did not expel.

        Two admins who expel each other are both out: otherwise machines would disagree, depending on the order of
        arrival. The root decides last. A keep list applies to certificates of the expelled machine only, and only
        if its author is not expelled.
        """
        read = [(record, read_expulsion(record.body)) for record in records]
        parsed = [(record, expulsion) for record, expulsion in read if expulsion is not None]
        out_by_root = {expulsion.lineage for record, expulsion in parsed if record.author == self.root}
        counted = [
            (record, expulsion)
            for record, expulsion in parsed
            if record.author == self.root
            or (self._is_admin(record.author) and self._lineage(record.author) not in out_by_root)
        ]
        self.expelled_lineages = {expulsion.lineage for _, expulsion in counted}
        self.expulsions = {expulsion.lineage: record for record, expulsion in counted}
        for author, expulsion in ((record.author, expulsion) for record, expulsion in counted):
            if author == self.root or self._lineage(author) not in self.expelled_lineages:
                self._keep.setdefault(expulsion.lineage, set()).update(expulsion.keep)

    def _take_rotations(self, records: Iterable[Record]) -> None:
        """Apply key rotations: which new key was requested for which old one, and which old keys are no longer valid.

        An old key ends even if its successor has no certificate: its holder could have left the mesh as
        well. Certificates that a rotated admin key issued end too, except those the rotation keeps; but only
        if the root certified the new key.
        """
        for record in records:
            if record.kind == SUCCESSION:
                asked = asked_by(record.author, record.body, self.mesh)
                if asked is not None:
                    self._asked.append(PendingRotation(record.author, node_id(asked.new_key), asked, record))
                    self._followers.setdefault(record.author, set()).add(node_id(asked.new_key))
                continue
            ended = ended_by(record.author, record.body, self.mesh)
            if ended is None:
                continue
            new = node_id(ended.new_key)
            self.left.add(record.author)
            self.retired[record.author] = record
            self._until[record.author] = min(ended.until, self._until.get(record.author, ended.until))
            self._followers.setdefault(record.author, set()).add(new)
            follower = self.certificates.get(new)
            if (
                follower is not None
                and follower.issuer == self.root
                and follower.lineage == self._lineage(record.author)
            ):
                self._kept_of_retired.setdefault(record.author, set()).update(ended.keep)

    def _settle_rotations(self) -> None:
        """Determine which new key replaced each old one; only new keys that were certified for the same machine count.

        If two keys were certified as successors of one, both are frozen: nothing shows which of them the owner holds.
        """
        self._follower: dict[NodeId, NodeId] = {}
        self._kin: dict[bytes, dict[NodeId, None]] = {}
        self.hidden: set[NodeId] = set()
        """Keys that are not listed as machines: replaced ones, and certified successors that are not in use yet."""
        for old, named in self._followers.items():
            lineage = self._lineage(old)
            followers = {new for new in named if (c := self.certificates.get(new)) is not None and c.lineage == lineage}
            if followers:
                self._kin.setdefault(lineage, {}).update(dict.fromkeys((old, *sorted(followers))))
            if len(followers) > 1:
                self.contested |= followers
            elif followers and old in self.retired:
                self._follower[old] = next(iter(followers))
            if old in self.retired:
                self.hidden |= {old} if followers else set()
            elif len(followers) == 1:
                self.hidden |= followers
        self.frozen |= self.contested

    def _is_issued_for_owner(self, certified: Certified) -> bool:
        """Return whether the root, or an admin machine of the certificate's owner, issued it."""
        if certified.issuer == self.root:
            return True
        issuer = self.certificates.get(NodeId(certified.issuer))
        return issuer is not None and issuer.owner_proven and issuer.owner == certified.owner

    def _settle_owners(self) -> None:
        """Mark machines as having an unproven owner if the owner's key that signed for them may be stolen.

        An attacker with a stolen owner key can join through another person's admin machine and prove that key. So a
        machine belongs to its owner only if the root, or an admin machine of that owner, issued a certificate for it or
        for a key that it replaced. An owner without any such machine may have one machine without that confirmation.
        """
        self.owners = frozenset(c.owner for c in self.certificates.values() if c.owner_proven)
        confirmed = {owner for _, owner in self._confirmed}
        older = {
            new: old
            for old, named in self._followers.items()
            for new in named
            if self._lineage(new) == self._lineage(old)
        }
        claims: dict[OwnerId, set[NodeId]] = {}
        unconfirmed = []
        for certified in self.certificates.values():
            keys = [certified.node]
            while (before := older.get(keys[-1])) is not None and before not in keys:
                keys.append(before)
            if certified.owner_proven and not any((key, certified.owner) in self._confirmed for key in keys):
                unconfirmed.append(certified)
                claims.setdefault(certified.owner, set()).add(keys[-1])
        for certified in unconfirmed:
            if certified.owner in confirmed or len(claims[certified.owner]) > 1:
                self.certificates[certified.node] = replace(certified, owner=nobody(certified.node), owner_proven=False)

    def ended(self) -> dict[NodeId, int]:
        """Keys that were replaced by a rotation, each with the greatest version of a record that is still accepted from
        it.
        """
        return self._until

    def current(self, node: NodeId) -> NodeId:
        """Return a machine's current key, given any key it ever had. If two new keys were certified to replace the
        given one, it is returned itself.
        """
        seen = {node}
        while (following := self._follower.get(node)) is not None and following not in seen:
            node = following
            seen.add(node)
        return node

    def is_same_machine(self, one: NodeId, other: NodeId) -> bool:
        """Return whether two keys, current or former, belong to one machine."""
        return self.current(one) == self.current(other)

    def lineage_of(self, node: NodeId) -> list[NodeId]:
        """List all keys that a machine has had, the given one first; the dialer also tries addresses known for earlier
        keys.
        """
        return [node, *(other for other in self._kin.get(self._lineage(node), ()) if other != node)]

    def asking(self, old: NodeId) -> list[PendingRotation]:
        """List the requests to replace a machine's current key, newest first."""
        return [asked for asked in reversed(self._asked) if asked.old == old and old not in self.retired]

    def let_in(self, old: NodeId) -> set[NodeId]:
        """List the new keys that were certified to replace a machine's old key."""
        lineage = self._lineage(old)
        return {
            n
            for n in self._followers.get(old, ())
            if n in self.certificates and self.certificates[n].lineage == lineage
        }

    def rotation_to(self, node: NodeId) -> Record | None:
        """Find the rotation record that made a key its machine's current one; None for the first key."""
        return next((record for record in self.retired.values() if record.key == node), None)

    def stays_without(self, node: NodeId, lineages: Container[bytes], now_s: int) -> bool:
        """Return whether a machine has a valid certificate that none of some admins has issued."""
        others = (one for one in self._issued_for[node] if self._lineage(NodeId(one.issuer)) not in lineages)
        return any(not self._is_orphaned(one) and now_s <= (one.not_after_s or now_s) for one in others)

    def _is_admin(self, node: NodeId) -> bool:
        certified = self.certificates.get(node)
        return certified is not None and bool(certified.roles & Role.ADMIN)

    def _lineage(self, node: NodeId) -> bytes:
        certified = self.certificates.get(node)
        return certified.lineage if certified is not None else node

    def _is_orphaned(self, certified: Certified, issuer: Certified | None = None) -> bool:
        """Return whether a certificate is void: its issuer was expelled or replaced its key, and the certificate was
        not listed then as one to keep.
        """
        if certified.issuer == self.root:
            return False
        lineage = issuer.lineage if issuer is not None else self._lineage(NodeId(certified.issuer))
        if lineage in self.expelled_lineages and certified.fingerprint not in self._keep.get(lineage, ()):
            return True
        return self._is_left_behind(certified)

    def _is_left_behind(self, certified: Certified) -> bool:
        """Return whether a certificate is void because its issuer replaced its key without listing the certificate as
        one to keep.
        """
        kept = self._kept_of_retired.get(NodeId(certified.issuer))
        return kept is not None and certified.fingerprint not in kept

    def _chain_checked(self, wire: bytes, extra: Certified | None = None) -> Certified:
        """Verify one certificate against the root, or against an admin that is known or passed in."""
        body = open_untrusted(wire)[1]
        if body.issuer == self.root:
            key = self.genesis.root_key
        else:
            issuer = self.certificates.get(NodeId(body.issuer))
            if extra is not None and extra.node == body.issuer and (issuer is None or issuer.issuer != self.root):
                issuer = extra  # It may have been promoted while this machine was away.
            if issuer is None:
                raise Refused("the certificate was issued by a machine that is not known here", reason="unknown_issuer")
            if issuer.issuer != self.root or not issuer.roles & Role.ADMIN or body.roles & Role.ADMIN:
                raise Refused("the certificate was issued by a machine that may not issue it", reason="bad_chain")
            key = issuer.public_key
        if body.not_after_s is None and not body.roles & Role.ADMIN:
            raise Refused("only an admin's certificate may have no expiry", reason="bad_chain")
        certified = certified_by(wire, key, self.mesh)
        if certified is None:
            raise Refused("the certificate was not signed by its issuer in this mesh", reason="bad_signature")
        return certified

    def check_untrusted(
        self, chain: tuple[bytes, ...], *, now_s: int, me: NodeId, expired_too: bool = False
    ) -> Certified:
        """Verify the certificates that a peer presents: the only place that grants the right to a link.

        Args:
            chain: The peer's certificate, then its issuer's unless that is the root.
            now_s: This machine's wall clock.
            me: This machine, which never links to itself.
            expired_too: Accept an expired certificate; the link then carries control records
                only, so that it can be renewed.

        Returns:
            The certificate's content.

        Raises:
            Malformed: The chain does not consist of certificates.
            Refused: Wrong mesh, chain, time or signature; expelled, replaced or left; or it is this machine itself.
        """
        if not 1 <= len(chain) <= CHAIN_MAX:
            raise Malformed("a machine must present one or two certificates")
        issuer = self._chain_checked(chain[1]) if len(chain) > 1 else None
        certified = self._chain_checked(chain[0], issuer)
        if certified.node == me:
            raise Refused("a machine does not link to itself", reason="self")
        if issuer is not None and issuer.node != certified.issuer:
            issuer = None
        known = self.certificates.get(certified.node)
        reissued = known is not None and known.issuer != certified.issuer and self._is_orphaned(certified, issuer)
        if known is not None and (reissued or self._is_left_behind(certified)) and not self._is_orphaned(known):
            certified, issuer = known, None  # The peer does not know yet that the certificate it presents is void.
        if self.is_out(certified, issuer):
            raise Expelled(
                f"{certified.name} was expelled from this mesh", proof=self._proof_against(certified, issuer)
            )
        if certified.node in self.retired:
            raise Replaced(
                f"{certified.name} has replaced this key by a new one", proof=self.retired[certified.node].wire
            )
        if certified.node in self.left:
            raise Refused(f"{certified.name} has left this mesh", reason="left")
        if now_s + CLOCK_SKEW_S < certified.not_before_s:
            raise Refused("the certificate is not valid yet; check the clocks of both machines", reason="clock")
        if not expired_too and certified.not_after_s is not None and now_s > certified.not_after_s:
            raise Refused(f"the certificate of {certified.name} has expired", reason="expired")
        return certified

    def is_out(self, certified: Certified, issuer: Certified | None = None) -> bool:
        """Return whether a machine was expelled, or its certificate became void when the issuer was expelled or
        replaced its key.

        Args:
            certified: The machine's certificate.
            issuer: The issuer's certificate, if the peer sent it; it may not be known here.
        """
        if certified.lineage in self.expelled_lineages or certified.node in self.expelled_lineages:
            return True
        return self._is_orphaned(certified, issuer)

    def _proof_against(self, certified: Certified, issuer: Certified | None) -> bytes:
        """Find the expulsion record that excludes a machine: its own, or that of the issuer of its certificate."""
        of_issuer = self._lineage(NodeId(certified.issuer)) if issuer is None else issuer.lineage
        lineages = (certified.lineage, certified.node, of_issuer)
        return next((self.expulsions[lineage].wire for lineage in lineages if lineage in self.expulsions), b"")

    def renewable(self, node: NodeId, now_s: int) -> Certified | None:
        """Find the certificate of a machine that an admin should renew automatically now; None where none is due.

        Renewal is due from two thirds of its validity until 30 days after its end. Later the machine may have been lost
        unnoticed, so a person must invite it again. Short-lived certificates are not renewed.
        """
        certified = self.certificates.get(node)
        if certified is None or certified.not_after_s is None or not self.may_renew(certified):
            return None
        life_s = certified.not_after_s - certified.not_before_s
        due = certified.not_before_s + 2 * life_s // 3 <= now_s <= certified.not_after_s + RENEW_GRACE_S
        return certified if due and life_s >= LIFE_S else None

    def may_renew(self, certified: Certified) -> bool:
        """Return whether an admin may renew a certificate: not that of an admin, nor of a machine that was expelled,
        has left or has contradictory certificates.
        """
        by_admin = certified.issuer != self.root and not certified.roles & Role.ADMIN
        return by_admin and not self.is_out(certified) and certified.node not in self.frozen | self.left

    def gate_epochs(self) -> list[tuple[bytes, int]]:
        """List the commitments to network keys, newest first, each with its version.

        Those of expelled admins come last, so that they are known but never the newest.
        """
        commitments = [
            (r, c) for r, c in self._epochs if r.kind == EPOCH and (r.author == self.root or self._is_admin(r.author))
        ]
        commitments.sort(key=lambda pair: (self._counts(pair[0].author), pair[0].order), reverse=True)
        return [(commitment, record.version) for record, commitment in commitments]

    def fleet_epochs(self, owner: OwnerId) -> list[bytes]:
        """List the commitments to one owner's group keys, oldest first; those by expelled machines do not count."""
        return [
            commitment
            for record, commitment in self._epochs
            if record.kind == FLEET_EPOCH
            and self._counts(record.author)
            and (author := self.author(record.author)) is not None
            and author.owner == owner
        ]

    def _counts(self, node: NodeId) -> bool:
        author = self.author(node)
        return author is not None and not author.expelled

    def author(self, node: NodeId) -> Author | None:
        """Look up the facts about a record's author that the admission check needs."""
        if node == self.root:
            return Author(self.genesis.root_key, Role(0), OwnerId(bytes(16)), root=True, expelled=False)
        if node not in self._authors and (certified := self.certificates.get(node)) is not None:
            owner = nobody(node) if node in self.frozen else certified.owner
            self._authors[node] = Author(
                certified.public_key,
                certified.roles,
                owner,
                root=False,
                expelled=self.is_out(certified),
                until=self._until.get(node),
            )
        return self._authors.get(node)

    def chain_of(self, node: NodeId) -> tuple[bytes, ...]:
        """Return the certificates that a machine presents: its own, and its issuer's unless that is the root."""
        own = self.certificates[node]
        if own.issuer == self.root:
            return (own.wire,)
        return own.wire, self.certificates[NodeId(own.issuer)].wire
