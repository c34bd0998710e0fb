"""Process that answers one question from an index as ``share index ask`` does, so that the node loads no index
and no model.
"""

from __future__ import annotations

import json
import signal
import sys
from pathlib import Path

from mesh.base.errors import Usage
from query.indexing.ask_local import ask_local
from query.semantic.extra import load_reranker


def main(limit_s: int) -> None:
    """Read a question from stdin, and print its answer; without an index, nothing.

    Args:
        limit_s: Time after which the process ends itself, also if the node was killed.
    """
    signal.alarm(limit_s)
    index_dir, project, question, limit, *also = json.load(sys.stdin)
    reranker = load_reranker(Path(index_dir), lambda warning: print(warning, file=sys.stderr))
    try:
        found = ask_local(Path(index_dir), project, question, limit, also=also, reranker=reranker)
    except Usage:
        return
    json.dump(found, sys.stdout)
