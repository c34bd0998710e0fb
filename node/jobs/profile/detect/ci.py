"""Reads the commands that test from the CI files of GitHub Actions and GitLab.

A proof shows only that a command can pass, so each must keep its meaning (``ci_file``, ``ci_script``).
"""

from __future__ import annotations

import re
import shlex
from collections import Counter
from collections.abc import Iterator
from itertools import groupby
from typing import NamedTuple

from mesh.base.printable import one_line
from node.jobs.profile.detect.ci_file import read_ci_file
from node.jobs.profile.detect.ci_script import Command, Shell, read_script, simple_commands, without_comment

COMMAND_CHARS_MAX = 300
"""Characters of a command in a CI file; a longer one is no candidate."""
LINT = 3
LINTER = re.compile(
    r"(?<![\w.-])(ruff format|ruff|mypy|pyright|flake8|pylint|black|isort|eslint|tsc|prettier|biome|xo|standard|"
    r"cargo(?: \+\S+)? (?:clippy|fmt)|go vet|staticcheck|golangci-lint)(?![\w./-])"
    r"|\b(?:npm|pnpm|yarn|bun|make|just)(?: run)? ((?:test:|check[:-])?(?:lint|types?|type-?check|tsc|vet|clippy)"
    r"(?::\w+)?|(?:format|fmt|prettier)[:-]check|check[:-](?:format|fmt))$"
)
"""A program that checks code without running it, or the recipe of one."""
_REWRITES = re.compile(
    r"--fix|--write|:fix|--watch"
    r"|(?<![\w.-])(ruff format|black|isort|cargo( \+\S+)? fmt|prettier)(?!.*(--check|--diff| -[cl]\b))"
)
_JOINED_CHARS_MAX = 1_500
_RUNNER = re.compile(
    r"(?<![\w-])(pytest|py\.test|unittest|tox|nox|jest|vitest|mocha|rspec|ctest|phpunit|bats|nextest|gotestsum|--test"
    r"|(cargo|go|deno|bun|mix|dotnet|swift|zig|hatch|pdm|dart|flutter|meson|bazel|mvnw?|gradlew?|rake|composer|"
    r"manage\.py)( \S+){0,4} test"
    r"|(npm|pnpm|yarn|bun|make|just|task|hatch|pdm|poe)( \S+){0,3} (test|ci$)\S*)(?![\w./-])"
)
_RECIPE = re.compile(r"\b(npm|pnpm|yarn|bun|make|just|task|hatch|pdm|poe)( \S+){0,3} (check|verify)$")
_SCRIPT = re.compile(
    r"(\w+=\S* )*((sh|bash|python3?|node|perl|ruby) "
    r"(\S*/)?|\S*/)(run[_-]?)?(all[_-])?(tests?|checks?|verify|ci)([_-]all)?(\.\w+)?( |$)"
)
_UNFIT = re.compile(
    r"[$`]|<<|\|\| *(true|:)|[&|\\]$|(?<![\w-])(sudo|curl|wget|docker|podman|ssh|scp|apt|apt-get|apk|brew|gh|git|rm|"
    r"install|uninstall|add|publish|deploy|release"
    r"|upload|push|login|--notest|--no-run|--collect-only|--version|--help|--watch|version)(?![\w-])|^(npm|yarn|pnpm) "
    r"(ci|i)\b|^(yarn|pnpm)$"
)
_NO_WORK = re.compile(
    r"(echo|printf|export|set|source|\.|cd|mkdir|cp|mv|ls|cat|chmod|pwd|env|which|sleep|exit|pip3?|rustup|tar|find|"
    r"npm config|uv (sync|pip|venv|python))( |$)|\w+=\S*$|#"
)
_PREPARES = re.compile(r"^(\[|test |command )| (install|add|i|--notest|--no-run|--collect-only|--version)( |$)")
_ABOUT_TESTS = re.compile(r"test|check|verify|\bci\b", re.IGNORECASE)
_ELSEWHERE = re.compile(
    r"release|publish|deploy|docs|pages|bench|fuzz|nightly|windows|e2e|integration|label|stale|lint|format|typ(ing|es|"
    r"echeck)|codeql",
    re.IGNORECASE,
)


class CiCommand(NamedTuple):
    """A command of a CI file.

    Attributes:
        rank: 0 for a known way to run tests, 1 for a recipe named check, 2 for other work that may be the tests;
            :data:`LINT` for a linter or a type checker.
    """

    rank: int
    command: str


def _rank(command: str) -> int:
    if _RUNNER.search(command) or _SCRIPT.match(command):
        return 0
    return 1 if _RECIPE.search(command) else 2


