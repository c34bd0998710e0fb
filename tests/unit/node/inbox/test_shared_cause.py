"""One inbox item, and one notification, for a limit of several machines."""

from __future__ import annotations

from mesh.base.names import NodeId
from node.base.config.gate_rules import parse_rule_untrusted
from node.base.messages.tasks import WaitingBody
from node.inbox.inbox import InboxItem
from node.inbox.notices.triggers import ItemSchedule, Trigger
from node.inbox.shared_cause import SharedCauses


def item(machine: int, text: str = "limit", *, task: bytes | None = None) -> InboxItem:
    kind = "permission" if task else "proposal"
    body = WaitingBody(kind, task or bytes(16), None, task, None, "", text, True, bytes(32), 0, cause=b"one")
    return InboxItem(NodeId(bytes([machine]) * 16), body)


def test_another_text_and_a_prompt_that_no_yes_from_here_ends_stay_listed():
    own, other_text, prompt_there = item(1), item(3, "more"), item(2, task=b"t" * 16)
    items = [item(2), own, other_text, item(1, task=b"t" * 16), prompt_there]
    assert SharedCauses().shown(items, own.node, 0) == [own, other_text, prompt_there]


def test_an_item_that_covers_an_announced_one_is_not_announced():
    schedule, lines = ItemSchedule({}), [Trigger(parse_rule_untrusted("when inbox=any then=notify"))]
    first = {"id": "a", "node": "mini", "kind": "proposal", "reachable": True, "session": None}
    own = first | {"node": "laptop", "covers": [first]}
    looks = enumerate((first, own, own | {"covers": []}, first | {"id": "b"}))
    assert [len(schedule.look(lines, [row], [], 100 * at)) for at, row in looks] == [1, 0, 0, 1]
