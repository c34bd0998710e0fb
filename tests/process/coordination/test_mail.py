"""Mail between sessions and people on two machines. Each test has roles of its own."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from node.cli.client import NodeError
from node.coordination.mail.inbox_items import SENDER_ITEMS_MAX
from tests.features.coordination.test_mail import events, item, reaches, read, start
from tests.process.coordination import Fleet, open_fleet, operate
from tests.process.nodes import repository, until


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("mail"), "laptop", "mini") as opened:
        for node in opened.nodes:
            repository(node)
        yield opened


def test_unread_mail_follows_its_role_to_another_session_and_machine(fleet):
    laptop, mini = fleet.nodes
    sent = operate(laptop, "mail.send", to="mover", text="hello")
    first = start(fleet, 1, "mover")
    reaches(laptop, sent, "arrived")
    second = start(fleet, 0, "mover")
    assert [row["message"] for row in read(second)] == [sent["message"]]
    first.call("mail.role.bind", role="mover")
    assert [row["message"] for row in read(first)] == [sent["message"]]
    operate(laptop, "mail.ack", message=sent["message"])
    reaches(mini, sent, "done")


def test_a_person_drains_the_role_of_a_folder(fleet, tmp_path):
    laptop = fleet.nodes[0]
    laptop.run("mail", "role", "bind", "gardener", "--cwd", str(tmp_path))
    laptop.run("mail", "send", "gardener", "review the auth diff", "--from", "planner", "--priority", "high")
    assert "gardener" in laptop.run("mail").out
    (row,) = laptop.ask("mail", cwd=tmp_path)
    assert (row["text"], row["state"], row["from"]["kind"]) == ("review the auth diff", "shown", "person")
    assert laptop.ask("mail", cwd=tmp_path) == []


def test_an_interrupt_is_listed_acknowledged_and_in_the_events(fleet):
    laptop = fleet.nodes[0]
    start(fleet, 1, "dreamer")
    letter, nudge = (
        operate(laptop, "mail.send", to="dreamer", text="wake up", kind=kind) for kind in ("mail", "nudge")
    )
    reaches(laptop, nudge, "arrived")
    assert [row["message"] for row in laptop.ask("mail", "--kind", "interrupt")] == [nudge["message"]]
    assert [row["message"] for row in laptop.ask("mail", "--role", "dreamer", "--peek")] == [
        nudge["message"],
        letter["message"],
    ]
    assert (
        laptop.ask("claudectl", "coord", "ack", nudge["message"])["state"]
        == laptop.ask("mail", "ack", nudge["message"])["state"]
        == "done"
    )
    until("the events are written", lambda: events(laptop, nudge) == ["mail.sent", "mail.arrived", "mail.done"])


def test_mail_to_a_session_survives_clear_and_a_reply_stays_in_its_thread(fleet):
    asker, other = start(fleet, 0), start(fleet, 1)
    sent = asker.call("mail.send", to=other.id[:8], text="which port?", kind="question")
    read(other)
    asker.clear()
    reply = other.ask("mail", "send", "--reply", sent["message"], "8080")
    assert (reply["thread"], reply["reply_to"], reply["hops"]) == (sent["message"], sent["message"], 1)
    assert [row["text"] for row in read(asker)] == ["8080"]


def test_a_flood_of_mail_to_person_hides_no_other_question(fleet):
    laptop, flood, other = fleet.nodes[0], start(fleet, 0), start(fleet, 0)
    sent = [flood.call("mail.send", to="person", text=f"look at me {number}") for number in range(10)]
    sent.append(other.call("mail.send", to="person", text="May I go on?"))
    item(laptop, "May I go on?")
    assert sum("look at me" in row["what"] for row in operate(laptop, "inbox")) == SENDER_ITEMS_MAX
    for message in sent:
        operate(laptop, "mail.ack", message=message["message"])
    until("the items are gone", lambda: not any("look at me" in row["what"] for row in operate(laptop, "inbox")))


def test_mail_when_person_reaches_its_reader_only_after_a_yes(fleet):
    laptop = fleet.nodes[0]
    sender, reader = start(fleet, 0), start(fleet, 0, "deployer")
    allowed, denied = (
        sender.call("mail.send", to="deployer", text=text, when="person") for text in ("deploy staging", "deploy live")
    )
    assert (allowed["state"], reader.call("mail.read", peek=True)["messages"]) == ("waiting", [])
    assert reader.refused("mail.show", message=allowed["message"])["kind"] == "usage"
    laptop.run("deny", item(laptop, "deploy live")["id"])
    laptop.run("allow", item(laptop, "deploy staging")["id"])
    assert [row["message"] for row in read(reader)] == [allowed["message"]]
    assert [(row["kind"], row["reply_to"]) for row in read(sender)] == [("notice", denied["message"])]


@pytest.mark.parametrize(
    "args",
    [
        {"text": " "},
        {"text": "a\0"},
        {"text": "\ud800"},
        {"text": "x" * 140_000},
        {"kind": "answer"},
        {"when": "soon"},
        {"priority": 1},
        {"ttl_s": 700_000},
        {"to": "a b"},
        {"to": None},
        {"to": "person", "any": True},
        {"reply_to": "../x"},
        {"reply_to": "zzzzzzzzzzzz"},
        {"dedupe": "k" * 200},
    ],
    ids=lambda args: ascii(args)[:24],
)
def test_a_bad_message_is_a_usage_error(fleet, args):
    with pytest.raises(NodeError) as raised:
        operate(fleet.nodes[0], "mail.send", **{"to": "nobody", "text": "hello"} | args)
    assert raised.value.kind == "usage"