def _is_work(command: Command) -> bool:
    text = command.written
    return len(text) <= COMMAND_CHARS_MAX and text.isprintable() and not (_UNFIT.search(text) or _NO_WORK.match(text))


def can_fail(line: list[Command]) -> bool:
    """Check that a line has nothing behind ``||`` but another try of its tests."""
    if not any(one.is_fallback for one in line):
        return True
    return not line[0].is_fallback and all(
        _is_work(one) and one.folder == line[0].folder and (not one.is_fallback or _rank(one.written) == 0)
        for one in line
    )


def _one_line(commands: list[Command]) -> str:
    parts = []
    for folder, group in groupby(commands, lambda one: one.folder):
        first, *rest = group
        text = first.standalone + "".join(f" {'||' if one.is_fallback else '&&'} {one.standalone}" for one in rest)
        if folder != "." and any(one.is_fallback for one in rest):
            text = f"({text})"
        parts.append(in_folder(folder, text))
    return all_of(parts)


def in_folder(folder: str, command: str) -> str:
    """Make a command run in a folder below the top."""
    if folder in ("", "."):
        return command
    return f"cd {shlex.quote(f'./{folder}' if folder.startswith('-') else folder)} && {command}"


def commands_of(script: str, shell: Shell, about: str) -> Iterator[CiCommand]:
    """Yield the lines of a script that do work of their own, can fail, and need nothing from the CI system."""
    for line in filter(can_fail, read_script(script, shell)):
        kept = list(filter(_is_work, line))
        work, command = [one.written for one in kept], _one_line(kept)
        if not work or len(command) > _JOINED_CHARS_MAX or not command.isprintable():
            continue
        rank = min(map(_rank, work))
        is_elsewhere = any(map(_ELSEWHERE.search, (about, *(one.written for one in line))))
        if all(map(is_linter, work)) and not any(re.search(r"\b(tox|nox)\b", part) for part in work):
            yield CiCommand(LINT, command)
        elif rank < 2 or not is_elsewhere:
            yield CiCommand(2 if is_elsewhere else rank, command)


def is_linter(command: str) -> bool:
    """Tell whether a command checks code without changing it, and needs nothing from the CI system."""
    return bool(LINTER.search(command)) and not (_REWRITES.search(command) or _UNFIT.search(command))


def parse_ci_untrusted(path: str, data: bytes) -> list[CiCommand]:
    """List the commands of a CI file that may be its tests or its linters, in their order."""
    by_job = commands_by_job(path, data)
    return [one for commands in by_job.values() for one in (*_joined(commands), *commands)]


def commands_by_job(path: str, data: bytes) -> dict[str, list[CiCommand]]:
    """List the single commands of each job of a CI file."""
    name = path.rpartition("/")[2]
    scripts = read_ci_file(data).scripts
    by_job: dict[str, list[CiCommand]] = {}
    for job, about, text, shell, *_ in scripts:
        may_be_tests = _ABOUT_TESTS.search(about) or (len(scripts) == 1 and _ABOUT_TESTS.search(name))
        by_job.setdefault(job, []).extend(
            one for one in commands_of(text, shell, f"{name} {about}") if one.rank != 2 or may_be_tests
        )
    return by_job


def skipped_tests(data: bytes) -> Iterator[str]:
    """Yield the test commands of a CI file that become no candidate, such as those in a condition or a loop."""
    for _, _, text, shell, *_ in read_ci_file(data).scripts:
        kept = (one for line in filter(can_fail, read_script(text, shell)) for one in filter(_is_work, line))
        taken = Counter(part for one in kept for part in simple_commands(one.written))
        for command in Counter(simple_commands(text)) - taken:
            shown = one_line(command.replace("$UNKNOWN", "${{ ... }}"), COMMAND_CHARS_MAX)
            if _rank(shown) == 0 and not _NO_WORK.match(shown) and not _PREPARES.search(shown):
                yield shown


def _joined(commands: list[CiCommand]) -> list[CiCommand]:
    """Return the tests of a job as one command, if it has several and they fit into a profile."""
    tests = list(dict.fromkeys(one.command for one in commands if one.rank == 0))
    if len(tests) < 2 or len(command := all_of(tests)) > _JOINED_CHARS_MAX:
        return []
    return [CiCommand(0, command)]


def all_of(commands: list[str]) -> str:
    """Join commands to one that passes if each does."""
    if len(commands) == 1:
        return commands[0]
    parts = []
    for command in map(without_comment, commands):
        if not re.search(r"\bcd |[;|]", command):
            parts.append(command)
        elif command.startswith("("):
            parts.append(f"( {command} )")  # `((` would begin arithmetic where sh is bash.
        else:
            parts.append(f"({command})")
    return " && ".join(parts)
