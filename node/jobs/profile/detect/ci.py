"""Reads the commands that test from the CI files of GitHub Actions and GitLab.

It reads YAML line by line and never resolves anchors, so its time is linear in the size of any input. A proof shows
only that a command can pass, so each must keep its meaning (``ci_script``).
"""

from __future__ import annotations

import codecs
import re
import shlex
import textwrap
from collections import Counter
from collections.abc import Iterator
from itertools import groupby, islice
from typing import NamedTuple

from mesh.base.printable import one_line
from node.jobs.profile.detect.ci_script import (
    VARIABLES_MAX,
    Command,
    Shell,
    read_script,
    simple_commands,
    without_comment,
)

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
_DEPTH_MAX = 16
_JOINED_CHARS_MAX = 1_500
_SCRIPTS_MAX = 500
_PRELUDE_CHARS_MAX = 256 << 10
_Keys = tuple[str | int, ...]
_KEY = re.compile(r"""("[^"]*"|'[^']*'|[^\s"'\[{#][^:#]*(?::[^\s:#][^:#]*)*):(?:\s+|$)""")
_BLOCK = re.compile(r"([|>])[+\-\d]{0,2}\s*(#.*)?")
_QUOTED = re.compile(r"""'((?:[^']|'')*)'|"((?:[^"\\]|\\.)*)\"""")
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


class Scalar(NamedTuple):
    """A text in a YAML file, with the keys above it; an item of a list has its line's number as its key."""

    path: tuple[str | int, ...]
    text: str


class CiCommand(NamedTuple):
    """A command of a CI file.

    Attributes:
        rank: 0 for a known way to run tests, 1 for a recipe named check, 2 for other work that may be the tests;
            :data:`LINT` for a linter or a type checker.
    """

    rank: int
    command: str


class Script(NamedTuple):
    """A step of GitHub Actions or a job of GitLab.

    Attributes:
        job: The keys of its job.
        about: The names that tell what it is for.
    """

    job: tuple[str | int, ...]
    about: str
    text: str
    shell: Shell


def text_of(data: bytes) -> str:
    """Decode a file as editors save it."""
    return data.decode(
        "utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig", "replace"
    )


def _unquoted(text: str) -> str:
    if found := _QUOTED.match(text):
        return (
            found[1].replace("''", "'")
            if found[1] is not None
            else re.sub(r"\\(.)", lambda one: "\n" if one[1] == "n" else one[1], found[2])
        )
    return text.partition(" #")[0].strip()


def _block(lines: list[str], *, is_folded: bool) -> str:
    """Join the lines of a block. Folding keeps the breaks at an empty line and around a further indented one."""
    text = textwrap.dedent("\n".join(lines)).strip("\n")
    return re.sub(r"(?m)^(\S.*+)\n(?=\S)", r"\1 ", text) if is_folded else text


def scalars(text: str) -> Iterator[Scalar]:
    """Yield the texts of a YAML file in block style; of a list in brackets each item."""
    lines, at = re.split(r"\r\n?|\n", text), 0
    above: list[tuple[int, str | int]] = []
    while at < len(lines):
        rest = lines[at].strip()
        indent, at = len(lines[at]) - len(lines[at].lstrip()), at + 1
        if not rest or rest.startswith(("#", "---")) or len(rest) > 4 * COMMAND_CHARS_MAX:
            continue
        is_item = rest == "-" or rest.startswith("- ")
        while above and (
            above[-1][0] > indent or (above[-1][0] == indent and (not is_item or isinstance(above[-1][1], int)))
        ):
            above.pop()
        if is_item:
            above.append((indent, at))
            indent, rest = indent + len(rest) - len(rest[1:].lstrip()), rest[1:].lstrip()
        if key := _KEY.match(rest):
            above.append((indent, _unquoted(key[1])))
            rest = rest[key.end() :]
        rest = re.sub(r"^&\S+\s*", "", rest)
        if not rest or rest.startswith("#") or not above or len(above) > _DEPTH_MAX:
            continue
        start, path = at, tuple(name for _, name in above)
        while at < len(lines) and (not lines[at].strip() or len(lines[at]) - len(lines[at].lstrip()) > above[-1][0]):
            at += 1
        more = [line.strip() or "\n" for line in lines[start:at]]
        if block := _BLOCK.fullmatch(rest):
            yield Scalar(path, _block(lines[start:at], is_folded=block[1] == ">"))
        elif rest.startswith("[") and rest.endswith("]"):
            yield from (
                Scalar((*path, start), _unquoted(item.strip()))
                for item in re.findall(r"""\s*(?:"[^"]*"|'[^']*'|[^,]+)""", rest[1:-1])
            )
        else:
            yield Scalar(
                path,
                _unquoted(
                    " ".join([rest, *(line for line in more if not line.startswith("#"))])[: 4 * COMMAND_CHARS_MAX]
                ),
            )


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


