"""Reads the commands that test from the CI files of GitHub Actions and GitLab.

It reads YAML line by line and never resolves anchors, so its time is linear in the size of any input. A command that it
misses or misreads costs little: each one is proved by running it.
"""

from __future__ import annotations

import codecs
import re
import shlex
from collections.abc import Iterator
from typing import NamedTuple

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
_JOINED_MAX = 4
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
_CONTROL = re.compile(r"(if|then|else|elif|fi|for|while|do|done|case|esac)\b|[{}]")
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
        more = [line.strip() for line in lines[start:at] if line.strip()]
        if block := _BLOCK.fullmatch(rest):
            yield Scalar(path, ("\n" if block[1] == "|" else " ").join(more))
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


def _commands(script: str, folder: str, about: str) -> Iterator[CiCommand]:
    """Yield the lines of a script that do work of their own and need nothing from the CI system."""
    for line in (one.strip() for one in script.replace(" \\\n", " ").replace("\\\n", " ").split("\n")):
        if _CONTROL.match(line):
            return
        if moved := re.fullmatch(r"cd ([\w./-]+)", line):
            folder = f"{folder}/{moved[1]}" if folder else moved[1]
        if (
            not line
            or len(line) + len(folder) > COMMAND_CHARS_MAX
            or not (line + folder).isprintable()
            or "$" in folder
        ):
            continue
        parts = [
            part
            for part in map(str.strip, line.split("&&"))
            if part.startswith("cd ") or not (_UNFIT.search(part) or _NO_WORK.match(part))
        ]
        if work := [part for part in parts if part and not part.startswith("cd ")]:
            rank = min(
                0 if _RUNNER.search(part) or _SCRIPT.match(part) else 1 if _RECIPE.search(part) else 2 for part in work
            )
            is_elsewhere = _ELSEWHERE.search(about) or _ELSEWHERE.search(line)
            moves = [f"cd {shlex.quote(folder)}"] if folder not in ("", ".", "./") else []
            command = " && ".join([*moves, *filter(None, parts)])
            if all(map(is_linter, work)) and not any(re.search(r"\b(tox|nox)\b", part) for part in work):
                yield CiCommand(LINT, command)
            elif rank < 2 or not is_elsewhere:
                yield CiCommand(2 if is_elsewhere else rank, command)


def is_linter(command: str) -> bool:
    """Tell whether a command checks code without changing it, and needs nothing from the CI system."""
    return bool(LINTER.search(command)) and not (_REWRITES.search(command) or _UNFIT.search(command))


def parse_ci_untrusted(path: str, data: bytes) -> list[CiCommand]:
    """List the commands of a CI file that may be its tests or its linters, in their order."""
    found = list(scalars(text_of(data)))
    values, scripts = dict(found), dict[tuple[tuple[str | int, ...], str, str], list[str]]()
    for keys, text in found:
        if keys[0] == "jobs" and len(keys) == 5 and keys[2] == "steps" and keys[4] == "run":
            places = (keys[:4], (*keys[:2], "defaults", "run"), ("defaults", "run"))
            folder = next((values[key] for place in places if (key := (*place, "working-directory")) in values), "")
            about = " ".join(
                text[:100]
                for text in (str(keys[1]), values.get((*keys[:2], "runs-on"), ""), values.get((*keys[:4], "name"), ""))
            )
            scripts.setdefault((keys[:4], folder[: COMMAND_CHARS_MAX + 1], about), []).append(text)
        elif keys[1:2] == ("script",):
            scripts.setdefault((keys[:1], "", f"{keys[0]} {values.get((keys[0], 'stage'), '')[:100]}"), []).append(text)
    name, by_job = path.rpartition("/")[2], dict[object, list[CiCommand]]()
    for (keys, folder, about), lines in scripts.items():
        may_be_tests = _ABOUT_TESTS.search(about) or (len(scripts) == 1 and _ABOUT_TESTS.search(name))
        by_job.setdefault(keys[:2], []).extend(
            one for one in _commands("\n".join(lines), folder, f"{name} {about}") if one.rank != 2 or may_be_tests
        )
    return [one for commands in by_job.values() for one in (*_joined(commands), *commands)]


def _joined(commands: list[CiCommand]) -> list[CiCommand]:
    """Return the tests of a job as one command, if it has a few."""
    tests = list(dict.fromkeys(one.command for one in commands if one.rank == 0))
    return [CiCommand(0, all_of(tests))] if 1 < len(tests) <= _JOINED_MAX else []


def all_of(commands: list[str]) -> str:
    """Join commands to one that passes if each does."""
    return " && ".join(
        f"({command})" if len(commands) > 1 and re.search(r"\bcd |[;|]", command) else command for command in commands
    )
