"""Hides from an agent's sandbox the files of its tree that it may not read, so that ``grep -r`` fails as ``cat`` does.

The setup and the collect step have sandboxes of their own, and see the files as they are.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.errors import Refused
from node.base.agents.catalog import task_part
from node.base.git.command import GitFailed, split_paths
from node.base.git.snapshot import LISTED_BYTES_MAX, explain
from node.base.messages.agent_config import AgentConfig
from node.hooks.gate.compiled import compile_rules
from node.tasks.agent.config import load_config
from node.tasks.agent.denials import denial_of, gate_rules
from node.tasks.agent.hidden_paths import store_hidden
from node.tasks.agent.task_gate import with_present_rules
from node.tasks.state.context import TaskContext
from node.tasks.state.left_output import folders_of, parents
from node.tasks.state.task import Task
from node.tasks.state.terminal_spec import agent_of

HIDDEN_MAX = 500
"""Paths that a sandbox hides, each by a mount; with more, even as whole folders, the task is refused."""


async def record_denied_files(context: TaskContext, task: Task) -> None:
    """Decide what to hide of a tree that is checked out, and in which nothing has run yet.

    Raises:
        Refused: There is too much to hide, or git failed.
        OSError: The disk failed.
    """
    if not (agent_of(task.spec) and task.spec.tree and context.has_mounts):
        return
    folder = context.folder_of(task.key)
    try:
        denied = await _find_denied(context, task)
        if not denied:
            return
        # Or else git in the sandbox would take them for changed files, and fail to commit.
        tracked = denied & await _list_files(context, folder, "index")
        await _git(context, folder, "index", ["update-index", "--skip-worktree", "-z", "--stdin"], tracked)
        (folder / "repo/info").mkdir(exist_ok=True)
        with (folder / "repo/info/exclude").open("ab") as excluded:
            excluded.writelines(b"/%s\n" % re.sub(rb"[^\w/.]", b"?", os.fsencode(path)) for path in denied - tracked)
        if len(denied) > HIDDEN_MAX:
            denied = _with_whole_folders(denied, await _list_files(context, folder, _sent_index(folder)))
    except GitFailed as failed:
        raise explain(failed) from failed
    if len(denied) > HIDDEN_MAX:
        message = f"the agent may not read {len(denied)} files, and a sandbox can hide {HIDDEN_MAX}"
        raise Refused(f"{message}; deny whole folders instead", reason="limit")
    store_hidden(folder, denied)


async def _find_denied(context: TaskContext, task: Task) -> set[str]:
    folder, agent = context.folder_of(task.key), agent_of(task.spec)
    tree, index = str(folder / "tree"), _sent_index(folder)
    compiled = await run_sync(lambda: compile_rules((), tree=tree, project=task.spec.project))
    config = load_config(context, task) if task.spec.agent_config else AgentConfig()
    compiled = with_present_rules(context, task, {**compiled, "agent_rules": gate_rules(agent, config)})
    denied: set[str] = set()
    if patterns := task_part(agent).config().unreadable_paths(config.deny):
        denied = await _list_files(context, folder, index, patterns)

    def is_denied(path: str) -> bool:
        return bool(denial_of(compiled, agent, tree, "Read", {"file_path": f"{tree}/{path}"}))

    # Git finds the candidates quickly, and the gate knows the other conditions of a rule.
    rules = [*compiled["rules"], *compiled["tree"]["rules"]]
    if patterns := [rule["path"].removeprefix("./") for rule in rules if rule["action"] == "deny" and "path" in rule]:
        candidates = await _list_files(context, folder, index, patterns)
        denied |= await run_sync(lambda: set(filter(is_denied, candidates)))
    return await run_sync(_regular_files, folder / "tree", denied)


def _regular_files(tree: Path, paths: set[str]) -> set[str]:
    """Select the paths that a mount can cover, since it would follow a link, and make a missing file."""
    real = tree.resolve()
    return {path for path in paths if (tree / path).is_file() and (tree / path).resolve() == real / path}


def _sent_index(folder: Path) -> str:
    """Name the index that has all sent files, also the untracked ones and those of submodules."""
    return "sent/index" if (folder / "repo/sent").exists() else "index"


async def _list_files(context: TaskContext, folder: Path, index: str, patterns: Iterable[str] = ()) -> set[str]:
    """List the files of an index; with patterns, those that match."""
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
