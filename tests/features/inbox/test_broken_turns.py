"""Sessions that cannot go on by themselves: the inbox has the cause and a way on, and nothing calls them done."""

from __future__ import annotations

from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from node.limits.outage.feature import GO_ON, GO_ON_AFTER_LIMIT
from tests.features.fleet import open_fleet
from tests.features.sessions.test_fleet import Agent, now_ms
from tests.process.budgets import rules
from tests.process.coordination import Fleet, Session, operate
from tests.process.nodes import NEAR_S, Node, repository, until
from tests.process.prompts import answer

LIMIT = "limit tokens=10 per=session then=pause"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("node.limits.outage.feature.LOOK_S", 0.05)
        with open_fleet(tmp_path_factory.mktemp("broken"), 1) as opened:
            yield opened


def start(fleet: Fleet, project: str) -> Session:
    return fleet.session(fleet.nodes[0], repository(fleet.nodes[0], project))


def item_of(node: Node, session: str, words: str) -> Any:
    def find() -> list[Any]:
        return [item for item in operate(node, "inbox") if item["session"] == session and words in item["what"]]

    return until(f"an item says {words!r}", find)[0]


def row_of(node: Node, session: str) -> Any:
    return next((row for row in operate(node, "fleet", all=True) if row["session"] == session), {})


def run_into_limit(session: Session) -> None:
    def is_stopped() -> bool:
        return session.hook("PreToolUse", tool_name="Bash", tool_input={"command": "make"}).get("continue") is False

    session.transcript.call("Bash", {"command": "make"})
    session.save()
    until("the limit ends its turn", is_stopped)
    until("it is cut short", lambda: row_of(session.node, session.id).get("cut_short") == "limit")


@pytest.mark.parametrize(
    ("error", "cause"),
    [("API Error: 529 Overloaded", "service or the network failed"), ("API Error: 401", "needs a new login on laptop")],
)
def test_a_failed_turn_is_tried_again_after_a_yes(fleet: Fleet, error: str, cause: str) -> None:
    session = start(fleet, f"failed-{len(error)}")
    session.hook("StopFailure", error="unknown", last_assistant_message=error)
    idle = session.begin_hook("Idle")
    item = item_of(session.node, session.id, cause)
    assert not idle.done()
    until("its hook waits", lambda: session.node.run("inbox", "answer", item["id"], "retry", code=None).code == 0)
    assert GO_ON in idle.result(NEAR_S)[2]


def test_a_refusal_of_the_content_offers_no_retry(fleet: Fleet) -> None:
    session = start(fleet, "refused")
    session.hook("StopFailure", error="unknown", last_assistant_message="This appears to violate our Usage Policy.")
    item = item_of(session.node, session.id, "refused the content")
    assert item["options"] == ["dismiss"]
    session.node.run("inbox", "answer", item["id"], "retry", code=5)


def test_after_the_end_of_a_limit_a_session_is_not_done_and_waits_for_its_own_yes(fleet: Fleet) -> None:
    laptop, session = fleet.nodes[0], start(fleet, "night")
    with rules(laptop, LIMIT):
        run_into_limit(session)
        idle = session.begin_hook("Idle")
    item = item_of(laptop, session.id, "a limit that no longer holds")
    report = laptop.ask("fleet", "report", "--since", "3d")
    assert [one["why"] for one in report["stopped"] if one["project"] == "night"] == ["a limit cut its turn short"]
    assert "night" not in [one["project"] for one in report["done"]]
    assert "cut short (limit)" in laptop.run("wait", session.id, code=1).err
    assert not idle.done()
    answer(laptop, item, "allow")
    assert GO_ON_AFTER_LIMIT in idle.result(NEAR_S)[2]


def test_a_session_that_dies_at_a_limit_can_be_continued(fleet: Fleet) -> None:
    laptop, session = fleet.nodes[0], start(fleet, "killed")
    with rules(laptop, LIMIT):
        run_into_limit(session)
        session.kill()
    item = item_of(laptop, session.id, "its process has ended since")
    assert (item["options"], bool(item["starts"])) == (["continue", "dismiss"], True)


def test_a_session_from_before_the_setup_is_told_to_restart_and_is_not_called_paused(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    laptop = fleet.nodes[0]
    agent = Agent(laptop, "early", repository(laptop, "early"), "early work")
    until("it is listed", lambda: row_of(laptop, "early").get("status") == "your_turn")
    receipt = SimpleNamespace(agent="claude", since_ms=now_ms() + 100)
    monkeypatch.setattr("node.sessions.status.conflicts_and_unguarded.CLOCK_SLACK_MS", 0)
    monkeypatch.setattr("node.sessions.status.conflicts_and_unguarded.GRACE_MS", 0)
    monkeypatch.setattr("node.hooks.plugins.receipts.read_receipts", lambda home: [receipt])
    made = agent.transcript
    made.at_ms = receipt.since_ms
    made.result(made.call("Bash", {"command": "touch made"}))
    made.write(laptop.user / ".claude")
    until("it is marked", lambda: row_of(laptop, "early").get("no_hooks") == "setup")
    assert item_of(laptop, "early", "needs a restart")["command"].startswith("Restart this session")
    assert "restart it" in laptop.run("say", "early", "Hello.", code=5).err
    stopped = laptop.run("stop", "early")
    assert "is not stopped: it has no hooks" in stopped.out + stopped.err
    assert "is paused" not in stopped.out + stopped.err
