"""Only a command that runs all tests, and fails with them, is proposed as a check."""

from __future__ import annotations

import shlex
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from node.base.messages.tasks import KIND_RUN
from node.jobs.profile.handlers import check_of, last_passed
from node.tasks.state.task import REQUESTED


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


def test_the_newest_run_of_all_tests_that_a_person_started_here_and_that_passed_is_proposed():
    def task(line: str, code: int = 0, origin: bytes = b"/shop", step: object = None, depth: int = 0) -> Any:
        spec = SimpleNamespace(kind=KIND_RUN, step=step, folder=b"", argv=line.encode().split())
        key = SimpleNamespace(side=REQUESTED)
        return SimpleNamespace(key=key, origin=origin, spec=spec, agent_depth=depth, exit_code=code)

    newer = [
        task("true"),
        task("make test", code=2),
        task("make test", origin=b"/other"),
        task("make test", step="of a job"),
        task("make test", depth=1),
    ]
    assert last_passed([*newer, task("cargo test"), task("make test")], Path("/shop")) == "cargo test"
