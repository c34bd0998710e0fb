"""The doors of backup."""

from __future__ import annotations

from tests.fuzz.doors import Door

BACKUP: dict[str, Door] = {}
