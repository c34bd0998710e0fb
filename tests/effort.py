"""Parameters that only ``--soak`` adds to a test: more seeds, rounds or kill points for the same body."""

from __future__ import annotations

is_soak = False
"""Set by ``tests/conftest.py`` before any test is collected."""


def soak_only(*parameters: object) -> tuple[object, ...]:
    """Return the parameters under ``--soak``, and else none."""
    return parameters if is_soak else ()
