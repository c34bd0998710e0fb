"""Reads from an agent's tool call what it would delete or overwrite. It looks at the file system, and changes
nothing.

Snapshots cover a project whatever a call does. This is for what they lack: refs, paths outside the project, and
deletions, which get larger bounds and a question.
Where a line does not tell exactly, the answer has too much rather than too little.
"""

from __future__ import annotations

import os
import time

from hive.shell.file_arguments import WRITES, changes_nothing, file_uses
from hive.shell.invocation import Invocation, joined
from hive.shell.placeholders import RESERVED, is_glob, is_unknown
from hive.shell.wrappers import found_paths
from node.base.projects.work_tree import FILE_BYTES_MAX, WorkTree, is_real_folder, is_within, resolved
from node.base.system.disk import read_start
from node.hooks.gate.call import DISCARDERS, EDITORS, Call
from node.hooks.undo import find_dry_run
from node.hooks.undo.git_calls import STASH, TOP, GitEffect, clean_words, git_effect, is_known
from node.hooks.undo.globs import SOME_OF, Globs
from node.undo.loss import DELETED, EDITED, IGNORED, UNTRACKED, Loss

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

WHAT_CHARS_MAX = 120
"""Characters of a discard's description; the rest is cut."""
_COPIERS = ("cp", "mv", "install", "rsync", "scp", "ln")
_QUOTED = ("git", "rm", "rimraf", "unlink", "shred", "mv", "cp", "ln", "truncate", "tee")
"""Programs whose arguments are names and options, so that a description may show them; those of others may hold a
secret.
"""


class Discards:
    """The losses of one call.

    Attributes:
        whats: The commands that do it, without secrets.
        losses: Their refs may have ``*`` for unknown parts.
        revisions: Revisions whose files replace untracked ones at the paths of a loss.
        cleans: For each ``git clean``, its work tree and folder, the words that ask git about it, and the loss that
            git's answer replaces. That is None if the answer may be another when the command runs.
    """

    def __init__(self) -> None:
        self.whats: list[str] = []
        self.losses: list[Loss] = []
        self.revisions: list[tuple[str, Loss]] = []
        self.cleans: list[tuple[WorkTree, str, list[str], Loss | None]] = []

    def add(self, what: str, loss: Loss) -> None:
        """Add a command's loss."""
        self.whats.append(what)
        self.losses += [] if loss in self.losses else [loss]

    def certain_paths(self) -> list[str]:
        """List the paths at which any change is the call's. Below the others it discards only some files, or may."""
        paths = [path for _, loss in self.revisions for path in loss.paths]
        for loss in self.losses:
            is_whole = loss.kinds >= DELETED
            paths += [path for path in loss.paths if is_whole or not is_real_folder(path)]
        return paths

    @property
    def what(self) -> str:
        """One line for a person."""
        text = "; ".join(dict.fromkeys(self.whats))
        text = "".join(
            "…" if one in RESERVED else one if one.isprintable() else "?" for one in text[: WHAT_CHARS_MAX + 1]
        )
        return text if len(text) <= WHAT_CHARS_MAX else text[: WHAT_CHARS_MAX - 1] + "…"


def discards_of(call: Call) -> Discards:
    """Read what a call discards; whether that exists elsewhere is not checked."""
    reader = _Reader(call)
    for folder, patch in call.patches:
        reader.patch(folder, patch)
    if call.tool == "Write":
        reader.rewrite("Write", [access.real for access in call.accesses])
    if call.removes_work_tree:
        reader.found.add(call.tool, Loss([call.tree.top]))
    for command in call.commands:
        reader.command(command)
    return reader.found


