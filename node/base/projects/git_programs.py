"""The git programs that a hook may start. A machine often has two: an old one of the system, and the user's own."""

from __future__ import annotations

import os

from node.base.storage.checksummed import read_object, store_object

_FOLDERS = ("/opt/homebrew/bin", "/usr/local/bin", "/usr/bin", "/bin", "/run/current-system/sw/bin")


def note_node_git(gate_dir: str) -> None:
    """Store the git of this process for hooks, whose agent may have been started with another PATH.

    Raises:
        OurFault: The file cannot be written.
    """
    import shutil  # slow to import

    store_object(f"{gate_dir}/git.json", {"program": shutil.which("git") or ""}, durable=False)


def git_programs(top: str, notes: list[str]) -> list[str]:
    """List the system's programs, the node's, and those on PATH that the work tree at ``top`` cannot have brought."""
    programs = [f"{folder}/git" for folder in _FOLDERS]
    programs += [(read_object(path) or {}).get("program", "") for path in notes]
    for folder in os.environ.get("PATH", "").split(":"):
        if not folder.startswith("/") or "node_modules" in folder:
            continue
        if not f"{os.path.realpath(folder)}/".startswith(top.rstrip("/") + "/"):
            programs.append(f"{folder}/git")
    found: dict[str, str] = {}
    for program in programs:
        if program.startswith("/") and os.access(program, os.X_OK):
            found.setdefault(os.path.realpath(program), program)
    return list(found.values())
