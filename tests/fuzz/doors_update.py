"""The doors of update."""

from __future__ import annotations

from tests.fuzz.doors import Door

UPDATE: dict[str, Door] = {}
