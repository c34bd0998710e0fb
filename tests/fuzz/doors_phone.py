"""The doors of phone."""

from __future__ import annotations

from tests.fuzz.doors import Door

PHONE: dict[str, Door] = {}
