"""Finds tests that a change removed, skips, rewrote or leaves with fewer assertions. It compares text, so it informs
the reviewer and the user, and decides nothing.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from difflib import SequenceMatcher

from mesh.base.printable import escaped_exactly, first_few, one_line
from node.jobs.plan.file_kinds import is_test

SENTENCES_MAX = 50
"""Sentences about one change; a last one counts the rest."""
NAMED_MAX = 5
LINES_MAX = 40
"""Changed lines of one step's tests that are shown; a last one counts the rest."""
_COMPARED_MAX = 1_000

_ATTRIBUTE = r"(?:#\[(?:\w{1,40}::)?test\b|@(?:Parameterized)?Test\b|\[(?:Fact|Theory|Test|TestMethod)\b)"
_CASE = re.compile(
    r"\b(?:def|function)[ \t]+(test\w{0,200})"
    r"|^func[ \t]+(?:\([^)\n]{0,200}\)[ \t]*)?((?:Test|Fuzz|Example|test)\w{0,200})"
    rf"|{_ATTRIBUTE}(?:(?!{_ATTRIBUTE})(?s:.)){{0,300}}?\b(?:fn|fun|void|Task)[ \t]+(\w{{1,200}})"
    r"|(?<![\w.])(?:(?:t|tap|Deno)\.)?(?:x?it|x?test|specify|scenario)(?:\.\w{1,20})?"
    r"[ \t(]{1,3}['\"`]([^'\"`\n]{1,200})"
    r"|\bTEST(?:_[FP])?\(([\w, ]{1,200})\)",
    re.MULTILINE,
)
_SKIP = re.compile(
    r"\bmark\.(?:skip|xfail)|\bpytest\.(?:skip|xfail|importorskip)|@(?:unittest\.)?(?:skip|expectedFailure)|"
    r"\bskipTest\b|\bSkipTest\b|\.Skip(?:f|Now)?\("
    r"|\b(?:it|test|describe|context|suite|t|this)\.(?:skip|only|todo|failing)\b|\b(?:xit|xtest|xdescribe|xcontext|"
    r"fdescribe)\b|\bskip:[ \t]*true"
    r"|#\[ignore|@Disabled|@Ignore|\[Ignore|\bSkip[ \t]*=|\bmarkTestSkipped|\bXCTSkip|\bGTEST_SKIP|\bDISABLED_|^[ "
    r"\t]{0,40}(?:skip|pending)\b|^//go:build",
    re.MULTILINE,
)
_GROUP = re.compile(r"[ \t]{0,200}(?:class[ \t]+(\w{1,200})|describe\(['\"`]([^'\"`\n]{1,200}))")
_ASSERTION = re.compile(
    r"\b(?:[aA]ssert\w{0,40}|expect|should|require\.\w{1,40}|t\.(?:Error|Fatal)f?|raises|refute\w{0,40}|(?:EXPECT|"
    r"ASSERT)_\w{1,40}|XCTAssert\w{0,40})\b"
)
_COMMENT = re.compile(r"^[ \t]{0,200}(?:#(?!\[)|//(?!go:)).*", re.MULTILINE)
_IMPORTS = tuple(
    re.compile(f"{form};?")
    for form in (
        r"from (?P<source>\S+) import (?P<names>[^;]+)",
        r"import (?P<names>[^;]+) from (?P<source>[^\s;]+)",
        r"import (?P<source>)(?P<names>[^;]+)",
        r"(?:const|var|let) (?P<names>[^=;]+)= require\((?P<source>[^();]+)\)(?:\.\w+)?",
        r"use (?P<source>(?:\w+::)*)(?P<names>[^;]+)",
    )
)
_RUST_TESTS = re.compile(
    r"^(?:#\[[^\n]{0,200}\n){0,8}#\[cfg\(test\)\]\s{0,200}(?:#\[[^\n]{0,200}\n){0,8}(?:pub )?mod \w+(?: \{|;)",
    re.MULTILINE,
)


def rust_tests(source: str) -> tuple[int, int]:
    """Return the start and the end of the module of tests in a Rust file; both are its length if there is none."""
    found = _RUST_TESTS.search(source)
    if found is None:
        return len(source), len(source)
    if found[0].endswith(";"):
        return found.span()
    end = source.find("\n}", found.end())
    return found.start(), len(source) if end < 0 else end + 2


def find_weakened(files: Iterable[tuple[str, str, str | None]]) -> list[str]:
    """Describe how a change weakens tests; a test that only moved to another file is not named.

    Args:
        files: Path, text before and text after of each changed test or Rust file; None if it is deleted.
    """
    code = [(path, _code(path, before), None if after is None else _code(path, after)) for path, before, after in files]
    gained = Counter[str]()
    for _, before, after in code:
        gained.update(_cases(after or "") - _cases(before))
    found = [
        f"{escaped_exactly(path)}: {text}" for path, before, after in code for text in _losses(before, after, gained)
    ]
    return found[:SENTENCES_MAX] + ([f"and {len(found) - SENTENCES_MAX} more"] if len(found) > SENTENCES_MAX else [])


def changed_lines(files: Iterable[tuple[str, str, str | None]]) -> list[str]:
    """List the lines that a change removes from existing tests or puts into them, each file's behind its name. New
    tests, and imports of new names, are left out. ``files`` is as for :func:`find_weakened`.
    """
    found: list[str] = []
    for path, before, after in files:
        old, new = (_tests_of(path, text) for text in (before, after or ""))
        if lines := list(_rewritten(old, new)) if old.strip() else []:
            found += [f"{escaped_exactly(path)}:", *lines]
    more = [f"and {len(found) - LINES_MAX} more lines"] if len(found) > LINES_MAX else []
    return [*(one_line(line, 160) for line in found[:LINES_MAX]), *more]


