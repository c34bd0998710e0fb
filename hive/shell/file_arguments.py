"""The files that common programs read, write and delete, by their arguments."""

from __future__ import annotations

import posixpath

from hive.shell.invocation import FETCHERS, Invocation, joined
from hive.shell.wrappers import found_paths, started_by

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

NAMES, READS, READS_TREE, WRITES, WRITES_TREE, MOVES, DELETES_TREE = range(7)
"""Uses of a path. ``NAMES`` is an argument of any other program; from ``WRITES`` on they change it, and after that all
below it.
"""

Uses = list[tuple[int, str]]
_READERS = (
    "cat",
    "head",
    "tail",
    "less",
    "more",
    "bat",
    "nl",
    "tac",
    "od",
    "hexdump",
    "strings",
    "cut",
    "diff",
    "cmp",
    "wc",
    "paste",
    "rev",
    "fold",
    "column",
    "comm",
    "zcat",
    "md5sum",
    "sha256sum",
    "shasum",
)
_LOOKERS = (
    "echo",
    "printf",
    "ls",
    "stat",
    "test",
    "[",
    "du",
    "df",
    "which",
    "type",
    "basename",
    "dirname",
    "realpath",
    "readlink",
    "cd",
    "pwd",
)
"""Programs that do not open the files which they name."""
_COPIERS = ("cp", "mv", "ln", "install", "rsync", "scp")
_KEY_USERS = ("ssh", "ssh-add", "ssh-copy-id", "sftp")
_WRITERS = (
    "tee",
    "touch",
    "truncate",
    "shred",
    "unlink",
    "rmdir",
    "mkdir",
    "sponge",
    "ed",
    "ex",
    "vi",
    "vim",
    "nvim",
    "gzip",
    "trash",
)
_GIT_READERS = ("status", "log", "diff", "show", "blame", "rev-parse", "ls-files", "describe", "shortlog")
_GIT_KEEPERS = (
    "add",
    "push",
    "fetch",
    "branch",
    "tag",
    "remote",
    "config",
    "grep",
    "ls-remote",
    "ls-tree",
    "rev-list",
    "merge-base",
    "cat-file",
    "reflog",
    "worktree",
    "check-ignore",
    "for-each-ref",
    "show-ref",
)
_GIT_DISCARDERS = ("reset", "restore", "clean", "rm", "mv")
_FORESEEN = (
    "",
    "true",
    "false",
    ":",
    "[[",
    "sleep",
    "date",
    "export",
    "set",
    "unset",
    "read",
    "exit",
    "wait",
    "seq",
    "grep",
    "egrep",
    "fgrep",
    "rg",
    "jq",
    "tr",
    "sort",
    "uniq",
    "base64",
    "file",
    "tree",
    "ps",
    "pgrep",
    "lsof",
    "kill",
    "pkill",
    "whoami",
    "uname",
    "env",
    "printenv",
    "command",
    "pushd",
    "popd",
    "mktemp",
    "hivemesh",
    "mkdir",
    "rmdir",
    "touch",
    "chmod",
    "rm",
    "unlink",
    "tee",
    "find",
    "curl",
    "apply_patch",
    "applypatch",
)
"""Programs that change no file's content, or only that of the files which they name."""


def file_uses(command: Invocation, is_folder: Callable[[str], bool]) -> Uses:
    """List a command's uses of paths, which are absolute unless their start is unknown."""
    name, operands = command.program, command.arguments.operands
    if name in _COPIERS:
        uses = _copy(command, is_folder)
    elif name in _USES:
        uses = _USES[name](command)
    elif name in (*_READERS, "source", ".", "base64", "xxd", "uniq"):
        uses = _each(READS, operands + command.arguments.implied)
    elif name in _WRITERS:
        uses = _each(WRITES, operands)
    else:
        uses = [] if name in _LOOKERS or name in _KEY_USERS or command.wraps else _named(command)
    uses += _each(READS, command.reads) + _each(WRITES, command.writes)
    return [(use, joined(command.folder, path)) for use, path in uses if path not in ("", "-", "/dev/null")]


