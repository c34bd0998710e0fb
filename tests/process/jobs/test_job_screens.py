"""Real jobs in the HTTP interface, the metrics and the full screen."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from openapi_schema_validator import validate

from node.web.job_routes import job_routes
from tests.process.job_scenes import STUCK, job_at_gate, open_served_fleet
from tests.process.jobs import Fleet
from tests.process.terminals import needs_tmux
from tests.process.tui import open_window
from tests.process.web.test_metrics import samples
from tests.support.fakes.http_client import Client


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_served_fleet(tmp_path_factory.mktemp("screens")) as opened:
        yield opened


def clients(fleet: Fleet) -> tuple[Client, Client]:
    api = fleet.home.facts["api"]
    return Client(api, (fleet.home.home / "run/api.token").read_text()), Client(api).login(
        fleet.call("dashboard")["url"]
    )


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
