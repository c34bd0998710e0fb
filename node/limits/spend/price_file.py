"""The user's ``prices.txt``, read again whenever it has changed."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

from node.base.agents.pricing import EVERY_MODEL, FILE_BYTES_MAX, PRICES, parse_prices_untrusted
from node.base.system.files import read_plain

WARNINGS_MAX = 5
"""Wrong lines that are named; the others are counted."""


class PriceFile:
    """The prices of this release, with the user's laid over them.

    Attributes:
        table: The prices as of the last :meth:`refresh`.
        warnings: A sentence for each wrong line.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.table = PRICES
        self.warnings: tuple[str, ...] = ()
        self._version: object = None

    def refresh(self) -> bool:
        """Read the file if it has changed; returns whether it has."""
        version: object
        try:
            status = os.stat(self.path)
            version = status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns
        except OSError:
            version = os.path.lexists(self.path) or None
        if version == self._version:
            return False
        self._version = version
        data = b"" if version is None else read_plain(self.path, FILE_BYTES_MAX + 1, follow=True)
        if data is None:
            self.table, wrong = (
                replace(PRICES, doubted=frozenset({EVERY_MODEL})),
                ["it cannot be read, so every price is unknown"],
            )
        else:
            self.table, wrong = parse_prices_untrusted(data, PRICES)
        more = [f"{len(wrong) - WARNINGS_MAX} more lines are wrong"] if wrong[WARNINGS_MAX:] else []
        self.warnings = tuple(f"{self.path}: {text}" for text in (*wrong[:WARNINGS_MAX], *more))
        return True
