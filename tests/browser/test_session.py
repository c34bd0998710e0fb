"""An open session at the size of a phone: its request, its calls, its commits and its pictures."""

from __future__ import annotations

from hive.shell import pattern
from tests.browser.fleet import Agent, shop
from tests.browser.page import AXE, Page
from tests.browser.test_conversation import TEXTS, open_session
from tests.fakes.browser import needs_browser
from tests.process.nodes import ROOT, Node, git
from tests.process.prompts import reply

pytestmark = needs_browser
IN_SIGHT = """[...arguments].map(element => {
  const { x, y, width, height } = element.getBoundingClientRect();
  return element.contains(document.elementFromPoint(x + width / 2, y + height / 2)) ? y : null;
})"""
FILE = "packages/storefront/src/components/checkout/summary/Basket.tsx"


def test_a_long_request_is_docked_and_can_be_allowed_only_at_its_end(page: Page, machines: list[Node]):
    page.browser.emulate(390, 664)
    command = "\n".join(f"echo {number}" for number in range(60))
    agent = Agent(machines[1], "/home/ana/src/shop", "Long request")
    for _ in range(20):
        agent.step("Reading.", "Read", file_path=f"/home/ana/src/shop/{FILE}")
    open_session(page, agent.step("Now this.", "Bash", None, command=command).write("busy"))
    hook = agent.prompt(command=command)
    downwards = page.find(".call .badge", "waiting"), page.find(".docked button", "Deny"), page.find(".say textarea")
    page.click(".docked button", "Read on")
    tops = page.browser.evaluate(IN_SIGHT, *downwards)
    assert None not in tops
    assert tops == sorted(tops)
    assert set(page.browser.evaluate(TEXTS, ".call .path")) == {FILE}
    assert not page.has(".docked button", "Allow")
    assert not AXE.exists() or page.violations() == []
    page.browser.evaluate("document.querySelector('.docked .asked').scrollBy(0, 1e4)")
    page.click(".docked button", "Allow")
    assert reply(hook)["behavior"] == "allow"


def test_a_tool_has_the_name_that_rules_use(page: Page):
    names = "import('/page/calls.js').then(({ toolName }) => arguments[0].map(toolName))"
    assert page.browser.evaluate(names, list(pattern._TOOLS)) == list(pattern._TOOLS.values())


def test_a_link_is_drawn_without_the_newer_functions_of_url(page: Page, machines: list[Node]):
    page.browser.evaluate("delete URL.canParse")
    open_session(page, Agent(machines[1], "/srv/shop", "Old").reply("https://a.test:99999 https://b.test").write())
    page.find(".markdown a")
    assert page.browser.evaluate(TEXTS, ".markdown a") == ["https://b.test"]
    assert not page.has(".too-old")


def test_the_diff_has_the_commits_and_then_the_rest(page: Page, machines: list[Node]):
    laptop, mini = machines
    page.browser.emulate(390, 844)
    prices = shop(mini) / "prices.py"
    agent = Agent(mini, prices.parent, "Raise the tax").write("busy")
    prices.write_text(prices.read_text().replace("19", "20"))
    git(mini, prices.parent, "commit", "-qam", "Charge more")
    prices.write_text(prices.read_text().replace("in lines", "in rows"))
    open_session(page, agent)
    page.go(f"sessions/{mini.id}/{agent.id}/diff")
    page.find(".commit", "Charge more")
    assert page.browser.evaluate(TEXTS, ".commit, mark")[-5:] == ["19", "20", "Not committed", "lines", "rows"]
    assert page.browser.evaluate("[...document.querySelectorAll('mark')].at(-1).getBoundingClientRect().right") < 390
    printed = laptop.run("diff", agent.id)
    assert printed.out.strip() == git(mini, prices.parent, "diff", "HEAD").strip()
    assert "Charge more" in printed.err


def test_a_sent_picture_is_shown_until_the_logout(page: Page, machines: list[Node]):
    agent = Agent(machines[1], "/srv/shop", "Picture").write("busy")
    agent.event("UserPromptSubmit", prompt="Picture").wait()
    open_session(page, agent)
    page.find(".say button", "Attach")
    page.choose_file(".say input", ROOT / "node/web/page/icon-192.png")
    page.find(".attached", "is attached")
    [stored] = machines[1].home.glob("put/*/*")
    agent.transcript.prompt(f"like this\nAttached file: `{stored}`")
    agent.reply("I see.").write("idle")
    page.browser.devtools("Page.reload")
    picture = page.find(".turn img")
    assert page.browser.evaluate("arguments[0].decode().then(() => arguments[0].naturalWidth)", picture) == 192
    assert str(stored) not in page.text()
    page.click("[aria-label='Log out']")
    page.confirm()
    page.find(".gate")
    assert "data:image" not in page.browser.evaluate("JSON.stringify([localStorage, sessionStorage])")


def test_a_machine_that_is_away_is_one_notice(page: Page, machines: list[Node]):
    mini = machines[1]
    agent = Agent(mini, "/srv/shop", "Asleep").step("Building.", "Bash", None, command="make").write("busy")
    agent.prompt(command="make")
    open_session(page, agent)
    page.find(".docked")
    mini.kill()
    try:
        page.find(".banner", "mini is asleep")
        assert page.count(".detail :is(.banner, .problem, .hint, .request)") == 1
    finally:
        mini.up()
