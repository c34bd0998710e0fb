"""The doors of attach."""

from __future__ import annotations

from tests.fuzz.doors import Door

ATTACH: dict[str, Door] = {}