class _Document:
    """The texts of a CI file, by their keys."""

    def __init__(self, data: bytes) -> None:
        self.values: dict[_Keys, str] = {}
        self._below: dict[_Keys, list[tuple[str, str]]] = {}
        for keys, text in scalars(text_of(data)):
            self.values[keys] = text
            self._below.setdefault(keys[:-1], []).append((str(keys[-1]), text))

    def first(self, name: str, *places: _Keys) -> str:
        """Return a text or the lines of a list, from the first place that has the key."""
        for keys in ((*place, name) for place in places):
            if text := self.values.get(keys) or "\n".join(text for _, text in self._below.get(keys, ())):
                return text
        return ""

    def shell(self, *tables: _Keys, pipefail: bool) -> Shell:
        """Make a shell with the variables of some tables, of which the last counts most."""
        shell = Shell(pipefail=pipefail)
        for keys in tables:
            for name, value in self._below.get(keys, [])[: 8 * VARIABLES_MAX]:
                shell.export(name, None if value.startswith("*") or len(value) > COMMAND_CHARS_MAX else value)
        return shell


def _of_github(file: _Document) -> Iterator[Script]:
    for keys, text in file.values.items():
        if len(keys) != 5 or keys[::2] != ("jobs", "steps", "run"):
            continue
        job, step = keys[:2], keys[:4]
        places = (step, (*job, "defaults", "run"), ("defaults", "run"))
        program = file.first("shell", *places)[:COMMAND_CHARS_MAX]
        if re.match("python|node|perl|ruby|julia|Rscript", program):
            continue
        # GitHub sets pipefail only where bash is named.
        pipefail = program == "bash" or "pipefail" in program
        shell = file.shell(("env",), (*job, "env"), (*step, "env"), pipefail=pipefail)
        shell.enter(file.first("working-directory", *places)[: _JOINED_CHARS_MAX + 1])
        names = (str(job[1]), file.first("runs-on", job), file.first("name", step))
        yield Script(job, " ".join(name[:100] for name in names), text, shell)


def _of_gitlab(file: _Document) -> Iterator[Script]:
    chars_left = _PRELUDE_CHARS_MAX
    for job in dict.fromkeys(keys[:1] for keys in file.values if keys[1:2] == ("script",)):
        parents = [(name,) for name in file.first("extends", job).split()[:_DEPTH_MAX]]
        shell = file.shell(*((*place, "variables") for place in ((), *parents, job)), pipefail=True)
        prelude = file.first("before_script", job, *reversed(parents), ("default",), ())
        if (chars_left := chars_left - len(prelude)) < 0:
            return
        read_script(prelude, shell)  # It runs in the same shell.
        yield Script(job, f"{job[0]} {file.first('stage', job)[:100]}", file.first("script", job), shell)


def scripts_of(data: bytes) -> list[Script]:
    """List the scripts of a CI file, each with the shell in which it begins."""
    file = _Document(data)
    return [*islice(_of_github(file), _SCRIPTS_MAX), *islice(_of_gitlab(file), _SCRIPTS_MAX)]


def parse_ci_untrusted(path: str, data: bytes) -> list[CiCommand]:
    """List the commands of a CI file that may be its tests or its linters, in their order."""
    name, by_job, scripts = path.rpartition("/")[2], dict[object, list[CiCommand]](), scripts_of(data)
    for job, about, text, shell in scripts:
        may_be_tests = _ABOUT_TESTS.search(about) or (len(scripts) == 1 and _ABOUT_TESTS.search(name))
        by_job.setdefault(job, []).extend(
            one for one in commands_of(text, shell, f"{name} {about}") if one.rank != 2 or may_be_tests
        )
    return [one for commands in by_job.values() for one in (*_joined(commands), *commands)]


def skipped_tests(data: bytes) -> Iterator[str]:
    """Yield the test commands of a CI file that become no candidate, such as those in a condition or a loop."""
    for _, _, text, shell in scripts_of(data):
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
