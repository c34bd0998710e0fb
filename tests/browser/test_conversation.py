"""Conversations, terminals and results on the page, with long, foreign and hostile text."""

from __future__ import annotations

from node.base.agents.say_label import DENIED
from tests.browser.fleet import Agent, run_task, shop, wait_task
from tests.browser.page import AXE, Page
from tests.process.nodes import Node, until
from tests.process.prompts import verb
from tests.process.settle import settle
from tests.process.terminals import needs_tmux, power_off
from tests.support.fakes.browser import CONTROL, ENTER, ESCAPE, needs_browser
from tests.support.fakes.http_client import Client
from tests.support.fakes.replies import COMMANDS_AND_FORMULAS, PIPES, TABLE_WITH_PIPES

pytestmark = needs_browser
UP = "\ue013"
# Clicks the row of a terminal, and types as soon as its field is there; returns the hint of that moment.
TYPE_AT_ONCE = """new Promise((resolve) => {
  new MutationObserver((_, observer) => {
    const field = document.querySelector(".cursor");
    if (!field) return;
    observer.disconnect();
    resolve(document.querySelector(".below").textContent);
    queueMicrotask(() => field.dispatchEvent(new KeyboardEvent("keydown", { key: "Enter" })));
  }).observe(document.body, { childList: true, subtree: true });
  arguments[0].click();
})"""
# The page closes the stream of a terminal that it has left when it next looks, and timers keep their order.
AFTER_NEXT_LOOK = "new Promise(done => setTimeout(done, 500))"
REPLY = """## Result
It is **done, with `code`** and *care*; snake_case_name and 2 * 3 * 4 stay. 合計は丸められます。

1. first
   - inner [docs](javascript:alert(1)) and [site](https://example.com/a)
2. <img src=x onerror=alert(2)> ![picture](https://example.com/p.png) \u202eevil

> שלום quoted

| file | lines |
|---|--:|
| `a.py` | 12 |

```python
**not bold**
```
"""
LINKS = "[...document.querySelectorAll('.turns a')].map(one => [one.textContent, one.getAttribute('href')])"
TEXTS = "[...document.querySelectorAll(arguments[0])].map(one => one.textContent)"
TOP = "document.querySelector('.log').getBoundingClientRect().top"
CODE = 'def total(cents):  # in "cents"\n    return round(cents * 1.19) or "' + "long " * 40 + '"'


def open_session(page: Page, agent: Agent) -> None:
    until("it is listed", lambda: any(row["session"] == agent.id for row in verb(agent.node, "fleet")))
    page.go(f"sessions/{agent.node.id}/{agent.id}")


def test_markdown_is_rendered_and_stays_text(page: Page, machines: list[Node]):
    prompt = '<user-story>kept</user-story> <pasted_content id="a1">my **own** words</pasted_content id="a1">'
    agent = Agent(machines[1], "/srv/shop", "Report", prompt=prompt)
    agent.step("*a " * 2000 + "[" * 2000, "Edit", "done", file_path="a.py", old_string="one", new_string="two")
    agent.step("Asking.", "mcp__plugin_hivemesh_hivemesh__submit_task_with_a_long_name", "sent", prompt="x")
    open_session(page, agent.step("> " * 3000 + "deep", "Bash", "3 passed", command="pytest").reply(REPLY).write())
    page.find(".markdown strong code", "code")
    page.find(".markdown .item .item", "site (https://example.com/a)")
    page.find(".markdown td code", "a.py")
    page.find(".markdown pre", "**not bold**")
    assert page.text(".turn.user .words") == "<user-story>kept</user-story> my **own** words"
    assert [page.count(f".turns {what}") for what in ("img", "em")] == [0, 1]
    assert page.browser.evaluate(LINKS) == [["https://example.com/a"] * 2, ["https://example.com/p.png"] * 2]
    assert all(text in page.text(".turns") for text in ("<img src=x", "snake_case_name and 2 * 3 * 4", "合計"))
    assert not page.has(".call .added")
    page.browser.evaluate("document.querySelector('.call').scrollIntoView()")
    page.click(".call summary", "a.py")
    page.find(".call .added", "+two")
    for width in (1440, 360):
        page.browser.emulate(width, 780)
        assert page.browser.evaluate("document.querySelector('.log').scrollWidth") <= width
    assert not AXE.exists() or page.violations() == []
    assert page.browser.evaluate("document.querySelector('.say').getBoundingClientRect().bottom") <= 780


def test_a_prompt_that_is_written_late_is_shown_before_the_reply(page: Page, machines: list[Node]):
    agent = Agent(machines[1], "/srv/shop", "Late").reply("Shall I go on?").write("busy")
    agent.event("UserPromptSubmit", prompt="Do the docs instead").communicate()
    # The page's clock stands still until the prompt is written, however slow this machine is.
    page.browser.evaluate("void (performance.now = ((now) => () => now)(performance.now()))")
    open_session(page, agent)
    page.find(".turn.assistant", "Shall I go on?")
    agent.transcript.prompt("Do the docs instead")
    agent.write()
    page.browser.evaluate("delete performance.now")
    page.find(".turn.user", "Do the docs instead")


