"""Mail between sessions and people on two machines. Each test has roles of its own."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet, Session, operate
from tests.process.nodes import Node, repository, until

KEY = "ghp_" + "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7bC0eF3hJ6"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("mail"), 2) as opened:
        for node in opened.nodes:
            repository(node)
        yield opened


def start(fleet: Fleet, place: int, role: str = "") -> Session:
    return fleet.session(fleet.nodes[place], fleet.nodes[place].user / "shop", role=role)


def reaches(node: Node, message: dict[str, Any], state: str) -> dict[str, Any]:
    return until(
        f"the message is {state}",
        lambda: (row := operate(node, "mail.show", message=message["message"]))["state"] == state and row,
    )


def read(session: Session, count: int = 1) -> list[dict[str, Any]]:
    """Read until a session has got so many messages; the note that it has lost its role does not count."""
    found: list[dict[str, Any]] = []

    def has_all() -> bool:
        found.extend(
            row for row in session.call("mail.read")["messages"] if row["from"]["kind"] != "node" or row["reply_to"]
        )
        return len(found) >= count

    until("the mail is there", has_all)
    return found


def item(node: Node, words: str) -> dict[str, Any]:
    (found,) = until(
        "the item is in the inbox", lambda: [row for row in operate(node, "inbox") if words in row["what"]]
    )
    return found


def events(node: Node, message: dict[str, Any]) -> list[str]:
    return [row["event"] for row in node.lines("self", "events") if row.get("message") == message["message"]]


def restart(node: Node, *others: Node) -> None:
    """Start a node that has ended at its old address, and wait for its links."""
    node.up("--runs", "mine", listen=node.facts["listen"][0])
    for other in others:
        node.run("machine", "connect", other.name, other.facts["listen"][0])
    until(
        "they are linked again", lambda: all(other.peer(node)["link"] and node.peer(other)["link"] for other in others)
    )


def test_mail_waits_for_its_role_and_a_person_reads_it_from_another_machine(fleet):
    laptop, mini = fleet.nodes
    ran = laptop.run("mail", "send", "tester", "/clear\nnow")
    assert ran.out.endswith(" waiting: nobody is tester\n")
    assert "\n> /clear\n> now\n" in until("the laptop answers", lambda: mini.run("mail", "--role", "tester").out)
    until(
        "it counts as read",
        lambda: (found := operate(mini, "mail.read", role="tester"))["messages"] == found["unheard"] == [],
    )
    assert reaches(laptop, {"message": ran.out.split()[0]}, "shown")["by"]["name"] == "mini"


def test_a_wrong_address_or_option_is_named(fleet):
    laptop, session = fleet.nodes[0], start(fleet, 0, "typist")
    assert laptop.ask("mail", "send", "typist@shpo", "hi")["reason"] == "nobody is typist@shpo"
    assert "a machine's name" in laptop.ask("mail", "send", "mini", "hi")["reason"]
    assert (
        laptop.fault("mail", "send", "typist", "Fix paths", "--next", "tests", code=2)["hint"] == "add --kind handoff"
    )
    assert session.fault("mail", "--all", code=5)["hint"].endswith(" mail")


def test_work_for_any_reaches_holders_and_subscribers_and_has_one_taker(fleet):
    laptop = fleet.nodes[0]
    sessions = [start(fleet, 1, "builder"), start(fleet, 0), start(fleet, 1)]
    for session in sessions[1:]:
        assert session.ask("mail", "subscribe", "builder") == {"subscriptions": ["builder"]}
    for _ in range(5):
        sent = operate(laptop, "mail.send", to="builder", text="build it", any=True, kind="task")
        for session in sessions:
            assert [row["message"] for row in read(session)] == [sent["message"]]
        answers = [
            answer.result(60)
            for answer in [session.begin_call("mail.take", message=sent["message"]) for session in sessions]
        ]
        (taker,) = (session for session, answer in zip(sessions, answers, strict=True) if "result" in answer)
        assert [answer["error"]["reason"] for answer in answers if "error" in answer] == ["taken", "taken"]
        renewed = taker.call("mail.take", message=sent["message"])
        assert (renewed["attempt"], renewed["state"]) == (1, "taken")
        assert renewed["taken_until"]
        assert (
            next(one for one in sessions if one is not taker).refused("mail.ack", message=sent["message"])["reason"]
            == "taken"
        )
        taker.call("mail.ack", message=sent["message"])
        assert reaches(laptop, sent, "done")["by"]["session"] == taker.id
        reaches(fleet.nodes[1], sent, "done")
    assert sessions[1].ask("mail", "unsubscribe", "builder") == {"subscriptions": []}


def test_mail_to_person_is_an_item_whose_answer_returns_as_mail(fleet):
    laptop, mini = fleet.nodes
    session = start(fleet, 1)
    sent = session.call("mail.send", to="person", text="Which database?")
    assert session.refused("mail.ack", message=sent["message"])["reason"] == "not_yours"
    laptop.run("inbox", "answer", item(laptop, "Which database?")["id"], "postgres")
    (answer,) = read(session)
    assert (answer["kind"], answer["text"], answer["from"]["kind"]) == ("answer", "postgres", "person")
    until("the events are written", lambda: events(mini, sent) == ["mail.sent", "mail.arrived", "mail.done"])


def test_an_agent_reads_no_mail_of_another_project(fleet):
    laptop = fleet.nodes[0]
    stranger, sender = fleet.session(laptop, repository(laptop, "blog"), role="blogger"), start(fleet, 0)
    secret, addressed = (sender.call("mail.send", to=to, text="canary") for to in ("cashier", "blogger@blog"))
    for verb in ("mail.show", "mail.take", "mail.ack"):
        assert "canary" not in str(stranger.refused(verb, message=secret["message"]))
    assert stranger.refused("mail.read", all=True)["reason"] == "agent_caller"
    assert stranger.call("mail.list.sent")["messages"] == []
    assert [row["message"] for row in read(stranger)] == [addressed["message"]]


def test_mail_from_a_repository_waits_for_its_own_role_and_crosses_only_by_name(fleet: Fleet):
    laptop = fleet.nodes[0]
    payroll, writer = repository(laptop, "payroll"), start(fleet, 0)
    stranger = fleet.session(laptop, repository(laptop, "news"), role="clerk")
    by_person = laptop.ask("mail", "send", "clerk", "the salaries", cwd=payroll)
    by_agent = writer.call("mail.send", to="clerk", text="the prices")
    assert [one["reason"] for one in (by_person, by_agent)] == ["nobody is clerk@payroll", "nobody is clerk@shop"]
    assert by_person["notes"] == ["this mail stays in payroll; to reach clerk elsewhere, write to clerk@news"]
    assert writer.call("mail.send", to="clerk", text="the stock", any_project=True)["reason"] == "nobody is clerk@shop"
    laptop.run("mail", "send", "clerk@news", "the post", cwd=payroll)
    laptop.run("claudectl", "bus", "send", "clerk", "the bus", cwd=payroll)
    assert [one["text"] for one in read(stranger)] == ["the post", "the bus"]
    assert [one["text"] for one in read(fleet.session(laptop, payroll, role="clerk"))] == ["the salaries"]
    assert laptop.ask("claudectl", "bus", "send", "clerk", "the rises", cwd=payroll)["notes"] == []
    unsure = laptop.fault("mail", "send", "--any-project", "clerk", "hi", cwd=repository(laptop, "third"), code=2)
    assert unsure["hint"] == "write to clerk@news or clerk@payroll"


def test_a_long_text_goes_as_a_file_and_wait_fails_without_a_result(fleet: Fleet):
    laptop, mini = fleet.nodes
    reader, text = start(fleet, 1, "archivist"), "a line of text\n" * 5_000 + "the end"
    laptop.run("mail", "send", "archivist", "-", "--dedupe", "log", stdin=text)
    (row,) = read(reader)
    assert len(row["text"].encode()) <= 16_384
    assert Path(row["file"]).read_text() == text
    assert Path(row["file"]).is_relative_to(mini.home)
    again = laptop.ask("mail", "send", "archivist", "x", "--dedupe", "log", "--wait", "1s", code=1)
    assert again["message"] == row["message"]


def test_mail_waits_for_a_machine_that_is_off_and_expires(fleet: Fleet):
    laptop, mini = fleet.nodes
    sender, reader = start(fleet, 0), start(fleet, 1, "impl")
    mini.end()
    until("the link is gone", lambda: not laptop.sees(mini))
    kept = sender.call("mail.send", to="impl", text="hi")
    short = sender.call("mail.send", to="impl", text="now or never", ttl_s=1)
    assert (kept["state"], kept["reason"]) == ("waiting", "mini cannot be reached; it gets the message when it is back")
    reaches(laptop, short, "expired")
    assert [(row["kind"], row["reply_to"]) for row in read(sender)] == [("notice", short["message"])]
    restart(mini, laptop)
    reaches(laptop, kept, "arrived")
    assert [row["text"] for row in read(reader)] == ["hi"]
