"""Scene of the guide on troubleshooting."""

from __future__ import annotations

from tests.manual.reader import Reader
from tests.manual.scenes import alone, scene


@scene("guides/troubleshooting.md")
def troubleshooting(read: Reader) -> None:
    alone(read).sh("hivemesh down")
    read.run("doctor", repeat=True)  # On a busy machine, a check can run out of time.
