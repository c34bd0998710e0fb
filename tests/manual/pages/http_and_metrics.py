"""Scenes of the two pages for scripts."""

from tests.manual.reader import Reader
from tests.manual.scenes import alone, fleet, past_session, scene
from tests.process.nodes import until


@scene("reference/http.md", needs=("curl", "bwrap"))
def http(read: Reader) -> None:
    laptop, _ = fleet(read)
    assert past_session(laptop) in read.run("/api/sessions")
    read.run("/api/tasks")
    until("the task is done", lambda: [task["state"] for task in laptop.ask("tasks")] == ["done"])


@scene("reference/metrics.md")
def metrics(read: Reader) -> None:
    alone(read)