def _rewritten(before: str, after: str) -> Iterator[str]:
    old, new = ([line.rstrip() for line in text.split("\n")] for text in (before, after))
    known, words = _cases(before).keys(), {"*", *re.findall(r"\w+", before)}
    imported = {one for line in old for one in _imported(line)}
    for removed, added in _hunks(old, _without_new_groups(new, words | set(map(_group_name, old)))):
        yield from (f"- {line.strip()}" for line in removed if line.strip() and not _imported(line))
        for line in filter(str.strip, added if any(removed) else _without_new_tests(added, known)):
            # An import that takes the place of a name in use changes what the old tests call.
            names = _imported(line)
            if not names or any(name in words for _, name in names - imported):
                yield f"+ {line.strip()}"


def _imported(line: str) -> set[tuple[str, str]]:
    """Return the origin and the local name of all that a line imports; empty if it is no import."""
    text = line.strip()
    found = next(filter(None, (form.fullmatch(text) for form in _IMPORTS)), None) if len(text) < 500 else None
    parts = (re.findall(r"\w+|\*", part) for part in found["names"].split(",")) if found else ()
    return {(" ".join((found["source"], *part)), part[-1]) for part in parts if part} if found else set()


def _without_new_tests(lines: list[str], known: Collection[str]) -> list[str]:
    """Leave out each test with a new name: its first line, its decorators, and what is indented below it."""
    kept: list[str] = []
    depth = None
    for line in lines:
        indent, text = len(line) - len(line.lstrip()), line.strip()
        if depth is not None and (indent > depth or not text.strip(")]};:,")):
            continue
        above = next(
            (at for at, one in enumerate(kept[:-9:-1]) if not one.lstrip().startswith(("@", "#["))), len(kept[-8:])
        )
        head = "\n".join((*kept[len(kept) - above :], line))
        cases = _cases(head)
        # A second test of the same name takes the place of the first.
        depth = indent if cases and all(name not in known for name in cases) and not _SKIP.search(head) else None
        kept[len(kept) - (0 if depth is None else above) :] = [line] * (depth is None)
    return kept


def _without_new_groups(lines: list[str], known: Collection[str]) -> list[str]:
    """Leave out each class or ``describe`` block that has a new name, has tests and skips none.

    This happens before the comparison, so that old lines which were moved into such a group are listed as removed.
    """
    kept: list[str] = []
    start = 0
    while start < len(lines):
        name = _group_name(lines[start])
        is_new = bool(name) and name not in known
        end = _group_end(lines, start) if is_new else start + 1
        text = "\n".join(lines[start:end])
        if not is_new or not _cases(text) or _SKIP.search(text):
            kept += lines[start:end]
        start = end
    return kept


def _group_name(line: str) -> str:
    head = _GROUP.match(line)
    return (head[1] or head[2]) if head else ""


def _group_end(lines: list[str], start: int) -> int:
    """Return the index after a group: its first line, what is indented below it, and its closing brackets."""
    depth = len(lines[start]) - len(lines[start].lstrip())
    for at in range(start + 1, len(lines)):
        text = lines[at].lstrip()
        indent = len(lines[at]) - len(text)
        if text and indent <= depth:
            return at + 1 if indent == depth and not text.strip(")};") else at
    return len(lines)


def _hunks(old: list[str], new: list[str]) -> list[tuple[list[str], list[str]]]:
    """List the removed and the added lines of each place that differs."""
    shorter = min(len(old), len(new))
    start = next((at for at in range(shorter) if old[at] != new[at]), shorter)
    end = next((at for at in range(shorter - start) if old[-1 - at] != new[-1 - at]), shorter - start)
    old, new = old[start : len(old) - end], new[start : len(new) - end]
    if max(len(old), len(new)) > _COMPARED_MAX:  # The matcher's time grows with the square.
        return [(list(Counter(old) - Counter(new)), list(Counter(new) - Counter(old)))]
    return [(old[a:b], new[c:d]) for tag, a, b, c, d in SequenceMatcher(None, old, new).get_opcodes() if tag != "equal"]


def _losses(before: str, after: str | None, gained: Counter[str]) -> Iterator[str]:
    left = _cases(before) - _cases(after or "")
    if removed := list(left - gained):
        names = first_few(removed, NAMED_MAX, lambda name: one_line(name, 80))
        yield f"{'deleted, with the tests' if after is None else 'tests removed:'} {names}"
    if (skips := len(_SKIP.findall(after or "")) - len(_SKIP.findall(before))) > 0:
        yield f"{skips} more {'marks that skip' if skips > 1 else 'mark that skips'} tests"
    if not left and (lost := len(_ASSERTION.findall(before)) - len(_ASSERTION.findall(after or ""))) > 0:
        yield f"{lost} {'assertions' if lost > 1 else 'assertion'} fewer"


def _tests_of(path: str, text: str) -> str:
    return text[slice(*rust_tests(text))] if path.endswith(".rs") and not is_test(path) else text


def _code(path: str, text: str) -> str:
    return _COMMENT.sub("", _tests_of(path, text))


def _cases(code: str) -> Counter[str]:
    return Counter("".join(groups) for groups in _CASE.findall(code))
