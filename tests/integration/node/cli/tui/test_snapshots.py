"""Pictures of the full screen; after an intended change: ``pytest --snapshot-update`` on this file."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest

from tests.support.fakes.fleet_screen import app_of, part, press, ready, sample, shows, turns, until

SCENES = {
    "list": ("", "Shall I"),
    "form": ("cc", "New terminal"),
    "menu": ([*"j" * 14, ".", "down", "down"], "its agent has ended"),
    "overview": (["ctrl+b", *"Tjjjj"], "Rate limit the login"),
    "help": ("?", "allow or approve"),
}
"""Keys, and a text that they bring. The cursor only moves down: on a way back, the list's scroll depends on which steps
were drawn.
"""
CONVERSATION = turns(
    "Move orders to the new schema",
    part("migrations/0042_orders.sql", "Write", diff="+alter table orders add total int;"),
    part("The migration is **ready**:\n\n- `total` is new\n- nothing is dropped\n\nShall I run it?"),
)


@pytest.fixture(autouse=True)
def _own_loop(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """``App.run`` takes the thread's loop and leaves it open. Newer versions of syrupy ignore the plugin's name for its
    files.
    """
    monkeypatch.setattr("pytest_textual_snapshot.SVGImageExtension.file_extension", "svg", raising=False)
    monkeypatch.delenv("NO_COLOR", raising=False)
    with asyncio.Runner():
        yield


@pytest.mark.parametrize("size", [(80, 24), (200, 60)], ids=["80x24", "200x60"])
@pytest.mark.parametrize("scene", SCENES)
def test_each_scene_is_drawn_as_in_its_picture(snap_compare, scene: str, size: tuple[int, int]):
    async def prepare(pilot) -> None:
        await shows(pilot.app, SCENES["list"][1])
        await press(pilot.app, *SCENES[scene][0])
        await shows(pilot.app, SCENES[scene][1])
        if scene == "menu":
            await until("the row's conversation is shown", lambda: "Shall I" in str(pilot.app.inspector.lines))

    app = app_of(sample())
    app.state.ready = [ready("result", "task-typos", "Mend the typos")]
    app.client.answers["session.turns"] = CONVERSATION
    assert snap_compare(app, terminal_size=size, run_before=prepare)
