"""The doors of hold."""

from __future__ import annotations

from tests.fuzz.doors import Door

HOLD: dict[str, Door] = {}
