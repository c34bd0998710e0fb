"""Jobs on the page: the gate, the steps and the actions."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.browser.bad_line import HAS_RESULT, open_bad_line
from tests.browser.page import AXE, Page
from tests.browser.script import posted, real_reply, scripted
from tests.process.job_scenes import PLAN, STUCK, open_served_fleet
from tests.process.jobs import PLANNER, WRITER, Fleet, letter
from tests.process.nodes import Network, Node, until
from tests.support.fakes.browser import needs_browser
from tests.support.fakes.command_user import asking

pytestmark = needs_browser
PICKED = "document.querySelector('.options [aria-pressed=true]')?.textContent"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_served_fleet(tmp_path_factory.mktemp("jobs")) as opened:
        yield opened


@pytest.fixture(scope="module")
def network(fleet: Fleet) -> Network:
    return fleet.network


@pytest.fixture(scope="module")
def machines(fleet: Fleet) -> list[Node]:
    return fleet.nodes


@pytest.fixture(scope="module")
def job(fleet: Fleet) -> str:
    """A job of two commands, of which the second has failed its check."""
    return str(fleet.run(STUCK)["job"])


def test_a_failed_step_and_its_job_are_accepted_once_on_a_bad_line(blank_page: Page, fleet: Fleet, job: str):
    page, browser = blank_page, blank_page.browser
    with open_bad_line(page, fleet.home) as line:
        browser.keys("7")
        page.click("a.row", "needs you")
        page.click("a.step", "needs you")
        page.find(".verdicts pre", "<b>no luck</b>")
        assert not AXE.exists() or page.violations() == []
        browser.emulate(390, 844, "light")
        assert browser.evaluate("document.documentElement.scrollWidth") <= 390
        browser.emulate(1440, 900)
        page.click(".inside button", "Accept as it is")
        page.confirm()
        page.click(".detail button.primary", "Accept")
        page.confirm()
        page.find(".detail .badge", "accepted")
        until("the page has the reply", lambda: browser.evaluate(HAS_RESULT, f"job {job} "))
        page.go(f"jobs/{job}/diff")
        page.find(".code.added", "built")
        assert (fleet.shop / "out.txt").read_text() == "built\nmore\n"
        assert {"accept", "override"} <= {path.rpartition("/")[2] for path in line.lost}


@pytest.mark.usefixtures("job")
def test_the_tasks_of_a_job_are_listed_only_on_request(page: Page):
    page.go("tasks")
    page.find(".empty", "No tasks")
    page.type(".search", "shop")
    page.find("a.row.task")


def test_the_findings_of_a_review_and_the_address_of_a_pull_request_are_written_out(page: Page, job: str):
    real = real_reply(page, f"/api/jobs/{job}")
    step = {**real["steps"][0], "findings": [{"weight": "blocks", "file": "a.py", "line": 5, "text": "It refuses."}]}
    address = "https://forge.example.test/ana/shop/pull/1"
    replies = {
        f"GET /api/jobs/{job}": {**real, "deliver": "pr", "steps": [step]},
        f"GET /api/jobs/{job}/prs": {"prs": [{"url": address, "state": "open"}]},
    }
    with scripted(page, replies):
        page.go(f"jobs/{job}/step/{step['step']}")
        page.find(".detail .facts code", address)
        page.find(".verdicts", "blocks a.py:5It refuses.")
        assert not page.has(".detail a", address)


def test_accept_names_the_update_that_is_shown_and_an_agent_fixes_a_red_merge_only_on_request(page: Page, job: str):
    route = f"/api/jobs/{job}"
    ready = {
        "state": "ready",
        "stuck": False,
        "inbox": [],
        "line": "c0ffee",
        "update": {"step": "update", "files": ["out.txt"]},
        "actions": [{"do": "accept", "label": "Accept"}],
    }
    question = asking("check_failed", third_choice="fix").question
    replies = {
        f"GET {route}": real_reply(page, route) | ready,
        f"GET {route}/diff?step=update": real_reply(page, f"{route}/diff"),
        f"POST {route}/accept": {"error": {"kind": "refused", "message": "The check fails.", "question": question}},
    }
    with scripted(page, replies):
        page.go(f"jobs/{job}")
        page.find(".code.added", "built")
        page.click(".detail button.primary", "Accept")
        page.confirm()
        page.click(".detail button[aria-disabled=false]", "Fix")
        until("both are sent", lambda: len(posted(page)) == 2)
    answers = {"d1": {"choice": "fix", "paths": []}}
    assert [body for _, body in posted(page)] == [{"updated": "c0ffee"}, {"updated": "c0ffee", "answers": answers}]


def test_words_for_the_lead_outlast_a_reload_until_they_are_sent(page: Page, job: str):
    route, typed = f"/api/jobs/{job}", "document.querySelector('.detail textarea').value"
    running = real_reply(page, route) | {"actions": [{"do": "say", "label": "Tell the lead", "needs": "text"}]}
    replies = {f"GET {route}": running, f"POST {route}/say": running}
    with scripted(page, replies):
        page.go(f"jobs/{job}")
        page.type(".detail textarea", "fewer steps")
        page.find(".detail button:enabled", "Tell the lead")
    page.browser.call("/refresh")
    page.find(".detail .facts")
    with scripted(page, replies):
        page.click(".detail button", "Tell the lead")
        until("the box is empty", lambda: page.browser.evaluate(typed) == "")
    assert [body for _, body in posted(page)] == [{"text": "fewer steps"}]


def test_a_plan_is_read_and_approved_and_its_job_is_cancelled(page: Page, fleet: Fleet):
    top = fleet.repository("login")
    fleet.on(PLANNER).play(letter("plan.toml", PLAN))
    fleet.on(WRITER, "sliding minute").play("HOLD login")
    job = fleet.home.ask("job", "start", "Rate limit the login", "--detach", cwd=top, code=None)["job"]
    page.go("inbox")
    page.click(".request a", "Enter its check")
    page.find(".detail .request", "needs a check")
    page.type("[name=check]", "test -d .")
    page.click("button", "Use this check")
    page.lacks("[name=check]")
    until("the gate is open", lambda: fleet.call("inbox") and fleet.show(job)["gate"])
    page.go(f"jobs/{job}/plan")
    page.find(".detail .request", "per account, not per address")
    page.find(".parts", "captcha")
    for picked in ("reject", None):
        page.click(".options button", "reject")
        until(f"{picked} is chosen", lambda: page.browser.evaluate(PICKED) == picked)
    page.click(".detail .request button.primary", "Approve")
    page.find(".detail .badge", "running")
    page.click(".detail button.danger", "Cancel")
    page.confirm()
    page.find(".detail .badge", "cancelled")
    fleet.release("login")
