"""Scenes of the operating guide, and of the pages on the HTTP interface."""

from __future__ import annotations

from node import VERSION
from tests.fakes.webhook import open_webhook
from tests.manual.machines import Machine
from tests.manual.reader import Reader
from tests.manual.scenes import alone, certify, fleet, past_session, scene, vpn
from tests.process.nodes import until
from tests.released.installation import Installation
from tests.released.updates import _borrow_byte_code, saved, variant


def older_mini(read: Reader) -> Machine:
    """Connect the laptop to a mini that has an earlier build installed, and takes updates."""
    mini = read.machines["mini"]
    installed = Installation(
        mini.user / "venv",
        saved(variant(VERSION, {"node/__init__.py": lambda text: f"{text}# earlier\n"}), mini.user),
        compiles=False,
    )
    _borrow_byte_code(installed.packages / "hivemesh/packages")
    (mini.programs / "hivemesh").symlink_to(installed.program)
    del mini.environ["PYTHONPATH"]
    fleet(read)
    mini.ask("config.set", key="updates", value="mine")
    return mini


@scene("OPERATING.md", "Update the fleet")
def update(read: Reader) -> None:
    mini = older_mini(read)
    before = mini.ask("status")["node"]["build"]
    read.rest()
    assert mini.ask("status")["node"]["build"] != before


@scene("OPERATING.md")
def operating(read: Reader) -> None:
    alone(read)


@scene("DASHBOARD.md")
def dashboard(read: Reader) -> None:
    alone(read)


@scene("HTTP.md", needs=("curl", "bwrap"))
def http(read: Reader) -> None:
    laptop, _ = fleet(read)
    assert past_session(laptop) in read.run("/api/sessions")
    read.run("/api/tasks")
    until("the task is done", lambda: [task["state"] for task in laptop.ask("tasks")] == ["done"])


@scene("METRICS.md")
def metrics(read: Reader) -> None:
    fleet(read)


@scene("PHONE.md", needs=("openssl",))
def phone(read: Reader) -> None:
    vpn(laptop := alone(read))
    with laptop.network():
        url, posted = laptop.stack.enter_context(open_webhook())
    read.values |= {"https://ntfy.sh/SECRET_TOPIC": f"{url}/topic", "ID": past_session(laptop)}
    certify(laptop, "laptop.tail1234.ts.net", "~/phone.crt", "~/phone.key")
    read.rest()
    assert posted
