"""Spans of kind ``fact``, with headings in the words that people ask with: the line itself rarely contains them."""

from __future__ import annotations

import re

from query.search.spans import Span, cut, heading_text

FACT_DEPTH_MAX = 7
"""Keys that lead to a fact; deeper members are not looked at."""
LICENSE = "license (licence)"

_PURPOSES = {
    name: purpose
    for names, purpose in (
        ("test tests pytest unittest test-all test-unit unit-test unit-tests unit", "run the tests"),
        ("e2e test-e2e", "run the end-to-end tests"),
        ("check", "run the checks and tests"),
        ("cov cover coverage test-cov test-coverage", "measure test coverage"),
        ("lint clippy vet", "run the linter"),
        ("fmt format prettier", "format the code"),
        ("typecheck type-check mypy", "check the types"),
        ("build compile all", "build the project"),
        ("dev", "run in development"),
        ("start run serve", "start or run the program"),
        ("doc docs build-docs docs-build", "build the documentation"),
        ("bench benchmark benchmarks", "run the benchmarks"),
        ("release publish", "publish a release"),
        ("setup bootstrap deps", "set up the dependencies"),
    )
    for name in names.split()
}


class Malformed(ValueError):
    """A manifest whose keys cannot be told from its values; the arguments are the cause and its byte position."""


def fact(view: bytes, heading: str, trail: tuple[str, ...], start: int, end: int) -> list[Span]:
    """Make the span of a fact; several if it is very long."""
    return [Span("fact", heading_text(heading), trail, *piece) for piece in cut(view, start, end)]


def task_heading(name: str) -> str:
    """Name a script or target, with its purpose if the name is conventional: ``test (run the tests)``."""
    purpose = _PURPOSES.get(re.sub("[:_]", "-", name.lower()))
    return f"{name} ({purpose})" if purpose else name
