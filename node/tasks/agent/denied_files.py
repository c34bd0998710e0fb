"""Closes files of a task's tree for an agent's commands, where its own sandbox or a ``deny path=`` rule does at home.

A denial for its tools alone closes nothing, since a compiler at home reads such a file. The setup and the collect step
have sandboxes of their own, and see the files as they are.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from trio.to_thread import run_sync

from mesh.base.errors import Refused
from node.base.agents.config import is_plain_path
from node.base.git.command import GitFailed, split_paths
from node.base.git.snapshot import LISTED_BYTES_MAX, explain
from node.base.messages.extra_files import some_paths
from node.hooks.gate.compiled import compile_rules
from node.hooks.gate.patterns import match_path
from node.tasks.agent.config import config_of, load_config
from node.tasks.agent.denials import closes_reading, closes_writing, compile_carried, gate_rules, path_denial
from node.tasks.agent.hidden_paths import ClosedPaths, load_closed, store_closed
from node.tasks.agent.task_gate import with_present_rules
from node.tasks.state.context import TaskContext
from node.tasks.state.left_output import folders_of, parents
from node.tasks.state.task import Task
from node.tasks.state.terminal_spec import agent_of

HIDDEN_MAX = 500
"""Paths that a sandbox closes, each by a mount; with more, even as whole folders, the task is refused."""


async def record_denied_files(context: TaskContext, task: Task) -> None:
    """Decide what to close of a tree that is checked out, and in which nothing has run yet.

    Raises:
        Refused: There is too much to close, a needed sandbox is missing, or git failed.
        OSError: The disk failed.
    """
    if not (task.spec.tree and (agent_of(task.spec) or task.spec.agent_config)):
        return
    folder = context.folder_of(task.key)
    rules = await run_sync(_read_rules, context, task)
    try:
        denied = await _find_denied(context, folder, rules)
        files = await _list_files(context, folder, _sent_index(folder), rules.patterns(closes_writing))
        closed = await run_sync(_close, context, rules, denied, files)
        # Or else git in the sandbox would take them for changed files, and fail to commit.
        tracked = denied & await _list_files(context, folder, "index", None) if denied else set()
        if tracked:
            await _git(context, folder, "index", ["update-index", "--skip-worktree", "-z", "--stdin"], tracked)
        _exclude(folder, denied - tracked, closed.read_only)
        if len(denied) > HIDDEN_MAX:
            sent = await _list_files(context, folder, _sent_index(folder), None)
            closed = replace(closed, hidden=tuple(_with_whole_folders(denied, sent)))
    except GitFailed as failed:
        raise explain(failed) from failed
    _store(folder, closed)


def close_for_successor(context: TaskContext, task: Task) -> None:
    """Add what the sandbox of an agent closes that takes over a terminal's copy; blocks, and raises as above.

    Git must not read a repository in which something has run, so the tree is searched.
    """
    folder = context.folder_of(task.key)
    compiled = {**compile_rules(()), "rules": _carried(context, task)}
    rules = _Rules(folder / "tree", agent_of(task.spec), compiled).only_of_sandbox()
    earlier = load_closed(folder)
    whole = tuple(path for path in earlier.hidden if path.endswith("/"))
    files = {path for path in rules.search() if not path.startswith(whole)}
    denied = _regular_files(rules.tree, set(filter(rules.hides, files)))
    _store(folder, _close(context, rules, denied | set(earlier.hidden), files))


def closes_any_file(lines: Iterable[str], tree: Path) -> bool:
    """Check whether some lines need a sandbox for a file in a folder; blocks."""
    rules = _Rules(tree, "", {**compile_rules(()), "rules": compile_carried(lines)}).only_of_sandbox()
    return any(rules.hides(path) or rules.locks(path) for path in rules.search())


@dataclass(frozen=True, slots=True)
class _Rules:
    """The compiled rules for a tree. The gate judges each path, since it knows a rule's other conditions."""

    tree: Path
    agent: str
    compiled: dict[str, Any]

    def only_of_sandbox(self) -> _Rules:
        return replace(self, compiled={**self.compiled, "rules": self.listed(lambda rule: "sandbox" in rule)})

    def listed(self, is_wanted: Callable[[Any], bool]) -> list[dict[str, Any]]:
        return list(filter(is_wanted, self.compiled["rules"]))

    def patterns(self, is_wanted: Callable[[Any], bool]) -> list[str]:
        """List the paths of some rules as lines of a ``.gitignore``."""
        return [re.sub(r"^\./", "/", rule["path"]) for rule in self.listed(is_wanted)]

    def search(self) -> Iterator[str]:
        """Yield the files on the disk that a rule may name."""
        paths = [rule["path"] for rule in self.listed(lambda rule: "path" in rule)]
        patterns = [path if "/" in path.rstrip("/") else f"**/{path}" for path in paths]
        for folder, folders, names in os.walk(self.tree) if patterns else ():
            folders[:] = [name for name in folders if name != ".git"]
            for name in names:
                path = os.path.relpath(f"{folder}/{name}", self.tree)
                if any(match_path(pattern, path) for pattern in patterns):
                    yield path

    def hides(self, path: str) -> bool:
        return self._denies(closes_reading, "Read", path)

    def locks(self, path: str) -> bool:
        return self._denies(closes_writing, "Edit", path)

    def _denies(self, is_wanted: Callable[[Any], bool], tool: str, path: str) -> bool:
        compiled = {**self.compiled, "rules": self.listed(is_wanted)}
        return bool(path_denial(compiled, self.agent, str(self.tree), tool, path))