def changes_nothing(command: Invocation) -> bool:
    """Return whether a command is known to only read."""
    given = command.arguments
    if command.writes or command.assignments or given.open or "/" in "".join(command.words[:1]):
        return False
    if command.program == "git":
        return (
            "".join(given.operands[:1]) in _GIT_READERS
            and not given.has("--output")
            and "-c" not in given.global_options
        )
    if command.program == "sed":
        return list(given.options) == ["-n"] and not "".join(given.operands[:1]).strip("0123456789,$p")
    if command.program in ("find", "sort", "rg"):
        return not given.has(
            "-delete", "-fprint", "-fprint0", "-fprintf", "-fls", "--pre", "--compress-program"
        ) and not given.values("-o")
    return command.transparent or command.program in (*_READERS, *_LOOKERS, "grep", "jq", "tr", "true", "")


def has_unknown_effect(command: Invocation) -> bool:
    """Return whether a command may change the content of files in a way that its words do not tell."""
    name, given = command.program, command.arguments
    if name == "git":
        is_known = "".join(given.operands[:1]) in (*_GIT_READERS, *_GIT_KEEPERS, *_GIT_DISCARDERS)
        return not is_known and given.operands[:2] not in (["stash", "list"], ["stash", "show"], ["stash", "drop"])
    if name == "gh":
        return not {"checkout", "clone", "download", "sync", "merge"}.isdisjoint(given.operands[:2])
    if name in ("sed", "awk", "yq"):
        return given.has("-i") or given.open
    return not command.wraps and name not in (*_READERS, *_LOOKERS, *_FORESEEN)


def is_known_program(name: str) -> bool:
    """Return whether the meaning of a program's operands is known."""
    tables = (_USES, _COPIERS, _READERS, _LOOKERS, _WRITERS, _KEY_USERS, _FORESEEN, FETCHERS)
    return any(name in table for table in tables)


def patched_files(patch: str) -> list[str]:
    """List the files that a patch in Codex's format, or a unified diff, changes."""
    files = []
    has_markers = "*** Begin Patch" in patch or " File: " in patch
    for line in patch.split("\n"):
        if "*** " in line and line.lstrip().startswith(
            ("*** Add File:", "*** Update File:", "*** Delete File:", "*** Move to:")
        ):
            files.append(line.partition(":")[2].strip())
        elif not has_markers and line.startswith(("--- ", "+++ ")):
            name = line[4:].partition("\t")[0].strip()
            files.append(name[2:] if name.startswith(("a/", "b/")) else name)
    return files


def _each(use: int, paths: list[str]) -> Uses:
    return [(use, path) for path in paths]


def _named(command: Invocation) -> Uses:
    words = (*command.arguments.operands, *command.arguments.implied, *command.arguments.values("-C", "--prefix"))
    return _each(
        NAMES,
        [
            word
            for word in words
            if ("/" in word or "*" in word) and "://" not in word and "\n" not in word and len(word) < 1024
        ],
    )


def _copy(command: Invocation, is_folder: Callable[[str], bool], skip: int = 0) -> Uses:
    given, name = command.arguments, "mv" if skip else command.program
    *sources, target = [*given.operands[skip:], *given.values("-t")] or [""]
    if name == "ln" and not sources:
        sources, target = [target], "."
    whole = name in ("mv", "ln") or given.has("-r", "-a")
    targets = [target]
    if not given.has("-T") and (len(sources) > 1 or target.endswith("/") or is_folder(joined(command.folder, target))):
        targets = [
            posixpath.join(target, posixpath.basename(path if name == "rsync" else path.rstrip("/")))
            for path in sources
        ]
    taking = {"mv": MOVES, "ln": NAMES if given.has("-s") else WRITES}.get(name, READS_TREE if whole else READS)
    uses = _each(taking, sources) + _each(WRITES_TREE if whole else WRITES, targets)
    if name == "rsync" and any(option.startswith("--del") for option in given.options) and not given.has("-n"):
        uses += _each(DELETES_TREE, targets)
    return uses


