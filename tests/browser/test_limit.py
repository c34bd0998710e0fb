"""A session at its spending limit, on a screen of a phone's size."""

from __future__ import annotations

from pathlib import Path

from tests.browser.fleet import Agent, start_machines
from tests.browser.page import Page
from tests.fakes.browser import needs_browser, open_browser
from tests.process.nodes import Network

pytestmark = needs_browser


def test_at_a_limit_the_message_box_leads_to_the_inbox_and_there_is_no_resume(network: Network, tmp_path: Path):
    (laptop,) = start_machines(network, ("laptop",))
    Agent(laptop, "/srv/shop", "Write the changelog").reply("Half done.", tokens=900_000).write("idle")
    laptop.run("rule", "add", "limit usd=1 per=session then=pause")
    with open_browser(tmp_path, light=True) as browser:
        page = Page(browser)
        browser.emulate(390, 844)
        page.log_in(laptop)
        page.click("a.session", "Write the changelog")
        page.find(".say", "No tool call can run")
        assert not page.has("button", "Resume")
        page.click(".say a", "allow more")
        page.click(".request button", "Allow $1.00 more")
        page.go("sessions")
        page.click("a.session", "Write the changelog")
        page.find(".detail button", "Stop")
        assert not page.has(".say", "No tool call can run")
