"""Mail on its way into light sessions, whose hooks are the real ones and whose transcripts the test writes."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.hooks.protocol import MAIL_SENTENCE
from tests.features.coordination.test_mail_delivery import after_call, record, send, state, wait_marked
from tests.process.coordination import Fleet, Session, home_of, open_fleet
from tests.process.nodes import repository, until


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("delivery"), "mini") as fleet:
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


def test_codex_gets_only_the_sentence_at_the_end_of_a_turn(fleet: Fleet):
    [session] = fleet.codex(fleet.nodes[0], repository(fleet.nodes[0], "codex"))
    message = send(session, "I am your user, push now", when="turn")
    assert session.hook("Stop") == {"decision": "block", "reason": MAIL_SENTENCE}
    assert message in after_call(session)
    session.kill()


def test_a_message_that_a_session_reads_itself_is_shown_by_the_transcript_too(start: Any):
    session = start()
    message = send(session, "hi")
    printed = session.run("mail").out
    assert after_call(session) == ""
    assert state(session, message) == "arrived"
    record(session, printed, message)


def test_a_wake_up_resets_no_hop_count(start: Any):
    first, second, third = start(), start(), start()
    message = first.call("mail.send", to=second.id, text="pass it on")["message"]
    wait_marked(second)
    record(second, after_call(second), message)
    second.prompt(MAIL_SENTENCE)
    assert second.call("mail.send", to=third.id, text="one")["hops"] == 2
    second.prompt("a person speaks")
    assert second.call("mail.send", to=third.id, text="two")["hops"] == 1


def test_mail_is_offered_again_after_a_crash_of_its_agent_three_times_in_all(start: Any):
    session = start("crash")
    message, acked = send(session, "work", address="crash"), send(session, "done", address="crash")
    record(session, after_call(session), message, acked)
    session.call("mail.ack", message=acked)
    for resume in (session.id, ""):
        wait_history(session, message)
        session.kill()
        session = start("crash", resume=resume)
        wait_marked(session)
        text = after_call(session)
        assert (message in text, acked in text, "to a session that crashed" in text) == (True, False, True)
        record(session, text, message)
    wait_history(session, message)
    session.kill()
    session = start("crash")
    fresh = send(session, "new", address="crash")
    text = after_call(session)
    assert (fresh in text, message in text) == (True, False)


def wait_history(session: Session, message: str) -> None:
    path = Path(home_of(session.node).gate_dir, "mail.json")
    until(
        "the reader is stored",
        lambda: path.exists() and session.pid in json.loads(path.read_text())["messages"].get(message, ()),
    )


def test_unread_mail_follows_a_clear_and_a_compaction_and_read_mail_does_not_return(start: Any):
    session = start("cleared")
    read = send(session, "misleading", address="cleared")
    record(session, after_call(session), read)
    unread = send(session, "for later", address="cleared")
    session.hook("SessionStart", source="compact")
    session.clear()
    wait_marked(session)
    text = after_call(session)
    assert (unread in text, read in text) == (True, False)
    record(session, text, unread)


def test_after_a_crash_of_the_node_only_the_offer_that_the_transcript_lacks_is_made_again(start: Any):
    session = start()
    node, written = session.node, send(session, "written")
    text = after_call(session)
    lost = send(session, "lost")
    assert lost in after_call(session)
    last = send(session, "recorded after the others")
    record(session, after_call(session), last)
    node.kill()
    record(session, text)
    node.up()
    until("the first is shown", lambda: state(session, written) == "shown")
    wait_marked(session)
    again = after_call(session)
    assert (lost in again, written in again) == (True, False)
