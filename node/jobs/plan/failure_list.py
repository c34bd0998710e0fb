"""The complete list of what fails in a check, by which old failures are told from new ones.

A check such as ``pytest && ruff check .`` stops at its first failure, which hides all later ones. So it is rewritten
to continue after a runner has failed. A list counts only if one command failed, its runner ran to the end, and the
names agree with the runner's own count. In every doubt there is no list.
"""

from __future__ import annotations

import re
import shlex
from collections import Counter
from itertools import count
from typing import Final

from msgspec import Struct

NAMES_MAX: Final = 200
"""Failures in one list; a check with more has none."""

_LINE_CHARS_MAX: Final = 2000
_END: Final = "hivemesh: the only command that failed is "
_LAST_LINE: Final = re.compile(rf"^{_END}(\d+: (.*))\s*\Z", re.M)
_COMMAND: Final = re.compile(r"""(?:'[^'\n]*'|"[^"\n`$]*"|2>&1|[^&|;()\n'"`\\#])+""")
"""A simple command of the shell."""
_START: Final = (
    r" *(?:\w+=\S* +)*(?:(?:uv|poetry|pdm|pipenv) run (?:--\S+ )*|npx |pnpm exec )?(?:\S*/)?"
    r"(?:(?:python[\d.]*|coverage run) (?:-\S+ )*?-m )?"
)
_RUNNER: Final = re.compile(
    rf"(?!.* (?:-[a-z]?f|--failfast)\b){_START}"
    r"(?:pytest|unittest|vitest|mypy|ruff check|python3? manage.py test)(?: .*)?"
)
"""A command that starts a runner and nothing else. The output of unittest does not show that it stopped early."""
_NPM: Final = re.compile(r" *(p?npm) (?:run )?test(?: -- .*)?")
_COLOUR: Final = re.compile(r"\x1b\[[\d;]*m|\r")
_INCOMPLETE: Final = re.compile(
    r"^!{3,} .* !{3,}$|^FAIL Required test coverage|^ERROR: Coverage failure|^ +Errors +\d+ errors?$", re.M
)
"""Lines by which a runner says that it stopped early, or failed for another reason than its tests."""
_FORMATS: Final = (
    # pytest. A parameter may have spaces and dashes.
    (r"^(?:FAILED|ERROR) ((?=\S*::)[^\s\[]++(?:\[.*?\])?)(?: - .*)?$", r"^=* ?(\d+ \w+(?:, \d+ [\w ]+)*) in [\d.]+s"),
    # unittest
    (r"^={70}\n(?:FAIL|ERROR|UNEXPECTED SUCCESS): (.*)", r"^FAILED \((.*)\)$"),
    # Vitest
    (r"^ FAIL +(.*)", r"^ +Tests +(.*)"),
    # mypy and ruff. Line numbers are left out, because any edit moves them.
    (
        r"^(\S+?):\d+(?::\d+){0,3}: (?:error: (.*)|([A-Z]+\d+ .*))|^([A-Z]+\d+ .*)\n *--> (\S+?):\d+:\d+$",
        r"^Found (\d+ error)",
    ),
)
"""For each runner, the patterns of one failure and of its summary."""
_COUNTS: Final = re.compile(r"(\d+) (?:failed|error)|(?:^|, )(?:failures|errors|unexpected successes)=(\d+)")


class FailureList(Struct, frozen=True):
    """All failures of a check.

    Attributes:
        command: The command that failed, behind its place in the check.
        names: A name is repeated for each time that it failed.
    """

    command: str
    names: tuple[str, ...]

    def covers(self, other: FailureList | None) -> bool:
        """Tell whether another run has no failure besides these."""
        return other is not None and other.command == self.command and Counter(other.names) <= Counter(self.names)


def listing_command(check: str) -> str:
    """Rewrite a check so that its output can give a list; it passes only if the check does. Empty if that cannot be."""
    if not re.fullmatch(r"(?:&&|[()])*", _COMMAND.sub("", check)) or "$(" in check:
        return ""
    places = count(1)

    def continue_after(found: re.Match[str]) -> str:
        command = found[0].strip()
        after = ""
        if npm := _NPM.fullmatch(command):
            after = f" && {npm[1]} run --if-present posttest"
        elif not _RUNNER.fullmatch(command):
            return found[0]
        note = shlex.quote(f"{_END}{next(places)}: {command}")
        # Any exit code but 1 means that the runner could not do its work.
        noted = f"""code=$?; [ $code = 1 ] || exit $code; printf '\\n%s\\n' {note} >> "$failed"{after}"""
        return f" {{ {command} || {{ {noted}; }}; }} "

    rewritten = _COMMAND.sub(continue_after, check)
    if rewritten == check:
        return ""
    return (
        f"failed=$(mktemp) || exit; trap 'rm -f \"$failed\"' EXIT; ( {rewritten} ) || exit; "
        '[ -s "$failed" ] || exit 0; [ $(grep -c . "$failed") = 1 ] && cat "$failed"; exit 1'
    )


def read_failures_untrusted(output: str) -> FailureList | None:
    """Read the list from the output of a failed :func:`listing_command`; None if it may be incomplete."""
    text = "\n".join(line[:_LINE_CHARS_MAX] for line in _COLOUR.sub("", output).split("\n"))
    last = _LAST_LINE.search(text)
    if last is None or _INCOMPLETE.search(text) or _hides_commands(last[2], text) or _has_bailed(text):
        return None
    names: list[str] = []
    for failure, summary in _FORMATS:
        found = [" ".join(filter(None, one.groups())) for one in re.finditer(failure, text, re.M)]
        counts = [one for line in re.findall(summary, text, re.M) for one in _COUNTS.findall(line)]
        if len(found) != sum(int("".join(one)[:9]) for one in counts):
            return None
        names += found
    if not 0 < len(names) <= NAMES_MAX:
        return None
    return FailureList(last[1], tuple(names))


def _hides_commands(command: str, output: str) -> bool:
    """Tell whether npm's script, which it echoes, is more than one runner. It would stop at its first failure."""
    if not _NPM.fullmatch(command):
        return False
    scripts = re.findall(r"^> (?:\S+ )?test(?: /.*)?\n> (.*)\n\n", output, re.M)
    return len(scripts) != 1 or not (_COMMAND.fullmatch(scripts[0]) and _RUNNER.fullmatch(scripts[0]))


def _has_bailed(output: str) -> bool:
    """Tell whether Vitest has run fewer files or tests than it found."""
    for results, total in re.findall(r"^ +(?:Tests|Test Files) +(\d.*) \((\d{1,9})\)$", output, re.M):
        if sum(map(int, re.findall(r"\d{1,9}", results))) != int(total):
            return True
    return False
