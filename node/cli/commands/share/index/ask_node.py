"""``share index ask --machine``: asks the index of another machine through this machine's node."""

from __future__ import annotations

import argparse
from typing import Any

from mesh.base.errors import Usage
from node.cli.console import Console, shown
from query.search.question import BadQuestion, question_untrusted


def ask_node(arguments: argparse.Namespace, console: Console) -> dict[str, Any]:
    """Return the answer of the machine that ``--machine`` names, and note if its index is stale.

    Raises:
        Usage: The question is invalid.
        NotRunning, NodeError: No node runs, or the machine gave no answer.
    """
    try:
        asked = question_untrusted(arguments.question, arguments.limit, also=arguments.also)
    except BadQuestion as error:
        raise Usage(error.message, hint=error.hint) from None
    args = {"project": arguments.project, "node": arguments.node, "question": asked.text, "limit": asked.limit}
    found: Any = console.call("share.index.ask", args | {"also": list(asked.also)})
    if found["stale"] and not console.as_json:
        console.note(
            shown(
                f"the index on {arguments.node} is of commit {found['index_commit'][:12]}, but HEAD has changed there"
            )
        )
    return dict(found)
