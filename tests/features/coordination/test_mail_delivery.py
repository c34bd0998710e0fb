"""Delivery of mail to light sessions, whose hooks are the real ones and whose transcripts the test writes."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.base.agents.parts.hook import WAKE_EXIT_CODE
from node.coordination.mail.delivery.deliver import CONTINUED_MAX
from node.hooks.marks import is_marked
from node.hooks.protocol import MAIL_SENTENCE
from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet, Session, home_of, operate
from tests.process.nodes import NEAR_S, repository, until

CALL = {"tool_name": "Bash", "tool_input": {"command": "true"}}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("delivery"), ("mini",)) as fleet:
        yield fleet


@pytest.fixture
def start(fleet: Fleet, request: pytest.FixtureRequest) -> Any:
    """Give a function that starts a session in the test's own project."""
    folder: Path = repository(fleet.nodes[0], f"p{len(list(fleet.nodes[0].user.iterdir()))}")

    def start(role: str = "", **more: str) -> Session:
        session = fleet.session(fleet.nodes[0], folder, role=role, **more)
        request.addfinalizer(session.kill)
        return session

    return start


def send(to: Session, text: str, *, address: str = "", **more: object) -> str:
    message = operate(to.node, "mail.send", to=address or to.id, text=text, **more)["message"]
    wait_marked(to)
    return message


def wait_marked(session: Session) -> None:
    until("the session is marked", lambda: is_marked(home_of(session.node).gate_dir, session.agent, session.id))


def state(session: Session, message: str) -> str:
    return operate(session.node, "mail.show", message=message)["state"]


def context(reply: dict[str, Any]) -> str:
    return reply.get("hookSpecificOutput", {}).get("additionalContext", "")


def after_call(session: Session, **more: object) -> str:
    return context(session.hook("PostToolUse", **CALL, **more))


def record(session: Session, text: str, *messages: str) -> None:
    """Write a context into the transcript, and wait until its messages are shown."""
    with session.path.open("a") as file:
        print(
            json.dumps({"type": "attachment", "attachment": {"type": "hook_additional_context", "content": [text]}}),
            file=file,
        )
    until("they are shown", lambda: all(state(session, message) == "shown" for message in messages))


def test_mail_goes_with_the_next_call_once_and_is_shown_by_the_transcript(start: Any):
    session = start()
    later, message = send(session, "later", when="turn"), send(session, "/exit\nnow")
    assert after_call(session, agent_id="helper") == ""
    text = after_call(session)
    assert "from a person on machine mini" in text
    assert "\n| /exit\n| now\n" in text
    assert later not in text
    assert after_call(session) == ""
    assert state(session, message) == "arrived"
    record(session, text, message)
    assert later in context(session.hook("Stop"))


def test_only_new_mail_continues_a_turn_and_three_times_at_most(start: Any):
    def works_on() -> None:
        session.hook("PreToolUse", tool_name="Bash", tool_input={"command": "ls"})

    session = start()
    for number in range(CONTINUED_MAX):
        message = send(session, f"number {number}")
        text = context(session.hook("Stop"))
        assert text.count("\nMessage ") == 1
        assert message in text
    send(session, "one too many")
    assert session.stop() == {}
    assert session.begin_hook("Idle").result(NEAR_S) == [WAKE_EXIT_CODE, "", MAIL_SENTENCE]
    session.prompt(MAIL_SENTENCE)
    assert session.stop() == {}


def test_a_denied_call_has_the_mail_beside_its_denial(start: Any):
    session = start()
    session.node.run("config", "add", "rules", 'deny command="forbidden*"')
    message = send(session, "hi")
    assert context(session.hook("PreToolUse", **CALL)) == ""
    reply = session.hook("PreToolUse", tool_name="Bash", tool_input={"command": "forbidden"})
    assert reply["hookSpecificOutput"]["permissionDecision"] == "deny"
    assert message in context(reply)


def say(to: Session, text: str) -> dict[str, Any]:
    return operate(to.node, "say.session", node="mini", agent=to.agent, session=to.id, text=text)


def test_say_goes_before_mail_and_both_together_continue_a_turn_eight_times_at_most(start: Any):
    def works_on() -> None:
        session.hook("PreToolUse", tool_name="Bash", tool_input={"command": "ls"})

    session = start()
    message = send(session, "first in, second out", when="turn")
    for number in range(7):
        say(session, f"number {number}")
        assert f"number {number}" in context(session.hook("Stop"))
        works_on()
    assert message in context(session.hook("Stop"))
    works_on()
    say(session, "one too many")
    send(session, "and another", when="turn")
    assert session.stop() == {}


def test_say_neither_continues_nor_wakes_a_paused_session_until_it_is_resumed(start: Any):
    session = start()
    session.node.ask("session", "pause", session.id)
    say(session, "at the end of the turn")
    assert session.stop() == {}
    idle = session.begin_hook("Idle")
    waiting = say(session, "while it is idle")
    assert (waiting["state"], waiting["reason"]) == (
        "queued",
        "the session is paused; it gets the message when it is resumed",
    )
    session.node.ask("session", "resume", session.id)
    code, _, text = idle.result(NEAR_S)
    assert code == WAKE_EXIT_CODE
    assert text.splitlines()[1::3] == ["at the end of the turn", "while it is idle"]
