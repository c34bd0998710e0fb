"""The policy for lessons that follows from the user's shares and settings, and the keys that carry it out."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from hive.sharing.selection import Audience, Coverage, Policy, Target
from hive.shell.pattern import tool_name
from mesh.base.crypto import SigningKey
from mesh.base.errors import PeerFault
from mesh.base.names import NodeId, OwnerId
from mesh.base.ports import READING_ROLES
from mesh.records.kinds import LESSON
from mesh.replica.replica import Replica
from node.base.peers.member_changes import MEMBER_CHANGED
from node.sessions.share.table import HIDDEN, LESSONS, Share, ShareTable

PAGES_REVISION = 2
"""Revision in a machine's presence from which it reads pages of lessons."""


class LessonSharing:
    """Satisfies ``hive.knowledge.peers.Sharing``.

    Args:
        replica: This machine's copy of the records.
        table: The user's shares.
        key: This machine's signing key.
        settings: Returns ``hive.share_categories`` and ``hive.exclude_tools``.
    """

    def __init__(
        self,
        replica: Replica,
        table: ShareTable,
        key: SigningKey,
        settings: Callable[[], tuple[Sequence[str], Sequence[str]]],
    ) -> None:
        self._replica = replica
        self._table = table
        self._key = key
        self._settings = settings
        self._pair_keys: dict[tuple[NodeId, NodeId], bytes] = {}

    def policy(self, *, with_suspended: bool = False) -> Policy:
        """Return the current choices; by default without the shares that are suspended after a restore."""
        table, (classes, tools) = self._table, self._settings()
        lowest = {(share.project, share.person): share for share in table.shares()}
        shares = [*(share for share in lowest.values() if share.has_lessons), *table.shares((LESSONS,))]
        if not with_suspended:
            # An own record that came back shows a restore before the node has noted it.
            shares = [] if self._replica.own_came_back else [share for share in shares if not table.is_suspended(share)]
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
        if (its_reader := self._replica.member(reader)) is None or its_reader.roles.isdisjoint(READING_ROLES):
            return None
        if (author, reader) not in self._pair_keys:
            other = self._replica.member(reader if author == self._replica.me.node else author)
            if other is None:
                return None
            try:
                self._pair_keys[author, reader] = self._key.agree(other.public_key, "lessons", author, reader)
            except PeerFault:
                return None
        return self._pair_keys[author, reader]

    def has_old_machine(self) -> bool | None:
        """Return whether a machine of the user cannot read pages; None if the version of one is unknown."""
        heard = [self._replica.heard.get(member.node) for member in self._replica.members() if member.is_in_fleet]
        if any(one and one.presence.revision < PAGES_REVISION for one in heard):
            return True
        return False if all(heard) else None


async def run_version_watch(replica: Replica) -> None:
    """Have the lessons published again when a machine is first heard of, or heard with another version, until
    cancelled.
    """
    known: dict[NodeId, int] = {}
    with replica.changes({MEMBER_CHANGED}) as changes:
        while True:
            revisions = {node: heard.presence.revision for node, heard in replica.heard.items()}
            if revisions != known:
                known = revisions
                replica.wake({LESSON})
            await changes.receive()


def _by_target(shares: Iterable[Share]) -> dict[Target, Audience]:
    found: dict[Target, Audience] = {}
    for share in shares:
        found[share.target] = found.get(share.target, frozenset()) | {OwnerId(share.person)}
    return found
