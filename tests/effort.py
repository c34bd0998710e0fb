"""Parameters that only longer runs add to a test: more seeds, rounds, kill points or releases for the same body."""

from __future__ import annotations

is_soak = False
"""Set by ``tests/conftest.py`` before any test is collected."""
has_all_releases = False
"""Likewise. Without it, a test of several released versions takes only the oldest and the newest."""


def soak_only(*parameters: object) -> tuple[object, ...]:
    """Return the parameters under ``--soak``, and else none."""
    return parameters if is_soak else ()
