"""Given replies in place of the node's, for states that only real agents, a sandbox or a forge would bring about."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from tests.browser.page import Page

_INSTALL = """(replies => {
  const real = window.realFetch = fetch;
  window.posted = [];
  window.fetch = async (url, options) => {
    const request = `${options?.method ?? 'GET'} ${url}`;
    if (!(request in replies)) return real(url, options);
    if (options.body) posted.push([url, JSON.parse(options.body)]);
    return Response.json(replies[request], { status: replies[request].error ? 409 : 200 });
  };
})(arguments[0])"""


@contextmanager
def scripted(page: Page, replies: dict[str, Any]) -> Iterator[None]:
    """Answer some requests, named as in ``GET /api/quota``. A reply with ``error`` refuses."""
    page.browser.evaluate(_INSTALL, replies)
    try:
        yield
    finally:
        page.browser.evaluate("void (window.fetch = realFetch)")


def posted(page: Page) -> list[list[Any]]:
    """List the path and body of each POST that got a given reply."""
    return list(page.browser.evaluate("window.posted"))


def real_reply(page: Page, path: str) -> Any:
    return page.browser.evaluate("import('/page/api.js').then(({ get }) => get(arguments[0]))", path)
