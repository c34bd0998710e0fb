"""The dashboard in a browser, used as a person uses it: by what it shows, with real clicks and keys."""

from __future__ import annotations

import os
import re
import time
from pathlib import Path
from typing import Any

import pytest

from node.base.system.late_keys import PAUSE_MS
from tests.process.nodes import Node, until
from tests.process.prompts import verb
from tests.support.fakes.browser import CONTROL, Browser

AXE = Path(os.environ.get("HIVEMESH_AGENTS", "/nonexistent"), "node_modules/axe-core/axe.min.js")
needs_axe = pytest.mark.skipif(not AXE.exists(), reason="needs axe-core in the npm folder that HIVEMESH_AGENTS names")
alters_page = pytest.mark.usefixtures("blank_page")
"""The next test gets a newly loaded page."""
_FIND = (
    "[...document.querySelectorAll(arguments[0])].find(one => (one.closest('select') ?? "
    "one).checkVisibility({visibilityProperty: true}) && one.textContent.includes(arguments[1])) ?? null"
)
# Waiting inside the page costs far less than asking it again and again.
_WAIT = f"""new Promise(done => {{
  const end = Date.now() + 2000, look = () => {{ const found = {_FIND}; Boolean(found) === arguments[2] || Date.now() > end ? done(found) : setTimeout(look, 40); }};
  look();
}})"""  # noqa: E501
# It counts looks, since tests stop the page's clock. An element that moves for a second is clicked all the same.
_FIND_STILL = f"""new Promise(done => {{
  const find = () => {_FIND};
  let lastPlace = JSON.stringify(find()?.getBoundingClientRect()), stillLooks = 0, looks = 0;
  const timer = setInterval(() => {{
    const found = find(), place = JSON.stringify(found?.getBoundingClientRect());
    stillLooks = place === lastPlace ? stillLooks + 1 : 0;
    lastPlace = place;
    looks += 1;
    if (stillLooks < 3 && looks < 40) return;
    clearInterval(timer);
    done(found);
  }}, 25);
}})"""
# News from the node can still move an element while the driver aims. Such a click goes to the element that was meant.
# Asking afterwards whether it has hit would dismiss a dialog that the click opens a moment later.
_FOLLOW = """(element => {
  const follow = event => {
    if (element.contains(event.target) || !element.isConnected) return;
    event.preventDefault();
    event.stopImmediatePropagation();
    element.focus();
    element.click();
  };
  removeEventListener('click', window.followElement, true);
  if (element.matches('option, [data-guard]')) return;
  addEventListener('click', window.followElement = follow, {capture: true, once: true});
})(arguments[0])"""
# The page ignores a yes whose button has just moved, and a banner can move it between our look and our click.
_WATCH_GUARD = """Boolean(arguments[0].dataset.guard) && import('/page/guard.js').then(({isArmed}) => {
  const name = arguments[0].dataset.guard;
  window.wasIgnored = true;
  const watch = event => {
    window.wasIgnored = event.target.closest('[data-guard]')?.dataset.guard !== name || !isArmed(name);
    if (window.wasIgnored) event.stopPropagation();
  };
  removeEventListener('click', window.watchGuard, true);
  addEventListener('click', window.watchGuard = watch, {capture: true, once: true});
  return true;
})"""
# After a minute on the page's clock, answered requests have left their places, and most fetched replies are too old.
_START_OVER = """import('/page/state.js').then(({ drafts, redrawNow }) => {
  delete performance.now;
  window.realNow ??= performance.now.bind(performance);
  window.aheadMs = (window.aheadMs ?? 0) + 60000;
  Performance.prototype.now = () => realNow() + aheadMs;
  drafts.clear();
  document.activeElement.blur();
  redrawNow();
})"""
_ITEMS = "import('/page/state.js').then(({ state }) => state.inbox.map(item => item.id))"
_WORDS_AND_KEYS = re.compile("([^\ue000-\ue05d]*)([\ue000-\ue05d]*)")
_USABLE = ':not(:disabled, [aria-disabled="true"])'


