"""Real jobs in the HTTP interface, the metrics and the full screen."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest
from openapi_schema_validator import validate

from node.base.home.paths import find_home
from node.cli.tui.app import FleetApp
from node.cli.tui.client import NodeClient
from node.cli.tui.options import read_options
from node.cli.tui.panes.job import JobPane
from node.cli.tui.panes.jobs import JobsPane
from node.cli.tui.panes.worker import WorkerPane
from node.cli.tui.state import read_state
from node.web.job_routes import job_routes
from tests.fakes.fleet_screen import by_menu, on_asyncio, press, shows, until
from tests.fakes.http_client import Client
from tests.process.job_scenes import STUCK, job_at_gate, open_served_fleet
from tests.process.jobs import Fleet
from tests.process.terminals import needs_tmux
from tests.process.tui import open_window
from tests.process.web.test_metrics import samples


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_served_fleet(tmp_path_factory.mktemp("screens")) as opened:
        yield opened


def clients(fleet: Fleet) -> tuple[Client, Client]:
    api = fleet.home.facts["api"]
    return Client(api, (fleet.home.home / "run/api.token").read_text()), Client(api).login(
        fleet.call("dashboard")["url"]
    )


def screen_of(fleet: Fleet) -> FleetApp:
    home = find_home(str(fleet.home.home), {})
    return FleetApp(NodeClient(home), read_state(home), lambda: read_options(home.config_file, {}), str(fleet.shop))


def test_a_job_is_read_and_steered_over_http_and_counted_in_the_metrics(fleet: Fleet) -> None:
    script, page = clients(fleet)

    def metrics() -> dict[str, float]:
        return samples(script.request("GET", "/metrics").body.decode())

    before = metrics()
    with script.events("jobs") as events:
        events.until("ready")
        job = fleet.wait(fleet.start(STUCK, cwd=fleet.repository("http")))["job"]
        events.until("jobs")
    url, document = f"/api/jobs/{job[:12]}", script.get("/api/openapi.json")
    for path, found in (
        ("/api/jobs", script.get("/api/jobs")),
        ("/api/jobs/{job}", script.get(url)),
        ("/api/jobs/{job}/diff", script.get(f"{url}/diff")),
    ):
        schema = document["paths"][path]["get"]["responses"]["200"]["content"]["application/json"]["schema"]
        validate(found, schema | {"components": document["components"]})
    assert "the-output" in script.get(f"{url}/documents/plan")["text"]

    after = metrics()
    grown = {name: value - before.get(name, 0) for name, value in after.items()}
    assert [grown[f'hivemesh_job_steps{{state="{state}"}}'] for state in ("done", "needs_human")] == [1, 1]
    assert sum(count for name, count in grown.items() if name.startswith("hivemesh_jobs{")) == 1
    assert grown['hivemesh_verdicts_total{kind="run",verdict="fail"}'] == 1
    assert after['claudectl_verifier_pass_rate{kind="run"}'] == after['hivemesh_verifier_pass_rate{kind="run"}'] < 1

    steering = [
        route.path.format(job=job)
        for route in job_routes()
        if route.method == "POST" and not route.path.endswith("/cancel")
    ]
    assert {script.request("POST", path, {}).refusal for path in steering} == {(403, "rights")}
    assert [page.request("POST", f"{url}/{verb}", {}).status for verb in ("approve", "accept")] == [400, 403]
    page.post(f"{url}/override", step="verify", text="it is fine")
    fleet.wait(job, "ready")
    assert page.post(f"{url}/accept", wait_s=45)["state"] == "accepted"
    assert (fleet.shop.with_name("http") / "out.txt").read_text() == "built\nmore\n"


@on_asyncio
async def test_a_job_is_approved_watched_and_accepted_on_80x24(fleet: Fleet) -> None:
    job, app = job_at_gate(fleet, "screen")["job"], screen_of(fleet)
    async with app.run_test(size=(80, 24)):
        await press(app, *by_menu("jobs"))
        await shows(app, "needs you", "Rate limit the")
        await press(app, "enter")
        await shows(app, "stage 1", "stage 2", "y approve")
        await press(app, "y")
        await shows(app, "read it to its end first")
        await press(app, *["space"] * 9)
        await until("the end is drawn", lambda: app.pane.detail.end_drawn)
        await press(app, "y")
        await shows(app, "Approve this? Enter yes")
        assert fleet.show(job)["gate"]
        await press(app, "enter")
        await asyncio.to_thread(fleet.wait, job, "running")
        await until("the second step is at work", lambda: "screen" in fleet.holding)
        await shows(app, "running 1/2", "try 2")
        await press(app, "j")
        await shows(app, "Count the tries", "limit.txt")
        await press(app, *by_menu("brief"))
        await shows(app, "  Count each account's", "- the 6th is refused")
        await press(app, "q", *by_menu("read the plan"))
        await shows(app, "Plan", "per account")
        await press(app, "q", "d")
        await shows(app, "Changes of limit", "+six")
        await press(app, "q", "j", ".")
        await shows(app, "Tell its agent", "Cancel")
        await press(app, "escape")
        await until("the pane has read the step's task", lambda: app.pane._step["task"])
        await press(app, "enter")
        await until("the worker is watched", lambda: isinstance(app.pane, WorkerPane))
        await shows(app, "running on laptop", "form.txt")
        turns = len(fleet.prompts())
        await press(app, *"stop", "enter", "q")
        await until("the job is back", lambda: isinstance(app.pane, JobPane))
        await shows(app, "Say so in the form")
        assert len(fleet.prompts()) == turns
        fleet.release("screen")
        await shows(app, "ready 2/2")
        await press(app, "Y")
        await shows(app, "Accept into")
        await press(app, "y")
        await shows(app, "accepted 2/2")
        await press(app, "q")
        await until("the list is back", lambda: isinstance(app.pane, JobsPane))
    assert (fleet.shop.with_name("screen") / "limit.txt").read_text() == "six\n"
    counted = samples(fleet.call("metrics")["text"])
    assert (
        counted['claudectl_retries_total{cause="step"}'],
        counted['claudectl_verifier_pass_rate{kind="agent"}'],
    ) == (1, 2 / 3)


@needs_tmux
def test_a_plan_is_edited_in_the_users_editor_from_the_full_screen(fleet: Fleet) -> None:
    job = job_at_gate(fleet, "editor")["job"]
    editor = 'echo "Limit per what?"; read -r word; sed -i "s/per account/per $word/"'
    with open_window(fleet.home, ["env", f"VISUAL={editor}", *fleet.home.words("fleet", "tui", job)]) as window:
        window.shows("y approve")
        window.keys(".", "edit", "Enter")
        window.shows("Limit per what?")
        window.keys("C-c")
        window.shows("the editor ended")
        window.keys(".", "edit", "Enter")
        window.shows("Limit per what?")
        window.keys("device", "Enter")
        window.shows("y approve")
        window.keys("Enter")
        window.shows("per device")
    assert fleet.show(job)["gate"], "an edit is no approval"
    fleet.home.ask("job", "cancel", job)


@needs_tmux
@pytest.mark.parametrize("command", ["fleet tui", "job revise edit"])
def test_an_editor_that_survives_ctrl_c_still_saves_the_plan(fleet: Fleet, tmp_path: Path, command: str) -> None:
    job = job_at_gate(fleet, f"survivor-{command[:3]}")["job"]
    (editor := tmp_path / "editor").write_text(
        'trap : INT; sh -c "echo busy; exec sleep 600"; echo "per what?"; read -r word\n'
        'sed -i "s/per account/per $word/" "$1"\n'
    )
    with open_window(fleet.home, ["env", f"VISUAL=sh {editor}", *fleet.home.words(*command.split(), job)]) as window:
        if command == "fleet tui":
            window.shows("y approve")
            window.keys(".", "edit", "Enter")
        window.shows("busy")
        window.keys("C-c")
        window.shows("per what?")
        window.keys("device", "Enter")
        window.shows("y approve" if command == "fleet tui" else "exit=0=")
    assert "per device" in fleet.home.run("job", "show", job, "--document", "plan").out
    fleet.home.ask("job", "cancel", job)


def test_an_editor_that_dies_of_ctrl_c_gives_130_and_names_what_it_saved(fleet: Fleet, tmp_path: Path) -> None:
    job = job_at_gate(fleet, "interrupted")["job"]
    editor = 'echo >>"$1"; kill -INT $PPID; false'
    ran = fleet.home.run("job", "revise", "edit", job, code=130, EDITOR=editor, TMPDIR=str(tmp_path))
    assert "your version is in" in ran.err
    fleet.home.ask("job", "cancel", job)
