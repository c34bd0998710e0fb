"""Finds the work in a task's temporary home and its ``/tmp``. Both are untrusted. Call these in a thread."""

from __future__ import annotations

import re
import stat
from collections.abc import Iterable
from fnmatch import translate
from pathlib import Path

from node.base.agents.catalog import GATE, QUESTIONS, TASK_AGENTS, task_part
from node.base.agents.registry import get_agent
from node.base.agents.session_files import place_of
from node.tasks.environment.installers import INSTALLERS
from node.tasks.state.left_output import parents
from node.undo.build_output import is_tool_folder
from node.undo.loss import Loss
from node.undo.only_copies import OnlyCopies, find_only_copies

_OF_TOOLS = (
    # Loaded now, since a task must be able to end after the node's files were replaced.
    *(pattern for name in TASK_AGENTS for pattern in task_part(name).own_files),
    *(f"home/{name}" for name in (GATE, QUESTIONS, ".*_history", ".lesshst", ".viminfo", ".zcomp*")),
    *(f"home/{name}" for name in (".cache", ".npm", ".cargo", ".rustup", ".config/go", "go/pkg")),
    *(
        f"home/Library/{name}"
        for name in ("Caches", "Developer", "Logs", "Preferences", "Python", "pnpm", "org.swift.*")
    ),
    *(f"home/Library/Application Support/{name}" for name in ("go", "fnm", "pipx", "virtualenv", "com.apple.*")),
    *(f"home/{name}" for name in (".bun/install", ".bundle/cache", ".cabal/packages", ".composer/cache", ".gem/ruby")),
    *(f"home/{name}" for name in (".hex/packages", ".ivy2/cache", ".nuget/packages", ".nv", ".pub-cache", ".triton")),
    *(f"home/.local/{name}" for name in ("lib", "state/fnm_multishells", "state/gh", "state/mise", "state/pnpm")),
    *(f"home/.local/share/{name}" for name in ("NuGet", "fnm", "gem", "mise", "pipx", "virtualenv")),
    *(f"home/{name[2:]}" for one in INSTALLERS.values() for name in one.kept if name.startswith("~/")),
    *(f"tmp/{name}" for name in (".X*-lock", ".bun-*", ".dotnet", ".org.chromium.*", "hsperfdata_*", "jest*")),
    *(f"tmp/{name}" for name in ("*-compile-cache*", "go-build*", "pytest-of-*", "tsx-*", "gather.????????")),
)
"""Caches and state of tools and of the collect step, by their paths in a task's folder."""


def find_home_files(
    folder: Path, kept: Iterable[str] = (), *, with_conversation: bool, with_links: bool = False
) -> OnlyCopies:
    """List the files that are no tool's own. Of an agent's folder only a session's files count, and never its login.

    Args:
        folder: The task's folder, without links.
        kept: Folders that the worker keeps anyway, as in ``tasks.keep``.
        with_conversation: Include transcripts and what else only serves the conversation.
        with_links: Include symbolic links.

    Raises:
        NotSaved: The search took too long.
    """
    patterns = (*_OF_TOOLS, *(f"home/{name[2:]}" for name in kept if name.startswith("~/")))
    is_of_tool = re.compile("|".join(map(translate, patterns))).match
    of_agents = tuple(f"home/{get_agent(name).folder}/" for name in TASK_AGENTS)

    def is_work(path: str) -> bool:
        name = path.removeprefix(f"{folder}/")
        if name.startswith(of_agents):
            place = place_of(name.removeprefix("home/"))
            return place is not None and (place.is_work or with_conversation)
        return not any(map(is_of_tool, (name, *parents(name))))

    tops = [top for top in (folder / "home", folder / "tmp") if not (top.is_symlink() or folder.is_symlink())]
    paths = [str(one) for top in tops for one in top.glob("*") if is_work(str(one)) and not is_tool_folder(str(one))]
    found = find_only_copies(Loss(paths, ignored=()))
    found.files = {
        path: one
        for path, one in found.files.items()
        if (with_links or stat.S_ISREG(one.st_mode)) and one.st_size and is_work(path)
    }
    found.left_out = {path: reason for path, reason in found.left_out.items() if is_work(path)}
    return found
