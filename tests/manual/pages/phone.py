"""Scene of guides/phone.md."""

from __future__ import annotations

from tests.manual.reader import CTRL_C, Reader
from tests.manual.scenes import alone, scene, vpn


@scene("guides/phone.md", not_run={"--via vps": "needs a relay and an authority; tests/lan/test_phone_ways.py runs it"})
def phone(read: Reader) -> None:
    vpn(alone(read))
    read.run("--name pixel", keys=[("this way", "y\n"), ("Ctrl-C", CTRL_C)], code=130)
    read.run("--lan", keys=[("this way", "y\n"), ("Ctrl-C", CTRL_C)], code=130)
    read.rest()
