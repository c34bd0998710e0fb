"""A phone's service worker, run by Node.js with a stand-in for the browser."""

from __future__ import annotations

import json
import shutil
import subprocess
from typing import Any

import pytest

from node.web.push.message import Message
from tests.support.fakes.commands import ROOT

pytestmark = pytest.mark.skipif(not shutil.which("node"), reason="needs Node.js")
BROWSER = """
const [file, given] = process.argv.slice(1), listeners = {}, seen = { shown: [], opened: [], pages: [] };
const close = (one) => (seen.shown = seen.shown.filter((other) => other !== one));
let status;
const self = {
  registration: {
    showNotification: async (title, { body, tag, data }) => seen.shown.push({ title, body, tag, data }),
    getNotifications: async ({ tag }) =>
      seen.shown.filter((one) => one.tag === tag).map((one) => ({ close: () => close(one) })),
  },
  clients: { matchAll: async () => [], openWindow: async (url) => seen.opened.push(url) },
};
const fetch = async () => (status ? new Response("the page", { status }) : Promise.reject(new TypeError()));
const addEventListener = (name, listener) => (listeners[name] = listener);
require("vm").runInNewContext(require("fs").readFileSync(file, "utf8"), {
  self, fetch, addEventListener, Response, URL, AbortSignal,
});
(async () => {
  for (const [name, value] of JSON.parse(given)) {
    let pending;
    const first = seen.shown[0];
    status = value;
    listeners[name]({
      data: { json: () => JSON.parse(value) },
      notification: { data: first?.data, close: () => close(first) },
      request: { destination: "document", url: "https://laptop.test/" },
      waitUntil: (work) => (pending = work),
      respondWith: (reply) => (pending = reply.then((one) => one.text()).then((text) => seen.pages.push(text))),
    });
    await pending;
  }
  console.log(JSON.stringify(seen));
})();
"""
MAKE, TEST = (Message("shop on mini", f"make {word}", f"inbox/{word}") for word in ("all", "test"))


def after(*events: tuple[str, object]) -> dict[str, Any]:
    words = ["node", "-e", BROWSER, str(ROOT / "node/web/page/worker.js"), json.dumps(events)]
    return json.loads(subprocess.check_output(words, timeout=60))


def push(message: Message) -> tuple[str, str]:
    return "push", message.encode().decode()


def test_a_push_shows_a_notification_until_a_further_one_closes_it() -> None:
    shown = after(push(MAKE), push(TEST), push(MAKE.closing()))["shown"]
    assert [(one["title"], one["body"]) for one in shown] == [("shop on mini", "make test")]


def test_a_tap_opens_the_item_of_its_notification() -> None:
    seen = after(push(MAKE), ("notificationclick", None))
    assert (seen["opened"], seen["shown"]) == (["/#/inbox/all"], [])


def test_a_page_stands_in_for_a_machine_that_does_not_answer() -> None:
    awake, *asleep = after(("fetch", 200), ("fetch", 502), ("fetch", None))["pages"]
    assert awake == "the page"
    assert ["Your machine does not answer" in page for page in asleep] == [True, True]
