"""Scene of start/two-machines.md."""

from __future__ import annotations

from tests.manual.reader import DETACH, ENTER, Reader
from tests.manual.scenes import AGENTS, ask_to_deploy, found, scene, wait_prompt
from tests.process.nodes import START_S, until


@scene("start/two-machines.md", needs=AGENTS)
def two_machines(read: Reader) -> None:
    shells = here, there = read.shell("laptop"), read.shell("mini")
    ends = [read.begin("hivemesh") for _ in shells]

    def wait_on_both(text: str) -> None:
        """Read both terminals meanwhile, since a screen that nobody reads stands still."""
        until(text, lambda: sum(not one.has_ended() and text in one.printed for one in shells) == 2, START_S)

    for text, keys in (("[Y/n]", "y" + ENTER), ("is on this network", "A")):
        wait_on_both(text)
        for one in shells:
            one.type(keys)
    wait_on_both("type here")
    for one, other in ((here, there), (there, here)):
        one.type(found(r"type on \w+:\s+(\d+ \d+)", other.printed) + ENTER)
    asking = until("one asks", lambda: [s for s in shells if not s.has_ended() and "too? [" in s.printed], START_S)
    asking[0].type("y" + ENTER)
    wait_on_both("Paired with")
    for one, end in zip(shells, ends, strict=True):
        one.type("q")
        end()

    deployed = ask_to_deploy(read.machines["mini"])
    wait_prompt(read.machines["laptop"])
    read.run("allow")
    until("the agent goes on", deployed.exists)
    read.run("--attach", keys=[(r"[$#] ", DETACH)])
