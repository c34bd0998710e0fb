"""Table of the programs, subcommands and options whose arguments a pattern may generalise.

This is an allow list: a command that is not in it is only matched as its exact text. So no list is needed of programs
that run or load what an argument names, such as interpreters, package runners, wrappers and remote shells.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, NamedTuple

from mesh.base.known_secrets import KEYS

Level = Literal["varies", "denied", "written"]
"""Patterns in which a program's arguments may be a wildcard: all, those of denials, or only hand-written ones."""


class Shape(NamedTuple):
    """Options of one program or subcommand, and when its arguments may be a wildcard.

    Attributes:
        level: The patterns in which arguments may be a wildcard.
        flags: Options without a value, each with its normalised name; empty if the option only changes the output.
        letters: One-letter options that can be combined, in the order a pattern lists them.
    """

    level: Level
    flags: Mapping[str, str]
    letters: str = ""


def _shown(letters: str, *flags: str) -> Shape:
    """Describe a program that only reads plain paths; the given options only change its output."""
    return Shape("varies", {**{f"-{letter}": "" for letter in letters}, **dict.fromkeys(flags, "")}, letters)


ACTS: Mapping[str, Shape] = {
    "pytest": _shown("qvxsl", "--lf", "--ff", "--tb=short", "--no-header"),
    "mypy": _shown("", "--strict", "--pretty"),
    "ruff check": _shown("q"),
    "ls": _shown("laAhrtR1SF", "--all", "--"),
    "cat": _shown("nA", "--"),
    "head": _shown("qv"),
    "tail": _shown("qvf"),
    "wc": _shown("lwcm"),
    "nl": _shown(""),
    "stat": _shown(""),
    "du": _shown("shac"),
    "diff": _shown("uqrNbw"),
    "cmp": _shown(""),
    "sort": _shown("rnu"),
    "grep": _shown("rnilwvcHhEF", "--"),
    "rg": _shown("nilwc", "--"),
    "md5sum": _shown(""),
    "sha256sum": _shown(""),
    "echo": _shown(""),
    "pwd": _shown(""),
    "which": _shown(""),
    "git status": _shown("sb", "--short", "--porcelain", "--"),
    "git diff": _shown("", "--"),
    "git log": _shown("", "--oneline", "--"),
    "git add": _shown("v", "--"),
    "git push": Shape(
        "denied",
        {
            "-f": "--force",
            "--force": "--force",
            "--force-with-lease": "--force-with-lease",
            "-d": "--delete",
            "--delete": "--delete",
            "-u": "",
            "--set-upstream": "",
            "-q": "",
            "--quiet": "",
            "-v": "",
            "--tags": "--tags",
            "--all": "--all",
            "--mirror": "--mirror",
            "--no-verify": "--no-verify",
        },
        "fduqv",
    ),
    "git reset": Shape("denied", {"--hard": "--hard", "--soft": "--soft", "--mixed": "--mixed", "-q": ""}),
    "git clean": Shape(
        "denied", {"--force": "-f", "-n": "-n", "-f": "-f", "-d": "-d", "-x": "-x", "-X": "-X"}, "nfdxX"
    ),
    "git branch": Shape("denied", {"-D": "-D", "-d": "-d", "--delete": "-d"}),
    "rm": Shape(
        "denied",
        {
            "-r": "-r",
            "-R": "-r",
            "--recursive": "-r",
            "-f": "-f",
            "--force": "-f",
            "-d": "-d",
            "-i": "-i",
            "-I": "-I",
            "-v": "",
            "--verbose": "",
            "--": "",
        },
        "rRfdiIv",
    ),
    "npm run": Shape("written", {}),
    "pnpm run": Shape("written", {}),
    "yarn run": Shape("written", {}),
}
"""Known programs. Except pytest, which runs the tests it is given, none with level ``varies`` writes, runs or loads
anything because of a plain relative argument. A wrong entry would be a security hole; a missing one only makes lessons
narrower."""

FOLDERS = frozenset({"", "/bin/", "/usr/bin/", "/usr/local/bin/", ".venv/bin/", "venv/bin/"})
"""Folders from which a program is the expected one; in any other folder it counts as unknown. The folder stays in the
pattern."""

WHOLE_TARGETS = frozenset({"/", "/*", "~", "~/", "~/*", ".", "./", "./*", "..", "../", "*"})
"""Arguments that mean all files; a denied command with one of them is learned only as its exact text."""

SENSITIVE_PARTS = (
    *(name for name in KEYS if "/" not in name),
    ".kube",
    ".env",
    "id_rsa",
    "id_ed25519",
    ".pem",
    ".key",
    ".p12",
    ".pfx",
    "shadow",
    "sudoers",
    "credential",
    "secret",
    "password",
    ".git/",
    ".claude",
    ".codex",
    ".hivemesh",
)
"""Texts that suggest keys or an agent's own settings anywhere in an argument, as in ``server.key.old``. ``*`` matches
neither such an argument nor a known secret."""
