"""Two machines and a browser for each file of tests."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.browser.fleet import close_sessions, start_machines
from tests.browser.page import Page
from tests.fakes.browser import Browser, open_browser
from tests.process.nodes import Network, Node, open_network


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    with open_network(tmp_path_factory.mktemp("page")) as opened:
        yield opened


@pytest.fixture(scope="module")
def machines(network: Network) -> list[Node]:
    return start_machines(network, ("laptop", "mini"))


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with open_browser(tmp_path_factory.mktemp("browser"), light=True) as opened:
        yield opened


@pytest.fixture
def blank_page(browser: Browser, machines: list[Node], network: Network) -> Iterator[Page]:
    """A page that has not logged in. At the end its console has no error but those of refused requests, and the test's
    hooks and sessions are ended.
    """
    begun, opened = len(network.begun), Page(browser)
    browser.emulate(1440, 900)
    yield opened
    opened.leave(f"http://{machines[0].facts['api']}/")
    close_sessions(machines, network.begun[begun:])
    for process in network.begun[begun:]:
        process.kill()
        process.wait()
    assert [line for line in browser.console() if "Failed to load resource" not in line] == []


@pytest.fixture
def page(blank_page: Page, machines: list[Node]) -> Page:
    blank_page.log_in(machines[0])
    return blank_page
