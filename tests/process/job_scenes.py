"""A machine with the HTTP interface, and jobs in the states that the screens show."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.process.jobs import PLANNER, REVIEWER, WRITER, Fleet, done, letter, open_job_fleet, verdict
from tests.process.nodes import until

PLAN = """goal = "Rate limit the login"
decided = ["per account, not per address"]
out_of_scope = ["captcha"]
requirement = [{ id = "R1", text = "the 6th try within a minute is refused" }]
[[task]]
id = "limit"
title = "Count the tries"
owns = ["limit.txt"]
brief = "Count each account's tries in a sliding minute."
done_when = ["the 6th is refused"]
how = { size = "S", test = "check", covers = ["R1"], stage = 1 }
[[task]]
id = "form"
title = "Say so in the form"
owns = ["form.txt"]
brief = "Show when the next try is possible."
done_when = ["the form names the time"]
how = { size = "S", test = "check", needs = ["limit"], covers = ["R1"], stage = 2 }
"""
STUCK = """[[task]]
name = "build"
run = "echo built > out.txt; echo the-output"
[[task]]
name = "verify"
after = ["build"]
run = "echo more >> out.txt"
[[task.verify]]
run = "echo '<b>no luck</b>'; false"
"""


@contextmanager
def open_served_fleet(folder: Path) -> Iterator[Fleet]:
    with open_job_fleet(folder, settings="hive.distil = false", api=True) as fleet:
        yield fleet


def job_at_gate(fleet: Fleet, name: str) -> dict[str, Any]:
    """Start a goal. Once it is approved, its first step is reviewed twice, and its second waits for
    ``fleet.release(name)``.
    """
    top = fleet.repository(name)
    fleet.home.ask("job", "profile", "edit", "check", "true", "--anyway", cwd=top)
    fleet.on(PLANNER).play(letter("plan.toml", PLAN))
    fleet.on(WRITER, "sliding minute").play(
        f"WRITE limit.txt five\n{done()}", f"WRITE limit.txt six\n{done('It counts now.')}"
    )
    fleet.on(REVIEWER, "step limit:").play(verdict("changes", "It refuses the 5th."), verdict("approve"))
    fleet.on(WRITER, "next try is possible").play(f"WRITE form.txt wait\nHOLD {name}\n{done()}")
    job = fleet.home.ask("job", "start", "Rate limit the login", "--detach", cwd=top)["job"]
    return dict(until("the gate is open", lambda: (shown := fleet.show(job))["gate"] and shown["inbox"] and shown))