def test_only_an_address_that_shows_its_foreign_host_is_a_link(page: Page, machines: list[Node]):
    links = ["https://example.com/pull/42", "http://example.com:8080/a_b_(c)?d=e#f", "https://example.com/in-code"]
    own = page.browser.evaluate("location.origin") + "/#code=x"
    others = f"https://example.com@evil.test/ https://ex\u0430mple.com {own}"
    text = f"See {links[0]}, ({links[1]}) and `{links[2]}`. Not ftp://example.com or {others}"
    open_session(page, Agent(machines[1], "/srv/shop", "Links").reply(text).write())
    page.find(".markdown a")
    assert page.browser.evaluate(LINKS) == [[link, link] for link in links]
    assert page.count(".markdown a[target=_blank][rel='noopener noreferrer']") == len(links)


def test_a_conversation_is_good_to_read_on_a_wide_screen_and_a_phone(page: Page, machines: list[Node]):
    browser, text = page.browser, f"It rounds *after* the tax, and _only once_.\n\n```python\n{CODE}\n```"
    text = f"# Summary\n\n{text}\n\nSee ***both***: [cart.py](src/cart.py:12) and [the notes](</srv/my notes.txt>)."
    agent = Agent(machines[1], "/srv/shop", "Fix the rounding of the tax in all the prices of the shop").reply(text)
    open_session(page, agent.write("busy"))
    page.find(".code-block")
    assert browser.evaluate(TEXTS, ".markdown em") == ["after", "only once", "both"]
    assert browser.evaluate(TEXTS, ".markdown :is(.strong, strong)") == ["Summary", "both"]
    assert browser.evaluate(TEXTS, "[data-file]") == ["src/cart.py:12", "the notes (/srv/my notes.txt)"]
    assert browser.evaluate(TEXTS, ".code-block .violet") == ["def", "return", "or"]
    assert browser.evaluate(TEXTS, ".code-block :is(.grey, .amber)") == ['# in "cents"', "1.19"]
    browser.devtools("Browser.grantPermissions", permissions=["clipboardReadWrite", "clipboardSanitizedWrite"])
    page.click(".code-block button", "Copy")
    page.find(".code-block button", "Copied")
    assert browser.evaluate("navigator.clipboard.readText()") == CODE
    assert browser.evaluate("document.querySelector('.master').offsetWidth") <= 1440 / 4

    browser.emulate(390, 844)
    page.click(".detail button", "Stop")
    page.find(".detail button", "Resume")
    assert browser.evaluate("(pre => pre.scrollWidth > 2 * pre.clientWidth)(document.querySelector('.code-block pre'))")
    page.click("[aria-label=Dismiss]")
    page.lacks(".banner")
    assert browser.evaluate(TOP) <= 0.15 * 844
    page.click(".detail button", "Resume")
    page.find(".detail button", "Stop")


def test_commands_and_formulas_keep_every_character(page: Page, machines: list[Node]):
    text = "\n\n".join([*COMMANDS_AND_FORMULAS, TABLE_WITH_PIPES])
    open_session(page, Agent(machines[1], "/srv/shop", "Formulas").reply(text).write())
    page.find(".markdown table")
    page.find("a.session", COMMANDS_AND_FORMULAS[0])
    shown = " ".join(page.text(".markdown").split())
    assert [one for one in (*COMMANDS_AND_FORMULAS, *PIPES) if " ".join(one.split()) not in shown] == []


def test_a_long_reply_and_a_long_line_can_be_read_to_their_ends(page: Page, machines: list[Node]):
    folder = shop(machines[1])
    (folder / "prices.py").write_text("cents " * 500 + "LAST\n")
    plan = "A step of the plan.\n" * 800
    agent = Agent(machines[1], folder, "Plan").reply(f"{plan}In between.\n{plan}So do not deploy.").write("idle")
    open_session(page, agent)
    page.find(".markdown", "So do not deploy.")
    assert not page.has(".markdown", "In between.")
    page.click(".turn button", "Show all")
    page.find(".markdown", "In between.")
    page.click(".detail a", "Diff")
    page.browser.evaluate("arguments[0].scrollIntoView({block: 'center'})", page.find(".review button", "Show all"))
    page.click(".review button", "Show all of this line")
    page.find(".code.added", "LAST")


