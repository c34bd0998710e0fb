"""Bytes and time of the dashboard's first view, the delay of a new request, and a redraw with 500 sessions.

``python -m tests.bench.bench_page``. Two real nodes on loopback, and headless Chromium with an empty cache.
"""

from __future__ import annotations

import os
import shutil
import statistics
import tempfile
import time
from pathlib import Path

from tests.browser.fleet import Agent, start_machines
from tests.browser.page import Page
from tests.process.nodes import Node, open_network, until
from tests.process.prompts import answer, verb
from tests.support.fakes.browser import open_browser

ROUNDS = 7
SESSIONS = 10
WHEN = """window.when = (selector) => new Promise(done => {
  const look = () => document.querySelector(selector) && (observer.disconnect(), requestAnimationFrame(() => done([performance.now(), Date.now()])));
  const observer = new MutationObserver(look);
  observer.observe(document, {childList: true, subtree: true});
});
window.first = when("a.session");
window.streamed = 0;
window.fetch = (real => async (url, more) => {
  const reply = await real(url, more);
  if (!url.includes("/events")) return reply;
  return new Response(reply.body.pipeThrough(new TransformStream({transform: (piece, out) => (streamed += piece.length, out.enqueue(piece))})), reply);
})(fetch);"""  # noqa: E501
BYTES = (
    "[...performance.getEntriesByType('navigation'), ...performance.getEntriesByType('resource')].reduce((sum, "
    "one) => sum + one.transferSize, streamed)"
)
REDRAW = (
    "import('/page/state.js').then(({redrawNow}) => { const start = performance.now(); for (let n = 0; n < 20; "
    "n++) redrawNow(); return (performance.now() - start) / 20; })"
)


def first_view(page: Page, node: Node) -> tuple[float, float]:
    """Follow a new link; returns the milliseconds until the sessions are drawn, and the kB of all that the view
    fetches.
    """
    url = node.ask("dashboard")["url"]
    page.open("about:blank")
    page.browser.devtools("Network.clearBrowserCache")
    page.open(url)
    took_ms, _ = page.browser.evaluate("first")
    page.find(".overview .plot")
    return took_ms, page.browser.evaluate(BYTES) / 1000


def request_delay(page: Page, agent: Agent, node: Node, number: int) -> float:
    """Return the milliseconds from the start of a hook on another machine until its request is drawn."""
    page.browser.evaluate(
        "void (window.next = when(arguments[0]))", f".request:nth-child({page.count('.request') + 1})"
    )
    start_ms = 1000 * time.time()
    agent.prompt(command=f"make {number}")
    return page.browser.evaluate("next")[1] - start_ms


def main() -> None:
    """Print the figures."""
    if not shutil.which("chromedriver"):
        print("page: needs chromium and chromedriver")
        return
    with (
        tempfile.TemporaryDirectory() as folder,
        open_network(Path(folder)) as network,
        open_browser(Path(folder)) as browser,
    ):
        laptop, mini = start_machines(network, ("laptop", "mini"))
        agents = [
            Agent(mini, "/srv/shop", f"Session {number}").reply("Done.").write("idle") for number in range(SESSIONS)
        ]
        until("the sessions are listed", lambda: len(verb(laptop, "fleet")) == SESSIONS)
        page = Page(browser)
        browser.emulate(1440, 900)
        browser.devtools("Page.addScriptToEvaluateOnNewDocument", source=WHEN)
        times, sizes = zip(*(first_view(page, laptop) for _ in range(ROUNDS)), strict=True)
        print(f"page: {SESSIONS} sessions, {ROUNDS} rounds; load {os.getloadavg()[0]:.1f}")
        print(
            f"  first view        median {statistics.median(times):.0f} ms, the node's first {times[0]:.0f} ms; "
            f"{max(sizes):.0f} kB"
        )
        page.go("inbox")
        delays = [request_delay(page, agent, laptop, number) for number, agent in enumerate(agents[:ROUNDS])]
        print(f"  hook to page      median {statistics.median(delays):.0f} ms, slowest {max(delays):.0f} ms")
        for item in verb(laptop, "inbox"):
            answer(laptop, item, "deny")
        for number in range(500):
            Agent(laptop, "/srv/many", f"Number {number}", age_s=10).reply("Done.").write()
        until("the sessions are listed", lambda: len(verb(laptop, "fleet", project="many")) == 500)
        took_ms, size = first_view(page, laptop)
        print(
            f"  500 more sessions first view {took_ms:.0f} ms, {size:.0f} kB; "
            f"a redraw {browser.evaluate(REDRAW):.1f} ms"
        )


if __name__ == "__main__":
    main()
