"""Stop and Resume on the dashboard and in the TUI. The session's own hook says whether its next call may run."""

from __future__ import annotations

import subprocess
from contextlib import suppress
from functools import partial

import psutil

from node.base.home.paths import find_home
from node.cli.tui.app import FleetApp
from node.cli.tui.client import NodeClient
from node.cli.tui.state import read_state
from tests.browser.fleet import Agent, run_task, wait_task
from tests.browser.page import Page, alters_page
from tests.process.nodes import Node, until
from tests.process.prompts import verb
from tests.support.fakes.browser import needs_browser
from tests.support.fakes.fleet_screen import OPTIONS, on_asyncio, press, shows

pytestmark = needs_browser


def is_denied(agent: Agent) -> bool:
    return b'"deny"' in agent.event("PreToolUse", tool_name="Bash", tool_input={"command": "ls"}).communicate()[0]


def expect(agent: Agent, *, paused: bool) -> None:
    until(f"paused is {paused}", lambda: is_denied(agent) == paused)


def test_the_page_stops_and_resumes_one_session_and_all(page: Page, machines: list[Node]):
    laptop, mini = machines
    page.browser.emulate(390, 844)
    agent = Agent(mini, "/srv/shop", "Work on").write("busy")
    page.click("a.session", "Work on")
    page.click(".detail button", "Stop")
    page.find(".detail .badge", "stopping")
    page.lacks(".detail .badge", "working")
    page.lacks(".banners", "On hold")
    expect(agent, paused=True)
    page.click(".detail button", "Resume")
    expect(agent, paused=False)
    page.go("sessions")
    for label, said, paused in (("Stop all", "no task starts", True), ("Resume all", "waits for your message", False)):
        page.click("button", label)
        page.confirm()
        page.find(".banners", said)
        expect(agent, paused=paused)
        assert verb(laptop, "fleet.holds", brief=True)["held"] == paused
    page.lacks(".banners", "On hold")
    page.click("button", "Stop all")
    page.confirm()
    page.find(".banners .grey", "no task starts")
    page.find(".banners", "On hold")
    verb(laptop, "fleet.release", sessions=True)
    page.lacks(".banners", "no task starts")


def test_a_row_does_not_repeat_the_denial_of_a_pause_that_has_ended(page: Page, machines: list[Node]):
    denial = "HiveMesh denied this call: a pause holds. This session is paused: end your turn."
    Agent(machines[1], "/srv/shop", "Was stopped").reply(denial).write("idle")
    page.find("a.session .says", "It was stopped, and waits for your message.")


def test_waiting_messages_and_a_draft_outlast_a_reload_and_resume_asks_only_once(page: Page, machines: list[Node]):
    laptop, mini = machines
    page.browser.emulate(390, 844)
    agent = Agent(mini, "/srv/shop", "Sort the imports").write("busy")
    agent.event("UserPromptSubmit", prompt="Sort the imports").wait()
    page.click("a.session", "Sort the imports")
    for text in ("first <b>thought</b>", "second thought", "third thought"):
        laptop.ask("say", agent.id, text)
        page.find(".pending", text)
    page.type(".say textarea", "half a")
    page.find(".say button[aria-disabled=false]", "Send")
    page.browser.call("/refresh")
    page.find(".pending", "will read this as a note")
    assert page.browser.evaluate("document.querySelector('.say textarea').value") == "half a"
    page.browser.evaluate("document.querySelector('.pending').scrollIntoView({block: 'center'})")
    page.click(".pending button", "Withdraw")
    page.lacks(".pending", "first")

    def question() -> str:
        with suppress(Exception):  # The driver fails while no dialog is open.
            return str(page.browser.call("/alert/text", "GET"))
        return ""

    page.click(".detail button", "Stop")
    page.click(".detail button", "Resume")
    until("it shows what waits", lambda: all(text in question() for text in ("deliver", "second", "third")))
    page.browser.call("/alert/accept")
    expect(agent, paused=False)
    assert [message["text"] for message in laptop.ask("say", "list", agent.id)] == ["second thought", "third thought"]
    assert b"third thought" in agent.event("Stop").communicate()[0]
    page.lacks(".pending")


