"""Patterns of paths, and the protected ones."""

from itertools import product

import pytest

from node.jobs.plan.patterns import matches, names_exactly, overlap, owns_overlap
from node.jobs.plan.protected import is_protected, protected_in


@pytest.mark.parametrize(
    ("pattern", "matched", "others"),
    [
        ("tests/**", "tests/a tests/a/b.py", "tests2/a a/tests/b"),
        ("./tests/", "tests/a/b.py", "tests.py"),
        ("*.py", "a.py .py", "a/b.py a.pyc"),
        ("**/test_?.py", "test_a.py a/b/test_b.py", "test_ab.py"),
        ("a/**/b/*.c", "a/b/x.c a/b/y/b/x.c", "a/x.c"),
        ("app/[id]/page.tsx", "app/[id]/page.tsx", "app/i/page.tsx"),
        ("a/*", "a/* a/**/b", "b/*"),
    ],
)
def test_a_pattern_matches_from_the_top(pattern, matched, others):
    assert all(matches(pattern, path) for path in matched.split())
    assert not any(matches(pattern, path) for path in others.split())


def test_two_patterns_overlap_if_and_only_if_a_path_matches_both():
    patterns = [
        "/".join(parts) for count in (1, 2) for parts in product(("a", "ab", "*", "a*", "*b", "?", "**"), repeat=count)
    ]
    paths = ["/".join(parts) for count in (1, 2, 3) for parts in product(("a", "b", "ab"), repeat=count)]
    matched = {pattern: {path for path in paths if matches(pattern, path)} for pattern in patterns}
    assert [
        (one, other)
        for one, other in product(patterns, repeat=2)
        if owns_overlap([one], [other]) != bool(matched[one] & matched[other])
    ] == []


def test_files_of_different_kinds_do_not_overlap_and_a_report_overlaps_nothing():
    assert not overlap("**/*.md", "**/*.py")
    assert not overlap("**/CLAUDE.md", "auth/limit.py")
    assert overlap("conf.d", "conf.d/a.conf")
    assert [owns_overlap(None, other) for other in (None, ("a",), ())] == [True, True, False]


def test_patterns_that_make_a_regular_expression_backtrack_end():
    assert not matches("*a" * 120 + "b", "a" * 255)
    assert not matches("**/a/" * 50 + "b", "a/" * 200)
    assert not overlap("*a" * 120 + "b", "*a" * 120 + "c")


def test_only_an_exact_entry_opens_a_protected_path():
    assert all(
        map(
            is_protected,
            (
                ".github/workflows/ci.yml",
                "a/b/claude.MD",
                ".Claude",
                ".github",
                "x/.cargo/config.toml",
                ".hivemesh/setup",
            ),
        )
    )
    assert not any(map(is_protected, ("Cargo.toml", "package.json", ".github/CODEOWNERS", "docs/agents.txt")))
    owns = ("./AGENTS.md", ".github/**", ".husky/", "deploy/key.sh", "a.py")
    assert protected_in(owns) == ["./AGENTS.md"]
    assert is_protected("deploy/key.sh", ["deploy/**"])
    assert [names_exactly(owns, path) for path in ("AGENTS.md", ".github/workflows/ci.yml", ".husky/pre-commit")] == [
        True,
        False,
        False,
    ]
