"""One short way through the dashboard."""

from __future__ import annotations

from tests.browser.fleet import Agent
from tests.browser.page import Page
from tests.fakes.browser import needs_browser
from tests.process.nodes import Node
from tests.process.prompts import reply, verb

pytestmark = needs_browser


def test_a_person_sees_every_view_answers_a_prompt_and_starts_a_task(page: Page, machines: list[Node]):
    laptop, mini = machines
    assert "code" not in page.browser.evaluate("location.href")
    page.find(".empty", "No sessions yet")
    agent = (
        Agent(mini, "/srv/shop", "<img src=x> \u202eRelease")
        .step("Testing.", "Bash", command="pytest -q")
        .step("Next.", "Bash", None, command="make release")
    )
    hook = agent.write("busy").prompt(command="make release")
    page.find("a.session", "Run make release?")
    page.click("a.session", "<img src=x>")
    page.find(".detail .turns", "pytest -q")

    page.click("nav a", "Inbox")
    page.find(".request", "make release")
    assert "on mini in /srv/shop" in page.text(".request")
    assert page.browser.evaluate("document.title") == "(1) Inbox · HiveMesh"
    page.click(".request button", "Allow")
    assert reply(hook) == {"behavior": "allow"}

    page.click("nav a", "Tasks")
    page.click("a", "New task")
    page.type("textarea", "echo $((6 * 7)) apples")
    page.click("option", "mini")
    page.click("button", "Start task")
    page.find(".output", "42 apples")
    page.find(".detail .badge", "done")
    assert [(task["name"], task["exit_code"]) for task in verb(laptop, "tasks")] == [("mini", 0)]

    page.click("nav a", "Machines")
    page.find(".map .name", "mini")
    page.find(".map .trip", "ms")
    page.click("nav a", "Spend")
    page.find(".plot .today title, .share", "shop")
    verb(mini, "hive.teach", text="Run pytest with -q.")
    page.click("nav a", "Lessons")
    page.click("a.lesson", "pytest")
    page.find(".detail .command", "pytest")
