"""The doors of screen."""

from __future__ import annotations

from tests.fuzz.doors import Door

SCREEN: dict[str, Door] = {}
