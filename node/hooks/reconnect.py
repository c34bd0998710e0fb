"""The wait of a prompt's hook for a node that is down or asleep. Only that hook can bring an answer to the dialog."""

from __future__ import annotations

import time

from node.base.system.terminal_input import is_typing

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from node.hooks.client import NodeClient

RETRY_S = 0.5
"""Seconds between two attempts; less than the inbox takes to decide that a dialog has no hook."""
APPEAR_S = 3.0
"""Seconds in which a dialog appears beside its hook."""
HOLD_S = 60.0
"""Seconds for which a hook may hold back a sub-agent's dialog without a node, while nobody types in its terminal."""


def wait_for_node(node: NodeClient, open_dialog: Callable[[], str | None], *, may_hold: bool) -> bool:
    """Wait until the node reads reports; returns False as soon as the dialog has closed or the agent has ended.

    Args:
        node: The hook's client.
        open_dialog: See ``HookPart.open_dialog``.
        may_hold: The dialog may appear only after the hook, and could not be answered from afar then.
    """
    started = time.monotonic()
    while (dialog := open_dialog()) == "":
        holds = may_hold and not any(map(is_typing, node.parents.pids))
        if time.monotonic() - started > (HOLD_S if holds else APPEAR_S) or not node.parents.wait(RETRY_S):
            return False
        if holds and node.is_awake(APPEAR_S):
            return True
    while dialog and node.parents.wait(RETRY_S):
        is_awake = node.is_awake(float("inf"))
        if open_dialog() != dialog:
            return False
        if is_awake:
            return True
    return False
