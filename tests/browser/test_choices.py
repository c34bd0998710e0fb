"""An agent on another machine gets exactly the chosen labels, from the command line and from every screen."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.cli.tui.client import NodeClient
from node.cli.tui.panes.inbox import InboxPane
from tests.browser.fleet import wait_task
from tests.browser.page import Page
from tests.process.nodes import Node, repository, until
from tests.process.prompts import Session, reply, verb
from tests.support.fakes.browser import needs_browser
from tests.support.fakes.pane_host import hosting, in_asyncio
from tests.support.fakes.questions import random_questions


def asked(machines: list[Node], seeds: range) -> Iterator[tuple[dict[str, Any], list[list[int]]]]:
    """Yield each item with the numbers to choose, and then check what its hook tells the agent."""
    laptop, mini = machines
    for seed in seeds:
        questions, numbers, answers = random_questions(seed)
        session = Session(mini, mini.user)
        hook = session.prompt("AskUserQuestion", questions=questions)
        yield session.item(laptop), numbers
        assert reply(hook)["updatedInput"]["answers"] == answers, seed
        session.wait_empty(laptop)


def test_from_the_command_line(machines: list[Node]):
    for item, numbers in asked(machines, range(3)):
        assert "--pick NUMBER" in machines[0].run("inbox", "show", item["id"]).out
        machines[0].ask("inbox", "answer", item["id"], "--pick", *(",".join(map(str, one)) for one in numbers))


@in_asyncio
async def test_from_the_tui_whose_choices_are_in_sight_at_80_by_24(machines: list[Node]):
    client = NodeClient(find_home(str(machines[0].home), {}))
    for item, numbers in asked(machines, range(8, 10)):
        async with hosting(InboxPane(client, item), (80, 23)) as host:
            await host.sees("[1] ", "[2] ")
            await host.until("all was shown", lambda: host.pane.detail.navigate("end") and host.pane.detail.end_drawn)
            for one in numbers:
                await host.press(*map(str, one), *(["enter"] if len(one) > 1 else []), late_s=100)
            await host.told("answered")


@needs_browser
@pytest.mark.parametrize(("width", "seed"), [(1440, 12), (390, 15)])
def test_from_the_page(page: Page, machines: list[Node], width: int, seed: int):
    page.browser.emulate(width, 844)
    page.go("inbox")
    for item, numbers in asked(machines, range(seed, seed + 1)):
        page.find(".request", item["session"][:8])
        for at, one in enumerate(numbers, 1):
            for number in one:
                page.click(f".request .asked > :nth-child({at} of .options) > button:nth-child({number})")
        assert page.browser.evaluate("document.documentElement.scrollWidth") <= width
        if len(numbers) > 1 or item["asked"][0]["several"]:
            page.click(".answers button", "Answer")


@needs_browser
@in_asyncio
async def test_all_three_list_a_result_as_waiting(page: Page, machines: list[Node]):
    laptop = machines[0]
    task = laptop.ask("run", "mini", "--detach", "--", "touch", "made", cwd=repository(laptop))["task"]
    wait_task(laptop, task)
    until("its result is here", lambda: verb(laptop, "ready"))
    assert "1 run left changes" in laptop.run("inbox").out
    assert task[:12] in laptop.run("inbox", "--state", "result").out
    assert laptop.ask("inbox") == []
    page.go("inbox")
    page.find(".row", "touch made")
    page.go("sessions")
    page.find(".tally span", "1waiting")
    assert (page.browser.evaluate("document.title")[:3], page.text("nav .count")) == ("(1)", "1")
    async with hosting(InboxPane(NodeClient(find_home(str(laptop.home), {})))) as host:
        await host.sees("1 item", "has finished", "\n   touch made")
        await host.press("enter")
        await host.until(
            "it opens the diff", lambda: [(a.do, a.subject["task"]) for a in host.acts] == [("diff", task)]
        )
