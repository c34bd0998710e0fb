"""Web Push from a fleet of two to a stand-in service and on to Chromium, in networks without a route out."""

from __future__ import annotations

import json
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.browser.fleet import Agent
from tests.browser.page import Page
from tests.fakes.browser import ENTER, Browser, needs_browser, open_browser
from tests.fakes.phones import Authority, Visitor, run_in
from tests.fakes.push_service import HTTP_ECE, KEYS, Posted, PushService
from tests.lan.hurried import FACTOR
from tests.lan.internet import HURRIED, open_internet
from tests.process.nodes import until
from tests.process.prompts import Session, name_answerers, reply, verb

pytestmark = pytest.mark.skipif(
    not (HTTP_ECE.exists() and shutil.which("certutil")), reason="needs certutil, and http_ece in HIVEMESH_AGENTS"
)
HOST = "push.example.test"
# Chromium subscribes only at its maker's service, so this one step is imitated.
SUBSCRIBE = """void ((given) => {
  let made = null;
  PushManager.prototype.getSubscription = async () => made;
  PushManager.prototype.subscribe = async (options) => {
    window.serverKey = options.applicationServerKey;
    return (made = { toJSON: () => given });
  };
})(arguments[0])"""
SHOWN = "navigator.serviceWorker.ready.then(one => one.getNotifications()).then(all => all.map(one => one.body))"
WAKE = "document.dispatchEvent(new Event('visibilitychange'))"
TAP = """registration.getNotifications().then(([notification]) =>
  dispatchEvent(new NotificationEvent("notificationclick", { notification })))"""


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SimpleNamespace]:
    authority = Authority(tmp_path_factory.mktemp("tls"))
    authority.issue("127.0.0.1", HOST)
    with open_internet(tmp_path_factory.mktemp("push")) as net:
        laptop, mini = net.host("laptop"), net.host("mini")
        laptop.environ["SSL_CERT_FILE"] = str(authority.file)
        laptop.settings += (
            f'[phone]\ninterface = "lo"\ncertificate = "{authority.certificate_file}"\nkey = "{authority.key_file}"\n'
        )
        laptop.resolve({HOST: mini.address})
        for folder in ("sessions", "projects"):
            (mini.user / ".claude" / folder).mkdir(parents=True)
        net.pair(laptop.up(through=HURRIED), mini.up())
        name_answerers(mini, laptop)
        files = authority.certificate_file, authority.key_file
        with (
            run_in(mini.namespace, lambda: PushService(mini.address, *files)) as service,
            run_in(laptop.namespace, lambda: PushService("127.0.0.1", *files)) as private,
        ):
            yield SimpleNamespace(laptop=laptop, mini=mini, authority=authority, service=service, private=private)
            service.shutdown()
            private.shutdown()


def link(world: SimpleNamespace, name: str) -> str:
    return world.laptop.ask("dashboard", "phone", "--name", name)["url"]


def subscribe(phone: Visitor, path: str) -> int:
    return phone.ask("/api/push", {"endpoint": f"https://{HOST}/{path}", **KEYS})[0]


def warned(world: SimpleNamespace, text: str) -> None:
    until(f"status says {text!r}", lambda: text in str(verb(world.laptop, "status")["warnings"]))


@pytest.fixture
def phone(world: SimpleNamespace) -> Iterator[Visitor]:
    yield Visitor(link(world, "plain"), world.authority, world.laptop.namespace).login()
    world.laptop.ask("dashboard", "phone", "revoke", "plain")
    until("its subscription is gone", lambda: not (world.laptop.home / "tokens/push.json").exists())
    assert world.service.posts.empty()


def test_a_subscription_that_has_ended_is_forgotten(world: SimpleNamespace, phone: Visitor):
    world.service.replies.append((410, {}))
    assert subscribe(phone, "ended") == 200
    world.service.next()
    until("it is forgotten", lambda: phone.ask("/api/push")[1]["service"] is None)
    warned(world, "its subscription has ended")
    world.laptop.kill()
    world.laptop.up(through=HURRIED)
    warned(world, "its subscription has ended")
    link(world, "unused")  # It returns once the port for phones is open.
    subscribe(phone, "renewed")
    world.service.next()
    assert "has ended" not in str(verb(world.laptop, "status")["warnings"])


def test_429_waits_413_shortens_and_a_redirect_is_not_followed(world: SimpleNamespace, phone: Visitor):
    world.service.replies += [(429, {"Retry-After": "3"}), (413, {}), (307, {"Location": f"https://{HOST}/other"})]
    subscribe(phone, "busy")
    first, second, third = (world.service.next() for _ in range(3))
    assert second.at_s - first.at_s >= 3
    assert len(third.body) < 300 < len(second.body) <= 4096
    assert json.loads(third.opened()["text"])["title"] == "Notifications are on"
    warned(world, "status 307")


def test_a_name_that_leads_to_a_private_address_gets_nothing(world: SimpleNamespace, phone: Visitor):
    world.service.replies += [(503, {"Retry-After": "3"})]
    subscribe(phone, "moving")
    world.service.next()
    world.laptop.resolve({HOST: "127.0.0.1"})
    try:
        assert subscribe(phone, "inside") == 403
        warned(world, "not public")
        phone.ask("/api/push/off", {})
    finally:
        world.laptop.resolve({HOST: world.mini.address})
    assert world.private.posts.empty()


