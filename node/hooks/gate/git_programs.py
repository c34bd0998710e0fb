"""The git programs that a hook may start. A machine often has two: an old one of the system, and the user's own."""

from __future__ import annotations

import os

from node.base.storage.checksummed import read_object, store_object
from node.hooks.gate.work_tree import git_notes, is_within, resolved

_FOLDERS = ("/opt/homebrew/bin", "/usr/local/bin", "/usr/bin", "/bin", "/run/current-system/sw/bin")


def note_node_git(gate_dir: str) -> None:
    """Store the git of this process for hooks, whose agent may have been started with another PATH.

    Raises:
        OurFault: The file cannot be written.
    """
    import shutil  # slow to import

    store_object(f"{gate_dir}/git.json", {"program": shutil.which("git") or ""}, durable=False)


def git_programs(top: str) -> list[str]:
    """List the system's programs, the node's, and those on PATH that the work tree at ``top`` cannot have brought."""
    programs = [f"{folder}/git" for folder in _FOLDERS]
    programs += [(read_object(path) or {}).get("program", "") for path in git_notes]
    programs += [
        f"{folder}/git"
        for folder in os.environ.get("PATH", "").split(":")
        if folder.startswith("/") and "node_modules" not in folder and not is_within(resolved(folder), top)
    ]
    found: dict[str, str] = {}
    for program in programs:
        if program.startswith("/") and os.access(program, os.X_OK):
            found.setdefault(os.path.realpath(program), program)
    return list(found.values())
