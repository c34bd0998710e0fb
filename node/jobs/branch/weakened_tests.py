"""Finds tests that a change removed, skips or leaves with fewer assertions. It compares text, so it informs a reviewer
and decides nothing.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator

from mesh.base.printable import escaped_exactly, one_line

SENTENCES_MAX = 50
"""Sentences about one change; a last one counts the rest."""
NAMED_MAX = 5

_FOLDERS = frozenset(("test", "tests", "spec", "__tests__", "__snapshots__", "__mocks__", "testdata", "e2e"))
_NAME = re.compile(
    r"test[-_].*|tests?\.\w+|.*[-_.](tests?|spec)\.\w+|.*(Tests?|Spec|IT)\.(java|kt|scala|groovy|cs|php|swift)|.*\.bats"
)
_PROSE = (".md", ".rst", ".adoc")
_ATTRIBUTE = r"(?:#\[(?:\w{1,40}::)?test\b|@(?:Parameterized)?Test\b|\[(?:Fact|Theory|Test|TestMethod)\b)"
_CASE = re.compile(
    r"\b(?:def|function)[ \t]+(test\w{0,200})"
    r"|^func[ \t]+(?:\([^)\n]{0,200}\)[ \t]*)?((?:Test|Fuzz|Example|test)\w{0,200})"
    rf"|{_ATTRIBUTE}(?:(?!{_ATTRIBUTE})(?s:.)){{0,300}}?\b(?:fn|fun|void|Task)[ \t]+(\w{{1,200}})"
    r"|(?<![\w.])(?:x?it|x?test|specify|scenario)(?:\.\w{1,20})?[ \t(]{1,3}['\"`]([^'\"`\n]{1,200})"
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
_ASSERTION = re.compile(
    r"\b(?:[aA]ssert\w{0,40}|expect|should|require\.\w{1,40}|t\.(?:Error|Fatal)f?|raises|refute\w{0,40}|(?:EXPECT|"
    r"ASSERT)_\w{1,40}|XCTAssert\w{0,40})\b"
)
_COMMENT = re.compile(r"^[ \t]{0,200}(?:#(?!\[)|//(?!go:)).*", re.MULTILINE)
_RUST_TESTS = re.compile(
    r"^(?:#\[[^\n]{0,200}\n){0,8}#\[cfg\(test\)\]\s{0,200}(?:#\[[^\n]{0,200}\n){0,8}(?:pub )?mod \w+(?: \{|;)",
    re.MULTILINE,
)


def is_test(path: str) -> bool:
    """Return whether a file is a test, or data or a helper of tests, by its path."""
    *folders, name = path.split("/")
    return not name.endswith(_PROSE) and (
        bool(_NAME.fullmatch(name)) or any(folder.lower() in _FOLDERS for folder in folders)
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


def _losses(before: str, after: str | None, gained: Counter[str]) -> Iterator[str]:
    left = _cases(before) - _cases(after or "")
    if removed := list(left - gained):
        names = ", ".join(one_line(name, 80) for name in removed[:NAMED_MAX]) + (
            f" and {len(removed) - NAMED_MAX} more" if len(removed) > NAMED_MAX else ""
        )
        yield f"{'deleted, with the tests' if after is None else 'tests removed:'} {names}"
    if (skips := len(_SKIP.findall(after or "")) - len(_SKIP.findall(before))) > 0:
        yield f"{skips} more {'marks that skip' if skips > 1 else 'mark that skips'} tests"
    if not left and (lost := len(_ASSERTION.findall(before)) - len(_ASSERTION.findall(after or ""))) > 0:
        yield f"{lost} {'assertions' if lost > 1 else 'assertion'} fewer"


def _code(path: str, text: str) -> str:
    if path.endswith(".rs") and not is_test(path):
        text = text[slice(*rust_tests(text))]
    return _COMMENT.sub("", text)


def _cases(code: str) -> Counter[str]:
    return Counter("".join(groups) for groups in _CASE.findall(code))
