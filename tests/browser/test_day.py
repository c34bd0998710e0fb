"""A whole day on the page, without a shell: two machines and the real Claude Code, whose model is a stand-in."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.browser.fleet import Agent
from tests.browser.page import AXE, Page
from tests.fakes.agents import needs
from tests.fakes.browser import CONTROL, ENTER, Browser, needs_browser
from tests.process.job_scenes import PLAN
from tests.process.jobs import PLANNER, WRITER, Fleet, done, letter, open_job_fleet
from tests.process.nodes import until
from tests.process.prompts import name_answerers
from tests.process.terminals import needs_tmux, power_off

pytestmark = [needs_browser, needs_tmux, needs("claude")]
BACKSPACE = "\ue003"
PICKED = "document.querySelector('.options [aria-pressed=true]')?.textContent"
SETTINGS = """hive.distil = false
terminals.allow = "mine"
rules = ['ask command="touch asked"']"""


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    folder = tmp_path_factory.mktemp("day")
    with open_job_fleet(folder, 2, agents=["claude"], real=True, settings=SETTINGS, api=True) as opened:
        laptop, mini = opened.nodes
        name_answerers(mini, laptop)
        laptop.ask("job", "profile", "edit", "check", "true", "--anyway", cwd=opened.shop)
        Agent(laptop, opened.shop, "Morning").reply("Hello.").write()
        old = Agent(mini, "/srv/shop", "Invoices", age_s=90_000, prompt="Why is the total one cent off?")
        old.reply("Each line is **rounded** by itself.").write()
        try:
            yield opened
        finally:
            opened.network.close()
            power_off(mini)


def choose(page: Page, *options: str) -> None:
    for option in options:
        page.click("option", option)


def waits(page: Page, count: int) -> None:
    """Wait until every place shows the same count."""
    page.go("sessions")
    page.find(".tally span", f"{count}waiting")
    assert page.browser.evaluate("document.title").startswith(f"({count})" if count else "Sessions")
    assert page.browser.evaluate("document.querySelector('nav .count')?.textContent ?? '0'") == str(count)


def test_a_day(browser: Browser, fleet: Fleet):
    page = Page(browser)
    browser.emulate(1440, 900)
    url = page.log_in(fleet.home)
    for part in (work_with_an_agent, delegate_and_apply, give_a_goal, find_yesterday):
        part(page, fleet)
    page.leave(url)
    assert [line for line in browser.console() if "Failed to load resource" not in line] == []


def work_with_an_agent(page: Page, fleet: Fleet) -> None:
    page.click("a", "New session")
    page.type("textarea", f"Work.{ENTER}DO touch asked{ENTER}SAY It is **made**.")
    choose(page, "mini", "shop")
    page.type("[name=name]", "checkout")
    page.click("button", "Start session")
    page.click(".new button", "No")
    page.find(".screen", "touch asked")
    waits(page, 1)
    page.go("inbox")
    assert not page.has(".request .primary", "Deny")
    page.click(".request button.primary", "Allow")
    page.go("sessions")
    page.find("a.session .title", "checkout: Work.")
    page.click("a.session", "mini")
    page.find(".markdown strong", "made")
    page.type(".say textarea", "SAY heard on the page")
    page.click(".say button", "Send")
    page.find(".turn.assistant", "heard on the page")

    page.click(".detail a", "Terminal")
    page.find(".screen", "heard on the page")
    page.type_in_terminal("SAY typed grüße", "SAY typed grüße")
    page.browser.keys(ENTER)
    page.find(".screen", "● typed grüße")
    assert not AXE.exists() or page.violations() == []
    page.browser.keys("]", holding=CONTROL)
    page.browser.keys("d")
    page.find(".file", "asked")
    page.click("button", "Apply")
    page.find(".detail", "Applied: 1 file")
    page.click("button", "Undo")
    page.find(".detail", "Undone: 1 file")
    page.click(".detail button", "Dismiss")  # Else the copy waits to be applied again.
    page.go("sessions")
    page.type(".search", "heard on the page")
    page.find("a.hit", "heard on the page")
    page.browser.keys("a", holding=CONTROL)
    page.browser.keys(BACKSPACE)


def delegate_and_apply(page: Page, fleet: Fleet) -> None:
    page.go("tasks/new")
    page.click("button", "Claude Code")
    page.type("textarea", f"Greet.{ENTER}WRITE hello.txt hello")
    choose(page, "mini", "shop")
    page.click("button", "Start task")
    page.find(".asked", "without prompts")
    page.click(".asked button", "No")
    page.find(".detail .badge", "done")
    page.find(".detail .turn code", "hello.txt")
    waits(page, 1)
    assert not AXE.exists() or page.violations() == []
    page.click("a.row", "to apply")
    page.find(".code.added", "hello")
    page.click("button", "Apply")
    page.find(".detail", "Applied: 1 file")
    assert (fleet.shop / "hello.txt").read_text() == "hello\n"
    page.click("button", "Undo")
    page.find(".detail", "Undone: 1 file")
    assert not (fleet.shop / "hello.txt").exists()
    page.click("button", "Dismiss")
    waits(page, 0)


def give_a_goal(page: Page, fleet: Fleet) -> None:
    fleet.on(PLANNER).play(letter("plan.toml", PLAN))
    fleet.on(WRITER, "sliding minute").play(f"WRITE limit.txt six\n{done()}")
    fleet.on(WRITER, "next try is possible").play(f"WRITE form.txt wait\n{done()}")
    page.go("jobs/new")
    page.type("textarea", "Rate limit the login")
    choose(page, "shop")
    page.click("button", "Start job")
    page.find(".detail .request", "Count the tries")
    waits(page, 1)
    page.click("a.row", "in the inbox")
    page.type(".options input", "less")
    for option, picked in (("reject", "reject"), ("changes", "changes"), ("changes", None)):
        page.click(".options button", option)
        until(f"{picked} is chosen", lambda: page.browser.evaluate(PICKED) == picked)
    page.type(".options input", BACKSPACE * len("less"))
    page.click(".request button.primary", "Approve")
    until("the job is ready", lambda: fleet.call("ready"), 180)
    page.go("tasks")
    page.click("button", "Older")
    page.find("a.task", "Rate limit the login: limit")
    waits(page, 1)
    page.click("a.row", "to accept")
    page.find(".code.added", "six")
    page.click(".detail button.primary", "Accept")
    page.confirm()
    page.find(".detail .badge", "accepted")
    assert (fleet.shop / "limit.txt").read_text() == "six\n"
    waits(page, 0)


def find_yesterday(page: Page, fleet: Fleet) -> None:
    page.type(".search", "ONE CENT")
    page.click("a.hit", "Why is the total one cent off?")
    page.find(".detail h2", "Invoices")
    page.find(".turn.found", "one cent")
    page.find(".markdown strong", "rounded")
    page.type(".search", " went missing")
    page.find("p", "Not all words matched")
    page.find("a.hit", "Why is the total one cent off?")
    assert not AXE.exists() or page.violations() == []
