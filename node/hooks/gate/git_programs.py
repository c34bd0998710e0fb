"""The git programs that a hook may start. A machine often has two: an old one of the system, and the user's own."""

from __future__ import annotations

import os

from node.base.storage.checksummed import read_object, store_object

_FOLDERS = ("/opt/homebrew/bin", "/usr/local/bin", "/usr/bin", "/bin", "/run/current-system/sw/bin")
_notes: list[str] = []
"""The file that names the node's git, once this process knows its home."""


def note_node_git(gate_dir: str) -> None:
    """Store the git of this process for hooks, whose agent may have been started with another PATH.

    Raises:
        OurFault: The file cannot be written.
    """
    import shutil  # slow to import

    store_object(f"{gate_dir}/git.json", {"program": shutil.which("git") or ""}, durable=False)


def use_node_git(gate_dir: str) -> None:
    """Let this process start the git that a node has noted."""
    _notes[:] = [f"{gate_dir}/git.json"]


def git_programs(top: str) -> list[str]:
    """List the system's programs, the node's, and those on PATH that the work tree at ``top`` cannot have brought."""
    programs = [f"{folder}/git" for folder in _FOLDERS]
    programs += [(read_object(path) or {}).get("program", "") for path in _notes]
    programs += [
        f"{folder}/git"
        for folder in os.environ.get("PATH", "").split(":")
        if folder.startswith("/")
        and "node_modules" not in folder
        and not f"{os.path.realpath(folder)}/".startswith(f"{top}/")
    ]
    found: dict[str, str] = {}
    for program in programs:
        if program.startswith("/") and os.access(program, os.X_OK):
            found.setdefault(os.path.realpath(program), program)
    return list(found.values())
