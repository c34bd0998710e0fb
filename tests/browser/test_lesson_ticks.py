"""A project's proposed lessons on the page."""

from __future__ import annotations

from tests.browser.page import Page
from tests.fakes.browser import needs_browser
from tests.process.lessons import in_prompt, propose_rules
from tests.process.nodes import Node, repository, until
from tests.process.prompts import proposals

pytestmark = needs_browser
RULES = ("Never commit without signing.", "Never use <b>tabs</b> here.", "Always lint before a push.")


def test_only_ticked_lessons_are_accepted_and_one_in_other_words(page: Page, machines: list[Node]):
    laptop = machines[0]
    item = propose_rules(laptop, repository(laptop, "ticks"), *RULES)
    first, second, third = (choice["label"] for choice in item["asked"][0]["choices"])
    page.go("inbox")
    page.find(".ticks label", RULES[1])
    assert page.count(".ticks :checked") == 0
    page.click(".request button", "Select all")
    page.find(".request .primary", "Accept 3")
    page.click(".ticks label", second)
    page.click(".ticks li:nth-child(3) button", "Reword")
    page.find(".ticks textarea:focus")
    page.type(".ticks textarea", " Really.")
    page.click(".request .primary", "Accept 2")
    page.find(".outcome", "accepted 2 of 3")
    assert in_prompt(laptop, "ticks", first[:12], second[:12], "Really.") == [first[:12], "Really."]
    assert third[:12] in in_prompt(laptop, "ticks", third[:12])


def test_ticked_lessons_are_rejected_and_the_others_stay(page: Page, machines: list[Node]):
    mini = machines[1]  # A machine proposes only a few lessons a week.
    rules = ("Never push on a Friday.", "Never edit the lock file by hand.", "Always run the migrations first.")
    item = propose_rules(mini, repository(mini, "rejects"), *rules)
    first, second, third = (choice["label"] for choice in item["asked"][0]["choices"])
    page.go("inbox")
    page.click(".ticks label", second)
    page.click(".request button", "Reject 1")
    page.confirm()
    page.find(".outcome", "Rejected")
    [rest] = until("the others are proposed", lambda: proposals(mini, "rejects"))
    assert [choice["label"] for choice in rest["asked"][0]["choices"]] == [first, third]
