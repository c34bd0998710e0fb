"""The doors of checkpoints."""

from __future__ import annotations

from tests.fuzz.doors import Door

CHECKPOINTS: dict[str, Door] = {}
