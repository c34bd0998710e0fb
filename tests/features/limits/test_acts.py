"""The effects of rules, limits and a person's prompt on a running session; with light agents and the real hook."""

from __future__ import annotations

import json
import signal
from collections.abc import Iterator

import pytest

from tests.features.cli.test_names import is_paused
from tests.features.fleet import open_fleet
from tests.features.sessions.test_fleet import now_ms
from tests.process.budgets import rules
from tests.process.coordination import Fleet, Session, operate
from tests.process.nodes import repository, until
from tests.support.fakes.transcripts import Claude, claude_usage, stamp


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("acts"), 1) as opened:
        yield opened


def start(fleet: Fleet, project: str) -> Session:
    return fleet.session(fleet.nodes[0], repository(fleet.nodes[0], project))


def type_prompt(session: Session) -> None:
    """Enter a prompt with the marks that Claude Code gives one from its keyboard."""
    line = {"parentUuid": None, "isSidechain": False, "promptId": "p", "type": "user"}
    line |= {"message": {"role": "user", "content": "Go on."}, "timestamp": stamp(now_ms())}
    session.transcript.lines.append(json.dumps(line | {"promptSource": "typed", "origin": {"kind": "human"}}))
    session.save()
    session.hook("UserPromptSubmit", prompt="Go on.")


def test_a_looping_session_is_ended_and_its_neighbour_is_not(fleet: Fleet) -> None:
    looping = start(fleet, "loop")
    other = fleet.session(looping.node, looping.folder)
    with rules(looping.node, "when health=loop then=end"):
        for _ in range(4):
            call = looping.transcript.call("Bash", {"command": "ls nowhere"})
            looping.transcript.result(call, "Exit code 2\nls: cannot access 'nowhere'", failed=True)
        looping.save()
        until("it is ended", lambda: looping.process.child.poll() is not None)
        assert looping.process.child.returncode == -signal.SIGTERM
        assert not is_paused(other)
    looping.process.child.stdin.close()
    looping.process.child.stdout.close()


def test_a_sub_agent_is_under_the_limit_of_its_session(fleet: Fleet) -> None:
    session = start(fleet, "helped")
    helper = Claude(session.id, str(session.folder), at_ms=now_ms() - 10_000, helper="a1")

    def call(tokens: int) -> str:
        call_id = helper.call(usage=claude_usage(tokens, 0))
        helper.write(session.node.user / ".claude")
        fields = {"tool_name": "Bash", "tool_input": {"command": "make"}, "tool_use_id": call_id, "agent_id": "a1"}
        return json.dumps(session.hook("PreToolUse", **fields))

    with rules(session.node, "limit tokens=5k per=session project=helped then=stop"):
        assert "deny" not in call(1_000)
        assert "is reached" in call(5_000)


def test_a_typed_prompt_ends_a_stop_by_hand(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.limits.hold.end_at_prompt.NEAR_MS", 0)
    session = start(fleet, "typed")
    operate(session.node, "hold.on", session=session.id, stop=True)
    assert is_paused(session)
    type_prompt(session)
    until("it goes on", lambda: not is_paused(session))
    assert not operate(session.node, "fleet.holds", brief=True)["holds"]


@pytest.mark.parametrize("lock", ["pause", "all"])
def test_a_typed_prompt_ends_no_other_pause_also_after_a_stop_by_hand(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, lock: str
) -> None:
    monkeypatch.setattr("node.limits.hold.end_at_prompt.NEAR_MS", 0)
    session = start(fleet, f"locked-{lock}")
    operate(session.node, "hold.on", session=session.id, stop=True)
    session.node.run(*{"pause": ("session", "pause", session.id), "all": ("stop", "--all")}[lock])
    operate(session.node, "hold.on", session=session.id, stop=True)
    type_prompt(session)
    fleet.settle()
    reply = session.hook("PreToolUse", tool_name="Bash", tool_input={"command": "ls"})
    assert "This session is paused. To continue: hivemesh session resume" in json.dumps(reply)
    operate(session.node, "fleet.release", sessions=True)