def _carried(context: TaskContext, task: Task) -> list[dict[str, Any]]:
    agent = agent_of(task.spec)
    if not agent:
        return compile_carried(load_config(context, task).rules)
    cwd = context.folder_of(task.key) / "tree" / os.fsdecode(task.spec.folder)
    return gate_rules(agent, config_of(context, task, cwd))


def _read_rules(context: TaskContext, task: Task) -> _Rules:
    """Join the rules that came with a task, those of its tree and those of this machine."""
    tree = context.folder_of(task.key) / "tree"
    compiled = compile_rules((), tree=str(tree), project=task.spec.project)
    carried = [*_carried(context, task), *compiled["tree"]["rules"]]
    return _Rules(tree, agent_of(task.spec), with_present_rules(context, task, {**compiled, "agent_rules": carried}))


async def _find_denied(context: TaskContext, folder: Path, rules: _Rules) -> set[str]:
    if context.sandbox == "none":  # At home too, a `deny path=` rule alone binds only calls.
        rules = rules.only_of_sandbox()
    candidates = await _list_files(context, folder, _sent_index(folder), rules.patterns(closes_reading))
    return await run_sync(lambda: _regular_files(rules.tree, set(filter(rules.hides, candidates))))


def _close(context: TaskContext, rules: _Rules, hidden: set[str], files: set[str]) -> ClosedPaths:
    """Add the read-only paths and their exceptions; ``files`` are the candidates for patterns. Raises Refused."""
    read_only: set[str] = set()
    writable: set[str] = set()
    for rule in rules.listed(closes_writing):
        if (path := _plain_path(rule["path"])) is not None:
            read_only.add(path)
        else:
            read_only |= {file for file in files if match_path(f"**/{rule['path']}", file)}
        exceptions = map(_plain_path, rule["except"].split("|")) if "except" in rule else ()
        writable |= {path for path in exceptions if path and not rules.locks(path)}
    read_only = {path for path in read_only if _can_mount(rules.tree, path) and rules.locks(path)} - hidden
    if context.sandbox == "none":
        if needing := sorted({*hidden, *(path for path in read_only if os.path.lexists(rules.tree / path))}):
            here = context.directory.me.name
            message = f"only a sandbox can protect {some_paths(needing)} from the agent, and {here} has none"
            raise Refused(f"{message}; there: hivemesh doctor", reason="sandbox")
        writable = set()
    writable = {path for path in writable if _can_mount(rules.tree, path)}
    for path in writable:
        if not os.path.lexists(rules.tree / path):  # An ignored folder for output, which no command could make.
            (rules.tree / path).mkdir(parents=True)
    return ClosedPaths(tuple(hidden), tuple(read_only), tuple(writable))


