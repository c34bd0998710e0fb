"""Reads from a git command what it discards."""

from __future__ import annotations

import os

from hive.shell.arguments import Arguments
from hive.shell.invocation import Invocation, joined
from hive.shell.placeholders import NAME, is_glob, is_unknown

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

TOP = ":/"
"""Git's pathspec for the whole work tree."""
STASH = "refs/stash"
"""Stands for all stashes."""


class GitEffect:
    """The effect of one git command on content that may exist nowhere else.

    Attributes:
        pathspecs: Below these it discards the kinds of files that the next three name.
        edited: Changes of tracked files.
        untracked: Files that git neither tracks nor ignores.
        ignored: Ignored files.
        staged: It resets the index.
        revision: Its files replace untracked ones of the same name.
        refs: Branches and stashes that it deletes or replaces.
        submodules: It acts in the submodules, and not in the work tree itself.
        work_trees: Linked work trees that it removes, as they are named.
    """

    def __init__(
        self,
        pathspecs: Sequence[str] = (),
        *,
        edited: bool = True,
        untracked: bool = False,
        ignored: bool = False,
        staged: bool = False,
        revision: str = "",
        refs: Sequence[str] = (),
        work_trees: Sequence[str] = (),
        submodules: bool = False,
    ) -> None:
        self.pathspecs = pathspecs
        self.edited = edited
        self.untracked = untracked
        self.ignored = ignored
        self.staged = staged
        self.revision = revision
        self.refs = refs
        self.work_trees = work_trees
        self.submodules = submodules


def git_effect(command: Invocation, folder: str) -> GitEffect | None:
    """Describe a command that runs in a folder; None if it discards nothing."""
    given = command.arguments
    subcommand, *operands = given.operands or [""]
    if given.has("--help", "-h", "--dry-run") or (subcommand in ("rm", "mv") and given.has("-n")):
        return None
    if subcommand == "checkout":
        return _checkout(command, operands, folder)
    return _EFFECTS[subcommand](given, operands) if subcommand in _EFFECTS else None


def clean_words(command: Invocation) -> list[str]:
    """Return the words by which git lists what a ``git clean`` would delete; they can delete nothing."""
    given = command.arguments
    words = ["clean", "--dry-run", *(option for option in ("-d", "-x", "-X") if given.has(option))]
    words += [f"--exclude={pattern}" for pattern in given.values("--exclude")]
    # Only a second --force takes nested repositories.
    forces = sum(word.count("f") for word in command.words if word.startswith("-"))
    return [*words, *["--force"] * forces, "--", *given.operands[1:]]


def is_known(word: str) -> bool:
    """Return whether a word means only itself."""
    return not is_unknown(word) and NAME not in word and not is_glob(word)


def _whole(revision: str = "") -> GitEffect:
    return GitEffect([TOP], staged=True, revision=revision)


def _pathspecs(given: Arguments, operands: list[str]) -> list[str]:
    return [TOP] if given.has("--pathspec-from-file") or (not operands and given.has("-p", "--patch")) else operands


def _checkout(command: Invocation, operands: list[str], folder: str) -> GitEffect | None:
    given = command.arguments
    if "--" in command.words:
        before = len(operands) - (len(command.words) - command.words.index("--") - 1)
    else:
        before = sum(
            is_known(word) and word[:1] != ":" and not os.path.lexists(joined(folder, word)) for word in operands[:1]
        )
    revision, paths = "".join(operands[:before][:1]), _pathspecs(given, operands[before:])
    if given.has("--force", "-m", "--merge") and not paths:
        return _whole(revision)
    return GitEffect(paths, staged=bool(revision), revision=revision) if paths else None


def _reset(given: Arguments, operands: list[str]) -> GitEffect | None:
    if given.has("--hard", "--merge") or given.open:
        return _whole("".join(operands[:1]))
    return None if given.has("--soft") else GitEffect(staged=True)


def _restore(given: Arguments, operands: list[str]) -> GitEffect:
    if given.has("--staged") and not given.has("--worktree"):
        return GitEffect(_pathspecs(given, operands), edited=False, staged=True)
    return GitEffect(
        _pathspecs(given, operands), staged=given.has("--staged"), revision="".join(given.values("--source")[-1:])
    )


def _switch(given: Arguments, operands: list[str]) -> GitEffect | None:
    return _whole("".join(operands[-1:])) if given.has("-f", "--force", "--discard-changes", "-m", "--merge") else None


def _clean(given: Arguments, operands: list[str]) -> GitEffect:
    return GitEffect(
        operands or ["."], edited=False, untracked=not given.has("-X"), ignored=given.has("-x", "-X") or given.open
    )


def _rm(given: Arguments, operands: list[str]) -> GitEffect | None:
    if not given.has("-f", "--force"):  # Without it git refuses to remove what has changed.
        return None
    return GitEffect(_pathspecs(given, operands), edited=not given.has("--cached"), staged=True)


def _stash(_: Arguments, operands: list[str]) -> GitEffect | None:
    if operands[:1] == ["drop"]:
        number = (
            "".join(operands[1:2]).removeprefix("refs/").removeprefix("stash").removeprefix("@{").removesuffix("}")
            or "0"
        )
        return GitEffect(refs=[f"stash@{{{number}}}" if number.isascii() and number.isdigit() else STASH])
    return GitEffect(refs=[STASH]) if operands[:1] == ["clear"] else None


def _branch(given: Arguments, operands: list[str]) -> GitEffect | None:
    if given.has("--delete"):
        names = operands if given.has("--force") and not given.has("-r", "--remotes") else []
    else:
        names = operands[-1:] if given.has("-M", "-C") else operands[:1] if given.has("--force") else []
    return GitEffect(refs=[f"refs/heads/{name}" for name in names]) if names else None


def _update_ref(given: Arguments, operands: list[str]) -> GitEffect | None:
    return GitEffect(refs=operands[:1]) if given.has("-d") else None


def _worktree(_: Arguments, operands: list[str]) -> GitEffect | None:
    # Without --force it still deletes ignored files.
    return GitEffect(work_trees=operands[1:]) if operands[:1] == ["remove"] else None


def _submodule(given: Arguments, operands: list[str]) -> GitEffect | None:
    if operands[:1] == ["deinit"]:
        return GitEffect([TOP], untracked=True, ignored=True, staged=True, submodules=True)
    return (
        GitEffect([TOP], staged=True, submodules=True)
        if operands[:1] == ["update"] and given.has("-f", "--force")
        else None
    )


def _whole_with(*options: str) -> Callable[[Arguments, list[str]], GitEffect | None]:
    return lambda given, _: _whole() if given.has(*options) else None


_EFFECTS: dict[str, Callable[[Arguments, list[str]], GitEffect | None]] = {
    "reset": _reset,
    "restore": _restore,
    "switch": _switch,
    "clean": _clean,
    "rm": _rm,
    "stash": _stash,
    "branch": _branch,
    "update-ref": _update_ref,
    "worktree": _worktree,
    "submodule": _submodule,
    "apply": _whole_with("-R", "--reverse"),
    "read-tree": _whole_with("--reset"),
    "checkout-index": _whole_with("-f", "--force"),
    **dict.fromkeys(("merge", "rebase", "cherry-pick", "revert", "am"), _whole_with("--abort", "--skip")),
}
