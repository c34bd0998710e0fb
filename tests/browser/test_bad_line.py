"""The page on a line that breaks: each press acts once and shows its true result, and no typed text is lost."""

from __future__ import annotations

import signal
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
TEN_MINUTES_LATER = "void (Date.now = (now => () => now() + 601000)(Date.now))"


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
    shared_line.losses, shared_line.unreachable = 2, None
    page.start_over(machines[0])
    shared_line.lost.clear()
    return shared_line


def lost(line: BadLine) -> list[str]:
    """Name each press since the last call by the end of its path. A message is asked about, and not repeated."""
    paths = [path for path in line.lost if not path.endswith("/say")]
    line.lost.clear()
    assert paths[::2] == paths[1::2], "each press has lost two replies"
    return [path.rpartition("/")[2] for path in paths[::2]]


def open_session(page: Page, agent: Agent, title: str) -> None:
    agent.event("UserPromptSubmit", prompt=title).wait()
    page.click("a.session", title)


def waiting(node: Node, agent: Agent) -> list[str]:
    return [row["text"] for row in verb(node, "say.list", session=agent.id)["messages"]]


def test_messages_files_roles_and_stops_act_once(page: Page, line: BadLine, machines: list[Node], tmp_path: Path):
    mini = machines[1]
    agent = Agent(mini, repository(mini, "talk"), "Talk").write("busy")
    open_session(page, agent, "Talk")
    for count in (1, 2):
        page.type(".say textarea", "again")
        page.click(".say button", "Send")
        page.find(".say textarea:placeholder-shown")
        page.lacks(".pending", "Sending…")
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
    page.type(".say textarea", "go on")
    page.click(".say button", "Send")
    page.lacks(".banners", "is resumed")
    assert not page.has(".problem")
    assert lost(line) == ["withdraw", "files", "files", "role", "stop", "withdraw", "resume"]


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
    page.browser.call("/refresh")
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


def test_a_form_whose_reply_is_lost_is_not_offered_again_after_a_reload(
    page: Page, line: BadLine, machines: list[Node]
):
    before, line.losses = len(verb(machines[0], "tasks")), 99
    page.go("tasks/new")
    page.type("textarea", "echo only once")
    page.click("button", "Start task")
    until("it has arrived", lambda: line.lost)
    page.leave(line.url)
    line.losses = 0
    page.open(f"{line.url}#/tasks/new")
    page.find(".detail h2", "echo only once")
    page.go("tasks/new")
    page.find("form.new")
    assert page.browser.evaluate("document.querySelector('textarea').value") == ""
    assert len(verb(machines[0], "tasks")) == before + 1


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


def send_on_cut_line(page: Page, line: BadLine, agent: Agent, text: str, *, arrives: bool) -> None:
    """Send a message of which the page learns nothing: the line is cut before or after it arrives."""
    line.losses = 99
    line.unreachable = b"/api/messages/" if arrives else b"/api/messages/|/say "
    page.type(".say textarea", text)
    page.click(".say button", "Send")
    page.find(".pending", f"{text}Sending…")
    assert page.browser.evaluate(MESSAGE) == ""
    if arrives:
        until("it has arrived", lambda: text in waiting(agent.node, agent))


def end_turn(agent: Agent) -> str:
    """Return what the agent is given at the end of its turn, and begin another."""
    given = agent.event("Stop").communicate(timeout=30)[0].decode()
    agent.event("UserPromptSubmit", prompt="Go on").wait(30)
    return given


@pytest.mark.parametrize("name", ["laptop", "mini"])
def test_a_message_has_its_true_state_and_arrives_once_wherever_the_line_is_cut(
    page: Page, line: BadLine, machines: list[Node], name: str
):
    laptop, browser = machines[0], page.browser
    node = next(one for one in machines if one.name == name)
    agent = Agent(node, "/srv/shop", f"Outage on {name}").write("busy")
    open_session(page, agent, f"Outage on {name}")
    place = browser.call("/url", "GET")

    def reopen() -> None:
        line.losses, line.unreachable = 0, None
        page.open(place)

    def leave() -> None:
        page.leave(line.url)

    send_on_cut_line(page, line, agent, "cut-before", arrives=False)
    leave()
    reopen()
    page.find(".pending", "cut-beforeWaiting")
    send_on_cut_line(page, line, agent, "cut-after", arrives=True)
    leave()
    heard = end_turn(agent)
    reopen()
    page.find(".read", "cut-afterRead")

    # Both are open while the node restarts and ten minutes pass.
    send_on_cut_line(page, line, agent, "old-after", arrives=True)
    leave()
    heard += end_turn(agent)
    page.open(place)
    send_on_cut_line(page, line, agent, "old-before", arrives=False)
    leave()
    node.end()
    node.up(*(("--api", laptop.facts["api"]) if node is laptop else ()))
    until("both have the session", lambda: agent.id in [row["session"] for row in verb(laptop, "fleet")])
    until("they are linked", lambda: laptop.peer(machines[1]).get("link"))
    clock = browser.devtools("Page.addScriptToEvaluateOnNewDocument", source=TEN_MINUTES_LATER)
    line.losses, line.unreachable = 0, None
    if node is laptop:
        page.open(f"{line.url}#{verb(laptop, 'dashboard')['url'].partition('#')[2]}")
        page.find(".banner", "Not sent")
    reopen()
    page.find(".pending", "old-beforeNot sent")
    page.find(".read", "old-afterRead")
    browser.devtools("Page.removeScriptToEvaluateOnNewDocument", identifier=clock["identifier"])
    browser.call("/refresh")
    page.click(".pending button", "Edit")
    assert (browser.evaluate(MESSAGE), waiting(node, agent)) == ("old-before", [])
    heard += end_turn(agent)
    assert [heard.count(text) for text in ("cut-before", "cut-after", "old-after", "old-before")] == [1, 1, 1, 0]


def test_a_message_to_a_machine_that_falls_asleep_is_unknown_until_that_wakes(
    page: Page, line: BadLine, machines: list[Node]
):
    mini, line.losses = machines[1], 0
    assert mini.process is not None
    agent = Agent(mini, "/srv/shop", "Asleep").write("busy")
    open_session(page, agent, "Asleep")
    page.type(".say textarea", "deploy")
    mini.process.send_signal(signal.SIGSTOP)
    try:
        page.click(".say button", "Send")
        page.find(".pending", "deploySending…")
        page.browser.call("/refresh")
        page.browser.evaluate(TEN_MINUTES_LATER)
        page.find(".pending", "deployUnknown")
    finally:
        mini.process.send_signal(signal.SIGCONT)
    page.lacks(".pending", "Unknown")
    waits = bool(page.has(".pending", "deployWaiting"))
    assert waits or page.has(".pending", "deployNot sent")
    assert end_turn(agent).count("deploy") == waits
    page.browser.call("/refresh")  # The next test gets the true clock.
    page.find(".live .say")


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
    page.find(".review footer", "Waiting")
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
