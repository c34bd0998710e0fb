"""``when inbox=`` lines: which items they tell, when, and with which words."""

from __future__ import annotations

import json

import pytest

from mesh.base.errors import Usage
from node.base.config.gate_rules import parse_rule_untrusted
from node.inbox.notices import content
from node.inbox.notices.triggers import GAP_S, ItemSchedule, Notice, Trigger

TOKEN = "ghp_" + "a1B2c3" * 6


def line(pairs="inbox=any"):
    return Trigger(parse_rule_untrusted(f"when {pairs} then=ntfy:https://example.test/topic"))


def item(id_, kind="permission", **more):
    texts = {
        "what": "CANARY wants",
        "command": f"login {TOKEN}\n\u202emake",
        "form": "command",
        "project": "canary",
        "cwd": "/CANARY",
        "digest": "CANARY",
    }
    return (
        {"id": id_, "kind": kind, "node": "n", "name": "mini", "session": "s", "agent": "claude", "reachable": True}
        | texts
        | more
    )


def told(schedule, trigger, items, now_s, sessions=()):
    return [[one["id"] for one in notice.row["items"]] for notice in schedule.look([trigger], items, sessions, now_s)]


@pytest.mark.parametrize("kind", ["permission", "question", "task", "proposal", "problem", "of_a_later_one"])
def test_every_kind_of_item_is_told_once_also_across_a_restart(kind):
    sent, items = {}, [item("a", kind, project=None, agent=None, session=None)]
    assert told(ItemSchedule(sent), line(), items, 0) == [["a"]]
    assert told(ItemSchedule(sent), line(), items, 100) == []


def test_a_flood_of_items_shares_notices_and_none_is_lost():
    schedule, items = ItemSchedule({}), [item(str(number)) for number in range(300)]
    assert told(schedule, line(), items[:1], 0) == [["0"]]
    assert told(schedule, line(), items, GAP_S - 1) == []
    assert schedule.next_s == GAP_S
    (notice,) = schedule.look([line()], items, (), GAP_S)
    assert content.headline(notice) == "A request for permission on mini and 298 more wait in the inbox"


def test_an_item_waits_for_its_time_its_machine_and_the_end_of_typing():
    schedule, trigger = ItemSchedule({}), line("inbox=question project=can* for=30s")
    items = [
        item("a", "question"),
        item("b"),
        item("c", "question", project=None),
        item("d", "question", reachable=False),
    ]
    assert told(schedule, trigger, items, 0) == told(schedule, trigger, items, 29) == []
    assert told(schedule, trigger, items, 30, [{"node": "n", "session": "s", "typing": True}]) == []
    assert told(schedule, trigger, items, 31) == [["a"]]


def test_content_leaves_only_if_asked_and_then_redacted_behind_a_label():
    silent, asked = (Notice(line(pairs), {"items": [item("a")]}) for pairs in ("inbox=any", "inbox=any content=yes"))
    assert content.outside_text(silent) == "A request for permission on mini waits in the inbox"
    body = content.webhook_body(silent, "https://laptop/#inbox")
    assert (b"canary" in body.lower(), json.loads(body)["url"]) == (False, "https://laptop/#inbox")
    _, quoted = content.outside_text(asked).splitlines()
    assert quoted.startswith("From the item: CANARY wants: login ")
    assert (TOKEN[4:] in quoted, "\u202e" in quoted) == (False, False)


@pytest.mark.parametrize(
    "pairs",
    [
        "inbox=any then=pause",
        "inbox=any then=run:x",
        "inbox=any status=stuck then=notify",
        "status=stuck content=yes then=notify",
        "inbox=all then=notify",
    ],
)
def test_a_line_that_could_not_work_is_refused(pairs):
    with pytest.raises(Usage):
        parse_rule_untrusted(f"when {pairs}")