class _Reader:
    def __init__(self, call: Call) -> None:
        self.found = Discards()
        self._call = call
        self._top = tree.top if (tree := call.repository_of(call.cwd)) else ""
        self._globs = Globs(self._top)
        self._finds = [command for command in call.commands if command.program == "find"]
        self._found_by: dict[Invocation, list[str] | None] = {}
        self._finds_end_s = time.monotonic() + find_dry_run.SECONDS_MAX
        # Earlier commands of the line change what the later ones meet.
        self._moved: list[tuple[str, str]] = []
        self._has_added = self._has_dropped = self._in_submodules = False
        self._stashed: set[str] = set()

    def command(self, command: Invocation) -> None:
        for path in command.overwrites:
            self._overwrite(f"> {os.path.basename(path)}", path)
        self._program(command)

    def _program(self, command: Invocation) -> None:
        name, given, what = command.program, command.arguments, _described(command)
        if name == "git":
            self._git(what, command)
        elif name in ("rm", "rimraf", "unlink"):
            with_folders = name == "rimraf" or given.has("-r") or given.open
            patterns = [joined(command.folder, path) for path in given.operands if path]
            starter = command.wrapper.program if command.wrapper else ""
            finds = [find for find in self._finds if not set(patterns).isdisjoint(_patterns_of(find))]
            if starter == "xargs" and any(map(is_unknown, patterns)):
                finds = self._finds
            for find in finds:
                self._delete_found(what, find, with_folders=with_folders)
                if starter in ("find", "xargs"):  # Elsewhere the same pattern may be a wildcard of the shell.
                    patterns = [pattern for pattern in patterns if pattern not in _patterns_of(find)]
            self._delete(what, patterns, with_folders=with_folders)
        elif name == "find":
            if given.has("-delete") and (
                not given.has("-empty") or given.has("-o", "-or", "-not") or "!" in command.words
            ):
                self._delete_found(what, command, with_folders=True)
        elif name in _COPIERS:
            self._copy(what, command, name, given.operands)
        elif name in ("apply_patch", "applypatch"):
            self.patch(command.folder, "\n".join([command.stdin or "", *given.operands]))
        elif name in EDITORS:
            paths = [resolved(one) for path in _written(command) for one in self._globs.expand(path)]
            self._add(what, [path for path in paths if self._call.needs_own_copy(path) or self._call.is_loose(path)])
        elif name in DISCARDERS and not (name in ("tee", "sponge") and given.has("-a", "--append")):
            for path in _written(command):
                self._overwrite(what, path)

    def patch(self, folder: str, patch: str) -> None:
        for line in patch.split("\n"):
            verb, _, name = (
                (part.strip() for part in line.partition(":")) if line.lstrip().startswith("*** ") else ("", "", "")
            )
            path = joined(folder, name)
            if verb in ("*** Delete File", "*** Move to") and os.path.lexists(path):
                self._add(f"apply_patch {name}", [path if "Delete" in verb else resolved(path)])
            elif verb == "*** Add File":
                self.rewrite("apply_patch", [resolved(path)])

    def rewrite(self, what: str, paths: list[str]) -> None:
        """Note that files are written whole, which is an edit as long as most of their lines stay."""
        for path in paths:
            if self._call.needs_own_copy(path) or self._call.loses_lines(path):
                self._add(f"{what} {os.path.basename(path)}", [path])

    def _delete(self, what: str, patterns: list[str], *, with_folders: bool = True) -> None:
        for pattern in patterns:
            paths = self._globs.expand(pattern)
            self._add(
                what,
                [path for path in paths if with_folders or path.endswith(SOME_OF) or not is_real_folder(path)]
                + self._moved_to(pattern),
            )

    def _delete_found(self, what: str, find: Invocation, *, with_folders: bool) -> None:
        """Note the deletion of what a ``find`` yields: exactly if a dry run tells, and else all that it may be."""
        if find not in self._found_by:
            self._found_by[find] = find_dry_run.dry_run(find, self._finds_end_s - time.monotonic())
        found = self._found_by[find]
        if found is not None and not self._moved:
            self._add(what, _outermost([path for path in found if with_folders or not is_real_folder(path)]))
            return
        spares_git = any(".git" in word for word in find.words)
        for pattern in _patterns_of(find):
            paths = self._globs.expand(pattern)
            if pattern.endswith("/*"):
                hidden = self._globs.expand(pattern[:-1] + ".*")
                paths += [path for path in hidden if not (spares_git and path.endswith("/.git"))]
            self._add(what, paths + self._moved_to(pattern))
            is_in_top = any(path.endswith(SOME_OF) and resolved(path) == self._top for path in paths)
            if is_in_top and not find_dry_run.is_of_tool(os.path.basename(pattern)):
                self.found.add(what, Loss([self._top], {IGNORED}))

    def _overwrite(self, what: str, pattern: str) -> None:
        paths = self._globs.expand(pattern)
        self._add(what, [resolved(path) for path in paths if os.path.isfile(path)] + self._moved_to(pattern))

    def _moved_to(self, path: str) -> list[str]:
        return [source for source, target in self._moved if is_within(target, _entry(path))]

    def _copy(self, what: str, command: Invocation, name: str, operands: list[str]) -> None:
        given = command.arguments
        *sources, target = [*operands, *given.values("-t")] or [""]
        if not sources or given.has("-n", "--no-clobber") or (name == "ln" and not given.has("-f")):
            return
        target = joined(command.folder, target)
        is_inside = os.path.isdir(target) and not given.has("-T")
        for pattern in sources:
            named = joined(command.folder, pattern)
            for source in (self._globs.expand(named) if is_glob(pattern) and not is_unknown(pattern) else ()) or [
                named
            ]:
                path = (
                    os.path.join(target, os.path.basename(source if name == "rsync" else source.rstrip("/")))
                    if is_inside
                    else target
                )
                if name == "rsync" and any(option.startswith("--del") for option in given.options):
                    self._delete(what, [path])
                elif name not in ("mv", "ln") and os.path.isdir(source) and os.path.isdir(path):
                    self._add(what, self._globs.counterparts(source, path))
                elif name != "cp" and os.path.islink(path):
                    self._add(what, [path])
                else:
                    self._overwrite(what, path)
                if name == "mv" and os.path.lexists(source):
                    self._moved.append((_entry(source), _entry(path)))

    def _git(self, what: str, command: Invocation) -> None:
        given = command.arguments
        subcommand, *operands = given.operands or [""]
        if subcommand == "mv" and given.has("-f", "--force"):
            self._copy(what, command, "mv", operands)
        chosen = [
            *(text.partition("=")[2] for text in command.assignments if text.startswith("GIT_WORK_TREE=")),
            *given.global_options.get("--work-tree", ()),
        ]
        pattern = joined(command.folder, chosen[-1]) if chosen else command.folder
        for folder in map(resolved, [self._top] if is_unknown(pattern) else self._globs.expand(pattern)):
            tree, effect = self._call.repository_of(folder), git_effect(command, folder)
            if not tree or not effect:
                continue
            if not effect.submodules:
                loss = self._git_effect(what, tree, folder, effect)
                if subcommand == "clean":
                    guess = loss if self._is_as_written(command) else None
                    self.found.cleans.append((tree, folder, clean_words(command), guess))
            if effect.submodules or self._in_submodules or given.has("--recurse-submodules"):
                for inner in _submodules(tree) if effect.pathspecs else ():
                    self._git_effect(what, inner, inner.top, effect)
        self._in_submodules |= subcommand == "submodule" and "foreach" in operands
        self._has_added |= subcommand in ("add", "stage")
        if subcommand == "stash":
            if operands[:1] not in (["drop"], ["clear"], ["pop"], ["apply"], ["list"], ["show"]):
                self._stashed |= DELETED if given.has("-a", "--all") else {EDITED, UNTRACKED}
            self._has_dropped |= operands[:1] in (["drop"], ["pop"])

    def _is_as_written(self, command: Invocation) -> bool:
        """Check that git would do now what it does when a command runs."""
        earlier = self._call.commands[: self._call.commands.index(command)]
        has_settings = command.assignments or command.arguments.global_options.keys() - {"-C"}
        is_literal = all(map(is_known, [command.folder, *command.words])) and not command.wrapper
        return is_literal and not has_settings and all(changes_nothing(one) and not one.writes for one in earlier)

    def _git_effect(self, what: str, tree: WorkTree, folder: str, effect: GitEffect) -> Loss | None:
        for top in (top for name in effect.work_trees for top in self._linked_trees(tree, folder, name)):
            self._add(what, [top])
        refs = ["".join("*" if one in RESERVED else one for one in ref) for ref in effect.refs]
        if any(ref.startswith(("stash@", STASH)) for ref in refs):
            refs = [STASH] if self._stashed or self._has_dropped else refs
            if self._stashed:
                self.found.add(what, Loss([tree.top], {EDITED, UNTRACKED}, tree.top, staged=True))
            if IGNORED in self._stashed:
                self.found.add(what, Loss([tree.top], {IGNORED}))
        wanted = {
            EDITED: effect.edited,
            UNTRACKED: effect.untracked or (effect.edited and effect.staged and self._has_added),
            IGNORED: effect.ignored,
        }
        paths = [
            path for pathspec in _included(effect.pathspecs) for path in _pathspec_paths(pathspec, folder, tree.top)
        ]
        if paths or refs or (effect.staged and not effect.pathspecs):
            self.found.add(
                what, loss := Loss(paths, [kind for kind in wanted if wanted[kind]], tree.top, effect.staged, refs)
            )
            if paths and effect.revision not in ("", "HEAD") and is_known(effect.revision):
                self.found.revisions.append((effect.revision, loss))
            return loss
        return None

    def _linked_trees(self, tree: WorkTree, folder: str, name: str) -> list[str]:
        """Find the work trees that a word of ``git worktree`` may mean: a path, or the end of one."""
        files = self._globs.expand(f"{tree.common_dir}/worktrees/*/gitdir")
        tops = [
            resolved(
                os.path.dirname(os.path.join(os.path.dirname(file), os.fsdecode(read_start(file, 4096) or b"").strip()))
            )
            for file in files
        ]
        tops = [top for top in tops if not is_known(name) or top.endswith("/" + name)]
        return [top for top in dict.fromkeys([resolved(joined(folder, name)), *tops]) if os.path.isfile(f"{top}/.git")]

    def _add(self, what: str, paths: list[str], kinds: Iterable[str] = DELETED) -> None:
        if known := [_entry(path) for path in paths if not path.endswith(SOME_OF)]:
            self.found.add(what, Loss(known, kinds))
        if folders := [resolved(path) for path in paths if path.endswith(SOME_OF)]:
            # All kinds in one loss would mean that the folder itself goes, with its repository.
            self.found.add(what, Loss(folders, {EDITED, UNTRACKED}))
            # A snapshot has the project's ignored files, and a data set among them must not make every guess ask.
            if outside := [folder for folder in folders if folder != self._top]:
                self.found.add(what, Loss(outside, {IGNORED}))


