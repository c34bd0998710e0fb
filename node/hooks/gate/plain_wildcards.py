"""Matches ``allow`` lines with ``plain=yes``, whose wildcards stand only for harmless options and plain paths inside
the work tree.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable

from hive.shell.file_arguments import DELETES_TREE, READS, WRITES
from hive.shell.invocation import Invocation, joined, normalised
from hive.shell.parts import part_of, unwrapped
from hive.shell.placeholders import fits, is_glob, widened
from hive.shell.plain_arguments import below, is_plain_elsewhere, is_plain_path
from mesh.base.known_secrets import is_secret_name
from node.base.projects.work_tree import is_within, resolved
from node.hooks.gate.call import Access, Call

ENTRIES_MAX = 10_000
"""Entries of the folders that one command searches, formats or globs; with more, no plain line covers it."""
_FOREIGN = (".git", "node_modules", ".venv", "venv", "target", "__pycache__", ".mypy_cache", ".tox")
"""Folders that tools fill; they are not looked into."""
_SYSTEM = ("/etc", "/private/etc", "/proc", "/sys", "/dev", "/run", "/var/lib", "/var/mail", "/var/spool")
_FORMATTING = frozenset({"format", "fmt", "black", "isort", "--fix", "--write"})
_LISTERS = ("cd", "echo", "ls", "find", "tree", "du", "stat", "which")


def plain_pattern(call: Call, command: Invocation) -> list[str] | None:
    """Derive the pattern under which a command may be allowed; None if there is none, or if a link leads it out of the
    plain files.
    """
    outer = unwrapped(command)
    part = part_of(outer, call.commands, call.tree.top)
    if not part.allowable or _is_too_wide(call) or _does_more(command) or leaves_by_link(call, command):
        return None
    written = (access for access in call.accesses if access.command is command and access.use >= WRITES)
    return list(part.pattern) if all(_is_plain_access(call, access) for access in written) else None


def leaves_by_link(call: Call, command: Invocation) -> bool:
    """Check whether a word names a link in the work tree whose target is no plain path."""
    words = [
        "",
        *command.words[1:],
        *command.arguments.implied,
        *(word for word in command.words[:1] if "bin/" not in word),
    ]
    for named in {normalised(joined(command.folder, word.partition("::")[0])) for word in words if len(word) < 4096}:
        real = resolved(named)
        if real != named and is_within(named, call.tree.top) and not is_plain_path(below(real, "/", call.tree.top)):
            return True
    return False


def _does_more(command: Invocation) -> bool:
    """Check for an editor, for a glob that git expands, and for BSD's ``sed -i``, which runs the file's name as its
    script.
    """
    given = command.arguments
    if command.program != "git":
        return command.program == "sed" and given.has("-i") and sys.platform != "linux"
    if given.operands[:1] == ["commit"]:
        return not given.has("-m", "--message", "-F", "--file", "--no-edit")
    paths = given.operands[2 if given.operands[:1] == ["grep"] else 1 :]
    return any(is_glob(path) and not os.path.lexists(joined(command.folder, path)) for path in paths)


def reaches_too_far(call: Call, part: Invocation | Access, is_guarded: Callable[[Access], bool] | None) -> bool:
    """Look at the files behind the folders and globs of a command or file tool.

    Args:
        call: The whole call.
        part: The command, or the file tool's path.
        is_guarded: Tells whether a ``deny`` or ``ask`` line covers a use of a file; None if no such line names a path.

    Returns:
        True if it would search a secret or use a guarded file, or if not all files can be seen.
    """
    files = _Files(call.tree.top)
    try:
        if isinstance(part, Invocation):
            use, named, searched = files.of_command(part, guarded=is_guarded is not None)
        else:
            use, named, searched = READS, [], files.under([part.real]) if call.tool == "Grep" else []
    except (OSError, ValueError):
        return True
    if any(is_secret_name(path.rpartition("/")[2]) for path in searched):
        return True
    command = part if isinstance(part, Invocation) else None
    return is_guarded is not None and any(is_guarded(Access(use, path, path, command)) for path in (*named, *searched))


class _Files:
    """Lists files in a work tree; raises ``ValueError`` after ``ENTRIES_MAX`` entries, and at a glob or link that is
    not plain.
    """

    def __init__(self, top: str) -> None:
        self._top = top
        self._left = ENTRIES_MAX

    def of_command(self, command: Invocation, *, guarded: bool) -> tuple[int, list[str], list[str]]:
        """Return a command's use of its files, those that it names or formats, and those that it searches."""
        given, name = command.arguments, command.program
        operands = given.operands[name in ("grep", "rg") and not given.has("-e") :]
        paths = [path for word in operands for path in self._paths(command, word)]
        if name in _LISTERS or command.wraps:
            return READS, [], []
        if name == "diff" or ([name, *operands[:1]] == ["git", "diff"] and not os.path.lexists(f"{self._top}/.git")):
            return READS, paths, self.under(paths, follows=True)
        if (name == "rg" and (paths or command.stdin is None)) or (name == "grep" and given.has("-r", "-R")):
            only = given.values("--include", "-g", "--glob")
            hidden = (
                name == "grep"
                or bool(only)
                or given.has("--hidden", "-u")
                or bool({"sh", "all"} & {*given.values("-t")})
            )
            found = self.under(
                paths or [command.folder], hidden=hidden, follows=name == "grep" and "-R" in command.words
            )
            if (
                only
                and not given.has("--exclude", "-t", "--type")
                and not any(mark in "".join(only) for mark in "!{/\\ ")
            ):
                found = [path for path in found if any(fits(widened(glob), path.rpartition("/")[2]) for glob in only)]
            return READS, paths, found
        formats = (name == "gofmt" or not _FORMATTING.isdisjoint([name, *command.words[1:]])) and not given.has(
            "--check", "--diff"
        )
        if guarded and (formats or (name == "git" and operands[:1] == ["grep"])):
            existing = list(filter(os.path.exists, paths[0 if formats else 2 :]))
            paths += self.under(existing or [command.folder], hidden=False)
        return WRITES if formats else READS, paths, []

    def _paths(self, command: Invocation, word: str) -> list[str]:
        path = joined(command.folder, word.partition("::")[0])
        if word not in command.globs:
            return [resolved(path)]
        folder, _, glob = path.rpartition("/")
        found = [
            entry.path
            for entry in self._entries(folder)
            if entry.name[0] != "." and fits(widened(glob).lower(), entry.name.lower())
        ]
        real = list(map(resolved, found))
        if not all(is_plain_path(below(one, "/", self._top)) for one in (folder, *found, *real)):
            raise ValueError(word)
        return real

    def under(self, paths: list[str], *, hidden: bool = True, follows: bool = False) -> list[str]:
        """List the files below the folders among some paths; ``follows`` says that the program follows links."""
        found, folders = [], list(filter(os.path.isdir, paths))
        while folders:
            for entry in self._entries(folders.pop()):
                if follows and (entry.is_symlink() or entry.name in _FOREIGN):
                    raise ValueError(entry.path)
                if entry.name not in _FOREIGN and (hidden or entry.name[0] != "."):
                    if entry.is_dir(follow_symlinks=False):
                        folders.append(entry.path)
                    else:
                        found.append(entry.path)
        return found

    def _entries(self, folder: str) -> list[os.DirEntry[str]]:
        with os.scandir(folder) as entries:
            found = [entry for entry, _ in zip(entries, range(self._left + 1), strict=False)]
        self._left -= len(found)
        if self._left < 0:
            raise ValueError(folder)
        return found


def allows_file(pattern: str, call: Call, access: Access) -> bool:
    """Check that a path which a pattern holds is a plain file, and not just below a folder whose name fits."""
    is_plain = _is_plain_access(call, access) or (
        call.tool == "Read" and pattern[0] in "/~" and is_plain_elsewhere(access.real, call.home)
    )
    return is_plain and fits(pattern.rpartition("/")[2], access.real.rpartition("/")[2])


def _is_plain_access(call: Call, access: Access) -> bool:
    written = access.use >= WRITES and access.use != DELETES_TREE
    return not _is_too_wide(call) and is_plain_path(below(access.real, "/", call.tree.top), written=written)


def _is_too_wide(call: Call) -> bool:
    """Check for a folder that is no project: the home, one that Codex chose outside its work tree, or one
    of settings.
    """
    top = call.tree.top
    if is_within(call.home, top) or not is_within(top, call.own_top):
        return True
    is_settings = top.startswith((f"{call.home}/.", f"{call.home}/Library")) or any(
        is_within(top, folder) for folder in _SYSTEM
    )
    return not call.tree.git_dir and (is_settings or is_within(call.home, call.own_top))
