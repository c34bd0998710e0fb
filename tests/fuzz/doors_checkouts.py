"""The doors of checkouts."""

from __future__ import annotations

from tests.fuzz.doors import Door

CHECKOUTS: dict[str, Door] = {}
