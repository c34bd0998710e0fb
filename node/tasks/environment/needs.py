"""Fits a tree's installs to one command: those that can wait, those that may fail, and those that it cannot lack."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from node.base.messages.auto_setup import Install
from node.base.messages.tasks import TaskSpec
from node.base.system.disk import read_start
from node.hooks.gate.read_only import PROGRAMS as READING_PROGRAMS
from node.tasks.environment.detect import upwards
from node.tasks.environment.installers import INSTALLERS, NODE
from node.tasks.environment.languages import LANGUAGES, command_programs, languages_of, used_languages
from node.tasks.environment.left_out import is_needless
from node.tasks.environment.packages import language_of

SEARCHED_BYTES_MAX = 16 << 20
"""Bytes of a ``package.json`` or lock file that are searched for the name of a program."""
_JAVA_TOOLS = {"maven": ("mvn", "mvnw", "mvnd"), "gradle": ("gradle", "gradlew")}
_SHELL_WORD = re.compile(r"cd|export|unset|set|source|exit|trap|wait|read|for|do|done|while|if|then|else|fi|[.:{}!\d]")
"""First words of a shell's line that name no program; a digit is the rest of ``2>&1``."""


def fit_to_command(
    installs: Sequence[Install], argv: Sequence[bytes], top: Path, start: str, path: str
) -> tuple[Install, ...]:
    """Defer the installs for Node that a command lacks here too, and keep it off a failed Java build. It blocks.

    Args:
        installs: Those of the tree.
        argv: The command.
        top: The work tree.
        start: Folder in which the command starts.
        path: The caller's PATH.
    """
    programs = command_programs(argv)
    names = set(map(os.path.basename, programs))
    languages = languages_of(programs)
    relevant = [one for one in installs if language_of(one) in languages or not _is_side_project(one, installs, start)]
    has_other_language = any(language_of(one) != NODE for one in relevant)
    fitted = []
    for install in installs:
        if install.tool in _JAVA_TOOLS and install in relevant:
            # Any other command could run the classes of an earlier build.
            install = replace(install, may_fail=not names.isdisjoint(_JAVA_TOOLS[install.tool]))
        can_wait = language_of(install) == NODE and has_other_language and not _has_modules(top / install.folder)
        if can_wait and not _may_start_node(install, argv, top, start, path):
            install = replace(install, may_fail=True, is_deferred=True)
        fitted.append(install)
    return tuple(fitted)


def _is_side_project(install: Install, installs: Sequence[Install], start: str) -> bool:
    above = upwards(start)
    return install.folder not in above and any(one.folder in above for one in installs)


def _has_modules(folder: Path) -> bool:
    """Check for installed packages where Node looks for them, which may be above a work tree."""
    places = (folder, *folder.parents)
    return any(os.path.exists(place / name) for place in places for name in ("node_modules", ".pnp.cjs"))


def _may_start_node(install: Install, argv: Sequence[bytes], top: Path, start: str, path: str) -> bool:
    """Check for a program of Node's, or for one that is unknown here and that an install may bring."""
    programs = command_programs(argv)
    if _only_reading(programs):
        return False
    words = re.findall(r"[\w./-]+", os.fsdecode(b" ".join(argv)))
    if NODE in languages_of(programs) or not set(words).isdisjoint(LANGUAGES[NODE]):  # As in `timeout 60 npm test`.
        return True
    path = ":".join([*(f"{top}/{folder}/{name}/bin" for folder in upwards(start) for name in (".venv", "venv")), path])
    for program in programs:
        if languages_of([program]) or program in READING_PROGRAMS or _SHELL_WORD.fullmatch(program):
            continue
        found = str(top / start / program) if "/" in program else shutil.which(program, path=path)
        if found is None and _is_named_by(install, top, program):
            return True
        if found is not None and "/node_modules/" in os.path.realpath(found):
            return True
    return False


def _is_named_by(install: Install, top: Path, program: str) -> bool:
    """Check whether the manifest or lock file of an install has a program's name, as a package or in a script."""
    word = re.compile(rb"""["'/\s]%s["'@:\s]""" % re.escape(os.fsencode(program)))
    files = (top / install.folder / name for name in ("package.json", *INSTALLERS[install.tool].locks))
    return any(word.search(read_start(str(file), SEARCHED_BYTES_MAX) or b"") for file in files)


def _only_reading(programs: Sequence[str]) -> bool:
    return set(programs).issubset(READING_PROGRAMS)


def is_required(install: Install, spec: TaskSpec, done: Sequence[Install]) -> bool:
    """Check that a task must not start without an install, given those that its worker can do."""
    programs = command_programs(spec.argv)
    if spec.agent or spec.terminal or spec.step or install.is_deferred or _only_reading(programs):
        return False
    program = os.path.basename("".join(programs[:1]))
    if is_needless(install, program) and program != INSTALLERS[install.tool].program:
        return False
    if language_of(install) not in used_languages(spec):
        return False
    if languages_of(programs):
        return True
    # A program such as make has the project's language, which is unknown if the project has several.
    installs = spec.auto_setup.installs if spec.auto_setup else ()
    main = [one for one in installs if not _is_side_project(one, installs, os.fsdecode(spec.folder))]
    return install in main and not any(one in main and not one.is_deferred for one in done)
