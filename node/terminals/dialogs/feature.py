"""Declaration of the watch for dialogs."""

from __future__ import annotations

from node.base.features import Feature, Node
from node.base.supervisor import Supervisor
from node.inbox.feature import ANSWERS_WITHOUT_HOOKS, INBOX
from node.sessions.feature import WATCHER
from node.terminals.dialogs.watch import DialogWatch
from node.terminals.feature import HOST, KEY_GUARD, TERMINALS


def _open(node: Node, nursery: Supervisor) -> DialogWatch:
    terminals, watcher, items = node.get(TERMINALS), node.get(WATCHER), node.get(INBOX).items
    watch = DialogWatch(
        terminals,
        node.get(HOST).server,
        node.get(KEY_GUARD),
        watcher,
        items,
        nursery,
        node.get(ANSWERS_WITHOUT_HOOKS).read,
    )
    terminals.dialog = watch.headline
    items.own_terminal = watch.terminal_of
    watcher.extensions.append(watch.with_dialog)
    nursery.keep_running("terminals", watch.run)
    return watch


DIALOGS: Feature[DialogWatch] = Feature("terminals", _open)
