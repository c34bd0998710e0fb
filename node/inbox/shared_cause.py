"""Shows one item for a reached limit, although each machine and each waiting task has its own."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from mesh.base.names import NodeId
from node.base.messages.inbox import PROPOSAL
from node.inbox.inbox import InboxItem

CLOSING_S = 5.0
"""Seconds for which items stay hidden after the answer to their cause, while their machines withdraw them."""


def is_of_limit(item: InboxItem) -> bool:
    """Return whether an item is the one by which a machine asks to go past a limit."""
    return item.body.kind == PROPOSAL and bool(item.body.cause)


def may_allow(item: InboxItem, me: NodeId) -> bool:
    """Return whether a limit's item says that this machine may allow it."""
    return item.node == me or (item.body.of_session is not None and me[:4] in item.body.of_session.answerers)


def covered_by(shown: InboxItem, items: Sequence[InboxItem], me: NodeId) -> list[InboxItem]:
    """List the items for which a limit's item stands: that of each other machine, and the prompts that a yes ends."""
    if not is_of_limit(shown) or not shown.body.complete:
        return []
    related = [one for one in items if one.body.cause == shown.body.cause]
    # Any machine can publish any cause, so a yes goes only to items with the text that the person has read.
    twins = [
        one for one in related if is_of_limit(one) and one.node != shown.node and one.body.command == shown.body.command
    ]
    allowed = {one.node for one in (shown, *twins) if may_allow(one, me)}
    return twins + [one for one in related if one.body.task and not is_of_limit(one) and one.node in allowed]


class SharedCauses:
    """Selects the items that a list shows."""

    def __init__(self) -> None:
        self._closing: dict[tuple[NodeId, bytes, int], float] = {}

    def shown(self, items: Sequence[InboxItem], me: NodeId, now_s: float) -> list[InboxItem]:
        """Leave out the covered items; this machine's own item stands for the others, else one that it may allow."""
        self._closing = {key: until_s for key, until_s in self._closing.items() if now_s < until_s}
        hidden = set(self._closing)
        for item in sorted(filter(is_of_limit, items), key=lambda one: (one.node != me, not may_allow(one, me))):
            if _key(item) not in hidden:
                hidden.update(map(_key, covered_by(item, items, me)))
        return [item for item in items if _key(item) not in hidden]

    def expect_closed(self, covered: Iterable[InboxItem], me: NodeId, now_s: float, *, allow: bool) -> None:
        """Hide items that an answer is about to close, so that none appears, and notifies, for a moment."""
        if allow:
            items = [one for one in covered if not is_of_limit(one) or may_allow(one, me)]
        else:
            items = list(filter(is_of_limit, covered))
        self._closing.update(dict.fromkeys(map(_key, items), now_s + CLOSING_S))


def _key(item: InboxItem) -> tuple[NodeId, bytes, int]:
    return item.node, item.body.request, item.body.since_ms
