"""Declaration of the hive: the lessons of this machine and of those that share theirs."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from functools import partial

import trio

from hive.knowledge.curator import FIRST_SYNC_S, Curator, Keeping, open_curator
from mesh.base.clock import read_clock
from node.base.features import Feature, Node
from node.base.storage.replaced_files import erase_in_replaced
from node.base.supervisor import Supervisor, run_supervised
from node.sessions.feature import SHARE_TABLE
from node.sessions.share.lessons import LessonSharing


def _open(node: Node, nursery: Supervisor) -> AbstractAsyncContextManager[Curator]:
    live, replica = node.live, node.replica
    until_s = trio.current_time() + (FIRST_SYNC_S if replica.members() else 0)

    def may_be_restored() -> bool:
        """Hold lessons back after a restore, which a home that was restored as a whole shows only at its first sync."""
        nonlocal until_s
        if any(held.exchange.level.is_set() for held in node.overlay.links.values()):
            until_s = 0
        return node.is_restored() or trio.current_time() < until_s

    def shared() -> tuple[tuple[str, ...], tuple[str, ...]]:
        return live.current.hive_share_categories, live.current.hive_exclude_tools

    sharing = LessonSharing(replica, node.get(SHARE_TABLE), node.identity.node, shared)
    keeping = Keeping(
        lambda: live.current.hive_max_units,
        may_be_restored,
        listeners_follow=True,
        supervise=partial(run_supervised, "lessons"),
    )
    return open_curator(node.databases["hive.db"], replica, replica, node.sealer, read_clock, sharing, keeping)


HIVE: Feature[Curator] = Feature("lessons", _open)


def _start_erasing(node: Node, nursery: Supervisor) -> None:
    curator = node.get(HIVE)
    node.live.on_reload(curator.wake)
    curator.on_forget.append(partial(erase_in_replaced, node.home))
    curator.start_erasing()


ERASING: Feature[None] = Feature("lessons", _start_erasing)
"""Erases the copies of forgotten lessons, so it is opened after all features that keep some."""
