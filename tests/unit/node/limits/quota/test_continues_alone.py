"""Whether Claude Code goes on by itself at the reset of its quota. The notices are those of version 2.1.357."""

import json

import pytest

from node.base.agents.extras import QUOTAS


def notice(text: str) -> dict[str, object]:
    return {"type": "system", "subtype": "informational", "content": text}


REFUSED = {"type": "assistant", "error": "rate_limit", "isApiErrorMessage": True}
WAITS = notice("Usage limit reached \u00b7 set to continue automatically at 6:17pm")
CONTINUES = notice("Usage limit reset \u00b7 Continuing automatically")
AVAILABLE = notice("Usage limit available again \u00b7 continuing now")
CANCELLED = notice("Automatic continue cancelled. Your session will wait for you instead")


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        pytest.param([REFUSED], False, id="no notice"),
        pytest.param([REFUSED, WAITS], True, id="waits"),
        pytest.param([REFUSED, WAITS, REFUSED], True, id="a further prompt while it waits"),
        pytest.param([REFUSED, WAITS, CANCELLED], False, id="cancelled"),
        pytest.param([REFUSED, WAITS, CONTINUES], True, id="has just continued"),
        pytest.param([REFUSED, WAITS, AVAILABLE], True, id="has continued in other words"),
        pytest.param([REFUSED, WAITS, CONTINUES, REFUSED], False, id="the next limit"),
    ],
)
def test_a_session_needs_a_message_only_if_it_neither_waits_nor_has_continued(records, expected):
    lines = [json.dumps(record, separators=(",", ":"), ensure_ascii=False) for record in records]
    assert QUOTAS["claude"].continues_alone("\n".join(lines).encode()) is expected
