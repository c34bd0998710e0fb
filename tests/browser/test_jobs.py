"""Jobs on the page: the gate, the steps and the actions."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.browser.bad_line import HAS_RESULT, BadLine, open_bad_line
from tests.browser.page import AXE, Page
from tests.fakes.browser import Browser, needs_browser
from tests.fakes.forges import open_github
from tests.features.web.test_web import new_page
from tests.process.job_scenes import STUCK, job_at_gate, open_served_fleet
from tests.process.jobs import WRITER, Fleet, done, open_job_fleet
from tests.process.jobs.test_job_update import FILES, UPDATER, commit, ready_job
from tests.process.jobs.test_pull_requests import Scene, settings_for
from tests.process.nodes import until

pytestmark = needs_browser


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_served_fleet(tmp_path_factory.mktemp("jobs")) as opened:
        yield opened


@pytest.fixture
def line(browser: Browser, fleet: Fleet) -> Iterator[BadLine]:
    browser.emulate(1440, 900)
    with open_bad_line(Page(browser), fleet.home) as opened:
        yield opened


def test_a_job_is_approved_steered_and_accepted_on_the_page(browser: Browser, fleet: Fleet, line: BadLine):
    page = Page(browser)
    browser.keys("7")
    page.find(".empty", "No jobs yet")
    fleet.run(STUCK)
    job = job_at_gate(fleet, "login")["job"]
    page.click("a.row", "Rate limit the login")
    page.find(".detail .request", "per account, not per address")
    page.click(".detail .request button.primary", "Approve")
    page.find(".detail .facts", "1 of 2 steps")
    page.click("a.step", "Count the tries")
    page.find(".inside", "sliding minute")
    page.find(".verdicts", "It refuses the 5th.")
    assert not AXE.exists() or page.violations() == []
    browser.emulate(390, 844, "light")
    assert browser.evaluate("document.documentElement.scrollWidth") <= 390
    browser.emulate(1440, 900)
    page.click(".detail a", "Plan")
    page.find(".parts", "captcha")
    fleet.release("login")
    page.click(".detail button.primary", "Accept")
    page.confirm()
    page.find(".detail .badge", "accepted")
    until("the page has the reply", lambda: browser.evaluate(HAS_RESULT, f"job {job} "))
    page.click(".detail a", "Diff")
    page.find(".code.added", "six")
    assert fleet.show(job)["state"] == "accepted"

    page.click("a.row", "needs you")
    page.click("a.step", "needs you")
    page.find(".verdicts pre", "<b>no luck</b>")
    page.click(".inside button", "Accept as it is")
    page.confirm()
    page.find(".detail .badge", "ready")

    page.go("tasks")
    page.find(".empty", "No tasks")
    page.click("button", "Older")
    page.find("a.row.task")
    assert {"accept", "override"} <= {path.rpartition("/")[2] for path in line.lost}
    assert [said for said in browser.console() if "Failed to load resource" not in said] == []


def test_the_address_of_a_jobs_pull_request_is_written_out(browser: Browser, tmp_path: Path):
    with (
        open_github(tmp_path / "forge") as server,
        open_job_fleet(tmp_path, settings=settings_for(server), api=True) as fleet,
    ):
        for name in ("gh", "ssh"):
            (fleet.home.user / "bin" / name).symlink_to(tmp_path / "forge" / "bin" / name)
        scene, page = Scene(fleet, server), Page(browser)
        [opened] = scene.open('[[task]]\nname = "one"\nrun = "echo one > one.txt"\n')
        url = page.log_in(fleet.home)
        page.go(f"jobs/{scene.job}")
        page.find(".detail .facts", opened["url"])
        page.leave(url)


def test_a_red_merge_is_fixed_by_an_agent_whose_change_is_shown(browser: Browser, fleet: Fleet):
    page, top = Page(browser), fleet.repository("moved", FILES)
    job = ready_job(fleet, top)
    commit(fleet, top, names="vat\n")
    fleet.on(WRITER, UPDATER).play(f"WRITE uses vat\n{done()}")
    browser.emulate(1440, 900)
    page.log_in(fleet.home)
    page.go(f"jobs/{job}")
    page.click(".detail button.primary", "Accept")
    page.confirm()
    page.click(".detail button[aria-disabled=false]", "Have an agent fix it")
    page.find(".code.added", "vat")
    refused = new_page(fleet.home).request("POST", f"/api/jobs/{job}/accept", {})
    assert refused.refusal == (403, "updated"), "a caller that has not named the update"
    page.click(".detail button.primary", "Accept")
    page.confirm()
    page.find(".detail .badge", "accepted")
