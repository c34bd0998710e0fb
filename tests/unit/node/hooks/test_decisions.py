"""Journal rows for the decisions that hooks report."""

from types import SimpleNamespace

from node.hooks.decisions import record_decision
from node.hooks.event import HookEvent


def test_a_call_has_one_row_if_the_gate_spoke_and_a_hook_chooses_no_other_field():
    rows = []
    journal = SimpleNamespace(record=lambda _, **fields: rows.append(fields))
    for name, verdict in (
        ("PreToolUse", "none"),
        ("PreToolUse", []),
        ("PermissionRequest", "ask"),
        ("PreToolUse", "ask"),
    ):
        claimed = {"verdict": verdict, "project": "other", "person": "allow"}
        record_decision(journal, HookEvent("claude", name, "s", 1, decision=claimed), project="shop")
    assert [(row["verdict"], row["project"], row.get("person")) for row in rows] == [("ask", "shop", None)]