@on_asyncio
async def test_the_tui_stops_and_resumes_a_session_and_cancels_a_task(machines: list[Node]):
    laptop, mini = machines
    agent, home = Agent(mini, "/srv/shop", "Tidy up").write("busy"), find_home(str(laptop.home), {})
    agent.event("UserPromptSubmit", prompt="Tidy up").wait()
    task = run_task(laptop, mini, "sleep", "600")
    wait_task(laptop, task, "running")
    heard = (agent.id, "hook")  # Before that, a stop does not say "paused".
    until("its hook is heard", lambda: heard in [(row["session"], row["status_source"]) for row in laptop.ask("fleet")])
    app = FleetApp(NodeClient(home), read_state(home), lambda: OPTIONS, str(laptop.user))
    keys = partial(press, app)
    async with app.run_test(size=(120, 24)):
        await shows(app, "Tidy up")
        await keys("/", *"Tidy", "enter", "Z")
        await shows(app, "paused, ")
        expect(agent, paused=True)
        laptop.ask("say", agent.id, "drop the table")
        await keys("C")
        await shows(app, "- drop the table")
        await keys("y")
        await shows(app, "is resumed")
        assert laptop.ask("say", "list", agent.id) == []
        expect(agent, paused=False)
        await keys("escape", "/", *"sleep", "enter", "end", "Z", "y")
        await shows(app, "you sent it from laptop")
        wait_task(laptop, task, "cancelled")
        await keys("E", "y")
        await shows(app, "no task starts")
        expect(agent, paused=True)
        await keys("escape", "U", "y")
        await shows(app, "waits for your message")
        expect(agent, paused=False)


def leave_server(node: Node, title: str) -> psutil.Process:
    """Start a session whose turn has ended, and return the shell of the command that it has left running."""
    process = subprocess.Popen(["sh", "-c", "setsid sh -c 'sleep 201 && pwd -P >/dev/null'; exec sleep 3600"])
    [shell] = until("the command runs", psutil.Process(process.pid).children)
    Agent(node, "/srv/shop", title).reply("It runs. Shall I go on?").write("shell", process)
    return shell


@alters_page
def test_the_page_ends_the_server_of_an_ended_turn(page: Page, machines: list[Node]):
    shell = leave_server(machines[1], "Serve the shop")
    page.browser.emulate(390, 844)
    page.click("a.session", "Serve the shop")
    page.find(".detail .badge", "your turn")
    page.find(".detail > .tools", "A command still runs.")
    page.browser.evaluate("void (window.confirm = (question) => question.includes('sleep 201'))")
    page.click(".detail button", "End command")
    page.find(".banners", "ended: sleep 201")
    until("it is gone", lambda: not shell.is_running())


@on_asyncio
async def test_the_tui_ends_the_server_of_an_ended_turn(machines: list[Node]):
    laptop, mini = machines
    shell = leave_server(mini, "Preview")
    home = find_home(str(laptop.home), {})
    app = FleetApp(NodeClient(home), read_state(home), lambda: OPTIONS, str(laptop.user))
    async with app.run_test(size=(120, 24)):
        await shows(app, "Preview")
        await press(app, "/", *"Preview", "enter")
        await shows(app, "in the background")
        await press(app, ".", *"background", "enter")
        await shows(app, "sleep 201")
        assert shell.is_running()
        await press(app, "y")
        await shows(app, "ended: sleep 201")
    until("it is gone", lambda: not shell.is_running())


def test_at_a_limit_the_message_box_leads_to_the_inbox_and_there_is_no_resume(page: Page, machines: list[Node]):
    """It is the last test, since its rule stays."""
    laptop = machines[0]
    Agent(laptop, "/srv/shop", "Write the changelog").reply("Half done.", tokens=900_000).write("idle")
    laptop.run("rule", "add", "limit usd=1 per=session then=pause")
    page.browser.emulate(390, 844)
    page.click("a.session", "Write the changelog")
    page.find(".say", "No tool call can run")
    assert not page.has("button", "Resume")
    page.click(".say a", "allow more")
    page.click(".request button", "Allow $1.00 more")
    page.go("sessions")
    page.click("a.session", "Write the changelog")
    page.find(".detail button", "Stop")
    assert not page.has(".say", "No tool call can run")
