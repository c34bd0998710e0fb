"""Sandbox of a planner or reviewer: the tree cannot be written, and of the system's programs only those that read
exist.

So nothing in the tree can be built or run, and write the agent's report. The agent itself and the Python of its gate
have to be there; they are not on PATH, and the gate denies them, as it denies a shell script of the tree
(``node.hooks.gate.read_only``).
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from node.base.config.sandbox_paths import is_below
from node.base.projects.work_tree import is_real_folder
from node.hooks.gate.read_only import PROGRAMS
from node.tasks.agent.task_gate import PYTHON
from node.tasks.launcher.bwrap import SandboxSpec
from node.tasks.launcher.mounts import Bind, show

PATH = "/reading"
_FOLDERS = ("/usr/bin", "/bin", "/usr/local/bin", "/usr/sbin", "/sbin", "/usr/local/sbin", "/usr/games")
_HELPERS = ("sh", "bash", "env", "mkdir", "mv", "rm", "sleep", "date", "xargs", "timeout")
"""Programs that the agents' shells and the hook for questions need."""


def restrict(spec: SandboxSpec, folder: Path, agent: Sequence[str], readable: Iterable[str], home: str) -> SandboxSpec:
    """Restrict a sandbox to reading.

    Args:
        spec: Sandbox of an ordinary agent.
        folder: The task's folder; the replacements of the system's folders are made in its ``kept``.
        agent: Paths of the agent's program and its runtime.
        readable: Further paths that tasks may read; only those with the agent stay, since it may need their libraries.
        home: The user's home, whose credentials stay hidden in them.

    Raises:
        OSError: The replacements cannot be written.
    """
    hidden = {path: folder / "kept" / str(number) for number, path in enumerate(_FOLDERS) if is_real_folder(path)}
    links = folder / "kept" / "path"
    for empty in (*hidden.values(), links):
        empty.mkdir()
    needed = (
        os.path.join(os.path.realpath(os.path.dirname(path)), os.path.basename(path))
        for path in (PYTHON, *agent, *_interpreter(agent[0]))
    )
    shown = {path: os.path.realpath(path) for path in needed if os.path.dirname(path) in hidden}
    for name in dict.fromkeys((*PROGRAMS, *_HELPERS)):
        found = [path for place in hidden if (path := shutil.which(name, path=place))]
        shown |= {path: os.path.realpath(path) for path in found}
        if found:
            (links / name).symlink_to(found[0])
    for path in shown:
        (hidden[os.path.dirname(path)] / os.path.basename(path)).touch()
    # The second sandbox begins with a copy of the repository, in which the node runs git.
    fixed = (str(folder / "tree"), str(folder / "repo"))
    own = (replace(bind, writable=False) if bind.source in fixed else bind for bind in spec.binds)
    programs = (
        *(Bind(str(empty), path) for path, empty in hidden.items()),
        *(Bind(real, path) for path, real in shown.items()),
    )
    around = [
        bind
        for path in readable
        if any(is_below(program, os.path.realpath(path)) for program in agent)
        for bind in show(os.path.normpath(path), home)
    ]
    return replace(spec, binds=(*around, *own, *programs, Bind(str(links), PATH)), env={**spec.env, "PATH": PATH})


def _interpreter(program: str) -> list[str]:
    with open(program, "rb") as file:
        line = file.readline(256)
    return [os.fsdecode(word) for word in line[2:].split()[:1]] if line.startswith(b"#!") else []
