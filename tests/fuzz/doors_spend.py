"""The doors of spend."""

from __future__ import annotations

from tests.fuzz.doors import Door

SPEND: dict[str, Door] = {}
