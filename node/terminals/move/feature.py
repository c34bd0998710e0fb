"""Declaration of ``session move`` and ``terminal new --fork``."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from node.base.agents.move_files import AgentFolders
from node.base.features import Feature, Node
from node.base.git.command import Git
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.base.system.build import IS_TRIAL
from node.sessions.feature import FLEET, SAY, WATCHER
from node.terminals.checkouts.feature import worktrees_root
from node.terminals.feature import HOST, TERMINALS
from node.terminals.move.context import MoveContext
from node.terminals.move.handlers import CHECKOUT_S, MoveHandlers
from node.terminals.move.records import Records
from node.terminals.move.service import Moves, movable_folders


def _open(node: Node, nursery: Supervisor) -> MoveHandlers:
    terminals, host = node.get(TERMINALS), node.get(HOST)

    def agent_folders(agent: str) -> AgentFolders:
        return movable_folders(agent, node.live.current.agent_folders.get(agent, ()))

    context = MoveContext(
        records=Records(node.home.gate_dir, terminals.machine_name),
        terminals=terminals,
        watcher=node.get(WATCHER),
        journal=node.journal,
        host=host,
        agent_folders=agent_folders,
        checkouts=partial(worktrees_root, node),
        checkout_git=Git(terminals.context.environment, time_limit_s=CHECKOUT_S, trusted_home=False, user_files=True),
        scratch=Path(node.home.resolved().data_dir, "moves"),
        has_message=node.get(SAY).delivery.pending,
    )
    handlers = MoveHandlers(node, moves := Moves(context))
    host.moved_to, host.resume_options = moves.moved_to, moves.resume_options
    node.get(FLEET).extensions.append(handlers.mark_rows)
    if not IS_TRIAL:  # A move opens and ends terminals.
        nursery.keep_running("moving sessions", moves.run)
    return handlers


MOVE: Feature[MoveHandlers] = Feature(
    "moving sessions",
    _open,
    operations=(
        Operation("session.move", "move", agents="refused", shows_presence=True),
        Operation("terminal.new.fork", "fork", agents="refused", command="terminal new --fork"),
    ),
)
