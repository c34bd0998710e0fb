"""The doors of terminals."""

from __future__ import annotations

from tests.fuzz.doors import Door

TERMINALS: dict[str, Door] = {}
