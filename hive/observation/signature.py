"""Causes of a failure: the names of failing tests, or else its error lines, each with a hash that all runs share."""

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
"""Different errors of one run that are learned; further ones are ignored."""
BRIEF_LINES_MAX = 6
"""Lines of a failed call's output up to which the first one can be the cause without naming an error."""
START_CHARS = 400
"""Characters at the start of a lookup's output in which an error is looked for; for other commands, ten times that."""
END_LINES = 3
"""Lines at each end of an output in which any error message counts, although the exit status shows no failure."""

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
    r"|[0-9]+\) (?>\w++\\)*+(\w++::test\w*)"  # PHPUnit
    r"|([\w.]++ > \w++)(?:\(\))? FAILED)"  # Gradle
)
_TEST_NAME = re.compile(r"\w[\w./:-]{0,119}", re.ASCII)
_TITLED_TEST = re.compile(r"(?:\(fail\)|not ok [0-9]+ -|✕) (.+?)(?: [\[(][0-9.]+ ?m?s[\])])?\Z")  # Bun, TAP, Jest
_ERROR = re.compile(
    r"(?:error|exception|fatal|panic)(?:\[\w+\]| \w+[0-9])?:|^\S++(?<=[0-9]:) \S|^e  |not found|no such "
    r"file|permission denied|no module named"
    r"|\b(?:cannot|could not|unable to|failed to|undefined|refused|panicked at|timed out|no rule to make|missing "
    r"script|needed;|is not set)"
    r"|^(?:npm |\[|[0-9:]+ +)?err(?:or)?\b|unknown (?:flag|option|command)|segmentation fault"
    r"|no matches found|^\(eval\):|^[\u00d7✖] \D|^conflict \(|^! \[|(?:illegal|invalid|unrecognized) option|^err_"
)
_SHELL_ERROR = re.compile(r"\n(?:\(eval\)|zsh|(?:/usr)?(?:/bin/)?(?:ba)?sh):")
_USAGE = re.compile(
    rf"{_SHELL_ERROR.pattern}|\n(?:(?:fatal|error): "
    r"|(?:\S++ ){0,2}(?:[Uu]nknown|unrecognized|illegal|invalid) (?:flag|option|(?:sub)?command|arguments|JSON field))"
)
"""Messages of the shell, or of a program that has not begun its work."""
_CRASH = re.compile(
    rf"{_USAGE.pattern}|\n(?:[\w.]*(?:Error|ERROR|Exception)(?: ?\[\w+\])?: "
    r"|\s?ERR_[A-Z]|The following paths are| ! \[)"
)
_TASK_NAME = re.compile(r"\A\s*(?:\[(?!err|warn|fatal)[a-z][\w:-]*\] )?")
"""Prefix with which a task runner marks each line."""
_NOT_LOADED = re.compile(
    r"(?:E +|error: |\w*Error: )(?:Cannot find (?:module|package)|Export named|ModuleNotFound|ImportError)"
)
_NO_TESTS = re.compile(
    r"running 0 tests|.*\bno tests (?:ran|to run)\b|No tests? (?:files )?(?:found|matches)|Ran 0 tests|0 examples, "
)
_UNHANDLED = re.compile(r"[# ⎯]*Unhandled (?:[Ee]rror|Rejection)")
_TEST_OUTPUT = re.compile(r"\(pass\) |\S+[._](?:test|spec)\.\w+:\Z|std(?:err|out) \| ")
_FRAME = re.compile(
    r"\A(?:(?:Exit code|Chunk ID:|Wall time|Process exited|Original token count:|Output:).*\n?)+|</?tool_use_error>"
    r"|\APreToolUse:\S+ hook error: \[.*\]: "
)
"""Text that agents put around an output."""
_BLOCKED = ("<tool_use_error>", "PreToolUse:")
"""Starts of the output of a call that the agent or a hook did not let run."""
_LINT_RULE = re.compile(
    r"(?:at )?\S+:[0-9]+(?:: .* [(\[]([a-z-]{3,30})[)\]]\Z|:? (?:error )?([A-Z]{1,4}[0-9]{3,4})\b| (lint/\S+))"
    r"|[0-9]+:[0-9]+ +error .* (@?[a-z]+[/-][a-z/-]+)\Z|\S+(?: -)? error (TS[0-9]+):"
)
_HINT = re.compile(r": |err|exc|fa[tiu]|no[t ]|pan|den|un[adk]|ref|tim|mis|nee|e  |opt|! |[\u00d7✖]")
"""Quick test that every error line passes."""
_OUTCOME = re.compile(
    r"could not compile|aborting due to|task failed|test failed, to rerun|complete log of|exited with code|were emitted"
    r"|^(?:raise|throw|except|return|if|>|\$|[✓✔✅]|\(pass\)|hint:|[0-9]+ +[|│]) |script failed"
    r"|(?:^| )[0-9]+ (?:fail|error)"
    r"|failed to push some|command failed|lifecycle|^npm err\S* (?:code|path|workspace|location|command)"
)
"""Lines that only say that something failed, passed tests, and quoted source code."""
_SUMMARY = re.compile(rf"{_OUTCOME.pattern}|\bwarn")
_SUCCESS = re.compile(r"PASS\b|ok\s|OK\Z|--- PASS|test result: ok|.*[0-9] pass(?:ed|ing|\Z)")
_FAILED = re.compile(r"FAIL|.*\b[1-9][0-9]* (?:fail|error)")
_TESTS_FAILED = re.compile(r"(?:Tests?:? +)?[1-9][0-9]* fail(?:ed|ing)?\b")
_LAST_RESORT = re.compile(r"(?:FAIL(?:ED|URE)?|not ok)[: ].*\w")
_COMPLAINT = re.compile(
    r"\A[✗✘❌]|(?<!\b0 )(?<!no )(?<!out )(?:\b|(?<=[a-z])(?=error\)))(?:errors?|fail(?:s|ed|ure)?|issues found|invalid"
    r"|unknown|unexpected|missing|required|blocked|denied|not (?:allowed|permitted|supported|configured|installed)"
    r"|no \w+(?: \w+)? found)\b(?![\w./-]\w|\W*0\b)"
)
"""Words of a line that may be an error message of an unknown form."""
_VARIABLE = re.compile(r"[\w.~<>@+/\\:-]++")
_OPERAND = re.compile(r"(?<=no matches found: ).*|(?<=pathspec )'.*'|(?<=branch )'.*?'|(?<=conflict in ).*")
_CODE = re.compile(r"[A-Z]{1,3}[0-9]{3,5}:?|[a-z]{2,12}[0-9]:?")
_FILE = re.compile(r"[/\\]|\.\w+:[0-9]")
_ID = re.compile(r"[0-9]|\w{40}")
_SHELL = re.compile(r"^(?:\S*sh|\(eval\)):(?: line)? ?(?:[0-9]+: )?")


