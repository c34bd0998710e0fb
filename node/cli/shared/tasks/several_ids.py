"""Lets a command take several ids. An error about one does not keep the command from the others."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from mesh.base.errors import MeshError, NotRunning
from node.cli.client import NodeGone
from node.cli.console import Console, OutputLost
from node.cli.error_report import report_error


def for_each_id(console: Console, ids: Sequence[str], act: Callable[[str], int], error_code: int = 0) -> int:
    """Call ``act`` for each id, and return the highest exit code; ``error_code`` replaces that of an error."""
    if len(ids) == 1:
        return act(ids[0])
    codes = []
    for text in dict.fromkeys(ids):
        try:
            codes.append(act(text))
        except MeshError as error:
            if isinstance(error, NotRunning | NodeGone | OutputLost) or error.kind == "detached":
                raise
            if text not in error.message:
                error.message = f"{text[:40]}: {error.message}"
            code = report_error(error, console)
            codes.append(error_code or code)
    return max(codes)
