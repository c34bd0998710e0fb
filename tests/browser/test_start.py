"""The page's requests to start an agent, continue it and keep its work, and its display of a quota.

The replies are given: tests/process/terminals/test_start_agents.py starts real agents by such requests.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from node.web.tokens import RIGHTS
from tests.browser.fleet import Agent, start_machines
from tests.browser.page import AXE, Page
from tests.browser.script import posted, real_reply, scripted
from tests.process.nodes import Network, Node, until
from tests.support.fakes.browser import needs_browser

pytestmark = needs_browser
SET_LOGIN = """import('/page/state.js').then(({ state, redrawNow }) => {
  const before = state.me;
  state.me = { ...before, ...arguments[0] };
  redrawNow();
  return before;
})"""
OFFER = {
    "agents": [{"name": "claude", "title": "Claude Code"}, {"name": "codex", "title": "Codex"}],
    "projects": [{"key": "k1", "project": "ledger", "folder": "~/ledger"}],
}
TERMINAL = "t" * 26


@pytest.fixture(scope="module")
def machines(network: Network) -> list[Node]:
    return start_machines(network, ("laptop",))


@contextmanager
def as_phone(page: Page, *rights: str) -> Iterator[None]:
    page.browser.emulate(390, 844)
    before = page.browser.evaluate(SET_LOGIN, {"kind": "device", "rights": [*RIGHTS["device"], *rights]})
    try:
        yield
    finally:
        page.browser.evaluate(SET_LOGIN, before)


def ended_copy(page: Page, node: Node, title: str) -> dict[str, Any]:
    """Return the row of a real session, as if it had run in a sandbox's copy."""
    agent = Agent(node, "/srv/ledger", title).reply("First half.").write()
    [row] = until(
        "it is listed", lambda: [one for one in real_reply(page, "/api/sessions?all=1") if one["session"] == agent.id]
    )
    return {**row, "status": "ended", "terminal": TERMINAL, "sandboxed": True, "apply_on": "mini", "actions": []}


def test_a_phone_without_the_right_to_start_is_told_how_to_get_it(page: Page):
    with as_phone(page):
        page.click("a", "New session")
        page.click(".empty summary", "Details")
        page.find(".empty details p", "--start yes")


def test_a_phone_starts_an_agent_only_in_an_offered_project(page: Page, machines: list[Node]):
    started = {"node": machines[0].id, "terminal": TERMINAL}
    replies = {"GET /api/start": {**OFFER, "sandbox": True}, "POST /api/start": started}
    with as_phone(page, "start"), scripted(page, replies):
        page.go("sessions/new")
        page.click(".new button", "Codex")
        assert [page.has("option", "Another"), page.has("button", "Shell"), page.has("[name=branch]")] == [None] * 3
        page.type("textarea", "Write both halves.")
        assert not AXE.exists() or page.violations() == []
        page.click("button", "Start session")
        until("the session is opened", lambda: page.browser.evaluate("location.hash").endswith(f"/{TERMINAL}"))
        assert posted(page) == [["/api/start", {"agent": "codex", "prompt": "Write both halves.", "project": "k1"}]]


def test_the_desk_starts_a_named_agent_in_a_new_work_tree(page: Page, machines: list[Node]):
    replies = {"GET /api/start": OFFER, "POST /api/start": {"node": machines[0].id, "terminal": TERMINAL}}
    with scripted(page, replies):
        page.go("sessions/new")
        page.type("[name=branch]", "fix")
        page.type("[name=name]", "checkout")
        page.click("button", "Start session")
        until("its terminal is opened", lambda: page.browser.evaluate("location.hash").endswith("/terminal"))
        assert posted(page) == [
            ["/api/start", {"agent": "claude", "name": "checkout", "worktree": "fix", "project": "k1"}]
        ]


def test_a_phone_continues_an_ended_session(page: Page, machines: list[Node]):
    row = ended_copy(page, machines[0], "Continued")
    route = f"/api/sessions/{row['session']}/continue"
    replies = {"GET /api/sessions/ended": {"state": row}, f"POST {route}": {"node": row["node"], "terminal": "next"}}
    with as_phone(page, "start"), scripted(page, replies):
        page.go(f"sessions/{row['node']}/ended")
        page.type(".say textarea", "Once more.")
        assert not AXE.exists() or page.violations() == []
        page.click(".say button", "Continue")
        until("the new session is opened", lambda: page.browser.evaluate("location.hash").endswith("/next"))
        assert posted(page) == [[route, {"prompt": "Once more."}]]


def test_a_phone_puts_the_work_of_a_copy_on_a_branch(page: Page, machines: list[Node]):
    row, route = ended_copy(page, machines[0], "Branched"), f"/api/terminals/{TERMINAL}/branch"
    replies = {"GET /api/sessions/copy": {"state": row}, f"POST {route}": {"branch": "hivemesh/halves", "notes": []}}
    with as_phone(page, "start"), scripted(page, replies):
        page.go(f"sessions/{row['node']}/copy/diff")
        page.find("p.hint", "These changes are in a copy. Apply them on mini.")
        assert not page.has("button", "Apply")
        page.click("button", "Create branch")
        page.find("[role=status]", "It is on the branch hivemesh/halves on mini.")
        assert posted(page) == [[route, {}]]


def test_spend_shows_each_window_of_a_quota(page: Page):
    windows = [{"window": "5h", "used_pct": 42}, {"window": "7d", "used_pct": 91}]
    login = {"title": "Codex", "name": "ana", "machines": ["laptop"], "windows": windows}
    with scripted(page, {"GET /api/quota": {"logins": [login], "notes": []}}):
        page.go("spend")
        page.find(".share:has(.green)", "5 hours42%")
        page.find(".share:has(.red)", "Week91%")
        assert not AXE.exists() or page.violations() == []
