"""Opens the roles, and lets each follow its session into a terminal or to another machine."""

from __future__ import annotations

import logging
from contextlib import suppress
from functools import partial

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError, OurFault, Refused
from mesh.base.names import base32
from node.base.features import Node
from node.base.messages.roles import BindOrder
from node.base.supervisor import Supervisor
from node.coordination.roles.orders import ask_machine, roles_in_rules
from node.coordination.roles.service import Roles, Sources
from node.sessions.feature import CALLERS, WATCHER
from node.tasks.feature import TASKS
from node.terminals.feature import TERMINALS
from node.terminals.service import Terminals

RETRY_S = 2.0
"""Pause after a role could not be sent after its session."""

_log = logging.getLogger(__name__)


def open_roles(node: Node, nursery: Supervisor) -> Roles:
    """Start the service."""
    terminals = node.get(TERMINALS)

    def terminal_ids() -> dict[str, str]:
        return {one.session: one.id for one in terminals.local() if one.alive and one.session}

    ruled = partial(roles_in_rules, node.home.gate_dir)
    sources = Sources(
        node.get(WATCHER),
        node.replica,
        node.sealer,
        read_clock,
        node.get(TASKS).agent_sessions,
        node.get(CALLERS).first_project,
        terminal_ids,
        ruled,
    )
    roles = Roles(node.home.roles_file, sources, node.journal)
    nursery.keep_running("roles", roles.run)
    nursery.keep_running("roles", _run_terminals, terminals, roles)
    nursery.keep_running("roles", _run_moves, node, roles)
    return roles


async def _run_terminals(terminals: Terminals, roles: Roles) -> None:
    while True:
        changed = terminals.changed()
        roles.wake()
        known = {one.id for one in terminals.local()}
        if unused := [
            one for one in roles.bindings() if one.terminal and not one.session and one.terminal not in known
        ]:
            with suppress(OurFault):
                await roles.free(unused, "terminal")
        await changed.wait()


async def _run_moves(node: Node, roles: Roles) -> None:
    refused: set[tuple[str, str]] = set()
    with roles.changes() as changes:
        while True:
            moved = roles.moved()
            refused &= {(holder.node, holder.session) for _, holder in moved}
            for binding, holder in (pair for pair in moved if (pair[1].node, pair[1].session) not in refused):
                try:
                    member = next(one for one in node.replica.members() if base32(one.node) == holder.node)
                    if not holder.role or holder.by == "cwd":
                        await ask_machine(
                            node.channels,
                            member,
                            BindOrder(binding.role, "", binding.session, since_ms=binding.since_ms),
                        )
                    await roles.free([binding], "move")
                except Refused as refusal:
                    refused.add((holder.node, holder.session))
                    _log.warning("the role %s does not follow its session: %s", binding.address, refusal.message)
                except (MeshError, StopIteration):
                    await trio.sleep(RETRY_S)
                    break
            else:
                await changes.receive()
