"""Mail, roles and claims on the page."""

from __future__ import annotations

from contextlib import ExitStack

from tests.browser.bad_line import open_bad_line
from tests.browser.page import AXE, Page
from tests.fakes.browser import Browser, needs_browser
from tests.process.coordination import Fleet
from tests.process.nodes import Network, Node, repository, until

pytestmark = needs_browser


def test_mail_is_read_as_text_and_answered_and_roles_and_claims_are_changed(
    blank_page: Page, browser: Browser, machines: list[Node], network: Network
):
    page = blank_page
    with ExitStack() as stack:
        stack.enter_context(open_bad_line(page, machines[0]))
        fleet = Fleet(network, stack)
        fleet.nodes = machines
        session = fleet.session(machines[1], repository(machines[1], "mailed"), role="planner")
        session.call("mail.send", to="impl", text="<img src=x onerror=alert(1)> review this")
        session.call("claim.take", paths=["a.txt"], why="rewriting it")
        browser.keys("8")
        page.click("a.row", "<img src=x")
        page.find(".detail", "From planner on mini to impl")
        page.type(".detail textarea", "later")
        page.click(".detail button", "Send")
        until(
            "the reply has arrived",
            lambda: [one["text"] for one in session.call("mail.read", peek=True)["messages"]] == ["later"],
        )
        assert not AXE.exists() or page.violations() == []
        page.click(".heading a", "Claims")
        page.find("tbody tr", "rewriting it")
        page.find("td", "a.txt")
        page.click("td button", "Free")
        page.confirm()
        page.find(".empty", "No claims")
        assert len(session.call("mail.read", peek=True)["messages"]) == 1, "the repeats have sent no more"
        page.click(".heading a", "Roles")
        page.find("td", "planner@mailed")
        assert not AXE.exists() or page.violations() == []
        browser.emulate(390, 844, "light")
        assert browser.evaluate("document.documentElement.scrollWidth") <= 390
        browser.emulate(1440, 900)
        page.click("td a", session.id[:8])
        page.click(".about summary")
        page.click(".facts button", "planner")
        browser.call("/alert/text", text="docs")
        page.confirm()
        page.find(".facts button", "docs")
        assert session.call("role.show")["role"] == "docs"