def _patterns_of(find: Invocation) -> list[str]:
    return [joined(find.folder, path) for path in found_paths(find)]


def _outermost(paths: list[str]) -> list[str]:
    """Leave out the paths whose folder is listed too."""
    listed = {path.rstrip("/") for path in paths}
    return [_entry(path) for path in paths if os.path.dirname(path.rstrip("/")) not in listed]


def _submodules(tree: WorkTree) -> list[WorkTree]:
    settings = (
        line.partition("=")
        for line in os.fsdecode(read_start(f"{tree.top}/.gitmodules", FILE_BYTES_MAX) or b"").splitlines()
    )
    tops = [resolved(f"{tree.top}/{value.strip()}") for name, _, value in settings if name.strip() == "path"]
    return [
        WorkTree(top) for top in tops if top != tree.top and is_within(top, tree.top) and os.path.lexists(f"{top}/.git")
    ]


def _described(command: Invocation) -> str:
    if command.program not in _QUOTED:
        return "find -delete" if command.program == "find" else command.program
    subcommand = "".join(command.arguments.operands[:1])
    start = command.words.index(subcommand, 1) if command.program == "git" and subcommand in command.words[1:] else 1
    return " ".join([command.program, *command.words[start : start + 40]])


def _written(command: Invocation) -> list[str]:
    return [path for use, path in file_uses(command, os.path.isdir) if use == WRITES and path not in command.writes]


def _included(pathspecs: Iterable[str]) -> list[str]:
    """Leave out the pathspecs that exclude; if there are only such, git starts from everything."""
    given = list(pathspecs)
    return [one for one in given if not one.startswith((":!", ":^", ":/!", ":(exclude"))] or [TOP] * bool(given)


def _pathspec_paths(pathspec: str, folder: str, top: str) -> list[str]:
    """Return the file or folder that holds all which a pathspec matches; git's wildcards also match slashes."""
    if pathspec.startswith(":(") or is_unknown(pathspec):
        return [top]
    path = os.path.normpath(joined(top, pathspec[2:]) if pathspec.startswith(":/") else joined(folder, pathspec))
    while not is_known(path) and not os.path.lexists(path):
        path = os.path.dirname(path)
    return [_entry(path)] if is_within(_entry(path), top) else []


def _entry(path: str) -> str:
    """Resolve the links in a path except its last part, which is itself what gets deleted."""
    folder, name = os.path.split(path)
    return resolved(path) if name in ("", ".", "..") else os.path.join(resolved(folder), name)