def test_scrolling_up_brings_the_whole_conversation_once(page: Page, machines: list[Node]):
    agent = Agent(machines[1], "/srv/shop", "Long", age_s=4000)
    for number in range(200):
        agent.step(f"Step {number}.", "Bash", command=f"echo {number}")
    open_session(page, agent.reply("The end.").write("idle"))
    page.find(".turns", "The end.")
    assert page.count(".turn") == 100
    scroll = "void (document.querySelector('.log').scrollTop = -1e7)"
    until("the first prompt is there", lambda: page.browser.evaluate(scroll) or page.has(".turn.user", "Long"))
    agent.transcript.prompt("One more.")
    agent.reply("Gladly.").write("idle")
    page.find(".turns", "Gladly.")
    assert (page.count(".turn"), page.count(".call")) == (404, 200)


def test_each_call_reads_as_what_became_of_it(page: Page, machines: list[Node]):
    agent = Agent(machines[1], "/srv/shop", "Calls")
    for result in (f"{DENIED} Their reason: not yet", "Exit code 1", "Exit code 143"):
        agent.transcript.result(agent.transcript.call("Bash", {"command": "make"}), result, failed=True)
    open_session(page, agent.step("At last.", "Bash", command="make").reply("All over.").write())
    page.find(".turns", "All over.")
    assert page.browser.evaluate(TEXTS, ".call .badge") == ["denied", "failed", "stopped"]
    assert page.browser.evaluate(TEXTS, ".cause") == ["Denied in the inbox: not yet"]


def test_a_search_leads_to_the_words_of_an_old_session(page: Page, machines: list[Node]):
    question = "Why is the total one cent off?"
    Agent(machines[1], "/srv/shop", "Invoices", age_s=90_000, prompt=question).reply("It is rounded.").write()
    settle(machines)
    page.type(".search", "ONE CENT")
    page.click("a.hit", question)
    page.find(".detail h2", "Invoices")
    page.find(".turn.found", "one cent")
    page.browser.evaluate("document.querySelector('.search').focus()")
    page.browser.devtools("Input.insertText", text=" went missing")
    page.find("p", "Not all words matched")
    page.find("a.hit", question)
    assert not AXE.exists() or page.violations() == []


def test_a_result_that_needs_a_yes_is_applied_only_after_it_and_can_be_undone(page: Page, machines: list[Node]):
    laptop, mini = machines
    folder = shop(laptop)
    task = run_task(laptop, mini, "sh", "-c", "echo true > .envrc; sed -i 1s/19/20/ prices.py", cwd=folder)
    wait_task(laptop, task)
    (folder / "prices.py").write_text((folder / "prices.py").read_text() + "# mine\n")
    page.go("inbox")
    page.click("a.row", ".envrc")
    page.click("button", "Apply")
    for question in ("programs run later", "was changed since"):
        page.find(".asked", question)
        assert not (folder / ".envrc").exists()
        page.click(".asked button[aria-disabled=false]", "Yes")
    page.find(".detail", "Applied: 2 files")
    assert all(text in (folder / "prices.py").read_text() for text in ("=20", "# mine"))
    assert verb(laptop, "ready") == []
    page.click("button", "Undo")
    page.find(".detail", "Undone: 2 files")
    assert not (folder / ".envrc").exists()
    page.click("button", "Dismiss")
    until("it waits no longer", lambda: verb(laptop, "ready") == [])


@needs_tmux
def test_a_terminal_takes_keys_from_the_page_and_from_no_script(page: Page, machines: list[Node]):
    laptop = machines[0]
    try:
        page.go("sessions/new")
        page.click("button", "Shell")
        page.click("button", "Start session")
        page.find(".terminal:not(.apart) .cursor.shown")
        page.type_in_terminal(rf"printf '\033[31m<b>%s\033[0m\n' red; cat -v{ENTER}", "<b>red")
        page.find(".screen span[style*='255, 138']", "<b>red")
        page.type_in_terminal("grüße" + UP + ESCAPE, "grüße^[[A^[")
        assert not AXE.exists() or page.violations() == []
        page.browser.keys("]", holding=CONTROL)
        page.browser.keys("?")
        page.find("dialog .keys", "leave the terminal")

        terminal = page.browser.evaluate("document.querySelector('.screen').dataset.terminal")
        page.browser.keys(ESCAPE)
        page.go("sessions")
        page.lacks(".detail")
        page.browser.evaluate(AFTER_NEXT_LOOK)
        assert "Connecting" in page.browser.evaluate(TYPE_AT_ONCE, page.find("a.session", "shell"))
        page.find(".below", "Keys were not delivered: the terminal was still connecting.")

        script = Client(laptop.facts["api"], laptop.ask("dashboard", "token", "script", "--work")["token"])
        for method, path, body in (
            ("GET", f"/api/terminals/{terminal}/view?cols=80&rows=24", None),
            ("GET", f"/api/terminals/{terminal}/scrollback", None),
            ("POST", "/api/terminals", {}),
            ("POST", "/api/views/0/keys", {}),
        ):
            assert script.request(method, path, body).refusal == (403, "rights")
    finally:
        power_off(laptop)