class Failure(NamedTuple):
    """One cause of a failed command, redacted.

    Attributes:
        pattern: The test's name, or ``error#HASH``.
        file: The test's file, if its name shows it.
        line: The error as it was printed, without the shell's name; empty for a test.
    """

    pattern: str
    text: str
    file: str = ""
    line: str = ""


def failures_untrusted(program: str, output: str, *, certain: bool = True, may_guess: bool = True) -> list[Failure]:
    """Find the causes of a failure in a command's output; empty if no line names one.

    Args:
        program: The command's name.
        output: Any text.
        certain: The exit status shows a failure; if not, error messages in a run that reports success are ignored.
        may_guess: Without an error message of a known form, the most likely lines count as causes.
    """
    text = _cut(without_frame(without_recalled(output)))
    lines = [_TASK_NAME.sub("", line).strip() for line in uncoloured(text).splitlines() if len(line) <= ERROR_CHARS_MAX]
    if names := _test_names("\n".join(["", *lines])):
        return [Failure(name, f"The test {name} failed.", _file_of(name)) for name in names]
    if titles := [found[1] for found in map(_TITLED_TEST.match, lines) if found]:
        titles = list(dict.fromkeys(map(scrubbed, titles[:TESTS_MAX])))
        return [Failure(_pattern(title), f"The test {title} failed.") for title in titles]
    if not certain and any(map(_SUCCESS.match, lines)) and not any(map(_FAILED.match, lines)):
        return []
    if may_guess and (start := next((at for at, line in enumerate(lines, 1) if _UNHANDLED.match(line)), 0)):
        lines = [line for line in lines[start:] if not _TESTS_FAILED.match(line)]
    lines = list(filter(None, _after_tests(lines) or filter(_NOT_LOADED.match, lines)))
    errors = (
        at
        for at, line in enumerate(map(str.lower, lines))
        if (_HINT.search(line) and _ERROR.search(line) and not _SUMMARY.search(line)) or _LINT_RULE.match(lines[at])
    )
    places = list(itertools.islice(errors, 4 * DECISIVE_MAX)) or [
        at for at, line in enumerate(lines) if _LAST_RESORT.match(line)
    ]
    if not places:
        return _guessed(program, text, lines, certain) if may_guess and lines else []
    causes: dict[str, Failure] = {}
    for at in places[: 4 * DECISIVE_MAX]:
        cause = _cause(program, lines[at : at + 2])
        causes.setdefault(cause.pattern, cause)
    return list(causes.values())[:DECISIVE_MAX]


