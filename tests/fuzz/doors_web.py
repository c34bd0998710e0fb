"""The doors of web."""

from __future__ import annotations

from tests.fuzz.doors import Door

WEB: dict[str, Door] = {}
