"""Failure signatures: the names of failing tests, or else a hash of the decisive lines without paths, numbers, times
and ids.
"""

from __future__ import annotations

import itertools
import re
from typing import NamedTuple

from hive.observation.text import scrubbed, uncoloured, without_recalled
from mesh.base.crypto import digest
from mesh.base.names import base32

OUTPUT_CHARS_MAX = 16_000
"""Characters at each end of a command's output that are searched for failures."""
ERROR_CHARS_MAX = 500
"""Characters of a line of output; a longer one is ignored, since a cut could leave half a secret."""
TESTS_MAX = 5
"""Failing tests of one run that are learned; further ones are ignored."""
DECISIVE_MAX = 3
"""Lines of output that make a signature."""

_TESTS = re.compile(
    r"\n[ \t]*+(?:(?:FAILED|ERROR) (\S+?::[^\s\[]+)"  # pytest
    r"|(?:FAIL|ERROR): (test\w*) \("  # unittest
    r"|--- FAIL: (\w+)"  # Go
    r"|test (\S+) \.\.\. FAILED"  # Rust
    r"|FAIL +(\S+\.[cm]?[jt]sx?)\b"  # Jest, Vitest
    r"|rspec (\S+\.rb)"
    r"|Failed ([\w.]+) \["  # .NET
    r"|\[ERROR\] +([\w.]+) +(?:-- )?Time elapsed"  # Maven
    r"|\[  FAILED  \] (\w+\.\w+)"  # GoogleTest
    r"|FAIL \[ *[0-9.]+s\] (?:\([ 0-9/]+\) )?\S+ (\S+)"  # nextest
    r"|[0-9]+ - (\S+) \((?:Failed|Timeout|SEGFAULT)\)"  # CTest
    r"|[0-9]+\) (?:\w++\\)*+(\w++::test\w*)"  # PHPUnit
    r"|([\w.]++ > \w++)(?:\(\))? FAILED)"  # Gradle
)
_TEST_NAME = re.compile(r"\w[\w./:-]{0,119}", re.ASCII)
_ERROR = re.compile(
    r"(?:error|exception|fatal|panic)(?:\[\w+\]| \w+[0-9])?:|^\S++(?<=[0-9]:) \S|^e  |not found|no such "
    r"file|permission denied|no module named"
    r"|\b(?:cannot|could not|unable to|failed to|undefined|refused|panicked at|timed out|no rule to make|missing "
    r"script|needed;|is not set)"
    r"|^(?:npm |\[|[0-9:]+ +)?err(?:or)?\b|unknown (?:flag|option|command)|segmentation fault"
)
_HINT = re.compile(r": |err|exc|fa[tiu]|no[t ]|pan|den|un[adk]|ref|tim|mis|nee|e  ")
"""Quick test that every error line passes."""
_SUMMARY = re.compile(
    r"could not compile|aborting due to|task failed|test failed, to rerun|complete log "
    r"of|warn|^(?:raise|except|return|if|>) "
)
"""Lines that only say that something failed, and quoted source code."""
_SUCCESS = re.compile(r"PASS\b|ok\s|OK\Z|--- PASS|test result: ok|.*[0-9] pass(?:ed|ing)")
_FAILED = re.compile(r"FAIL|.*\b[1-9][0-9]* (?:fail|error)")
_LAST_RESORT = re.compile(r"(?:FAIL(?:ED|URE)?|not ok)[: ].*\w")
_VARIABLE = re.compile(r"[\w.~<>@+/\\:-]++")
_CODE = re.compile(r"[A-Z]{1,3}[0-9]{3,5}:?|[a-z]{2,12}[0-9]:?")
_FILE = re.compile(r"[/\\]|\.\w+:[0-9]")
_ID = re.compile(r"[0-9]|\w{40}")
_SHELL = re.compile(r"^(?:\S*sh|\(eval\)):(?: line)? ?(?:[0-9]+: )?")


class Failure(NamedTuple):
    """One cause of a failed command, redacted.

    Attributes:
        pattern: The test's name, or ``PROGRAM#HASH``.
        file: The test's file, if its name shows it.
    """

    pattern: str
    text: str
    file: str = ""


def failures_untrusted(program: str, output: str, *, certain: bool = True) -> list[Failure]:
    """Find the causes of a failure in a command's output; empty if no line names one.

    Args:
        program: The command's name.
        output: Any text.
        certain: The exit status shows a failure; if not, error messages in a run that reports success are ignored.
    """
    text = without_recalled(output)
    if len(text) > 2 * OUTPUT_CHARS_MAX:
        text = text[:OUTPUT_CHARS_MAX].rpartition("\n")[0] + "\n" + text[-OUTPUT_CHARS_MAX:].partition("\n")[2]
    lines = [line.strip() for line in uncoloured(text).splitlines() if len(line) <= ERROR_CHARS_MAX]
    if names := _test_names("\n".join(["", *lines])):
        return [Failure(name, f"The test {name} failed.", _file_of(name)) for name in names]
    if not certain and any(map(_SUCCESS.match, lines)) and not any(map(_FAILED.match, lines)):
        return []
    errors = (
        at
        for at, line in enumerate(map(str.lower, lines))
        if _HINT.search(line) and _ERROR.search(line) and not _SUMMARY.search(line)
    )
    places = list(itertools.islice(errors, DECISIVE_MAX)) or [
        at for at, line in enumerate(lines) if _LAST_RESORT.match(line)
    ]
    # Each with the next line, in which a secret may go on.
    decisive = {
        _normalised(scrubbed("\n".join(lines[at : at + 2])).partition("\n")[0]): None for at in places[:DECISIVE_MAX]
    }
    if not decisive:
        return []
    name, mark = (
        scrubbed(program),
        base32(digest("\n".join(sorted(decisive)).encode(), size=16, person=b"hivemesh-fail"))[:8],
    )
    return [Failure(f"{re.sub(r'[^A-Za-z0-9.:]+', '-', name)[:40]}#{mark}", f"`{name}` failed: {' | '.join(decisive)}")]


def last_lines_untrusted(output: str) -> list[str]:
    """Return the end of an output without secrets, and without all that differs between two runs."""
    lines = [
        line
        for line in uncoloured(output[-OUTPUT_CHARS_MAX:]).splitlines()
        if line.strip() and len(line) <= ERROR_CHARS_MAX
    ]
    return [_normalised(line) for line in scrubbed("\n".join(lines[-DECISIVE_MAX:])).splitlines()]


def _test_names(text: str) -> list[str]:
    names: dict[str, None] = {}
    for found in itertools.islice(_TESTS.finditer(text), 4 * TESTS_MAX):
        name = found[found.lastindex or 0].replace(" > ", ".").removeprefix("./")
        if name.startswith(("/", "../")):
            name = name.rpartition("/")[2]
        # A secret may go on there.
        following = text[found.end() : found.end() + 120] if text.startswith("\n", found.end()) else ""
        if name not in names and _TEST_NAME.fullmatch(name) and name in scrubbed(name + following):
            names[name] = None
    return sorted(names)[:TESTS_MAX]


def _file_of(name: str) -> str:
    path = name.partition("::")[0]
    return path if "/" in path or path.endswith(".py") else ""


def _normalised(line: str) -> str:
    """Replace all that differs between two runs, and cut the line."""

    def word(found: re.Match[str]) -> str:
        return (
            "PATH"
            if _FILE.search(found[0])
            else "N"
            if _ID.search(found[0]) and not _CODE.fullmatch(found[0])
            else found[0]
        )

    return " ".join(_VARIABLE.sub(word, _SHELL.sub("", line)).split())[:140]
