"""The result of one check of ``doctor``, as the command and the node both make it."""

from __future__ import annotations

from typing import NamedTuple


class Check(NamedTuple):
    """Result of one check; the fields are those of ``doctor --json``.

    Attributes:
        check: Name of the check.
        state: ``ok``, ``warn`` (a part of the product does not work) or ``fail``.
        found: The result in one line.
        mend: How to fix it, or empty; with ``ok``, what to do later.
        trouble: Key in ``node.cli.commands.doctor.troubles.TROUBLES``; None with ``ok``, and for a rare warning.
    """

    check: str
    state: str
    found: str
    mend: str = ""
    trouble: str | None = None
