"""A paired phone, at its size and over TLS, and notifications. These need the whole browser."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator

import pytest

from tests.browser.fleet import Agent, start_machines
from tests.browser.page import Page, alters_page
from tests.process.nodes import Network, Node, until
from tests.process.prompts import Session, reply, verb
from tests.support.fakes.browser import Browser, needs_browser, open_browser
from tests.support.fakes.phones import Authority, Visitor
from tests.support.fakes.ports import free_port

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


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    made = Authority(tmp_path_factory.mktemp("authority"))
    made.issue("127.0.0.1")
    return made


@pytest.fixture(scope="module")
def machines(network: Network, authority: Authority) -> list[Node]:
    laptop = network.node("laptop")
    laptop.settings += (
        f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
        f'key = "{authority.key_file}"\n'
    )
    return start_machines(network, (laptop, "mini"))


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory, authority: Authority) -> Iterator[Browser]:
    home = tmp_path_factory.mktemp("browser")
    (trusted := home / ".pki" / "nssdb").mkdir(parents=True)
    for words in (["-N", "--empty-password"], ["-A", "-t", "C,,", "-n", "test", "-i", str(authority.file)]):
        subprocess.run(["certutil", "-d", f"sql:{trusted}", *words], check=True)
    with open_browser(home) as opened:
        yield opened


@alters_page
def test_a_tab_in_the_background_notifies_once_and_opens_the_request(page: Page, machines: list[Node]):
    browser = page.browser
    browser.devtools("Browser.grantPermissions", permissions=["notifications"])
    page.go("inbox/notifications")
    page.click("button", "When an agent needs me")
    page.find("[aria-pressed=true]", "When an agent needs me")
    browser.evaluate(
        "void (document.hasFocus = () => false, window.shown = [], window.Notification = "
        "class extends Notification { constructor(...given) { super(...given); shown.push(this); } })"
    )
    Session(machines[1], machines[1].user).prompt(command="make news")
    until("it notifies", lambda: browser.evaluate("shown.length"))
    browser.evaluate("shown[0].dispatchEvent(new Event('click'))")
    page.find(".request", "make news")
    assert browser.evaluate("shown.map(one => one.title)") == ["Waiting for you on mini"]
    assert browser.evaluate("navigator.serviceWorker.getRegistrations()") == []


def test_a_phone_answers_and_writes_while_it_has_the_right(
    browser: Browser, machines: list[Node], authority: Authority
):
    laptop, mini = machines
    until("the inbox is empty", lambda: not verb(laptop, "inbox"))
    agent = Agent(mini, "/srv/shop", "Write the changelog").write("busy")
    agent.event("UserPromptSubmit", prompt="Write the changelog").wait()
    question = {"question": "Which colour?", "options": [{"label": "Red"}, {"label": "Blue"}]}

    page = Page(browser)
    browser.emulate(390, 844)
    page.open(laptop.ask("dashboard", "phone", "--name", "pixel", "--say")["url"])
    start_as_installed_page(page)
    assert [one["name"] for one in verb(laptop, "dashboard.phone.list")] == ["pixel"]
    page.click("a.session", "Write the changelog")
    page.type(".say textarea", "and the README")
    page.click(".say button", "Send")
    page.find(".pending", "Waiting")
    browser.evaluate("sessionStorage.clear()")  # As if its tab were closed.
    browser.call("/refresh")
    page.find(".pending", "and the READMEWaiting")
    assert not page.has(".pending", "via laptop")
    assert [message["text"] for message in laptop.ask("say", "list", agent.id)] == ["and the README"]

    page.click(".pending button", "Withdraw")
    page.lacks(".pending")

    verb(laptop, "dashboard.phone.set", device="pixel", say=False)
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
    assert [(one["name"], one["say"], one["manage"]) for one in verb(laptop, "dashboard.phone.list")] == [
        ("phone", False, True)
    ]
