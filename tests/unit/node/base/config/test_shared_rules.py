"""A person's changes of the rules for all machines."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused
from node.base.config import shared_rules
from node.base.config.shared_rules import SharedRules, changed


def test_a_further_rule_for_all_machines_needs_room(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(shared_rules, "BYTES_MAX", 50)
    first, second = "deny tool=WebFetch", "deny tool=WebSearch"
    full = changed(SharedRules(), [first], [], 1)
    with pytest.raises(Refused, match="no room for more than these 1 rules"):
        changed(full, [second], [], 2)
    assert changed(full, [second], [first], 2).texts == [second]