def hidden_errors_untrusted(program: str, output: str) -> list[Failure]:
    """Find an error in the output of a command whose exit status says nothing; a lookup has no ``program``."""
    text = "\n" + without_recalled(output[: 20 * START_CHARS])
    found = _CRASH.search(text, 0, 10 * START_CHARS) if program else _USAGE.search(text, 0, START_CHARS)
    if not found:
        text = "\n" + _cut(without_recalled(output))
        found = _SHELL_ERROR.search(text)
    lines = text[found.start() + 1 :].splitlines()[:2] if found else _error_at_ends(text) if program else []
    if not lines or len(lines[0]) > ERROR_CHARS_MAX or any(map(_TEST_OUTPUT.match, text.splitlines())):
        return []
    return [_cause(program or "sh", lines)]


def blocked_untrusted(program: str, output: str) -> list[Failure]:
    """Find why the agent or a hook did not let a call run, if that is so."""
    return _first_words(program, without_frame(output[:OUTPUT_CHARS_MAX])) if output.startswith(_BLOCKED) else []


def no_tests_untrusted(program: str, output: str) -> list[Failure]:
    """Find the line which says that a test command has selected no test, although it may have succeeded."""
    lines = uncoloured(output).splitlines() if len(output) < 10 * START_CHARS else []
    if re.search(r"\b[1-9][0-9]* (?:pass|fail)|^ok (?!.*no tests)", "\n".join(lines), re.MULTILINE):
        return []
    return [_cause(program, [line]) for line in lines if len(line) <= ERROR_CHARS_MAX and _NO_TESTS.match(line)][:1]


def _cut(text: str) -> str:
    """Keep the whole lines at both ends of a long output."""
    if len(text) <= 2 * OUTPUT_CHARS_MAX:
        return text
    return text[:OUTPUT_CHARS_MAX].rpartition("\n")[0] + "\n" + text[-OUTPUT_CHARS_MAX:].partition("\n")[2]


def _error_at_ends(output: str) -> list[str]:
    """Return the first error message near the start or the end of an output, with the line after it."""
    lines = uncoloured(without_frame(output.strip())).splitlines()
    for at in sorted({*range(len(lines))[:END_LINES], *range(len(lines))[-END_LINES:]}):
        line = lines[at][:ERROR_CHARS_MAX].strip().lower()
        if _ERROR.search(line) and _COMPLAINT.search(line) and not _SUMMARY.search(line):
            return lines[at : at + 2]
    return []


def _guessed(program: str, output: str, lines: list[str], certain: bool) -> list[Failure]:
    """Choose causes in an output without an error message of a known form."""
    if certain and len(lines) <= BRIEF_LINES_MAX and (found := _first_words(program, output)):
        return found
    places = [
        at
        for at, line in enumerate(map(str.lower, lines))
        if line.count(" ") > 1 and _COMPLAINT.search(line) and not _OUTCOME.search(line)
    ]
    if not certain:
        places = [at for at in places if at >= len(lines) - END_LINES and not _SUMMARY.search(lines[at].lower())]
    causes = (_cause(program, lines[at : at + 2]) for at in places[:1] + places[-1:])
    return list({one.pattern: one for one in causes}.values())


def _first_words(program: str, output: str) -> list[Failure]:
    """Take the start of an output for the cause, whatever its words."""
    line = " ".join(scrubbed(output).strip().partition("\n")[0].split())[:ERROR_CHARS_MAX]
    if " " not in line or line.endswith("...") or _SUMMARY.search(line.lower()) or _TESTS_FAILED.match(line):
        return []
    return [_cause(program, [line])._replace(pattern=_pattern(" ".join(_normalised(line).split()[:5])))]


def _after_tests(lines: list[str]) -> list[str]:
    """Leave out what tests have printed: an error there may be one that a passing test expects."""
    if any(map(_TESTS_FAILED.match, lines)):
        return []
    if not any(map(_TEST_OUTPUT.match, lines)):
        return lines
    return lines[max((at + 1 for at, line in enumerate(lines) if _SUCCESS.match(line)), default=len(lines)) :]


def without_frame(output: str) -> str:
    """Remove what an agent adds to the output of a call, such as its exit code."""
    return _FRAME.sub("", output)


def _cause(program: str, lines: list[str]) -> Failure:
    """Describe the first of two lines; a secret may go on in the second."""
    line = " ".join(_SHELL.sub("", scrubbed("\n".join(lines)).partition("\n")[0]).split())
    rule = _LINT_RULE.match(line)
    return Failure(
        _pattern(rule[rule.lastindex or 0] if rule else _normalised(line)),
        f"`{scrubbed(program)}` failed: {line}",
        line=line,
    )


def _pattern(error: str) -> str:
    """Name an error without its program, since many commands can run into the same one."""
    return "error#" + base32(digest(error.encode(errors="replace"), size=16, person=b"hivemesh-fail"))[:8]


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

    return " ".join(_VARIABLE.sub(word, _OPERAND.sub("PATH", _SHELL.sub("", line))).split())[:140]
