"""The gate's part of the claims: the paths that a call writes in git work trees, for the node to judge."""

from __future__ import annotations

import os

from hive.shell.file_arguments import WRITES
from hive.shell.placeholders import is_glob

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from node.hooks.gate.call import Access, Call

WRITES_MAX = 200
"""Paths of one call that are checked before it; held files among further ones are only looked at afterwards."""
CHARS_MAX = 32 << 10
"""Characters of those paths together, with the same effect."""
TREES_MAX = 8
"""Work trees of one command in which held files are looked at; further ones are left out."""
FILE, BELOW = "file", "below"
"""Kinds of writes: of one file, which takes a claim, and of whatever is at or below a path, which takes none."""


def _kind(access: Access) -> str:
    if access.command is None:
        return FILE
    if access.command.program in ("mkdir", "rmdir") or (is_glob(access.real) and not os.path.lexists(access.real)):
        return ""
    if access.use == WRITES:
        return "" if os.path.isdir(access.real) else FILE
    return FILE if os.path.isfile(access.real) else BELOW


def claim_fields(call: Call) -> dict[str, Any]:
    """Return the fields of a decision that the claims need; none for a call that changes nothing in a work tree.

    ``writes`` has the top, the path and the kind of each known write. ``runs_in`` has the work trees in which the call
    may write more.
    """
    writes: dict[tuple[str, str, str], None] = {}
    chars = 0
    for access in call.accesses:
        if len(writes) >= WRITES_MAX or chars > CHARS_MAX:
            break
        if access.use < WRITES or access.is_unknown:
            continue
        tree = next((tree for tree in call.finder.around(access.real) if tree.git_dir), None)
        if (
            tree
            and (path := access.real[len(tree.top) + 1 :] or ".").partition("/")[0] != ".git"
            and (kind := _kind(access))
        ):
            writes[tree.top, path, kind] = None
            chars += len(access.real)
    fields: dict[str, Any] = {"consult": True, "writes": [list(one) for one in writes]} if writes else {}
    is_file_tool = call.tool in ("Edit", "Write", "NotebookEdit")
    if (
        (call.changes or call.problem)
        and not is_file_tool
        and (tops := [tree.top for tree in call.trees() if tree.git_dir])
    ):
        fields["runs_in"] = tops[:TREES_MAX]
    return fields
