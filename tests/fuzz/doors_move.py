"""The doors of move."""

from __future__ import annotations

from tests.fuzz.doors import Door

MOVE: dict[str, Door] = {}
