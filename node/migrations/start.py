"""The migrations of a node's start."""

from __future__ import annotations

from contextlib import suppress
from functools import partial

from mesh.base.errors import MeshError
from node.base.features import Node
from node.machines.managed import MANAGED_NOTE, open_note
from node.migrations.refs import take_over_refs
from node.migrations.rights import migrate_notes, migrate_rights
from node.migrations.sessions_db import conceal_paths
from node.tasks.feature import REF_STORES
from node.tasks.state.context import RefStores


async def migrate_home(node: Node) -> None:
    """Run the migrations, before any feature opens."""
    await migrate_rights(node)
    with suppress(MeshError):  # A node also starts on a full disk, and with a damaged sessions.db.
        await node.databases["sessions.db"].write(conceal_paths)
    note = open_note(node)
    await migrate_notes(node, note)
    node.give(MANAGED_NOTE, note)
    # A clone lies outside the home and may appear at any time, so its refs move when it is used.
    shared_home = node.home if node.home.one_folder else None
    node.give(REF_STORES, RefStores(take_over=partial(take_over_refs, home=shared_home)))
