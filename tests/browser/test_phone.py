"""A paired phone, at its size and over TLS."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.browser.fleet import Agent, start_machines
from tests.browser.page import Page
from tests.fakes.browser import needs_browser, open_browser
from tests.fakes.phones import Authority, Visitor
from tests.fakes.ports import free_port
from tests.process.nodes import Network, until
from tests.process.prompts import reply, verb

pytestmark = [
    needs_browser,
    pytest.mark.skipif(not shutil.which("certutil"), reason="needs certutil (Debian: libnss3-tools)"),
]


def start_as_installed_page(page: Page) -> None:
    """Start anew as an iPhone starts an installed page: with the browser's cookies, and none of its other storage."""
    browser = page.browser
    cookie = until("the page leaves a code", lambda: browser.evaluate("document.cookie"))
    token, origin = browser.evaluate("[localStorage['hivemesh.token'], location.origin + '/']")
    assert token not in cookie
    page.leave(origin)
    browser.evaluate("(localStorage.clear(), sessionStorage.clear())")
    page.open(origin)
    page.find(".live .heading")
    assert browser.evaluate("localStorage['hivemesh.token']") == token
    assert cookie not in browser.evaluate("document.cookie")


def test_a_phone_answers_and_writes_while_it_has_the_right(network: Network, tmp_path: Path):
    laptop, authority = network.node("laptop"), Authority(tmp_path)
    authority.issue("127.0.0.1")
    laptop.settings += (
        f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
        f'key = "{authority.key_file}"\n'
    )
    _, mini = start_machines(network, (laptop, "mini"))
    (trusted := tmp_path / ".pki" / "nssdb").mkdir(parents=True)
    for words in (["-N", "--empty-password"], ["-A", "-t", "C,,", "-n", "test", "-i", str(authority.file)]):
        subprocess.run(["certutil", "-d", f"sql:{trusted}", *words], check=True)
    agent = Agent(mini, "/srv/shop", "Write the changelog").write("busy")
    agent.event("UserPromptSubmit", prompt="Write the changelog").wait()
    question = {"question": "Which colour?", "options": [{"label": "Red"}, {"label": "Blue"}]}

    with open_browser(tmp_path) as browser:
        page = Page(browser)
        browser.emulate(390, 844)
        page.open(laptop.ask("dashboard", "phone", "--name", "pixel", "--say")["url"])
        start_as_installed_page(page)
        assert [one["name"] for one in verb(laptop, "phone.list")] == ["pixel"]
        page.click("a.session", "Write the changelog")
        page.type(".say textarea", "and the README")
        page.click(".say button", "Send")
        page.find(".say", "Queued")
        assert [message["text"] for message in laptop.ask("say", "list", agent.id)] == ["and the README"]

        page.click(".pending button", "Withdraw")
        page.lacks(".pending")

        verb(laptop, "phone.set", device="pixel", say=False)
        page.lacks(".say")
        hook = agent.prompt("AskUserQuestion", questions=[question])
        page.go("inbox")
        page.find(".request .hint", "This phone may not write to agents. Answer this on mini.")
        assert not page.has("nav .count")
        page.click(".request summary", "Details")
        page.find(".request details p", "--say yes")
        assert not page.has(".options")

        laptop.run(*page.text(".request details p").partition(": hivemesh ")[2].split())
        page.click(".live .options button", "Blue")
        assert reply(hook)["updatedInput"]["answers"] == {"Which colour?": "Blue"}

        hook = agent.prompt(command="make release")
        page.lacks(".request.over")
        page.click(".request button", "Say why not")
        page.type(".request:not(.over) .reason", "not on Friday")
        assert not page.has("button", "always")
        page.click(".request:not(.over) button", "Deny")
        assert "not on Friday" in reply(hook)["message"]

        page.go("sessions")
        page.click("a.session", "Write the changelog")
        page.click(".detail button", "Stop")
        warning = browser.call("/alert/text", "GET")
        assert "cannot resume" in warning
        page.confirm()
        page.find(".controls .hint", "Resume on your computer")
        page.click(".controls summary", "Details")
        laptop.run(*page.text(".controls details p").partition(": hivemesh ")[2].split())
        browser.call("/refresh")
        page.click(".detail button", "Resume")
        page.find(".detail button", "Stop")
        page.find("[role=status]", "is resumed")  # If this came later, it would move what is clicked next.

        browser.devtools("Browser.grantPermissions", permissions=["notifications"])
        # A push service that never answers, and a deadline that comes sooner.
        browser.evaluate("void (PushManager.prototype.subscribe = () => new Promise(() => {}))")
        browser.evaluate("(real => { setTimeout = (f, ms, x) => real(f, x instanceof Error ? 0 : ms, x) })(setTimeout)")
        page.go("inbox")
        page.click("a", "Notifications")
        page.click("button", "When an agent needs me")
        page.find(".pane", "push service does not answer")

        page.log_in(laptop)
        page.go("machines")
        page.click("button", "Pair a phone")
        page.click(".consent", "full control")
        page.click(".consent", "cancel tasks")
        page.click(".phones button", "Show the code")
        page.find(".qr img")
        Visitor(browser.evaluate("document.querySelector('.qr').href"), authority).login()
        page.find(".phones", "Paired phone")
        page.click(".phones button", "Revoke")
        page.confirm()
        page.lacks(".phones", "pixel")
        assert [(one["name"], one["say"], one["manage"]) for one in verb(laptop, "phone.list")] == [
            ("phone", False, True)
        ]
