"""Outcomes of a setup's installs, and the reasons for which one of them runs again on its earlier files.

The setup's script appends to one file, with a NUL after each field: ``@TOOL/FOLDER`` when an install begins, ``!`` if
it fails, and ``./PATH`` for each file that it wrote into the tree outside the cached folders.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from posixpath import basename, join

from mesh.base.printable import escaped_exactly
from node.base.messages.auto_setup import Install
from node.tasks.environment.installers import INSTALLERS, PYTHON
from node.tasks.environment.local_packages import VERSION_FILE

FAILED = "the last install failed"
_DEPENDENCIES = (".venv", "node_modules")


@dataclass(frozen=True, slots=True)
class InstallOutcome:
    """The result of one install.

    Attributes:
        written: Files that it wrote into the tree, also in earlier runs.
        is_unknown: Version 0.4.0 or an older one ran it, and noted only that it failed or wrote something.
    """

    has_failed: bool = False
    written: frozenset[str] = frozenset()
    is_unknown: bool = False


Outcomes = Mapping[str, InstallOutcome]
"""Outcomes by :func:`name_of`."""


def name_of(install: Install) -> str:
    """Name an install among those of one setup."""
    return f"{install.tool}/{install.folder}"


def parse_outcomes_untrusted(data: bytes) -> dict[str, InstallOutcome]:
    """Read the file of outcomes. Of several runs of one install, the last says whether it failed."""
    written: dict[str, set[str]] = {}
    failed: set[str] = set()
    name = ""
    for field in os.fsdecode(data).split("\0"):
        if field.startswith("@"):
            name = field[1:]
            written.setdefault(name, set())
            failed.discard(name)
        elif field == "!":
            failed.add(name)
        elif field.startswith("./") and name in written:
            written[name].add(field[2:])
    return {name: InstallOutcome(name in failed, frozenset(paths)) for name, paths in written.items()}


def format_outcomes(outcomes: Outcomes) -> bytes:
    """Write outcomes as the setup's script does."""
    fields = []
    for name, outcome in outcomes.items():
        fields.append(f"@{name}")
        if outcome.has_failed:
            fields.append("!")
        fields += [f"./{path}" for path in sorted(outcome.written)]
    return os.fsencode("".join(f"{field}\0" for field in fields))


def without_files(outcomes: Outcomes, gone: Collection[str]) -> Outcomes:
    """Forget files that are gone, or an install that no longer writes one of them would run for ever."""
    return {name: replace(outcome, written=outcome.written.difference(gone)) for name, outcome in outcomes.items()}


def builds_python(installs: Iterable[Install], outcomes: Outcomes) -> bool:
    """Return True if a Python install may have built something from the tree's files; a version file is no build."""
    for install in installs:
        installer = INSTALLERS.get(install.tool)
        if installer and installer.language != PYTHON:
            continue
        outcome = outcomes.get(name_of(install), InstallOutcome())
        has_output = any(not VERSION_FILE.fullmatch(basename(path)) for path in outcome.written)
        if has_output or outcome.is_unknown or install.is_repeated:
            return True
    return False


def reason_to_repeat(install: Install, outcomes: Outcomes, sent: Collection[str], gone: Collection[str]) -> str:
    """Say why an install must run although its inputs are unchanged; empty if it need not.

    Args:
        install: The install.
        outcomes: Those of the setup that made the files.
        sent: Files of the tree, which each task gets as they were sent.
        gone: The written files that the tree lacks now.
    """
    outcome = outcomes.get(name_of(install), InstallOutcome())
    if outcome.has_failed:
        return FAILED
    if outcome.is_unknown:
        return "an older HiveMesh ran the last install"
    if lost := min((path for path in outcome.written if path in gone), default=""):
        return f"the install wrote {escaped_exactly(lost)}, which is missing here"
    if reset := min((path for path in outcome.written if path in sent), default=""):
        return f"the install changes {escaped_exactly(reset)}, which is one of your files"
    listed = "\0" + "\0".join(sent)
    for name in _DEPENDENCIES:
        folder = join(install.folder, name, "")
        if f"\0{folder}" in listed:
            return f"{escaped_exactly(folder)} is among your files"
    return ""
