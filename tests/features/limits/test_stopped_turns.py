"""Which sessions go on after a limit, and a count that comes late; with the real hook."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio

from node.limits.budgets.service import Budgets
from node.sessions.say.delivery import SayDelivery
from tests.features.fleet import open_network
from tests.features.limits import test_budgets
from tests.features.limits.test_budgets import started, verdict
from tests.process.budgets import Spender, items, rules
from tests.process.inbox.test_recovery import set_status
from tests.process.leftovers import SharedFleet
from tests.process.nodes import NEAR_S, Node, until
from tests.process.prompts import answer, name_answerers, verb

_spenders: list[Spender] = []


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node]]:
    with open_network(tmp_path_factory.mktemp("stopped")) as network:
        laptop, mini = started(network, "laptop"), started(network, "mini")
        network.pair(laptop, mini)
        name_answerers(mini, laptop)
        yield laptop, mini


@pytest.fixture(autouse=True)
def shared_fleet(fleet: tuple[Node, Node]) -> SharedFleet:
    return SharedFleet(fleet, end_spenders)


@pytest.fixture(autouse=True)
def idle_hooks(monkeypatch: pytest.MonkeyPatch) -> None:
    """These sessions have no hook that waits, so a message to them stays in the queue."""
    monkeypatch.setattr(SayDelivery, "can_reach", lambda self, key: True)


def session(node: Node, project: str) -> Spender:
    _spenders.append(test_budgets.session(node, project))
    return _spenders[-1]


def end_spenders() -> None:
    while _spenders:
        spender = _spenders.pop()
        spender.hook("Stop")
        spender.hook("SessionEnd", reason="other")
        for item in verb(spender.node, "inbox"):
            if item["session"] == spender.id:
                spender.node.run("deny", item["id"], code=None)


def is_told(spender: Spender) -> bool:
    return any(message["session"] == spender.id for message in verb(spender.node, "say.list")["messages"])


def asks(spender: Spender) -> bool:
    return any(item["session"] == spender.id and item["says"] for item in verb(spender.node, "inbox"))


def test_one_yes_reaches_each_machine(fleet: tuple[Node, Node]):
    laptop, mini = fleet
    laptop.run("spend", "limit", "3", "--per", "day", "--project", "both")
    here, there = session(laptop, "both").spend(1_000_000), session(mini, "both").spend(1)
    until("mini has the count", lambda: there.call()[0] == "end_turn")
    verdict(here, "end_turn")
    answer(laptop, until("it asks", lambda: items(laptop, "reached"))[0], "allow")
    until("both go on", lambda: is_told(here) and is_told(there))


def test_a_yes_spares_what_the_person_has_touched(fleet: tuple[Node, Node]):
    laptop = fleet[0]
    laptop.run("spend", "limit", "3", "--per", "day", "--project", "shop")
    here, paused, written_to, finished = (session(laptop, "shop").spend(250_000) for _ in range(4))
    for spender in (here, paused, written_to):
        verdict(spender, "end_turn")
    finished.hook("Stop")
    written_to.hook("UserPromptSubmit", prompt="Leave it.")
    written_to.hook("Stop")
    laptop.run("stop", paused.id)
    answer(laptop, until("it asks", lambda: items(laptop, "reached"))[0], "allow")
    until("the untouched one goes on", lambda: is_told(here))
    assert not any(is_told(spender) or asks(spender) for spender in (paused, written_to, finished))
    laptop.run("session", "resume", paused.id)
    until("the resumed one asks", lambda: asks(paused))
    assert not is_told(paused)


def test_a_machine_without_the_right_to_speak_wakes_only_its_own_sessions(fleet: tuple[Node, Node]):
    laptop, mini = fleet
    laptop.run("spend", "limit", "6", "--per", "day", "--project", "vault")
    # Only their sum reaches the limit. A count that came after the yes would use it up at once.
    here, there = (session(node, "vault").spend(1_200_000) for node in fleet)
    until("both have stopped", lambda: here.call()[0] == there.call()[0] == "end_turn")
    [item] = until("it asks", lambda: [item for item in items(mini, "limit of $6") if item["name"] == "mini"])
    answer(mini, item, "allow")
    until("its own goes on", lambda: is_told(there))
    answer(laptop, until("it still asks", lambda: items(laptop, "limit of $6"))[0], "allow", no_wake=True)
    until("the other has its own item", lambda: asks(here))
    assert not is_told(here)


def test_a_yes_to_one_limit_wakes_nothing_when_another_merely_ends(fleet: tuple[Node, Node]):
    laptop = fleet[0]
    with rules(laptop, "limit usd=3 per=session then=pause"):
        with rules(laptop, "limit usd=2 per=session then=pause"):
            spender = session(laptop, "two").spend(1_000_000)
            verdict(spender, "end_turn")
            answer(
                laptop,
                until("it asks", lambda: items(laptop, f"{spender.id[:8]} has reached its limit of $3"))[0],
                "allow",
            )
        until("it has its own item", lambda: asks(spender))
        assert not is_told(spender)


def test_a_prompt_is_judged_anew_after_a_slow_count_and_teaches_nothing(
    fleet: tuple[Node, Node], monkeypatch: pytest.MonkeyPatch
):
    laptop = fleet[0]
    may_count = threading.Event()
    catch_up = Budgets._catch_up_with

    async def slowly(self, event):
        await trio.to_thread.run_sync(may_count.wait, abandon_on_cancel=True)
        return await catch_up(self, event)

    def prompt(*, dangerous: bool) -> dict:
        wanted = {"session": spender.id, "mode": "dialog", "dangerous": dangerous}.items()
        return until("it is listed", lambda: [item for item in verb(laptop, "inbox") if item.items() >= wanted])[0]

    monkeypatch.setattr(Budgets, "_catch_up_with", slowly)
    spender = session(laptop, "slow").spend(1)
    set_status(spender, "waiting")
    with rules(laptop, "limit usd=9 per=session then=pause"), ThreadPoolExecutor() as pool:
        for command in ("terraform plan", "cargo build"):
            hook = pool.submit(spender.hook, "PermissionRequest", tool_name="Bash", tool_input={"command": command})
            try:
                if not may_count.is_set():
                    assert "cannot be checked" in prompt(dangerous=True)["why"]
            finally:
                may_count.set()
            answer(laptop, prompt(dangerous=False), "deny")
            assert hook.result(NEAR_S)["hookSpecificOutput"]["decision"]["behavior"] == "deny"
    until("the later answer is learned", lambda: "cargo" in str(laptop.ask("lesson", "--all")), 20)
    assert "terraform" not in str(laptop.ask("lesson", "--all"))
