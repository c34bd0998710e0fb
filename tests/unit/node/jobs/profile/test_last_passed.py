"""Only a command that runs all tests, and fails with them, is proposed as a check."""

from __future__ import annotations

import shlex

import pytest

from node.jobs.profile.handlers import check_of


@pytest.mark.parametrize(
    ("typed", "check"),
    [
        ("python3 -m unittest", "python3 -m unittest"),
        ("npm test", "npm test"),
        ("make check", "make check"),
        ("sh -c 'cargo test --workspace'", "cargo test --workspace"),
        ("pytest -q -m 'not slow'", "pytest -q -m 'not slow'"),
        ("pytest -k login", None),
        ("pytest tests/test_login.py", None),
        ("pytest --version", None),
        ("sh -c 'pytest || true'", None),
        ("sh -c 'pytest; echo done'", None),
        ("cat test.txt", None),
        ("true", None),
    ],
)
def test_a_run_is_a_check(typed: str, check: str | None):
    assert check_of(word.encode() for word in shlex.split(typed)) == check
