"""The doors of reach."""

from __future__ import annotations

from tests.fuzz.doors import Door

REACH: dict[str, Door] = {}
