"""The doors of budgets."""

from __future__ import annotations

from tests.fuzz.doors import Door

BUDGETS: dict[str, Door] = {}
