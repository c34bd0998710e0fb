"""Finds the test commands that a repository's instructions for agents state."""

from __future__ import annotations

import re
from collections.abc import Iterator

from mesh.base.text import decode
from node.jobs.profile.detect.ci import COMMAND_CHARS_MAX, commands_of
from node.jobs.profile.detect.ci_script import Shell

SNIPPETS_MAX = 200
"""Pieces of code about tests that are read of one file; further ones are ignored."""
_SHELLS = ("", "sh", "bash", "shell", "zsh", "console", "text")
_ABOUT_TESTS = re.compile(r"test|spec|check|verify|\b(tox|nox|jest|mocha|phpunit|bats)\b", re.IGNORECASE)
_OWN_RUNNER = re.compile(r"(^| )(\./|bin/|scripts?/|(sh|bash|python3?|node|ruby|php|run|exec) )\S*( \S+){0,2} ?test")
_EXAMPLE = re.compile(
    r"<\w|\[\w|::|path/to|(?<!/)\.\.\.|watch|update| (-[ktgu]|-run|--grep|--filter|--ui|--lf)\b|"
    r"\btest_\w+\.py|[._](test|spec)\.\w|^\S*[*/]$"
)
_NOT_MEANT = re.compile(r"\b(never|not|don.t|avoid|instead of|rather than|single|specific|one test)\b", re.IGNORECASE)
_PARTIAL = re.compile(r"\b(unit|quick|fast|only|e2e|integration)\b", re.IGNORECASE)


def is_example(command: str) -> bool:
    """Return True if a test command has a blank to fill in, runs some tests only, or never ends."""
    return _EXAMPLE.search(command) is not None


def stated_tests(data: bytes) -> list[str]:
    """List the commands in the code of a Markdown file that run tests, the likeliest to run all of them first."""
    found: dict[str, tuple[bool, int, bool]] = {}
    snippets = [one for one in _snippets(decode(data)) if _ABOUT_TESTS.search(one[1])]
    for before, code, remark in snippets[:SNIPPETS_MAX]:
        if len(code) > COMMAND_CHARS_MAX or _NOT_MEANT.search(remark):
            continue
        for rank, command in commands_of(f"{before}\n{code}", Shell(), ""):
            if (rank < 2 or (rank == 2 and _OWN_RUNNER.search(command))) and not is_example(command):
                # A single word may be only the name of a tool.
                found.setdefault(command, (bool(_PARTIAL.search(f"{remark} {command}")), rank, " " not in command))
    return sorted(found, key=found.__getitem__)


def _snippets(text: str) -> Iterator[tuple[str, str, str]]:
    """Yield each line of shell code, between the lines that prepare it and the words that describe it.

    A block is mostly a list of alternatives, so only a ``cd`` or ``export`` on a line of its own holds for later lines.
    """
    language: str | None = None
    folder = exports = comment = ""
    for raw in re.sub(r"\\\r?\n[ \t]*", "", text).splitlines():
        line = raw.strip()[: 4 * COMMAND_CHARS_MAX].removeprefix("$ ")
        if line.startswith(("```", "~~~")):
            language = line.strip("`~ ").lower() if language is None else None
            folder = exports = comment = ""
        elif language is None and ("`" in line or not raw.startswith(("    ", "\t")) or line.startswith(("-", "*"))):
            pieces = line.split("`")
            for prose, code in zip(pieces[:-2:2], pieces[1::2], strict=False):
                yield "", code, re.split(r"[.;,] ", prose)[-1]
        elif language is not None and language not in _SHELLS:
            continue
        elif not line or line.startswith("#"):
            comment = line
        elif re.fullmatch(r"cd \S+( +#.*)?", line):
            folder = f"{folder}\n{line}"[-COMMAND_CHARS_MAX:] if ".." in line else line
        elif line.startswith("export ") and "&&" not in line and len(exports) < COMMAND_CHARS_MAX:
            exports += f"{line}\n"
        else:
            yield exports + folder, line, f"{comment} {line.partition(' #')[2]}"