class Page:
    def __init__(self, browser: Browser) -> None:
        self.browser = browser

    def open(self, url: str) -> None:
        self.browser.call("/url", url=url)

    def leave(self, url: str) -> None:
        """End the page, but keep the browser's process for its site."""
        self.open(url.partition("#")[0] + "page/icon.svg")

    def log_in(self, node: Node) -> str:
        """Follow the link of ``dashboard``; returns it."""
        url = str(verb(node, "dashboard")["url"])
        if self.browser.call("/url", "GET").partition("#")[0] == url.partition("#")[0]:
            self.leave(url)  # Another fragment alone would not load the page anew.
        self.open(url)
        self.find(".live .heading")
        return url

    def is_live_at(self, url: str) -> bool:
        return bool(self.browser.call("/url", "GET").startswith(url) and self.has(".frame.live"))

    def start_over(self, node: Node) -> None:
        """Return to the list of sessions, without typed text and without the requests that have ended."""
        self.go("sessions")
        self.lacks(".detail")
        until(
            "the page has the node's inbox",
            lambda: set(self.browser.evaluate(_ITEMS)) == {item["id"] for item in verb(node, "inbox")},
        )
        self.browser.evaluate(_START_OVER)

    def go(self, place: str) -> None:
        self.browser.evaluate("void (location.hash = arguments[0])", f"#/{place}")
        self.find(f".frame:has(nav [aria-current][href='#/{place.partition('/')[0]}'])")

    def has(self, selector: str, text: str = "") -> Any:
        """Return the first visible element that has a text, or None."""
        return self.browser.evaluate(_FIND, selector, text)

    def find(self, selector: str, text: str = "") -> Any:
        """Wait for an element."""
        try:
            return until(
                f"the page shows {selector} {text!r}", lambda: self.browser.evaluate(_WAIT, selector, text, True)
            )
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.text()[:3000]}\n{self.browser.console()}") from None

    def lacks(self, selector: str, text: str = "") -> None:
        until(
            f"the page no longer shows {selector} {text!r}",
            lambda: not self.browser.evaluate(_WAIT, selector, text, False),
        )

    def click(self, selector: str, text: str = "") -> None:
        """Click an element as soon as it can be used and stands still."""
        usable = f":is({selector}){_USABLE}"

        def clicked() -> bool:
            self.find(usable, text)
            found = self.browser.evaluate(_FIND_STILL, usable, text)
            if not found:
                return False
            [element] = found.values()
            try:
                self.browser.evaluate(_FOLLOW, found)
                is_guarded = self.browser.evaluate(_WATCH_GUARD, found)
                self.browser.call(f"/element/{element}/click")
            except AssertionError as error:
                if "stale element" not in str(error):
                    raise
                return False  # The page has drawn it anew since it was found.
            return not is_guarded or self._has_dialog() or not self.browser.evaluate("window.wasIgnored")

        until(f"{selector} {text!r} is clicked", clicked)

    def _has_dialog(self) -> bool:
        try:
            self.browser.call("/alert/text", "GET")
        except AssertionError as error:
            if "no such alert" not in str(error):
                raise
            return False
        return True

    def type(self, selector: str, text: str) -> None:
        """Click a field and enter a text."""
        self.click(selector)
        self._enter(text)

    def _enter(self, text: str) -> None:
        """Words come at once, as from a phone's keyboard: each key costs a redraw, and in a terminal a request."""
        for words, special_keys in _WORDS_AND_KEYS.findall(text):
            if words:
                self.browser.devtools("Input.insertText", text=words)
            if special_keys:
                self.browser.keys(special_keys)

    def choose_file(self, selector: str, path: Path) -> None:
        """Give a file to an input for files, as its dialog does."""
        [element] = self.browser.call("/element", using="css selector", value=selector).values()
        self.browser.call(f"/element/{element}/value", text=str(path))

    def type_in_terminal(self, keys: str, shown: str) -> None:
        """Type until the terminal shows a text. A busy machine drops keys as late; then the line is typed anew."""

        def typed() -> bool:
            self.click(".terminal:not(.apart)")
            if self.has(".hint.red"):
                time.sleep(PAUSE_MS / 1000)  # After a loss, the page refuses keys until a pause.
                self.browser.keys("u", holding=CONTROL)
            self._enter(keys)
            until("the keys arrive or are lost", lambda: self.has(".screen", shown) or self.has(".hint.red"))
            return bool(self.has(".screen", shown))

        until(f"the terminal shows {shown!r}", typed)

    def confirm(self) -> None:
        self.browser.call("/alert/accept")

    def text(self, selector: str = "body") -> str:
        return str(self.browser.evaluate("document.querySelector(arguments[0]).innerText", selector))

    def count(self, selector: str) -> int:
        return int(self.browser.evaluate("document.querySelectorAll(arguments[0]).length", selector))

    def settle(self) -> None:
        """Wait until nothing loads, and no answer is held back."""
        self.lacks("main", "Loading…")
        self.lacks('.request:not(.over) [data-answer="y"][aria-disabled="true"]', "Allow")

    def violations(self) -> list[str]:
        """Return what axe-core finds, of any impact."""
        if not self.browser.evaluate("Boolean(window.axe)"):
            self.browser.devtools("Runtime.evaluate", expression=AXE.read_text())
        found = self.browser.evaluate(
            "axe.run({resultTypes: ['violations'], preload: false}).then(result => result.violations)"
        )
        return [
            f"{one['impact']} {one['id']}: {one['nodes'][0]['html'][:200]} {one['nodes'][0]['failureSummary']}"
            for one in found
        ]