def _remove(command: Invocation) -> Uses:
    given = command.arguments
    return _each(
        DELETES_TREE if given.has("-r") or given.open or command.program == "rimraf" else WRITES, given.operands
    )


def _find(command: Invocation) -> Uses:
    deletes = command.arguments.has("-delete") or any(inner.program == "rm" for inner in started_by(command))
    return _each(DELETES_TREE, found_paths(command)) if deletes else []


def _change_rights(command: Invocation) -> Uses:
    operands = command.arguments.operands
    return _each(WRITES_TREE if command.arguments.has("-R") else WRITES, operands[1:] or operands)


def _filter(command: Invocation) -> Uses:
    """List the files of a program whose first operand is a script or pattern, unless an option gives that."""
    given = command.arguments
    files = given.operands[not given.values("-e", "-f") :]
    if command.program in ("grep", "egrep", "fgrep", "rg"):
        use = READS_TREE if given.has("-r") or command.program == "rg" else READS
    else:
        use = WRITES if given.has("-i") else READS
    return _each(use, files) + _each(READS, given.values("-f"))


def _dd(command: Invocation) -> Uses:
    return [
        (WRITES if word[0] == "o" else READS, word[3:]) for word in command.words if word.startswith(("if=", "of="))
    ]


def _download(command: Invocation) -> Uses:
    given = command.arguments
    sent = [value.partition("@")[2] for value in given.values("-d", "-F") if value.startswith("@") or "=@" in value]
    local = [url[7:] for url in given.operands if url.startswith("file://")]
    return _each(WRITES, given.values("-o", "-O", "-P")) + _each(
        READS, given.values("-T", "--post-file") + sent + local
    )


def _archive(command: Invocation) -> Uses:
    given, first = command.arguments, "".join(command.words[1:2])
    if command.program == "unzip" or (
        command.program == "tar" and (given.has("-x") or (first.isalpha() and "x" in first))
    ):
        return _each(WRITES, given.values("-C", "-d"))
    folder = "".join(given.values("-C")[-1:])
    packed = [posixpath.join(folder, path) for path in given.operands]
    return _each(READS_TREE, packed) + _each(WRITES if given.has("-c") else READS, given.values("-f"))


def _sort(command: Invocation) -> Uses:
    return _each(READS, command.arguments.operands) + _each(WRITES, command.arguments.values("-o"))


def _patch(command: Invocation) -> Uses:
    given = command.arguments
    named = given.operands[:1] + given.values("-o") if command.program == "patch" else []
    return _each(WRITES, named + patched_files("\n".join([command.stdin or "", *given.operands])))


def _database(command: Invocation) -> Uses:
    return _each(READS if command.arguments.has("-readonly") else WRITES, command.arguments.operands[:1])


def _git(command: Invocation) -> Uses:
    given = command.arguments
    subcommand, *paths = given.operands or [""]
    folders = [*given.global_options.get("--git-dir", ()), *given.global_options.get("--work-tree", ())]
    uses = _each(NAMES, folders)
    if subcommand == "mv":
        return uses + _copy(command, lambda _: False, skip=1)
    if subcommand in ("rm", "checkout") or (
        subcommand == "restore" and (given.has("--worktree") or not given.has("--staged"))
    ):
        return uses + _each(WRITES_TREE, paths)
    return uses + (_patch(command) if subcommand == "apply" else _named(command))


_USES = {
    "rm": _remove,
    "rimraf": _remove,
    "find": _find,
    "dd": _dd,
    "curl": _download,
    "wget": _download,
    "sort": _sort,
    "git": _git,
    "sqlite3": _database,
    **dict.fromkeys(("chmod", "chown", "chgrp", "chattr"), _change_rights),
    **dict.fromkeys(("sed", "awk", "perl", "ruby", "jq", "yq", "grep", "egrep", "fgrep", "rg"), _filter),
    **dict.fromkeys(("tar", "zip", "unzip", "7z"), _archive),
    **dict.fromkeys(("patch", "apply_patch", "applypatch"), _patch),
}
