"""Starting an agent, going on when its quota ends, and continuing it: on a phone behind a relay, and at the desk."""

from __future__ import annotations

import time
from pathlib import Path

from tests.browser.page import AXE, Page
from tests.fakes.browser import ENTER, needs_browser, open_browser
from tests.process.terminals import ask, test_start_agents
from tests.process.terminals.test_start_agents import HANDED_OVER, Scene, fleet, scene  # noqa: F401

pytestmark = [needs_browser, *test_start_agents.pytestmark]


def check_accessible(page: Page, name: str) -> None:
    assert not AXE.exists() or page.violations() == [], name


def test_a_phone_starts_hands_over_and_continues(scene: Scene, tmp_path: Path):  # noqa: F811
    laptop, models = scene.laptop, scene.agents["mini"].models
    scene.project(scene.mini, "ledger")
    scene.project(laptop, "shop")
    ask(laptop, "phone.revoke", device="far")
    with open_browser(tmp_path, "--ignore-certificate-errors", light=True) as browser:
        page = Page(browser)
        browser.emulate(390, 844)
        page.open(ask(laptop, "phone", name="plain")["url"])
        page.click("a", "New session")
        page.click(".empty summary", "Details")
        page.find(".empty details p", "--start yes")
        page.open("about:blank")
        page.open(ask(laptop, "phone", name="far", say=True, start=True)["url"])
        page.click("a", "New session")
        page.click("option", "mini")
        page.find("option", "ledger")
        page.click(".new button", "Codex")
        assert [page.has("option", "shop"), page.has("button", "Shell"), page.has("[name=branch]")] == [None] * 3
        page.type("textarea", f"Write both halves.{ENTER}DO echo half > half.txt{ENTER}SAY first half")
        check_accessible(page, "phone-new")
        page.click("button", "Start session")
        page.find(".turn.assistant", "first half")
        assert not page.has("p.hint", "hivemesh apply")

        models.quota = {"5h": (100, int(time.time()) + 3_600)}
        page.type(".say textarea", "Now the second half.")
        page.click(".say button", "Send")
        page.click(".request .options button", "claude on mini")
        models.quota = {}
        models.scripts[HANDED_OVER] = "DO cp half.txt whole.txt\nSAY both halves"
        check_accessible(page, "phone-item")
        if page.has(".request button", "Read on"):  # Whether the card fits depends on the fonts.
            page.click(".request button", "Read on")
        page.click(".request button", "Answer")
        page.find(".turn.assistant", "both halves")
        check_accessible(page, "phone-done")
        page.click(".detail a", "Diff")
        page.find(".file", "whole.txt")
        page.find("p.hint", "These changes are in a copy. Apply them on mini.")
        page.click(".explained-text summary", "Details")
        page.find(".explained-text details p", "On mini: hivemesh apply")
        page.go("inbox")
        page.find("a.row.task", "Write both halves.")
        page.click("a.row", "to apply")
        page.find(".file", "whole.txt")
        page.click("button", "Create branch")
        page.find("[role=status]", "It is on the branch hivemesh/")
        check_accessible(page, "phone-branch")

        ask(scene.mini, "terminal.close_all")
        page.find(".detail .state", "ended")  # The buttons above the tabs go then, and a click would miss.
        page.click(".detail a", "Conversation")
        page.find(".say button", "Continue")
        page.type(".say textarea", "SAY continued")
        check_accessible(page, "phone-continue")
        page.click(".say button", "Continue")
        page.find(".turn.assistant", "continued")

        browser.emulate(1440, 900)
        page.log_in(laptop)
        own = scene.agents["laptop"]
        own._trust_folder("codex", laptop.user / "shop")
        own.models.quota = {"5h": (42, int(time.time()) + 3_600), "7d": (91, int(time.time()) + 200_000)}
        page.go("sessions/new")
        page.find("option", "shop")
        page.click(".new button", "Codex")
        page.type("[name=branch]", "fix")
        page.type("textarea", "SAY at the desk")
        check_accessible(page, "desk-new")
        page.click("button", "Start session")
        page.find(".screen", "at the desk")
        page.go("spend")
        page.find(".share", "91%")
        check_accessible(page, "desk-spend")
        browser.emulate(390, 844)
        check_accessible(page, "phone-spend")
