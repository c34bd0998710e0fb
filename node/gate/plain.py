"""Matches ``allow`` lines with ``plain=yes``, whose wildcards stand only for harmless options and plain paths inside the work tree."""

from __future__ import annotations

from hive.commands.file_arguments import DELETES_TREE, WRITES
from hive.commands.invocation import Invocation, joined, normalised
from hive.commands.parts import part_of, unwrapped
from hive.commands.placeholders import fits
from hive.commands.plain_arguments import below, is_plain_elsewhere, is_plain_path
from node.gate.call import Access, Call
from node.gate.work_tree import is_within, resolved


def plain_pattern(call: Call, command: Invocation) -> list[str] | None:
    """Derive the pattern under which a command may be allowed; None if there is none, or if a link leads it out of the plain files."""
    outer = unwrapped(command)
    part = part_of(outer, call.commands, call.tree.top)
    if not part.allowable or _is_too_wide(call):
        return None
    words = ["", *command.words[1:], *command.arguments.implied, *(word for word in command.words[:1] if "bin/" not in word)]
    for named in {normalised(joined(command.folder, word.partition("::")[0])) for word in words if len(word) < 4096}:
        real = resolved(named)
        if real != named and is_within(named, call.tree.top) and not is_plain_path(below(real, "/", call.tree.top)):
            return None
    written = (access for access in call.accesses if access.command is command and access.use >= WRITES)
    return list(part.pattern) if all(_is_plain_access(call, access) for access in written) else None


def allows_file(pattern: str, call: Call, access: Access) -> bool:
    """Check that a path which a pattern holds is a plain file, and not just below a folder whose name fits."""
    is_plain = _is_plain_access(call, access) or (call.tool == "Read" and pattern[0] in "/~" and is_plain_elsewhere(access.real, call.home))
    return is_plain and fits(pattern.rpartition("/")[2], access.real.rpartition("/")[2])


def _is_plain_access(call: Call, access: Access) -> bool:
    written = access.use >= WRITES and access.use != DELETES_TREE
    return not _is_too_wide(call) and is_plain_path(below(access.real, "/", call.tree.top), written=written)


def _is_too_wide(call: Call) -> bool:
    return is_within(call.home, call.tree.top)
