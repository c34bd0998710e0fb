"""The state of a job's planner and lead."""

from __future__ import annotations

from msgspec import Struct


class Lead(Struct, omit_defaults=True):
    """The state of a job's planner and lead."""
