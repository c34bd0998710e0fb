"""The doors of quota."""

from __future__ import annotations

from tests.fuzz.doors import Door

QUOTA: dict[str, Door] = {}
