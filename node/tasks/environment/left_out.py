"""Names the manifests from which automatic setup installs nothing, so that none is passed over in silence."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterator

from mesh.base.printable import escaped_exactly
from mesh.base.text import decode
from node.base.messages.auto_setup import Install
from node.base.messages.tasks import SETUP_PATH
from node.tasks.environment.detect import parse_toml, upwards
from node.tasks.environment.installers import INSTALLERS, PYTHON

_CONDA = ("conda", "mamba", "micromamba")
_OTHER_MANIFESTS = {
    "environment.yml": _CONDA,
    "environment.yaml": _CONDA,
    "pixi.toml": ("pixi",),
    "Pipfile": ("pipenv",),
    "pylock.toml": (),
    "composer.json": ("composer",),
    "mix.exs": ("mix",),
}
"""Manifests without an installer, and the programs of commands that see to them by themselves."""
_OWN_ENVIRONMENT = ("uv", "uvx", "pipenv", *_CONDA)


def is_needless(install: Install, program: str) -> bool:
    """Check whether a command provides what an install would, so that it may fail."""
    if install.tool not in INSTALLERS:
        return False
    language = INSTALLERS[install.tool].language
    return program == "pixi" or (program in _OWN_ENVIRONMENT and language == PYTHON)


def left_out_notes(start: str, program: str, read: Callable[[str], bytes]) -> Iterator[str]:
    """Yield a sentence for each manifest at or above a folder that has no installer, or cannot be parsed.

    Args:
        start: Folder in which the task's command starts.
        program: Name of its program.
        read: Reads a file of the tree; empty if it is missing.
    """
    for folder in upwards(start):
        for name, programs in _OTHER_MANIFESTS.items():
            if name == "composer.json" and read(posixpath.join(folder, "vendor/autoload.php")):
                continue
            if program not in programs and read(path := posixpath.join(folder, name)):
                yield f"{escaped_exactly(path)} was not installed; a script {SETUP_PATH} can do that. "
        text = decode(read(path := posixpath.join(folder, "pyproject.toml")))
        if any(line.partition("#")[0].strip() for line in text.splitlines()) and not parse_toml(text):
            yield f"{escaped_exactly(path)} is not understood, so dependencies that it names may be missing. "
