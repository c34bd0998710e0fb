"""Declaration of the node's end of the hooks."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

import trio

from mesh.base.clock import read_clock
from node.base.features import Feature, Node
from node.base.supervisor import Supervisor
from node.hooks.rules_file import RulesFile
from node.hooks.server import Hooks, open_hooks
from node.hooks.undo.background import BackgroundSnapshots


def _open_rules_file(node: Node, nursery: Supervisor) -> RulesFile:
    rules_file = RulesFile(node.home, lambda: node.live.current)
    node.live.write_on_reload(partial(trio.to_thread.run_sync, rules_file.write))
    node.warnings.append(rules_file.warnings)
    return rules_file


@asynccontextmanager
async def _open(node: Node, nursery: Supervisor) -> AsyncIterator[Hooks]:
    async with open_hooks(node.home, node.journal, read_clock, node.ready) as hooks:
        snapshots = BackgroundSnapshots(node.home.undo_dir, nursery)
        hooks.observe(snapshots.observe)
        node.warnings.append(snapshots.warnings)
        yield hooks


RULES_FILE: Feature[RulesFile] = Feature("the rules of the hooks", _open_rules_file)
HOOKS: Feature[Hooks] = Feature("hooks", _open)
