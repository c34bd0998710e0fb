"""The scene of the guide to mail and claims."""

from __future__ import annotations

from tests.manual.reader import Reader
from tests.manual.scenes import alone, scene


@scene("guides/agents-together.md")
def agents_together(read: Reader) -> None:
    alone(read)
