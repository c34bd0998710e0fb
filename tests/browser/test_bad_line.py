"""The page on a line that breaks: each press acts once and shows its true result, and no typed text is lost."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.browser.bad_line import HAS_RESULT, BadLine, open_bad_line
from tests.browser.fleet import Agent, wait_task
from tests.browser.page import AXE, Page
from tests.browser.test_first_use import name_folder
from tests.browser.test_login import new_tab, pages
from tests.process.coordination import Fleet
from tests.process.nodes import Network, Node, repository, until
from tests.process.prompts import Session, reply, verb
from tests.process.terminals import needs_tmux, power_off
from tests.support.fakes.browser import Browser, needs_browser

pytestmark = needs_browser
MESSAGE = "document.querySelector('.say textarea').value"


@pytest.fixture
def page(tab: Page) -> Page:
    """It logs in through the line."""
    return tab


@pytest.fixture(scope="module")
def shared_line(browser: Browser, machines: list[Node]) -> Iterator[BadLine]:
    with open_bad_line(Page(browser), machines[0]) as opened:
        assert (lost(opened), pages(machines[0])) == (["login"], 1)
        yield opened


@pytest.fixture
def line(shared_line: BadLine, page: Page, machines: list[Node]) -> BadLine:
    shared_line.unreachable = None
    page.start_over(machines[0])
    shared_line.lost.clear()
    return shared_line


def lost(line: BadLine) -> list[str]:
    """Name each press since the last call by the end of its path."""
    paths = line.lost[:]
    line.lost.clear()
    assert paths[::2] == paths[1::2], "each press has lost two replies"
    return [path.rpartition("/")[2] for path in paths[::2]]


def open_session(page: Page, agent: Agent, title: str) -> None:
    agent.event("UserPromptSubmit", prompt=title).wait()
    page.click("a.session", title)


def waiting(node: Node, agent: Agent) -> list[str]:
    return [row["text"] for row in verb(node, "session.say.list", session=agent.id)["messages"]]


def test_messages_files_roles_and_stops_act_once(page: Page, line: BadLine, machines: list[Node], tmp_path: Path):
    mini = machines[1]
    agent = Agent(mini, repository(mini, "talk"), "Talk").write("busy")
    open_session(page, agent, "Talk")
    for count in (1, 2):
        page.type(".say textarea", "again")
        page.click(".say button", "Send")
        page.find(".say textarea:placeholder-shown")
        assert waiting(mini, agent) == ["again"] * count, "two presses are two messages"
    page.find(".pending + .pending")
    page.click(".pending button", "Withdraw")
    page.lacks(".pending + .pending")
    page.find(".pending button:enabled")
    assert waiting(mini, agent) == ["again"]

    (chosen := tmp_path / "big.bin").write_bytes(bytes(range(256)) * 500)
    page.choose_file(".say input[type=file]", chosen)
    page.find(".attached", "is attached")
    assert [path.read_bytes() for path in mini.home.glob("put/*/*")] == [chosen.read_bytes()]

    page.click(".about summary")
    page.click(".facts button", "Set")
    page.browser.call("/alert/text", text="docs")
    page.confirm()
    page.find(".facts button:enabled", "docs")
    assert [row["role"] for row in verb(mini, "fleet") if row["session"] == agent.id] == ["docs"]

    page.click(".detail button", "Stop")
    until("the page has the reply", lambda: page.browser.evaluate(HAS_RESULT, f"/api/sessions/{agent.id}/stop"))
    page.click(".detail button", "Withdraw")
    page.lacks(".pending")
    page.click(".detail button", "Resume")
    page.find(".banners", "is resumed")
    assert not page.has(".problem")
    assert lost(line) == ["say", "say", "withdraw", "files", "files", "role", "stop", "withdraw", "resume"]


def test_an_answer_acts_once(page: Page, line: BadLine, machines: list[Node]):
    page.go("inbox")
    hook = Session(machines[1], machines[1].user).prompt(command="make release")
    page.click(".request button", "Allow")
    assert reply(hook)["behavior"] == "allow"
    page.find(".outcome", "Allowed")
    assert len(lost(line)) == 1


def test_a_task_starts_once_is_applied_once_and_keeps_its_remarks(page: Page, line: BadLine, machines: list[Node]):
    laptop = machines[0]
    folder = repository(laptop, "once")
    (folder / "untracked.txt").write_text("new\n")
    page.go("tasks/new")
    name_folder(page, f"~/{folder.relative_to(laptop.user)}")
    page.type("textarea", "echo two >> a.txt")
    page.click("button", "Start task")
    page.click(".asked button", "No")
    page.find(".detail", "that were sent along: 1")
    [task] = verb(laptop, "tasks")
    wait_task(laptop, task["task"])
    page.browser.call("/refresh")
    page.find(".detail", "that were sent along: 1")
    page.click(".detail button", "Apply")
    page.find(".detail button:enabled", "Undo")
    assert not page.has(".problem")
    assert (folder / "a.txt").read_text() == "one\ntwo\n"
    assert lost(line) == ["tasks", "tasks", "apply"]


@needs_tmux
def test_a_session_starts_once_and_gets_each_key_once(page: Page, line: BadLine, machines: list[Node]):
    laptop = machines[0]
    try:
        page.go("sessions/new")
        page.click("button", "Shell")
        page.click("button", "Start session")
        page.find(".terminal:not(.apart) .cursor.shown:focus")
        assert sum(bool(row["terminal"]) for row in verb(laptop, "fleet")) == 1
        page.browser.keys("@")
        until("the key's replies are lost", lambda: sum(path.endswith("/keys") for path in line.lost) == 2)
        page.browser.keys("%")
        until("the next key is sent", lambda: sum(path.endswith("/keys") for path in line.lost) == 4)
        # A busy machine may drop a key as late, but none comes twice.
        until("the keys arrive or are lost", lambda: page.has(".screen", "@%") or page.has(".hint.red"))
        assert not page.has(".screen", "@@")
    finally:
        power_off(laptop)


def test_a_message_that_is_sent_into_an_outage_arrives_after_it(page: Page, line: BadLine, machines: list[Node]):
    agent = Agent(machines[1], "/srv/shop", "Outage").write("busy")
    open_session(page, agent, "Outage")
    page.type(".say textarea", "late")
    line.unreachable = b"POST /api/sessions"
    page.click(".say button", "Send")
    page.find(".say button", "Sending…")
    line.unreachable = b"/"
    page.browser.evaluate("dispatchEvent(new Event('online'))")
    page.find(".say", "No connection. Still trying")
    line.unreachable = None
    page.find(".pending", "late")
    page.find(".say textarea:placeholder-shown")
    assert (waiting(machines[1], agent), page.has(".problem")) == (["late"], None)


def test_a_view_that_failed_to_load_comes_by_itself_and_a_note_outlasts_that(
    page: Page, line: BadLine, machines: list[Node]
):
    folder = repository(machines[1], "noted")
    agent = Agent(machines[1], folder, "Noted").write("busy")
    (folder / "a.txt").write_text("two\n")
    open_session(page, agent, "Noted")
    page.go(f"sessions/{machines[1].id}/{agent.id}/diff")
    page.click(".code.added", "two")
    page.browser.keys("why two?")
    page.find("button", "Send 1 note")
    place = page.browser.evaluate("location.hash.slice(2)")
    line.unreachable = b"/phones.js"  # The view imports it.
    page.go("machines")
    page.find(".pane", "Loading")
    failed = "import('/page/views/machines.js').then(() => false, () => true)"
    assert page.browser.evaluate(failed)
    line.unreachable = None
    page.find("h1", "Machines")
    page.go(place)
    page.find(".code.added + .note")
    page.click("button", "Send 1 note")
    page.lacks(".note")
    [message] = waiting(machines[1], agent)
    assert message.endswith('File "a.txt", line 1, which reads "two"\nMy note: why two?')


def test_mail_is_read_as_text_and_answered_and_a_claim_is_freed(
    page: Page, line: BadLine, browser: Browser, machines: list[Node], network: Network
):
    with ExitStack() as stack:
        fleet = Fleet(network, stack)
        fleet.nodes = machines
        session = fleet.session(machines[1], repository(machines[1], "mailed"), role="planner")
        session.call("mail.send", to="impl", text="<img src=x onerror=alert(1)> review this")
        session.call("claim.take", paths=["a.txt"], why="rewriting it")
        browser.keys("8")
        page.click("a.row", "<img src=x")
        page.find(".detail", "From planner on mini to impl")
        page.type(".detail textarea", "later")
        page.click(".detail button", "Send")
        until(
            "the reply has arrived",
            lambda: [one["text"] for one in session.call("mail.read", peek=True)["messages"]] == ["later"],
        )
        assert not AXE.exists() or page.violations() == []
        page.click(".heading a", "Claims")
        page.find("tbody tr", "rewriting it")
        page.find("td", "a.txt")
        page.click("td button", "Free")
        page.confirm()
        page.find(".empty", "No claims")
        assert len(session.call("mail.read", peek=True)["messages"]) == 1, "the repeats have sent no more"
        page.click(".heading a", "Roles")
        page.find("td", "planner@mailed")
        assert not AXE.exists() or page.violations() == []
        browser.emulate(390, 844, "light")
        assert browser.evaluate("document.documentElement.scrollWidth") <= 390
        assert session.id in page.browser.evaluate("arguments[0].hash", page.find("td a", session.id[:8]))


def test_a_lesson_is_forgotten_once_and_a_logout_is_one(page: Page, line: BadLine, machines: list[Node]):
    """It is the last test on the line, since it ends the login."""
    machines[0].run("lesson", "add", "Sizes are whole bytes.", "--project", "shop")
    page.go("hive")
    page.click("a.lesson", "Sizes are whole")
    page.click(".detail button", "Forget")
    page.confirm()
    page.lacks(".detail")
    assert lost(line) == ["forget"]
    page.click('[aria-label="Log out"]')
    page.confirm()
    page.find(".gate")


def test_after_a_restart_the_page_says_why_and_continues_with_its_draft(page: Page, machines: list[Node]):
    page.log_in(machines[0])
    laptop, address = machines[0], page.browser.evaluate("location.host")
    open_session(page, Agent(laptop, "/srv/shop", "Restart").write("busy"), "Restart")
    page.type(".say textarea", "half a")
    laptop.end()
    page.find(".say", "No connection. Your text is kept")
    laptop.up("--api", address)
    page.find(".gate", "HiveMesh has restarted")
    assert page.browser.evaluate("[...Object.keys(sessionStorage), ...Object.keys(localStorage)]") == [
        "hivemesh.drafts"
    ]
    with new_tab(page, verb(laptop, "dashboard")["url"]):
        page.find(".live .heading")
    page.find(".live .say textarea")
    page.browser.call("/refresh")
    page.find(".live .say textarea")
    assert page.browser.evaluate(MESSAGE) == "half a"
    page.click('[aria-label="Log out"]')
    page.confirm()
    page.find(".gate")
    assert page.browser.evaluate("sessionStorage.length + localStorage.length") == 0
