"""Scene of guides/terminals.md."""

from __future__ import annotations

from tests.manual.reader import CTRL_C, DETACH, Reader
from tests.manual.scenes import AGENTS, fleet, scene, wait_session


@scene("guides/terminals.md", needs=AGENTS)
def terminals(read: Reader) -> None:
    laptop, _ = fleet(read)
    read.run("open build", keys=[(r"[$#] ", DETACH)])
    (laptop.shop / "screenshot.png").write_bytes(b"\x89PNG\r\n")
    read.run("--port", keys=[("Ctrl-C", CTRL_C)], code=130)
    read.run("--agent claude")
    wait_session(laptop, "your_turn")
