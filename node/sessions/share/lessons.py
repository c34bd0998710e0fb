"""The policy for lessons that follows from the user's shares and settings, and the keys that carry it out."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from hive.sharing.selection import Audience, Coverage, Policy, Target
from hive.shell.pattern import tool_name
from mesh.base.crypto import SigningKey
from mesh.base.errors import PeerFault
from mesh.base.names import NodeId, OwnerId
from mesh.base.ports import READING_ROLES
from mesh.replica.replica import Replica
from node.sessions.share.table import HIDDEN, LESSONS, Share, ShareTable


@dataclass(slots=True)
class LessonSharing:
    """Satisfies ``hive.knowledge.peers.Sharing``.

    Attributes:
        replica: This machine's copy of the records.
        table: The user's shares.
        key: This machine's signing key.
        settings: Returns ``hive.share_categories`` and ``hive.exclude_tools``.
    """

    replica: Replica
    table: ShareTable
    key: SigningKey
    settings: Callable[[], tuple[Sequence[str], Sequence[str]]]
    _pair_keys: dict[tuple[NodeId, NodeId], bytes] = field(default_factory=dict)

    def policy(self, *, with_suspended: bool = False) -> Policy:
        """Return the current choices; by default without the shares that are suspended after a restore."""
        table, (classes, tools) = self.table, self.settings()
        lowest = {(share.project, share.person): share for share in table.shares()}
        shares = [*(share for share in lowest.values() if share.has_lessons), *table.shares((LESSONS,))]
        if not with_suspended:
            # An own record that came back shows a restore before the node has noted it.
            shares = [] if self.replica.own_came_back else [share for share in shares if not table.is_suspended(share)]
        excluded = frozenset(
            tool_name(spelling).lower() for tool in tools for spelling in (tool, tool.lower(), tool.title())
        )
        coverage: dict[tuple[str, OwnerId], tuple[Coverage, ...]] = {}
        for share in shares:
            if covered := table.coverage(share):
                key = share.target[0], OwnerId(share.person)
                coverage[key] = (*coverage.get(key, ()), covered)
        return Policy(_by_target(shares), _by_target(table.shares((HIDDEN,))), frozenset(classes), excluded, coverage)

    def pair_key(self, author: NodeId, reader: NodeId) -> bytes | None:
        """Return the key that only these two machines have, one of which is this one; None if there is none, or the
        reader's role may not read.
        """
        if (its_reader := self.replica.member(reader)) is None or its_reader.roles.isdisjoint(READING_ROLES):
            return None
        if (author, reader) not in self._pair_keys:
            other = self.replica.member(reader if author == self.replica.me.node else author)
            if other is None:
                return None
            try:
                self._pair_keys[author, reader] = self.key.agree(other.public_key, "lessons", author, reader)
            except PeerFault:
                return None
        return self._pair_keys[author, reader]


def _by_target(shares: Iterable[Share]) -> dict[Target, Audience]:
    found: dict[Target, Audience] = {}
    for share in shares:
        found[share.target] = found.get(share.target, frozenset()) | {OwnerId(share.person)}
    return found
