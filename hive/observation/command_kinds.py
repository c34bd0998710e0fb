"""Classification of command lines: tests, builds, linters, commands that change files or revert changes, and lookups.

It runs on every command of every transcript, so it splits words roughly and not with the gate's parser. No permission
depends on it.
"""

from __future__ import annotations

import functools
import re
import zlib
from typing import NamedTuple

COMMANDS_MAX = 8
"""Commands of one line that are classified; further ones are ignored."""

TEST, BUILD, LINT, CHANGE, OTHER = "test", "build", "lint", "change", "other"
CHECKS = (TEST, BUILD, LINT)

_QUOTED = re.compile(r"""\\.|'[^']*+'|"(?>[^"\\]|\\.)*+"|<[a-z-]{3,20}>|<<.*|(?<!\S)#[^\n]*+""", re.DOTALL)
_REDIRECT = re.compile(r"(?:\b[12]|&)?>>?(?:&[12]| ?[^\s;&|]++)")
_OPERATOR = re.compile(r"(&&|\|\||[;|&\n])")
_WRAPPERS = re.compile(
    r"(?>(?:\w+=\S*|env|time|sudo|do|then|else|timeout \w+|npx|bunx|uvx|(?:uv|poetry|pipenv|pdm) run|(?:bundle|pnpm) "
    r"exec"
    r"|\S*python[0-9.]* -m|(?:\S*/)?(?:ba|z)?sh(?: -l?c)?) )*+(?:\S*/)?"
)
_RUNNER = (
    r"(?:make|just|task|mise|npm|pnpm|yarn|bun|deno|cargo|go|mvnw?|gradlew?|dotnet|swift|mix|rake|bazel|zig|flutter|"
    r"composer)"
)
_TARGET = rf"{_RUNNER}(?: -\S+)*(?: run)? "
_KINDS = re.compile(
    rf"(?:(?P<test>pytest|unittest|tox|nox|jest|vitest|mocha|rspec|phpunit|ctest|playwright test|node --test|make check"
    rf"|(?:run[-_]?)?tests?\.sh|{_TARGET}(?:test|nextest|e2e|spec|verify)[\w:-]*"
    r"|(?:make|just|task|mise|(?:mise|npm|pnpm|yarn|bun) run) ci)"
    rf"|(?P<build>tsc|ninja|make\Z|cmake --build|build\.sh|{_TARGET}(?:build|compile|package|all)[\w:-]*)"
    r"|(?P<lint>ruff check|mypy|pyright|flake8|pylint|eslint|rubocop|golangci-lint "
    rf"run|{_TARGET}(?:lint|vet|clippy|check|type-?check)[\w:-]*)"
    rf"|(?P<change>rm|mv|cp|patch|sed -i\S*|git (?:apply|merge|pull|rebase|cherry-pick|revert|restore|reset|checkout)"
    rf"|(?:{_RUNNER}|pip3?|uv|uv pip|poetry|bundle) (?:install|add|remove|uninstall|update|sync|get|ci|mod tidy))"
    r"|(?P<lookup>cd|ls|cat|head|tail|e?grep|rg|find|fd|wc|echo|printf|pwd|which|command|type|test|\[\[?|diff|cmp|sed|"
    r"awk|sort|uniq|cut|tr|tee|jq"
    r"|nl|tree|stat|file|ps|pgrep|sleep|true|export|set|source|\.|mkdir|for|while|if|done|fi|hivemesh"
    r"|git (?:status|diff|log|show|grep|blame|branch|ls-\w+|rev-\w+))"
    rf"|(?P<other>(?:{_RUNNER}|git|gh|docker|kubectl|terraform|python3?|node)(?: "
    rf"run)? [a-z][\w:./-]{{0,30}}|[A-Za-z][\w.+-]{{0,60}}))(?= |\Z)"
)
_WHOLE_SUITE = re.compile(
    r"(?> (?:-[qvxs]+|-j[0-9]*|--?(?:race|quiet|verbose|release|workspace|all|run|noEmit|count=1|tb=\w+)|\./\.\.\.|\.|"
    r"tests?/?|run))*+"
)
_PLAIN_WORD = re.compile(r"[\w./:@+=-]+")


class Command(NamedTuple):
    """A simple command that is no lookup; its texts are not redacted.

    Attributes:
        name: The program with its subcommand or target.
        exact: Checksum of name and arguments.
        general: Checksum of the name.
        whole: No argument selects a part of the work, so its success holds for every command of this name.
    """

    kind: str
    name: str
    arguments: tuple[str, ...]
    exact: int
    general: int
    whole: bool


class Line(NamedTuple):
    """The commands of a line.

    Attributes:
        masked: The exit status can be 0 although one of them failed, as in ``pytest | tail``.
    """

    commands: tuple[Command, ...]
    masked: bool


def checksum(text: str) -> int:
    """Return 32 bits by which a text is recognised without storing it."""
    return zlib.crc32(text.encode(errors="replace"))


@functools.lru_cache(256)
def classify_untrusted(line: str) -> Line:
    """Classify the commands of a line of at most a few thousand characters."""
    parts = _OPERATOR.split(_REDIRECT.sub("", _QUOTED.sub(_unquoted, line)).strip("; \n"), COMMANDS_MAX)[
        : 2 * COMMANDS_MAX
    ]
    commands: list[Command] = []
    masked = False
    for at in range(0, len(parts), 2):
        text = " ".join(parts[at].strip("() \t").split())
        bare = _WRAPPERS.sub("", text, count=1)
        if (found := _KINDS.match(bare)) and found.lastgroup and found.lastgroup != "lookup":
            rest = bare[found.end() :]
            whole = found.lastgroup not in CHECKS or _WHOLE_SUITE.fullmatch(rest) is not None
            commands.append(
                Command(found.lastgroup, found[0], tuple(rest.split()), checksum(bare), checksum(found[0]), whole)
            )
        masked = masked or (bool(commands) and parts[at + 1 : at + 2] not in ([], ["&&"]))
    return Line(tuple(commands), masked)


def _unquoted(found: re.Match[str]) -> str:
    if found[0].startswith(("#", "<<", "\\\n")):
        return ""
    if found[0][0] == "<":
        return "?"  # A placeholder of redaction.
    return found[0][1:-1] if _PLAIN_WORD.fullmatch(found[0][1:-1]) else f"?{checksum(found[0])}"