@needs_browser
def test_a_push_shows_a_notification_that_opens_its_item(world: SimpleNamespace, tmp_path: Path):
    (trusted := tmp_path / ".pki" / "nssdb").mkdir(parents=True)
    for words in (["-N", "--empty-password"], ["-A", "-t", "C,,", "-n", "test", "-i", str(world.authority.file)]):
        subprocess.run(["certutil", "-d", f"sql:{trusted}", *words], check=True)

    def use_phone() -> None:
        with open_browser(tmp_path) as browser:
            page = Page(browser)
            install_and_subscribe(world, page)
            answer_by_notification(world, page)
            renew_subscription(world, page)
            sleep_and_wake(world, page)

    run_in(world.laptop.namespace, use_phone)
    world.laptop.ask("dashboard", "phone", "revoke", "pixel")


def install_and_subscribe(world: SimpleNamespace, page: Page) -> None:
    browser, url = page.browser, link(world, "pixel")
    browser.emulate(390, 844)
    page.open(url.partition("#")[0])
    page.type(".gate input", url + ENTER)
    page.find(".live .heading")
    assert browser.devtools("Page.getInstallabilityErrors")["installabilityErrors"] == []
    browser.devtools("Browser.grantPermissions", permissions=["notifications"])
    browser.evaluate(SUBSCRIBE, {"endpoint": f"https://{HOST}/pixel", "keys": KEYS})
    page.go("inbox")
    page.click("a", "Notifications")
    page.click("button", "has finished")
    page.find("[aria-pressed=true]", "has finished")
    signed = world.service.next().opened()
    assert (signed["key"], signed["aud"]) == (browser.evaluate("window.serverKey"), f"https://{HOST}")
    assert 0 < signed["exp"] - time.time() <= 86_400


def answer_by_notification(world: SimpleNamespace, page: Page) -> None:
    browser, session = page.browser, Session(world.mini, world.mini.user)
    hook = session.prompt(command="make zebrafinch")
    asked_s, posted = time.monotonic(), world.service.next()
    assert posted.at_s - asked_s >= 30 / FACTOR - 1, "it waits for an answer at the desk"
    assert b"zebrafinch" not in posted.body + json.dumps(posted.headers).encode()
    assert (posted.headers["Content-Encoding"], int(posted.headers["TTL"]) > 0) == ("aes128gcm", True)
    deliver(browser, posted)
    [text] = until("a notification is shown", lambda: browser.evaluate(SHOWN))
    assert text.startswith("make zebrafinch")
    run_in_worker(browser, TAP)
    page.find(".request", "make zebrafinch")
    assert browser.evaluate("location.hash") == f"#/inbox/{session.item(world.laptop)['id']}"
    assert browser.evaluate("Promise.all([caches.keys(), indexedDB.databases()])") == [[], []]
    page.click(".request button", "Allow")
    assert reply(hook) == {"behavior": "allow"}

    # The page closes the notification of an answered request; without the page, a further push does.
    closing = world.service.next()
    for close in (lambda: browser.evaluate(WAKE), lambda: deliver(browser, closing)):
        page.find(".live .empty", "Nothing is waiting")
        deliver(browser, posted)
        until("a notification is shown", lambda: browser.evaluate(SHOWN))
        close()
        until("it is closed", lambda: not browser.evaluate(SHOWN))


def deliver(browser: Browser, posted: Posted) -> None:
    browser.devtools("ServiceWorker.enable")
    origin, text = browser.evaluate("location.origin"), posted.opened()["text"]
    for number in "0123":  # Only an event tells the id, and WebDriver passes on none.
        browser.devtools("ServiceWorker.deliverPushMessage", origin=origin, registrationId=number, data=text)


def renew_subscription(world: SimpleNamespace, page: Page) -> None:
    """The browser has replaced its subscription, and the next start of the page tells the machine, without a push."""
    given = json.dumps({"endpoint": f"https://{HOST}/renewed", "keys": KEYS})
    page.browser.devtools("Page.addScriptToEvaluateOnNewDocument", source=SUBSCRIBE.replace("arguments[0]", given))
    page.browser.call("/refresh")
    until("it is renewed", lambda: "/renewed" in (world.laptop.home / "tokens/push.json").read_text())


def sleep_and_wake(world: SimpleNamespace, page: Page) -> None:
    """After a restart the subscription still holds, and an item that was pushed before is not pushed again."""
    Session(world.mini, world.mini.user).prompt(command="make once")
    before = world.service.next()
    assert "make once" in before.opened()["text"]
    world.laptop.end()
    page.find(".banner", "laptop is asleep")
    page.browser.call("/refresh")
    page.find("main", "asleep")
    world.laptop.up(through=HURRIED)
    page.browser.wait_text("make once")
    agent = Agent(world.mini, "/srv/shop", "Write the changelog").write("busy")
    agent.event("UserPromptSubmit", prompt="Write the changelog").wait()
    agent.reply("Done.").write("idle").event("Stop").wait()
    after = world.service.next()
    assert json.loads(after.opened()["text"])["view"] == f"sessions/{world.mini.id}/{agent.id}"
    assert len(after.body) == len(before.body)


def run_in_worker(browser: Browser, script: str) -> None:
    [target] = (
        one for one in browser.devtools("Target.getTargets")["targetInfos"] if one["url"].endswith("/worker.js")
    )
    attached = browser.devtools("Target.attachToTarget", targetId=target["targetId"])
    message = json.dumps({"id": 1, "method": "Runtime.evaluate", "params": {"expression": script}})
    browser.devtools("Target.sendMessageToTarget", message=message, **attached)
