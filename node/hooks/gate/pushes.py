"""Finds the branches that a ``git push`` changes, so that routine on a side branch is told from an accident."""

from __future__ import annotations

import os

from hive.shell.invocation import Invocation, joined
from hive.shell.placeholders import NAME, is_glob, is_unknown
from node.base.projects.work_tree import WorkTree, resolved
from node.hooks.gate.call import Call

SHARED = ("main", "master", "trunk", "develop", "production")
"""Branches that are no side branches, besides the default one."""
DELETED_MAX = 20
"""Branches of one push that are checked for being merged; a push that deletes more asks."""
MERGED_S = 2.0
"""Seconds for that check; after them the push asks."""
_NAMES_OF_HEAD = ("$(git branch --show-current)", "$(git rev-parse --abbrev-ref HEAD)")


class Push:
    """One ``git push`` of a call.

    Attributes:
        branches: Those that it changes on the remote; empty texts stand for unknown ones and for other refs.
    """

    def __init__(self, command: Invocation, call: Call) -> None:
        self._command, self._call = command, call
        given = command.arguments
        is_elsewhere = "--git-dir" in given.global_options or any(one.startswith("GIT_") for one in command.assignments)
        self._tree = WorkTree("/") if is_elsewhere else call.finder.nearest(resolved(command.folder))
        self._remote, *self._refspecs = given.operands[1:] or ["origin"]
        if given.has("--all", "--branches", "--mirror", "--prune"):
            self.branches = ["", self._tree.default_branch()]
        elif self._refspecs:
            self.branches = [self._destination(refspec) for refspec in self._refspecs]
        else:  # With push.default=upstream it goes to the branch that it tracks.
            current = self._current()
            self.branches = [current, *self._tree.upstream(current)]
        if given.open or (given.has("--tags") and not self._refspecs):
            self.branches.append("")

    def is_to_side_branches(self) -> bool:
        """Check that all branches are known, and that none is the default one or has a name of its kind."""
        shared = {"", *SHARED, self._tree.default_branch()}
        return shared.isdisjoint(self.branches) and not self._tree.has_unread_refs

    def deletes_only_merged(self) -> bool:
        """Check that the default branch has all that the deleted ones changed, as far as they were fetched."""
        if not self.is_to_side_branches() or len(self.branches) > DELETED_MAX or not self._tree.git_dir:
            return False
        from node.base.projects.committed_files import are_merged  # slow to import

        start, default = f"refs/remotes/{self._remote}", self._tree.default_branch()
        try:
            return any(
                are_merged(self._tree, [f"{start}/{name}" for name in self.branches], into, MERGED_S / 2)
                for into in (f"{start}/{default}", f"refs/heads/{default}")
            )
        except OSError:
            return False

    def _destination(self, refspec: str) -> str:
        name = refspec.lstrip("+").rpartition(":")[2]
        if name in ("HEAD", "@") or (name == NAME and _substitutes_only_head(self._call.subject)):
            return self._current()
        name = name.removeprefix("refs/").removeprefix("heads/")
        is_tag = name.startswith("tags/") or self._tree.has_ref(f"refs/tags/{name}")
        return "" if is_tag else _known(name)

    def _current(self) -> str:
        """Return the branch that is checked out after the line's earlier commands."""
        branch = self._tree.branch() or self._tree.rebased_branch()
        for earlier in self._call.commands[: self._call.commands.index(self._command)]:
            given = earlier.arguments
            verb, *names = given.operands or [""]
            if earlier.program == "gh" and names[:1] in (["checkout"], ["merge"]):
                branch = ""
            elif earlier.program != "git" or "--" in earlier.words or given.has("--ours", "--theirs"):
                continue
            elif verb in ("checkout", "switch"):
                name = "".join((given.values("-b", "-B") or names)[:1])
                branch = "" if os.path.lexists(joined(earlier.folder, name)) else _known(name)
            elif verb == "rebase" and names[1:2] not in ([], ["HEAD"]):
                branch = _known(names[1])
            elif verb == "branch" and given.has("-m", "-M", "--move"):
                branch = ""
        return branch


def is_push(command: Invocation) -> bool:
    """Check for ``git push``."""
    return command.program == "git" and command.arguments.operands[:1] == ["push"]


def with_destinations(command: Invocation, call: Call) -> Invocation:
    """Add ``..NAME`` to a push for each branch that it changes; no ref can have such a name."""
    refs = [f"..{name}" for name in Push(command, call).branches if name]
    return Invocation([*command.words, *refs], command.folder, None, list(command.assignments))


def _substitutes_only_head(line: str) -> bool:
    """Check that the one unknown word of a line is the name of the current branch."""
    return line.count("$") == 1 and "`" not in line and any(one in line for one in _NAMES_OF_HEAD)


def _known(name: str) -> str:
    return "" if name == "-" or is_unknown(name) or is_glob(name) or NAME in name or "@{" in name else name