def _plain_path(pattern: str) -> str | None:
    """Return the one path from the top that a pattern names; None if it may name others."""
    path = pattern.removesuffix("/**").removesuffix("/").removeprefix("./")
    is_plain = pattern.startswith("./") and "*" not in path and (path == "." or is_plain_path(path))
    return path if is_plain else None


def _can_mount(tree: Path, path: str) -> bool:
    """Check that neither a link nor a file lies on the way to a path, which may be missing."""
    if os.path.realpath(tree / path) != str(tree.resolve() / path):
        return False
    return not any((tree / folder).is_file() for folder in parents(path))


def _exclude(folder: Path, hidden: set[str], read_only: Iterable[str]) -> None:
    # No mount keeps a command from making a missing file, so that stays out of the result.
    paths = hidden | {path for path in read_only if not os.path.lexists(folder / "tree" / path)}
    if paths:
        (folder / "repo/info").mkdir(exist_ok=True)
        with (folder / "repo/info/exclude").open("ab") as excluded:
            excluded.writelines(b"/%s\n" % re.sub(rb"[^\w/.]", b"?", os.fsencode(path)) for path in paths)


def _store(folder: Path, closed: ClosedPaths) -> None:
    whole = tuple(path for path in closed.hidden if path.endswith("/"))
    # No mount can be made in a hidden folder.
    read_only = tuple(path for path in closed.read_only if not f"{path}/".startswith(whole))
    writable = tuple(path for path in closed.writable if not f"{path}/".startswith(whole))
    count = len(closed.hidden) + len(read_only) + len(writable)
    if count > HIDDEN_MAX:
        message = f"{count} files are denied to the agent, but a sandbox can protect at most {HIDDEN_MAX}"
        raise Refused(f"{message}; deny whole folders instead", reason="limit")
    if count:
        store_closed(folder, ClosedPaths(closed.hidden, read_only, writable))


def _regular_files(tree: Path, paths: set[str]) -> set[str]:
    """Select the paths that a mount can cover, since it would follow a link, and make a missing file."""
    real = tree.resolve()
    return {path for path in paths if (tree / path).is_file() and (tree / path).resolve() == real / path}


def _sent_index(folder: Path) -> str:
    """Name the index that has all sent files, also the untracked ones and those of submodules."""
    return "sent/index" if (folder / "repo/sent").exists() else "index"


async def _list_files(context: TaskContext, folder: Path, index: str, patterns: list[str] | None) -> set[str]:
    """List the files of an index that match some patterns; with None, all."""
    if patterns == []:
        return set()
    words = ["ls-files", "-z", "--cached"]
    if patterns:
        words = ["-c", "core.ignoreCase=true", *words, "--ignored", *(f"--exclude={pattern}" for pattern in patterns)]
    return set(split_paths(await _git(context, folder, index, words)))


async def _git(context: TaskContext, folder: Path, index: str, words: list[str], paths: Iterable[str] = ()) -> bytes:
    repo, tree = folder / "repo", folder / "tree"
    return await context.isolated_git.run(
        words,
        cwd=tree,
        env={"GIT_DIR": str(repo), "GIT_WORK_TREE": str(tree), "GIT_INDEX_FILE": str(repo / index)},
        feed=os.fsencode("".join(f"{path}\0" for path in paths)),
        stdout_bytes_max=LISTED_BYTES_MAX,
    )


def _with_whole_folders(denied: set[str], files: set[str]) -> set[str]:
    """Replace files by their outermost folder that has no other file."""
    shared = folders_of(files - denied)
    found = set()
    for path in denied:
        whole = [f"{folder}/" for folder in parents(path) if folder not in shared]
        found.add(whole[-1] if whole else path)
    return found
